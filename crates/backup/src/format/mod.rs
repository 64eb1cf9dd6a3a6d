//! Backup format 1 (`docs/formats.md`). Every later release must read it.

mod manifest;
mod entry;
pub(crate) mod envelope;
mod key;

pub(crate) use entry::{Entry, Part, State};
pub use key::Key;
pub use manifest::{KeyspaceBackup, Manifest, MissingKeyspace, PartialBackup};
pub(crate) use manifest::{ObjectRef, Origin, Run, SegmentBackup, Totals};
