//! [`StoreReport`]: the result of verifying a store.

use crate::finding::{Damage, Note};

/// Totals for the verified files of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Files that could be read to their end.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Their entries (tables), operations (value files and log) or edits (manifest).
    pub entries: u64,
}

impl Checked {
    pub(super) fn add(&mut self, other: Checked) {
        self.files += other.files;
        self.bytes += other.bytes;
        self.entries += other.entries;
    }
}

/// The result of [`verify_store`](super::verify_store).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreReport {
    /// `CURRENT` and the live manifest.
    pub manifest: Checked,
    /// Live tables.
    pub tables: Checked,
    /// The value files that tables point into, including log segments whose memtables were flushed.
    pub value_files: Checked,
    /// Segments of the live log.
    pub log: Checked,
    /// All damage found.
    pub damages: Vec<Damage>,
    /// Informational findings that are not damage.
    pub notes: Vec<Note>,
}
