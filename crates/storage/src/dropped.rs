//! [`DroppedRange`]: a range tombstone, stored in the manifest.
//!
//! A partition that has moved to another node is dropped with one manifest edit, regardless of its size.
//!
//! 1. Entries of the range up to the drop's sequence number count as absent, in memtables and tables alike.
//! 2. Tables that lie in the range are removed by the same edit; others lose those entries when they are rewritten.
//! 3. The drop is retired when no older memtable or table can contain such entries.
//!
//! Invariant: files with a higher id than the drop contain none of the dropped entries.

use bytes::Bytes;

/// A key range whose entries up to a sequence number have been deleted at once (a range tombstone).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DroppedRange {
    /// Allocated from the file id counter at the time of the drop, so files with a higher id contain no dropped entries.
    pub(crate) id: u64,
    /// Start key (inclusive).
    pub(crate) start: Bytes,
    /// End key (exclusive).
    pub(crate) end: Bytes,
    /// Entries in the range are deleted if their sequence number is at most this.
    pub(crate) sequence: u64,
}

impl DroppedRange {
    /// Whether all keys from `first` to `last`, inclusive, are in it.
    pub(crate) fn covers(&self, first: &[u8], last: &[u8]) -> bool {
        self.start <= first && last < self.end
    }
}

/// Returns the sequence number up to which range deletions have removed the entries of `key`, or 0 if none covers it.
pub(crate) fn floor_of(dropped: &[DroppedRange], key: &[u8]) -> u64 {
    let covering = dropped.iter().filter(|range| range.covers(key, key));
    covering.map(|range| range.sequence).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::{DroppedRange, floor_of};

    #[test]
    fn the_latest_drop_of_a_key_counts() {
        let range = |start: &'static str, end: &'static str, sequence| DroppedRange {
            id: sequence,
            start: Bytes::from(start),
            end: Bytes::from(end),
            sequence,
        };
        let dropped = [range("b", "d", 7), range("c", "f", 9)];
        let floors = ["a", "b", "c", "d", "ezz", "f"].map(|key| floor_of(&dropped, key.as_bytes()));
        assert_eq!(floors, [0, 7, 9, 9, 9, 0]);
        assert_eq!(floor_of(&[], b"k"), 0);
    }
}
