//! Metadata errors, and whether a failed update may have been applied.

use atoll_storage::exhausted;

use super::Owner;

/// Why metadata cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MetaError {
    /// redb failed. Nothing was written.
    #[error("node metadata: {0}")]
    Database(#[from] redb::Error),
    /// redb failed during a commit. The update may be visible after the file is reopened.
    #[error("node metadata: it is not known whether the change was written: {0}")]
    InDoubt(redb::Error),
    /// An entry cannot be decoded.
    #[error("node metadata: `{fact}` is damaged: {detail}")]
    Damaged {
        /// The entry's key.
        fact: String,
        /// The decoding error.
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
    /// Whether the disk ran out of space, quota, inodes or file descriptors. The metadata recovers once they are available again.
    /// After any other I/O error the node must stop.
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

    /// Whether the failed update may still be visible to a later read.
    pub fn may_have_applied(&self) -> bool {
        matches!(self, Self::InDoubt(_))
    }

    /// Converts an in-doubt error into a definite failure, once the update is known not to be written.
    #[must_use]
    pub fn not_applied(self) -> Self {
        match self {
            Self::InDoubt(error) => Self::Database(error),
            other => other,
        }
    }
}
