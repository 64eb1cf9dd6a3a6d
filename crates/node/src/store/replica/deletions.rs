//! Tracks the earliest time at which each Merkle leaf may contain a dead cell: a tombstone or an expired value.
//!
//! The stripes update the time on every write, and `healing/purge` counts the dead records of the leaves that are due. A leaf is
//! a range of a few adjacent keys; `purge_index` knows which of them to read.
//!
//! Invariants
//! - A leaf is due no later than its first cell is dead. At startup all leaves are due, because none has been scanned.
//! - A leaf is marked only after the write is readable, so a reader that takes the mark and then scans sees the write.

use atoll_protocol::merkle::{LEAVES, Leaf};
use atoll_protocol::record::Record;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::{Partition, Partitions, Token};
use parking_lot::Mutex;

/// The due time of a leaf without tombstones or TTLs.
const NEVER: u64 = u64::MAX;

/// For each Merkle leaf, the earliest time at which it may hold a tombstone or an expired value (its *due time*), in wall-clock
/// microseconds. This takes 2 KiB for each partition that has tombstones or TTLs.
#[derive(Debug)]
pub struct DeletionMarks {
    partitions: Partitions,
    due: Box<[Mutex<PartitionMarks>]>,
}

#[derive(Debug, Default)]
struct PartitionMarks {
    /// The earliest due time of any leaf in the partition.
    earliest: u64,
    /// The due time of each leaf; `None` if all leaves are due at `earliest`.
    leaves: Option<Box<[u64; LEAVES]>>,
}

impl DeletionMarks {
    /// Creates the marks so that every leaf is due to be checked for tombstones and expired values.
    pub fn new(partitions: Partitions) -> Self {
        Self { partitions, due: partitions.iter().map(|_| Mutex::default()).collect() }
    }

    /// Records that the leaf of `token` may contain a tombstone or an expired value from time `at`.
    pub fn note(&self, token: Token, at: WallTime) {
        let partition = self.partitions.partition_of(token);
        self.note_leaf(partition, Leaf::of(token, self.partitions), at);
    }

    /// Records that `leaf` may contain a tombstone or an expired value from time `at`.
    pub fn note_leaf(&self, partition: Partition, leaf: Leaf, at: WallTime) {
        let Some(marks) = self.due.get(partition.0 as usize) else { return };
        let PartitionMarks { earliest, leaves } = &mut *marks.lock();
        let leaves = leaves.get_or_insert_with(|| Box::new([*earliest; LEAVES]));
        if let Some(due) = leaves.get_mut(usize::from(leaf.0)) {
            *due = at.as_micros().min(*due);
            *earliest = at.as_micros().min(*earliest);
        }
    }

    /// Marks every leaf of `partition` to be checked for tombstones and expired values now.
    pub(crate) fn note_partition(&self, partition: Partition) {
        if let Some(marks) = self.due.get(partition.0 as usize) {
            *marks.lock() = PartitionMarks::default();
        }
    }

    /// The partitions that may contain a tombstone or an expired value at `now`.
    pub(crate) fn due_partitions(&self, now: WallTime) -> impl Iterator<Item = Partition> {
        let all = self.partitions.iter().zip(&self.due);
        all.filter(move |(_, marks)| marks.lock().earliest <= now.as_micros())
            .map(|(place, _)| place)
    }

    /// Returns and resets the leaves of `partition` that are due at `now`, in order. The caller must scan them and record their
    /// next due times.
    pub fn take(&self, partition: Partition, now: WallTime) -> Vec<Leaf> {
        let marks = self.due.get(partition.0 as usize).map(Mutex::lock);
        let Some(mut marks) = marks.filter(|marks| marks.earliest <= now.as_micros()) else {
            return Vec::new();
        };
        marks.earliest = NEVER;
        let Some(mut leaves) = marks.leaves.take() else { return Leaf::all().collect() };
        let mut taken = Vec::new();
        for (leaf, due) in Leaf::all().zip(leaves.iter_mut()) {
            if *due <= now.as_micros() {
                *due = NEVER;
                taken.push(leaf);
            }
            marks.earliest = marks.earliest.min(*due);
        }
        marks.leaves = (marks.earliest != NEVER).then_some(leaves);
        taken
    }
}

/// The earliest time at which `record` has something to purge or to resolve; `None` if never.
pub(super) fn dead_from(record: &Record) -> Option<WallTime> {
    if record.is_serial() && record.accepted().is_none() || record.is_in_transaction() {
        return Some(WallTime::from_micros(0));
    }
    if let Some(until) = record.needed_until() {
        return Some(until);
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
        let is_due = |micros| marks.due_partitions(at(micros)).any(|due| due == here);
        assert!(!is_due(49) && is_due(50));
        assert_eq!(marks.take(here, at(49)), []);
        assert_eq!(marks.take(here, at(50)), [Leaf(200)]);
        assert_eq!(marks.take(here, late), [Leaf(3)], "taken once");
        assert_eq!(marks.take(Partition(2), at(0)).len(), LEAVES);
        assert_eq!(marks.take(Partition(4), late), [], "there is no such partition");
    }
}
