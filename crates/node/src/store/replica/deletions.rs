//! Tracks the earliest time at which each Merkle leaf may contain a dead cell: a tombstone or an expired value.
//!
//! The stripes update the time on every write, and `healing/purge` scans the leaves that are due. A leaf is a range of a few
//! adjacent keys.
//!
//! Invariants
//! - A leaf is due no later than its first cell is dead. At startup all leaves are due, because none has been scanned.
//! - A leaf is marked only after the write is readable, so a reader that takes the mark and then scans sees the write.

use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::merkle::{LEAVES, Leaf};
use atoll_protocol::record::Record;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::{Partition, Partitions, Token};

/// The due time of a leaf without tombstones or TTLs.
const NEVER: u64 = u64::MAX;

/// The due time of each leaf, in wall-clock microseconds: 2 KiB per partition.
#[derive(Debug)]
pub struct DeletionMarks {
    partitions: Partitions,
    due: Box<[AtomicU64]>,
}

impl DeletionMarks {
    /// Creates the marks with every leaf due.
    pub fn new(partitions: Partitions) -> Self {
        let count = partitions.count() as usize * LEAVES;
        Self { partitions, due: (0..count).map(|_| AtomicU64::new(0)).collect() }
    }

    /// Records that the leaf of `token` may contain a dead cell from time `at`.
    pub fn note(&self, token: Token, at: WallTime) {
        let partition = self.partitions.partition_of(token);
        self.note_leaf(partition, Leaf::of(token, self.partitions), at);
    }

    /// Records that `leaf` may contain a dead cell from time `at`.
    pub fn note_leaf(&self, partition: Partition, leaf: Leaf, at: WallTime) {
        if let Some(due) = self.of(partition).get(usize::from(leaf.0)) {
            due.fetch_min(at.as_micros(), Ordering::AcqRel);
        }
    }

    /// Returns and resets the leaves of `partition` that are due at `now`, in order. The caller must scan them and record their
    /// next due times.
    pub fn take(&self, partition: Partition, now: WallTime) -> Vec<Leaf> {
        let is_due = |leaf: &Leaf| {
            let due = self.of(partition).get(usize::from(leaf.0));
            due.is_some_and(|due| {
                let is_due = due.load(Ordering::Acquire) <= now.as_micros();
                if is_due {
                    due.store(NEVER, Ordering::Release);
                }
                is_due
            })
        };
        Leaf::all().filter(is_due).collect()
    }

    fn of(&self, partition: Partition) -> &[AtomicU64] {
        let start = partition.0 as usize * LEAVES;
        self.due.get(start..start + LEAVES).unwrap_or_default()
    }
}

/// The earliest time at which `record` has something to purge; `None` if never.
pub(super) fn dead_from(record: &Record) -> Option<WallTime> {
    if record.is_serial() && record.accepted().is_none() {
        return Some(WallTime::from_micros(0));
    }
    let from = record.cells().filter_map(|(_, cell)| match cell.body.value() {
        None => Some(WallTime::from_micros(0)),
        Some(_) => cell.expires_at,
    });
    from.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_note_counts_until_it_is_taken() {
        let marks = DeletionMarks::new(Partitions::new(4).unwrap());
        let at = WallTime::from_micros;
        let (here, late) = (Partition(1), at(u64::MAX - 1));
        assert_eq!(marks.take(here, at(0)).len(), LEAVES, "all are due after a start");
        assert_eq!(marks.take(here, late), []);
        let token = |leaf: u64| Token(1 << 62 | leaf << 54 | 77);
        marks.note(token(200), at(50));
        marks.note_leaf(here, Leaf(200), at(70));
        marks.note(token(3), at(60));
        assert_eq!(marks.take(here, at(49)), []);
        assert_eq!(marks.take(here, at(50)), [Leaf(200)]);
        assert_eq!(marks.take(here, late), [Leaf(3)], "taken once");
        assert_eq!(marks.take(Partition(2), at(0)).len(), LEAVES);
        assert_eq!(marks.take(Partition(4), late), [], "there is no such partition");
    }
}
