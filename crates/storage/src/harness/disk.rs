//! [`FlatDisk`]: an in-memory disk for harnesses. It never loses data, and writes fail only beyond an optional size limit.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::disk::{Disk, DiskFile, Lock, LockError, OpenHow, SyncError};

type Content = Arc<Mutex<Vec<u8>>>;

/// A map from file names to contents.
#[derive(Clone, Default)]
pub(crate) struct FlatDisk {
    files: Arc<Mutex<BTreeMap<String, Content>>>,
    file_bytes_max: Option<usize>,
    /// Maximum total size of all files.
    capacity: Option<u64>,
}

impl FlatDisk {
    /// A disk that reports being full when a file reaches `file_bytes_max`.
    #[cfg(test)]
    pub(crate) fn full_at(file_bytes_max: usize) -> Self {
        Self { file_bytes_max: Some(file_bytes_max), ..Self::default() }
    }

    /// A disk with a total size of `capacity` bytes.
    #[cfg(test)]
    pub(crate) fn with_capacity(capacity: u64) -> Self {
        Self { capacity: Some(capacity), ..Self::default() }
    }

    /// Bytes of all files but manifests, whose size does not scale down with the options of a test.
    pub(crate) fn used(&self) -> u64 {
        let files = self.files.lock();
        let counted = files.iter().filter(|(name, _)| !name.contains(".manifest"));
        counted.map(|(_, content)| content.lock().len() as u64).sum()
    }

    /// Makes or replaces a file.
    pub(crate) fn put(&self, name: &str, bytes: Vec<u8>) {
        self.files.lock().insert(name.to_owned(), Arc::new(Mutex::new(bytes)));
    }

    /// The content of a file; empty if it does not exist.
    pub(crate) fn bytes(&self, name: &str) -> Vec<u8> {
        self.files.lock().get(name).map(|content| content.lock().clone()).unwrap_or_default()
    }

    /// Length of a file.
    pub(crate) fn len(&self, name: &str) -> u64 {
        self.bytes(name).len() as u64
    }
}

impl Disk for FlatDisk {
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>> {
        let mut files = self.files.lock();
        if how == OpenHow::Read && !files.contains_key(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let content = Arc::clone(files.entry(path.to_owned()).or_default());
        Ok(Box::new(FlatFile { content, disk: self.clone() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files.lock();
        let content = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), content);
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.files.lock().remove(path).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    fn list(&self, _dir: &str) -> io::Result<Vec<String>> {
        Ok(self.files.lock().keys().cloned().collect())
    }

    fn create_dir(&self, _path: &str) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _dir: &str) -> Result<(), SyncError> {
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(self.used())))
    }

    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()> {
        self.capacity.ok_or(io::ErrorKind::Unsupported)?;
        self.put(path, vec![0; usize::try_from(bytes).map_err(io::Error::other)?]);
        Ok(())
    }

    fn lock_exclusive(&self, _path: &str) -> Result<Box<dyn Lock>, LockError> {
        Ok(Box::new(FlatLock))
    }
}

struct FlatLock;

impl Lock for FlatLock {}

struct FlatFile {
    content: Content,
    disk: FlatDisk,
}

impl DiskFile for FlatFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.content.lock();
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        let rest = bytes.get(from..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
        Ok(count)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        let free = usize::try_from(self.disk.free_bytes()?).unwrap_or(usize::MAX);
        let mut content = self.content.lock();
        let bytes_max = self.disk.file_bytes_max.unwrap_or(content.len().saturating_add(free));
        let from = usize::try_from(offset).map_err(io::Error::other)?;
        let room = bytes_max.saturating_sub(from);
        if room == 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let bytes = bytes.get(..room).unwrap_or(bytes);
        let len = content.len().max(from + bytes.len());
        content.resize(len, 0);
        content.iter_mut().skip(from).zip(bytes).for_each(|(to, from)| *to = *from);
        Ok(bytes.len())
    }

    fn sync_data(&self) -> Result<(), SyncError> {
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.content.lock().resize(usize::try_from(len).map_err(io::Error::other)?, 0);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.content.lock().len() as u64)
    }
}
