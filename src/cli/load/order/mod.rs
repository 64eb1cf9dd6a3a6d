//! Which row may be written now: rows of one key are written one after the other.
//!
//! While a row of a key is under way, only the last one behind it is kept. The rows in between would be superseded at once, so
//! they are not written, and done when the last one is.
//!
//! Invariants
//! - Two rows of one key are never under way together, so the last one of the file is the last one written.

use std::collections::BTreeMap;

use atoll_rows::Row;
use bytes::Bytes;

/// A row with its place among all rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Placed {
    pub(super) index: u64,
    pub(super) row: Row,
    /// Rows of the same key that this one supersedes, and that were never written.
    pub(super) covers: Vec<u64>,
}

/// The keys that are being written, each with the row that follows.
#[derive(Debug, Default)]
pub(super) struct Order {
    busy: BTreeMap<Bytes, Option<Placed>>,
    /// Bytes of the rows that are under way or wait.
    bytes: usize,
}

impl Order {
    /// Takes the next row of the file; returns it if it can be written now.
    pub(super) fn take(&mut self, index: u64, row: Row) -> Option<Placed> {
        let mut placed = Placed { index, row, covers: Vec::new() };
        self.bytes += placed.row.size();
        let Some(waiting) = self.busy.get_mut(&placed.row.key) else {
            self.busy.insert(placed.row.key.clone(), None);
            return Some(placed);
        };
        if let Some(earlier) = waiting.take() {
            self.bytes -= earlier.row.size();
            placed.covers = earlier.covers;
            placed.covers.push(earlier.index);
        }
        *waiting = Some(placed);
        None
    }

    /// Notes that `row` is written; returns the next row of its key.
    pub(super) fn release(&mut self, row: &Row) -> Option<Placed> {
        self.bytes -= row.size();
        let next = self.busy.get_mut(&row.key).and_then(Option::take);
        if next.is_none() {
            self.busy.remove(&row.key);
        }
        next
    }

    /// Bytes of the rows that are under way or wait.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests;
