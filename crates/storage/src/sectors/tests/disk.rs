//! A failing device behind a page cache with large folios, and a file system that stores small files inline.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;
use rustix::io::Errno;

use crate::disk::{Disk, DiskFile, Lock, LockError, OpenHow, SyncError};
use crate::harness::FlatDisk;
use crate::sectors::PAGE_BYTES;

/// The size of the folios that read-ahead creates.
const FOLIO_BYTES: u64 = 16 * PAGE_BYTES;

/// The size up to which a file is read from the cached metadata.
const INLINE_BYTES_MAX: u64 = 2_048;

#[derive(Clone, Default)]
pub(super) struct Failing {
    pub(super) files: FlatDisk,
    /// A file, and its bytes that the device cannot read.
    pub(super) bad: Arc<Mutex<(String, Range<u64>)>>,
    /// Whether the device fails all reads. Writes still work.
    pub(super) is_out: Arc<AtomicBool>,
    cache: Arc<Mutex<BTreeMap<String, Vec<Folio>>>>,
}

/// A cached range. It stays in the cache if its read has failed.
struct Folio {
    bytes: Range<u64>,
    is_filled: bool,
}

struct FailingFile {
    inner: Box<dyn DiskFile>,
    disk: Failing,
    name: String,
    reads_ahead: AtomicBool,
}

impl Failing {
    pub(super) fn cache(&self, name: &str, bytes: Range<u64>) {
        let folio = Folio { bytes, is_filled: true };
        self.cache.lock().entry(name.to_owned()).or_default().push(folio);
    }

    pub(super) fn drop_cache(&self) {
        self.cache.lock().clear();
    }

    fn can_read(&self, name: &str, bytes: &Range<u64>) -> bool {
        let (file, bad) = &*self.bad.lock();
        !self.is_out.load(Relaxed) && (file != name || !overlap(bad, bytes))
    }
}

impl FailingFile {
    /// Brings the page at `offset` into the cache, and returns whether that worked.
    fn fetch(&self, offset: u64) -> bool {
        let mut cache = self.disk.cache.lock();
        let folios = cache.entry(self.name.clone()).or_default();
        if !folios.iter().any(|folio| folio.bytes.contains(&offset)) {
            let first = offset / FOLIO_BYTES * FOLIO_BYTES;
            let large = first..first + FOLIO_BYTES;
            let is_large = self.reads_ahead.load(Relaxed)
                && !folios.iter().any(|folio| overlap(&folio.bytes, &large));
            let bytes = if is_large { large } else { offset..offset + PAGE_BYTES };
            folios.push(Folio { bytes, is_filled: false });
        }
        let folio = folios.iter_mut().find(|folio| folio.bytes.contains(&offset)).unwrap();
        folio.is_filled |= self.disk.can_read(&self.name, &folio.bytes);
        folio.is_filled
    }
}

impl Disk for Failing {
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>> {
        let (inner, name) = (self.files.open(path, how)?, path.to_owned());
        Ok(Box::new(FailingFile { inner, disk: self.clone(), name, reads_ahead: true.into() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.files.remove(path)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.files.list(dir)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.files.create_dir(path)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), SyncError> {
        self.files.sync_dir(dir)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.files.free_bytes()
    }

    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()> {
        self.files.allocate(path, bytes)
    }

    fn lock_exclusive(&self, path: &str) -> Result<Box<dyn Lock>, LockError> {
        self.files.lock_exclusive(path)
    }
}

impl DiskFile for FailingFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let end = self.len()?.min(offset + buffer.len() as u64);
        let mut pages = offset / PAGE_BYTES..end.div_ceil(PAGE_BYTES);
        let is_read = end <= offset
            || self.len()? <= INLINE_BYTES_MAX
            || pages.all(|page| self.fetch(page * PAGE_BYTES));
        if is_read { self.inner.read_at(offset, buffer) } else { Err(Errno::IO.into()) }
    }

    fn evict(&self, offset: u64, bytes: u64) -> bool {
        self.reads_ahead.store(false, Relaxed);
        if let Some(folios) = self.disk.cache.lock().get_mut(&self.name) {
            folios.retain(|folio| folio.bytes.start < offset || folio.bytes.end > offset + bytes);
        }
        true
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        self.disk.cache(&self.name, offset..offset + bytes.len() as u64);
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

fn overlap(left: &Range<u64>, right: &Range<u64>) -> bool {
    left.start < right.end && right.start < left.end
}
