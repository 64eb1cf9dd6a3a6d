//! A [`MemDisk`] without a page cache that counts reads, and reports a limited size.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use atoll_storage::{Disk, DiskFile, Lock, LockError, OpenHow, SyncError};

use crate::mem_disk::MemDisk;

#[derive(Clone)]
pub(crate) struct MeteredDisk {
    pub(crate) inner: MemDisk,
    pub(crate) capacity: u64,
    /// Reads of files other than tables.
    pub(crate) value_reads: Arc<AtomicU64>,
    /// Whether to flip a bit in every read of the temporary file in which values are sorted.
    pub(crate) damages_staging: Arc<AtomicBool>,
}

impl MeteredDisk {
    pub(crate) fn new(inner: MemDisk) -> Self {
        Self {
            inner,
            capacity: u64::MAX,
            value_reads: Arc::default(),
            damages_staging: Arc::default(),
        }
    }

    pub(crate) fn used(&self) -> u64 {
        let len = |name: &String| self.inner.open(name, OpenHow::Read).unwrap().len().unwrap();
        self.inner.names().iter().map(len).sum()
    }

    pub(crate) fn take_reads(&self) -> u64 {
        self.value_reads.swap(0, Relaxed)
    }
}

impl Disk for MeteredDisk {
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(MeteredFile {
            inner: self.inner.open(path, how)?,
            name: path.to_owned(),
            disk: self.clone(),
        }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.inner.create_dir(path)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), SyncError> {
        self.inner.sync_dir(dir)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.capacity.saturating_sub(self.used()))
    }

    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()> {
        self.inner.allocate(path, bytes)
    }

    fn lock_exclusive(&self, path: &str) -> Result<Box<dyn Lock>, LockError> {
        self.inner.lock_exclusive(path)
    }
}

struct MeteredFile {
    inner: Box<dyn DiskFile>,
    name: String,
    disk: MeteredDisk,
}

impl DiskFile for MeteredFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.disk.value_reads.fetch_add((!self.name.ends_with(".sst")).into(), Relaxed);
        let mut filled = 0;
        while let count @ 1.. = self.inner.read_at(offset + filled as u64, &mut buffer[filled..])? {
            filled += count;
        }
        if self.name.ends_with(".vlog.tmp") && self.disk.damages_staging.load(Relaxed) {
            buffer[filled / 2] ^= 1;
        }
        Ok(filled)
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
