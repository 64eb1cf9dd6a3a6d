//! [`SmoothDisk`]: a real disk that splits long operations while the log is in use, because its syncs queue behind them
//! (decision 0092).
//!
//! 1. A new table or value file is synced after each [`SYNC_BYTES`].
//! 2. The blocks of a removed file are freed in steps, in the background. With online discard, freeing 32 MiB at once
//!    stalls the device for tens of milliseconds.
//!
//! Invariants
//! - A file is truncated only after its removal is durable, its last handle is closed, and no hard link remains.
//! - An idle or slow disk gets exactly the calls of the engine, and a nearly full one frees space at once.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use atoll_protocol::wire::SyncKind;
use atoll_storage::{Disk, DiskFile, Lock, LockError, OpenHow, RealDisk, SyncError};
use parking_lot::Mutex;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::{TEMPORARY, kind_of};
use crate::runtime::env::Env;

/// Syncing this much takes about a millisecond on an SSD.
const SYNC_BYTES: u64 = 256 << 10;

/// Discarding this much takes about 2 ms.
const FREE_BYTES: u64 = 2 << 20;

/// The most files that wait to be freed, usually of 32 MiB each. Further ones are freed at once.
const QUEUED_FILES_MAX: usize = 32;

/// With less free space than a few times that queue, nothing enters it.
const SPARE_BYTES_MIN: u64 = 4 << 30;

/// If a sync of the log takes longer, additional syncs would cost more than they save.
const LOG_SYNC_MAX: Duration = Duration::from_millis(10);

/// How long after a sync the log counts as in use.
const IN_USE_FOR: Duration = Duration::from_millis(200);

/// The engine's directory.
pub(crate) struct SmoothDisk {
    inner: RealDisk,
    root: PathBuf,
    log: Arc<LogUse>,
    /// The files that were opened, by their final names.
    opened: Mutex<BTreeMap<String, Weak<Handles>>>,
    to_free: Sender<File>,
}

struct LogUse {
    env: Env,
    /// The end of the use, in nanoseconds.
    until: AtomicU64,
}

/// Shared by the handles of one file. Once the file is removed, it holds a last one, for truncating.
#[derive(Default)]
struct Handles(OnceLock<(File, Sender<File>)>);

struct SmoothFile {
    inner: Box<dyn DiskFile>,
    kind: SyncKind,
    log: Arc<LogUse>,
    unsynced_bytes: AtomicU64,
    _handles: Arc<Handles>,
}

impl SmoothDisk {
    /// A disk below `root`. It owns its task, which ends after the disk and its files are dropped.
    pub(crate) fn start(env: &Env, root: &Path) -> Self {
        let (disk, mut removed) = Self::new(env.clone(), root);
        let (root, log) = (root.to_owned(), disk.log.clone());
        let free_all = async move {
            while let Some(file) = removed.recv().await {
                free(file, root.clone(), &log).await;
            }
        };
        env.spawn("free-files", Box::pin(free_all));
        disk
    }

    fn new(env: Env, root: &Path) -> (Self, Receiver<File>) {
        let (to_free, removed) = channel(QUEUED_FILES_MAX);
        let log = Arc::new(LogUse { env, until: AtomicU64::new(0) });
        let (inner, root) = (RealDisk::new(root), root.to_owned());
        (Self { inner, root, log, opened: Mutex::default(), to_free }, removed)
    }

    fn handles(&self, path: &str) -> Arc<Handles> {
        let mut opened = self.opened.lock();
        let known: &mut Weak<Handles> = opened.entry(final_name(path).to_owned()).or_default();
        let handles: Arc<Handles> = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&handles);
        handles
    }

    /// Unlinks `path`, and keeps its blocks for the task.
    fn remove_gradually(&self, path: &str) -> io::Result<()> {
        let handles: Arc<Handles> = self.handles(path);
        let file: io::Result<File> = File::options().write(true).open(self.root.join(path));
        self.inner.remove(path)?;
        if let Ok(file) = file {
            _ = handles.0.set((file, self.to_free.clone()));
        }
        Ok(())
    }
}

impl Disk for SmoothDisk {
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>> {
        // Register first, so that a concurrent removal cannot miss this handle.
        let _handles: Arc<Handles> = self.handles(path);
        let (inner, kind, log) = (self.inner.open(path, how)?, kind_of(path), self.log.clone());
        Ok(Box::new(SmoothFile { inner, kind, log, unsynced_bytes: AtomicU64::new(0), _handles }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let is_gradual =
            matches!(kind_of(path), SyncKind::Log | SyncKind::Table | SyncKind::Values)
                && self.log.is_active()
                && self.free_bytes().is_ok_and(|free| free >= SPARE_BYTES_MIN);
        if is_gradual { self.remove_gradually(path) } else { self.inner.remove(path) }?;
        self.opened.lock().remove(final_name(path));
        Ok(())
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
        self.inner.free_bytes()
    }

    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()> {
        self.inner.allocate(path, bytes)
    }

    fn lock_exclusive(&self, path: &str) -> Result<Box<dyn Lock>, LockError> {
        self.inner.lock_exclusive(path)
    }
}

impl DiskFile for SmoothFile {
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
        if matches!(self.kind, SyncKind::Table | SyncKind::Values) {
            if self.unsynced_bytes.load(Relaxed) >= SYNC_BYTES && self.log.is_active() {
                // A later sync would not report this error again, so the engine must discard the file.
                self.sync_data().map_err(io::Error::other)?;
            }
            self.unsynced_bytes.fetch_add(bytes.len() as u64, Relaxed);
        }
        self.inner.write_at(offset, bytes)
    }

    fn sync_data(&self) -> Result<(), SyncError> {
        self.unsynced_bytes.store(0, Relaxed);
        let began = self.log.env.mono();
        self.inner.sync_data()?;
        let now = self.log.env.mono();
        if self.kind == SyncKind::Log && now.since(began) <= LOG_SYNC_MAX {
            self.log.until.store(now.after(IN_USE_FOR).as_nanos(), Relaxed);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}

impl LogUse {
    fn is_active(&self) -> bool {
        self.env.mono().as_nanos() < self.until.load(Relaxed)
    }
}

impl Drop for Handles {
    fn drop(&mut self) {
        if let Some((file, to_free)) = self.0.take() {
            _ = to_free.try_send(file);
        }
    }
}

fn final_name(path: &str) -> &str {
    path.strip_suffix(TEMPORARY).unwrap_or(path)
}

/// Truncates a file that was removed from `directory`, in steps that take a third of the time. After an error, closing the file
/// frees the rest at once.
async fn free(file: File, directory: PathBuf, log: &LogUse) {
    let check = move || {
        file.metadata()
            .ok()
            .filter(|metadata| metadata.nlink() == 0 && metadata.len() > FREE_BYTES)?;
        // Each handle gets an error only once, so this must not be the engine's.
        File::open(directory).and_then(|directory| directory.sync_all()).ok().map(|()| file)
    };
    let mut rest: Option<File> = log.env.blocking(check).await;
    while let Some(file) = rest {
        let (began, step) = (log.env.mono(), if log.is_active() { FREE_BYTES } else { u64::MAX });
        let truncate = move || {
            let left = file.metadata().ok()?.len().saturating_sub(step);
            (file.set_len(left).is_ok() && left > 0).then_some(file)
        };
        rest = log.env.blocking(truncate).await;
        log.env.sleep((2 * log.env.mono().since(began)).min(LOG_SYNC_MAX)).await;
    }
}
