//! The engine's errors, split by what the caller can do.
//!
//! All fallible engine methods return [`Error`]. It is `Clone` so that the result of a group commit can go to every writer.
//!
//! 1. Retry later: [`Error::Overloaded`]. Nothing was written.
//! 2. Give up on this request: [`Error::TooLarge`], [`Error::Closed`], [`Error::Merge`].
//! 3. Ask another replica: [`Error::Corrupt`], [`Error::Disk`].
//! 4. Retry with a blocking read: [`Error::NotInMemory`].
//! 5. Stop the process: [`Error::Poisoned`]. A write that gets it may or may not survive.
//!
//! Invariant: [`Error::Poisoned`] is the only error of a write whose effect is unknown.

use std::io;
use std::sync::Arc;

use rustix::io::Errno;

use crate::disk::{LockError, SyncError};
use crate::merge::MergeError;
use crate::mutants::{Mutant, seeded_bug};

/// Why an engine operation failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Another process (or another engine of this one) has the directory open.
    #[error("{path} is locked by another engine")]
    Locked {
        /// The lock file.
        path: String,
    },

    /// Stored data is corrupt. If the engine is open, the rest of the store stays readable.
    #[error("{file} is corrupt at offset {offset}: {what}")]
    Corrupt {
        /// The damaged file, relative to the disk's root.
        file: String,
        /// Byte offset of the damaged structure.
        offset: u64,
        /// A description of the damage.
        what: &'static str,
    },

    /// The disk refused an operation; the engine's state is unchanged and the call may be tried again.
    #[error("cannot {action} {file}: {source}")]
    Disk {
        /// The operation that failed.
        action: &'static str,
        /// The file it was applied to, relative to the disk's root.
        file: String,
        /// The underlying I/O error.
        source: Arc<io::Error>,
    },

    /// A sync or a log append failed. The state on disk is unknown until the store is reopened.
    #[error("engine is poisoned: {cause}")]
    Poisoned {
        /// The first failure.
        cause: String,
    },

    /// The answer needs the disk, and the caller did not want to wait for it
    /// ([`Engine::get_in_memory`](crate::Engine::get_in_memory)).
    #[error("the answer needs the disk")]
    NotInMemory,

    /// [`Engine::close`](crate::Engine::close) was called. Nothing was written.
    #[error("engine is closed")]
    Closed,

    /// A bound was reached. Nothing was written; retry later.
    #[error("{}", overload(*what, *limit))]
    Overloaded {
        /// The limit that was reached.
        what: Limit,
        /// The value of the limit.
        limit: u64,
    },

    /// The request can never fit. Nothing was written.
    #[error("{what} limit is {limit}, got {got}")]
    TooLarge {
        /// The limit that was exceeded.
        what: Limit,
        /// The value of the limit.
        limit: u64,
        /// The size asked for.
        got: u64,
    },

    /// The merge operator refused the entries of a key.
    #[error("merge operator failed: {source}")]
    Merge {
        /// The operator's reason.
        source: MergeError,
    },

    /// The options are inconsistent or too restrictive.
    #[error("invalid storage options: {what}")]
    InvalidOptions {
        /// The rule that is broken.
        what: &'static str,
    },
}

/// The I/O error of a read that includes a confirmed bad sector.
#[derive(Debug, thiserror::Error)]
#[error("the sector is unreadable")]
pub(crate) struct BadSector;

impl Error {
    /// Whether a *write* that failed with this error may nevertheless be found after the store is opened again.
    pub fn may_have_applied(&self) -> bool {
        matches!(self, Error::Poisoned { .. })
    }

    /// Whether a read has failed with `EIO`. It may succeed later, or become [`Error::Corrupt`]
    /// ([`Engine::recheck_reads`](crate::Engine::recheck_reads)).
    pub fn is_failed_read(&self) -> bool {
        matches!(self, Error::Disk { action: "read", source, .. } if is_io_failure(source))
    }

    pub(crate) fn corrupt(file: &str, offset: u64, what: &'static str) -> Error {
        Error::Corrupt { file: file.to_owned(), offset, what }
    }

    pub(crate) fn disk(action: &'static str, file: &str, source: io::Error) -> Error {
        match exhausted(&source) {
            Some(what) => Error::Overloaded { what, limit: 0 },
            None => Error::Disk { action, file: file.to_owned(), source: Arc::new(source) },
        }
    }

    /// Escalates a disk error to `Poisoned`. For the log and the manifest, where nothing may be appended after a failed write.
    pub(crate) fn into_poison(self) -> Error {
        match self {
            Error::Disk { .. } => Error::Poisoned { cause: self.to_string() },
            other => other,
        }
    }
}

impl From<SyncError> for Error {
    fn from(error: SyncError) -> Error {
        Error::Poisoned { cause: error.to_string() }
    }
}

impl From<MergeError> for Error {
    fn from(source: MergeError) -> Error {
        Error::Merge { source }
    }
}

impl From<LockError> for Error {
    fn from(error: LockError) -> Error {
        match error {
            LockError::Held { path } => Error::Locked { path },
            LockError::Failed { path, source } => Error::disk("lock", &path, source),
        }
    }
}

/// Returns the exhausted resource that caused `error`, if any: disk space (including inodes and quotas) or file descriptors. Such
/// a call has changed nothing and can be retried later. This does not apply to a failed *sync*, which may have lost data
/// regardless of its error code.
pub fn exhausted(error: &io::Error) -> Option<Limit> {
    let is_open_files = [Errno::MFILE, Errno::NFILE]
        .iter()
        .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()));
    match error.kind() {
        io::ErrorKind::StorageFull => Some(Limit::DiskFreeBytes),
        _ if seeded_bug(Mutant::QuotaPoisons) => None,
        io::ErrorKind::QuotaExceeded => Some(Limit::DiskFreeBytes),
        _ => is_open_files.then_some(Limit::OpenFiles),
    }
}

/// Whether `error` is `EIO`.
pub(crate) fn is_io_failure(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::IO.raw_os_error())
}

fn overload(what: Limit, limit: u64) -> String {
    match (what, limit) {
        (Limit::DiskFreeBytes, 0) => {
            "the disk is full, or a quota is used up; free space on it".to_owned()
        }
        (Limit::OpenFiles, _) => {
            "no more files can be opened; raise the limit (ulimit -n)".to_owned()
        }
        (Limit::DiskFreeBytes, limit) => {
            format!("less than {limit} bytes of the disk are free; free space on it")
        }
        (what, limit) => format!("{what} limit of {limit} reached"),
    }
}

/// The limit that caused an [`Error::Overloaded`] or [`Error::TooLarge`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Limit {
    /// Writers that write or wait for a group commit (`Options::writers_queued_max`).
    WritersQueued,
    /// The disk has too little free space. The reported limit derives from `Options::free_bytes_min`, or is 0 if the file system
    /// itself refused a write.
    DiskFreeBytes,
    /// Files that the process or the system may have open.
    OpenFiles,
    /// Bytes of one key (`Options::key_bytes_max`).
    KeyBytes,
    /// Bytes of one value or operand (`Options::value_bytes_max`).
    ValueBytes,
    /// Bytes of one batch (`Options::batch_bytes_max`).
    BatchBytes,
}

impl std::fmt::Display for Limit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Limit::WritersQueued => "queued writers",
            Limit::DiskFreeBytes => "free disk bytes",
            Limit::OpenFiles => "open files",
            Limit::KeyBytes => "key bytes",
            Limit::ValueBytes => "value bytes",
            Limit::BatchBytes => "batch bytes",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resource exhaustion is temporary and never poisons the engine. Other errors in the log or manifest do.
    #[test]
    fn transient_refusals_are_distinguished_from_failures() {
        let rows = [
            (Errno::NOSPC, Some(Limit::DiskFreeBytes)),
            (Errno::DQUOT, Some(Limit::DiskFreeBytes)),
            (Errno::MFILE, Some(Limit::OpenFiles)),
            (Errno::NFILE, Some(Limit::OpenFiles)),
            (Errno::IO, None),
            (Errno::ROFS, None),
        ];
        for (errno, expected) in rows {
            assert_eq!(exhausted(&errno.into()), expected, "{errno}");
            let error = Error::disk("write", "000001.wal", errno.into()).into_poison();
            assert_eq!(error.may_have_applied(), expected.is_none(), "{error}");
        }
        let synced = Error::from(SyncError::new("000001.wal", Errno::NOSPC.into()));
        assert!(synced.may_have_applied(), "a failed sync is unknown whatever it says: {synced}");
    }
}
