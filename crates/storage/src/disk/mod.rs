//! The file system abstraction through which the engine does all its I/O.
//!
//! [`RealDisk`] is the production implementation, and this crate's only user of `std::fs`. Tests and the simulator supply their
//! own, which may lose, tear or corrupt unsynced writes.
//!
//! 1. Paths are relative to the disk's root, `/`-separated; the empty path is the root itself.
//! 2. Files are read and written at offsets; there is no cursor to share.
//! 3. Data is durable after [`DiskFile::sync_data`]; names are durable after [`Disk::sync_dir`].
//!
//! Invariants
//! - Reads and writes may be short or interrupted; callers loop (`files.rs` does).
//! - [`SyncError`] offers no retry: the kernel may already have marked the lost pages clean. It converts only into
//!   [`Error::Poisoned`](crate::Error::Poisoned).
//! - `rename` replaces its target atomically.
//!
//! Source: Rebello et al., ATC 2020; Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014.

#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the one module that is allowed to touch std::fs"
)]
mod real;

#[cfg(test)]
mod tests;

use std::io;

pub use real::RealDisk;

/// A directory tree that survives the process.
pub trait Disk: Send + Sync + 'static {
    /// Opens `path` in the given mode.
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>>;

    /// Renames `from` to `to`, replacing `to` atomically. Durable after [`sync_dir`](Disk::sync_dir).
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Open handles keep working.
    fn remove(&self, path: &str) -> io::Result<()>;

    /// Names of the files in `dir`, in any order, without directories.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;

    /// Creates `path` and missing parents; durable on return; no error if it exists.
    fn create_dir(&self, path: &str) -> io::Result<()>;

    /// Makes every create, rename and remove in `dir` durable.
    fn sync_dir(&self, dir: &str) -> Result<(), SyncError>;

    /// Bytes an unprivileged process may still write.
    fn free_bytes(&self) -> io::Result<u64>;

    /// Creates or replaces `path` and preallocates `bytes` of disk space for it. Its content is unspecified.
    ///
    /// # Errors
    /// Any I/O error, including lack of support for preallocation. No file is left behind.
    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()>;

    /// Locks `path` (created if missing) against other processes and other engines, until the guard drops.
    fn lock_exclusive(&self, path: &str) -> Result<Box<dyn Lock>, LockError>;
}

/// An open file; reads may run in parallel with each other and with writes to other ranges.
pub trait DiskFile: Send + Sync + 'static {
    /// Reads into `buffer` from `offset`; returns the count, which may be short; 0 means end of file.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Fills `buffer` from `offset` without blocking on the device. Returns false if the data is not entirely in the page cache,
    /// or if that cannot be determined.
    fn read_in_memory(&self, _offset: u64, _buffer: &mut [u8]) -> bool {
        false
    }

    /// Starts reading this range into the page cache, and returns immediately. Implementations may ignore the hint.
    fn prefetch(&self, _offset: u64, _bytes: u64) {}

    /// Drops this range from the page cache, and ends the read-ahead of this handle. Its next read then asks the device for just the
    /// pages that it needs. Returns false if there is no cache that can be dropped.
    fn evict(&self, _offset: u64, _bytes: u64) -> bool {
        false
    }

    /// Writes from `bytes` at `offset`, extending the file; returns the count, which may be short.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<usize>;

    /// Makes the content and the length durable.
    fn sync_data(&self) -> Result<(), SyncError>;

    /// Truncates or extends with zeroes.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// How [`Disk::open`] treats an existing and a missing file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenHow {
    /// Must exist; only read.
    Read,
    /// Must not exist; read and write.
    Create,
    /// Created, or emptied if it exists; read and write.
    Replace,
}

/// Holds an exclusive lock until dropped.
pub trait Lock: Send + Sync {}

/// Why [`Disk::lock_exclusive`] failed.
#[derive(Debug)]
pub enum LockError {
    /// Another process or engine holds it.
    Held {
        /// The path of the lock file, for error messages.
        path: String,
    },
    /// The disk failed.
    Failed {
        /// The path of the lock file, for error messages.
        path: String,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// A sync failed. There is nothing to retry: pages may be gone although a second fsync would succeed.
#[derive(Debug)]
pub struct SyncError {
    path: String,
    source: io::Error,
}

impl SyncError {
    /// For implementations of [`Disk`]: `path` could not be synced because of `source`.
    pub fn new(path: impl Into<String>, source: io::Error) -> SyncError {
        SyncError { path: path.into(), source }
    }
}

impl std::fmt::Display for SyncError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "cannot sync {}: {}", self.path, self.source)
    }
}

impl std::error::Error for SyncError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.source)
    }
}
