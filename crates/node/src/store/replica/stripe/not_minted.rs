//! Why a stripe has minted nothing for a put.

use crate::store::replica::{MintError, ReplicaError};

/// Why nothing was minted.
pub(super) enum NotMinted {
    /// The record has to be fetched from the disk first.
    Cold,
    Refused(MintError),
}

impl From<MintError> for NotMinted {
    fn from(error: MintError) -> Self {
        Self::Refused(error)
    }
}

impl From<ReplicaError> for NotMinted {
    fn from(error: ReplicaError) -> Self {
        match error {
            ReplicaError::NotInMemory => Self::Cold,
            error => Self::Refused(MintError::Storage { detail: error.to_string() }),
        }
    }
}
