//! The error of an administrative operation. Callers map it to an exit code or an HTTP status.

use atoll_client::Error as ClientError;
use atoll_client::admin::{Rejection, RejectionReason};

/// Why an operation failed, and whether it may have changed the cluster.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The input is invalid. Nothing was changed.
    #[error("{cause}; {fix}")]
    Invalid {
        /// What is wrong.
        cause: String,
        /// How to correct it.
        fix: String,
    },
    /// A query failed. Nothing was changed.
    #[error(transparent)]
    Read(ClientError),
    /// A change failed or was refused.
    #[error(transparent)]
    Change(ClientError),
    /// The topology has changed since the plan was made.
    #[error(transparent)]
    StalePlan(ClientError),
    /// The change was made, but a later step failed.
    #[error(transparent)]
    Unfinished(ClientError),
}

impl Error {
    /// The change was accepted, but a later one undid it before it completed.
    pub(crate) fn cancelled(detail: String) -> Self {
        Self::Change(ClientError::Rejected(Rejection::new(RejectionReason::Cancelled, detail)))
    }
}
