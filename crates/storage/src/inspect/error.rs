//! [`InspectError`]: failures that prevent an inspection.

use crate::error::Error;

/// Why a store or file could not be inspected.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InspectError {
    /// The directory does not hold a store.
    #[error(
        "not a store: {found}; a store has CURRENT and files such as 000012.manifest, 000013.wal, 000014.sst"
    )]
    NotAStore {
        /// A description of what was found instead.
        found: String,
    },

    /// The file is not in any of the store's formats.
    #[error(
        "{file} is not a file of a store: they are named CURRENT, *.manifest, *.wal, *.vlog or *.sst, \
         and begin with ATOLLCUR, ATOLLMAN or ATOLLWAL, or end with a footer that begins with ATOLLSST"
    )]
    UnknownFile {
        /// The file.
        file: String,
    },

    /// The directory is locked, or an I/O operation failed.
    #[error(transparent)]
    Storage(#[from] Error),
}
