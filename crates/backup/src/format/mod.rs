//! Backup format 1 (`docs/internals/formats.md`). Every later release must read it.

pub(crate) mod changes;
mod manifest;
mod point;
mod entry;
pub(crate) mod envelope;
mod key;

pub(crate) use entry::{Entry, Part, State};
pub use key::Key;
pub(crate) use manifest::{Anchor, ObjectRef, Origin, Run, SegmentBackup, Totals};
pub use manifest::{KeyspaceBackup, Manifest, MissingKeyspace, PartialBackup};
pub(crate) use point::{Point, unnamed};
