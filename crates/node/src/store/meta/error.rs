//! Why metadata cannot be used, and what a failed change has left behind.

use atoll_storage::exhausted;

use super::Owner;

/// Why metadata cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MetaError {
    /// redb failed. If that was a change, nothing was written.
    #[error("node metadata: {0}")]
    Database(#[from] redb::Error),
    /// redb failed while a change was becoming durable: it may be found when the file is opened again.
    #[error("node metadata: it is not known whether the change was written: {0}")]
    InDoubt(redb::Error),
    /// A fact does not decode.
    #[error("node metadata: `{fact}` is damaged: {detail}")]
    Damaged {
        /// Its name.
        fact: String,
        /// What is wrong.
        detail: String,
    },
    /// Another process has the metadata open.
    #[error(
        "data directory {path} is in use by another process; stop it, or give this node another data_dir"
    )]
    InUse {
        /// The metadata file.
        path: String,
    },
    /// The data directory is another node's.
    #[error(
        "the data directory belongs to {found}, and the configuration says {expected}; point data_dir to this node's \
         own directory, or to an empty one"
    )]
    OtherOwner {
        /// The node that wrote it.
        found: Box<Owner>,
        /// The node that opens it.
        expected: Box<Owner>,
    },
}

impl MetaError {
    /// Whether the disk had no room (no space, quota, inodes or open files are left): once there is room the metadata works
    /// again. After any other I/O error the node must stop.
    pub fn is_full(&self) -> bool {
        match self {
            Self::Database(redb::Error::Io(error)) | Self::InDoubt(redb::Error::Io(error)) => {
                exhausted(error).is_some()
            }
            _ => false,
        }
    }

    /// Whether it is an I/O error after which the node must stop.
    pub(super) fn is_fatal(&self) -> bool {
        let (Self::Database(error) | Self::InDoubt(error)) = self else { return false };
        matches!(error, redb::Error::Io(_)) && !self.is_full()
    }

    /// Whether a change that failed with this error may be there when the metadata is read again.
    pub fn may_have_applied(&self) -> bool {
        matches!(self, Self::InDoubt(_))
    }

    /// The error of a change that is now known not to be written.
    #[must_use]
    pub fn not_applied(self) -> Self {
        match self {
            Self::InDoubt(error) => Self::Database(error),
            other => other,
        }
    }
}
