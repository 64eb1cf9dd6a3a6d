//! A disk that times its syncs, so that an operator can tell a slow device from a slow node.
//!
//! It stands between the storage engine and its disk, real or simulated, and passes every call on. A sync of a file or a
//! directory is timed by the [`Env`]'s clock and reported to a [`SyncMeter`] (`meter.rs`).
//!
//! A log segment is synced once before it gets its name; no writer waits for that, so it does not count as a sync of the
//! log.
//!
//! Invariants
//! - The disk gets exactly the calls of the engine, in their order.
//! - Failed syncs are timed too, because a failing device is often slow to report the error.

mod folder;
mod meter;
mod smooth;
mod space;

#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use atoll_protocol::wire::SyncKind;
use atoll_storage::{Disk, DiskFile, Lock, LockError, OpenHow, SyncError};

use crate::runtime::env::Env;

pub use folder::DiskFolder;
pub(crate) use folder::empty_folder;
pub use meter::SyncMeter;
pub(crate) use smooth::SmoothDisk;
pub(crate) use space::disk_space;

/// The extension of a file that was not renamed to its final name yet.
const TEMPORARY: &str = ".tmp";

/// A disk whose syncs are timed.
pub struct MeteredDisk {
    inner: Arc<dyn Disk>,
    clock: Clock,
}

impl MeteredDisk {
    /// `inner`, with its syncs timed by `env` and reported to `meter`.
    pub fn new(env: Env, inner: Arc<dyn Disk>, meter: Arc<SyncMeter>) -> Self {
        Self { inner, clock: Clock { env, meter } }
    }
}

impl Disk for MeteredDisk {
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>> {
        let kind = kind_of(path);
        let is_draft = AtomicBool::new(kind == SyncKind::Log && path.ends_with(TEMPORARY));
        let (inner, clock) = (self.inner.open(path, how)?, self.clock.clone());
        Ok(Box::new(MeteredFile { inner, clock, kind, is_draft }))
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
        self.clock.time(SyncKind::Other, || self.inner.sync_dir(dir))
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.inner.free_bytes()
    }

    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()> {
        self.inner.allocate(path, bytes)
    }

    fn lock_exclusive(&self, path: &str) -> Result<Box<dyn Lock>, LockError> {
        self.inner.lock_exclusive(path)
    }
}

/// A file whose syncs are timed.
struct MeteredFile {
    inner: Box<dyn DiskFile>,
    clock: Clock,
    kind: SyncKind,
    /// Whether it is a log segment that was not synced yet.
    is_draft: AtomicBool,
}

impl MeteredFile {
    fn kind(&self) -> SyncKind {
        if self.is_draft.swap(false, Ordering::Relaxed) { SyncKind::Other } else { self.kind }
    }
}

impl DiskFile for MeteredFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read_at(offset, buffer)
    }

    fn read_in_memory(&self, offset: u64, buffer: &mut [u8]) -> bool {
        self.inner.read_in_memory(offset, buffer)
    }

    fn prefetch(&self, offset: u64, bytes: u64) {
        self.inner.prefetch(offset, bytes);
    }

    fn evict(&self, offset: u64, bytes: u64) -> bool {
        self.inner.evict(offset, bytes)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write_at(offset, bytes)
    }

    fn sync_data(&self) -> Result<(), SyncError> {
        self.clock.time(self.kind(), || self.inner.sync_data())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}

/// Times syncs and reports them.
#[derive(Clone)]
struct Clock {
    env: Env,
    meter: Arc<SyncMeter>,
}

impl Clock {
    fn time<T>(&self, kind: SyncKind, sync: impl FnOnce() -> T) -> T {
        let begun = self.env.mono();
        let done = sync();
        let ended = self.env.mono();
        self.meter.record(kind, ended, ended.since(begun));
        done
    }
}

/// Classifies the file at `path` by its extension.
fn kind_of(path: &str) -> SyncKind {
    let name = path.strip_suffix(TEMPORARY).unwrap_or(path);
    match name.rsplit_once('.').map(|(_, ending)| ending) {
        Some("wal") => SyncKind::Log,
        Some("sst") => SyncKind::Table,
        Some("vlog") => SyncKind::Values,
        Some("manifest") => SyncKind::Manifest,
        _ => SyncKind::Other,
    }
}
