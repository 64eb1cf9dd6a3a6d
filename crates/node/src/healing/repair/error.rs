//! Repair errors.

use atoll_protocol::wire::{Failure, Invalid};

use crate::cluster::net::CallError;
use crate::store::replica::ReplicaError;

/// Why a comparison failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RepairError {
    /// The partition is being repaired with another node, or the two nodes have different placement groups for now.
    #[error("the partition is busy")]
    Busy,
    /// The connection is gone.
    #[error("the connection was lost")]
    Gone,
    /// The peer refuses the request as invalid.
    #[error("{0}")]
    Refused(String),
    /// Any other failure, with a description.
    #[error("{0}")]
    Failed(String),
}

/// Marks an error of the local replica, because status lists every error under the peer of its repair.
const LOCAL: &str = "on this node, ";

impl From<ReplicaError> for RepairError {
    fn from(error: ReplicaError) -> Self {
        Self::Failed(format!("{LOCAL}{error}"))
    }
}

impl From<CallError> for RepairError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotSent | CallError::Lost => Self::Gone,
            error => Self::Failed(error.to_string()),
        }
    }
}

/// Converts an error into the failure that is sent to the peer.
pub(super) fn failure(trouble: RepairError) -> Failure {
    match trouble {
        RepairError::Failed(detail) | RepairError::Refused(detail) => {
            Failure::Storage { detail: detail.trim_start_matches(LOCAL).to_owned() }
        }
        RepairError::Busy | RepairError::Gone => Failure::Internal { detail: trouble.to_string() },
    }
}

/// The error for a reply that violates the protocol.
pub(super) fn unexpected() -> RepairError {
    RepairError::Failed("the peer's answer does not fit the question".to_owned())
}

/// The error for a message with malformed records.
pub(super) fn malformed() -> RepairError {
    RepairError::Failed("the peer's records do not match their lengths".to_owned())
}

/// The failure for an invalid request.
pub(super) fn invalid(detail: &str) -> Failure {
    Invalid::Message { detail: detail.to_owned() }.into()
}
