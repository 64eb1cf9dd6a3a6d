//! The disk as the engine sees it: failed reads of tables and value files are reported to [`Sectors`].

use std::io;
use std::sync::Arc;

use super::{Sectors, device};
use crate::disk::{Disk, DiskFile, Lock, LockError, OpenHow, SyncError};
use crate::error::{BadSector, is_io_failure};
use crate::files::FileKind;

/// Passes every call on to the disk of its [`Sectors`].
pub(crate) struct WatchedDisk(pub(crate) Arc<Sectors>);

/// A table or value file that is open for reading.
struct WatchedFile {
    inner: Box<dyn DiskFile>,
    name: String,
    sectors: Arc<Sectors>,
}

impl Disk for WatchedDisk {
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>> {
        let inner = self.0.disk.open(path, how)?;
        // Once the store is open, a log segment is opened for reading only as a value file.
        let is_data = FileKind::parse(path).is_some_and(|(kind, _)| kind != FileKind::Manifest);
        if how != OpenHow::Read || !is_data {
            return Ok(inner);
        }
        Ok(Box::new(WatchedFile { inner, name: path.to_owned(), sectors: self.0.clone() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.disk.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.0.disk.remove(path).inspect(|()| self.0.note_removal(path))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.0.disk.list(dir)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.0.disk.create_dir(path)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), SyncError> {
        self.0.disk.sync_dir(dir)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.0.disk.free_bytes()
    }

    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()> {
        self.0.disk.allocate(path, bytes)
    }

    fn lock_exclusive(&self, path: &str) -> Result<Box<dyn Lock>, LockError> {
        self.0.disk.lock_exclusive(path)
    }
}

impl DiskFile for WatchedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = buffer.len() as u64;
        device::read_at(&*self.inner, offset, buffer).map_err(|error| {
            if is_io_failure(&error) && self.sectors.note_failure(&self.name, offset, bytes) {
                io::Error::other(BadSector)
            } else {
                error
            }
        })
    }

    fn read_in_memory(&self, offset: u64, buffer: &mut [u8]) -> bool {
        self.inner.read_in_memory(offset, buffer)
    }

    fn prefetch(&self, offset: u64, bytes: u64) {
        self.inner.prefetch(offset, bytes);
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write_at(offset, bytes)
    }

    fn sync_data(&self) -> Result<(), SyncError> {
        self.inner.sync_data()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}
