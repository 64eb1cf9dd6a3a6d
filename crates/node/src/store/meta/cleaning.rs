//! The progress of removing keyspaces from this node's files, after they have adopted residency rules. Older releases ignore it.

use atoll_protocol::ids::{Epoch, KeyspaceId};
use serde::{Deserialize, Serialize};

use super::{Meta, MetaError};

const CLEANING: &str = "residency-cleaning";

/// A rewrite of all files, which began after the records and hints of some keyspaces were deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cleaning {
    /// Each keyspace, with the epoch in which its adoption began.
    pub(crate) adoptions: Vec<(KeyspaceId, Epoch)>,
    /// The passes of the main store and of the hint store.
    pub(crate) passes: [[u64; 3]; 2],
}

impl Meta {
    /// The last rewrite that has begun.
    pub(crate) fn cleaning(&self) -> Result<Option<Cleaning>, MetaError> {
        self.read(CLEANING)
    }

    pub(crate) fn store_cleaning(&self, cleaning: &Cleaning) -> Result<(), MetaError> {
        self.write(CLEANING, cleaning)
    }
}
