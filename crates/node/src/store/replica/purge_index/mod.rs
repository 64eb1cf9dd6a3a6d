//! An in-memory index of the keys that have a tombstone or a TTL. `deletions.rs` says when a leaf is due, and this index says what to
//! read in it.
//!
//! | state of a keyspace in a leaf | cause | a purge reads |
//! |---|---|---|
//! | unknown | the leaf was not read since the start, or a read failed | all records of the keyspaces that it purges |
//! | unlisted | an omitted key is due, or another node led the purge | all records of that keyspace |
//! | partly listed | keys that expire later were omitted, because the index was full or they were ingested | only the keys that are due |
//! | listed | it was read since then | only the keys that are due |
//!
//! Invariants
//! - In a listed leaf, every record with a tombstone or a TTL has an entry that is due no later than its first cell is dead.
//! - In a partly listed leaf, that holds for the records that are due before `omitted_from`.
//! - A key is noted after its write is readable. A reader removes entries before it reads, and then notes what it has found.
//! - There is one reader at a time.

mod read;
mod evict;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::merkle::Leaf;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::{Partition, Partitions};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::{Inner, LeafSet, StoredKey};

/// The memory overhead of an entry, excluding its key: 48 bytes in a B-tree that is two thirds full, and an allocation.
const ENTRY_BYTES: usize = 96;

/// The last quarter of the memory is reserved for keyspaces with fewer entries than this in a partition. Otherwise a session store
/// would fill the index, and each deletion in another keyspace would need a scan.
const FEW_KEYS: usize = 64;

pub(crate) struct PurgeIndex {
    partitions: Partitions,
    parts: Box<[Mutex<PartitionIndex>]>,
    bytes: AtomicUsize,
    bytes_max: usize,
    /// For each partition, an upper bound of its entries' due times, in microseconds.
    latest: Box<[AtomicU64]>,
    /// The greatest of `latest`.
    latest_of_all: AtomicU64,
}

#[derive(Default)]
struct PartitionIndex {
    known: LeafSet,
    /// The index of each keyspace. A keyspace without an entry has no tombstone or TTL in the `known` leaves.
    keyspaces: VecMap<KeyspaceId, Listing>,
}

#[derive(Default)]
struct Listing {
    unlisted: LeafSet,
    /// The partly listed leaves.
    omitted: LeafSet,
    /// The earliest due time of the keys that were omitted from them.
    omitted_from: Option<WallTime>,
    /// For each stored key, the earliest time at which it holds a tombstone or an expired value.
    keys: BTreeMap<(Leaf, Bytes), WallTime>,
}

/// What must be read to find the tombstones and expired values in some Merkle leaves.
#[derive(Default)]
struct Candidates {
    unknown: LeafSet,
    unlisted: VecMap<KeyspaceId, LeafSet>,
    /// The indexed keys that may have a tombstone or an expired value by now. They can be read without a scan.
    keys: Vec<Bytes>,
    /// For each leaf, the earliest expiry among the keys that are not due yet.
    later: VecMap<Leaf, WallTime>,
}

impl Inner {
    /// Records a write with a tombstone or a TTL. The key is indexed before its leaf is marked as due, so that a purge that sees
    /// the mark also finds the key.
    pub(super) fn note_dead_from(&self, key: &StoredKey, at: WallTime) {
        self.purge_index.note(key.as_bytes(), at, || self.env.wall());
        self.deletions.note(key.token(), at);
    }
}

impl PurgeIndex {
    pub(super) fn new(partitions: Partitions, bytes_max: u64) -> Self {
        Self {
            partitions,
            parts: partitions.iter().map(|_| Mutex::default()).collect(),
            bytes: AtomicUsize::new(0),
            latest: partitions.iter().map(|_| AtomicU64::new(0)).collect(),
            latest_of_all: AtomicU64::new(0),
            bytes_max: usize::try_from(bytes_max).unwrap_or(usize::MAX),
        }
    }

    /// Records that the stored `key` may have a tombstone or an expired value from time `at`. The clock is read only if the index is
    /// full.
    pub(super) fn note(&self, key: &[u8], at: WallTime, now: impl FnOnce() -> WallTime) {
        if self.try_note(key, at) {
            return;
        }
        let now: WallTime = now();
        while self.evict_for(at, now) {
            if self.try_note(key, at) {
                return;
            }
        }
        if let Some((keyspace, partition, leaf)) = self.locate(key) {
            self.omit(keyspace, partition, leaf, at, now);
        }
    }

    /// Returns false if `key` needs an entry, and there is no room.
    fn try_note(&self, key: &[u8], at: WallTime) -> bool {
        let Some((keyspace, partition, leaf)) = self.locate(key) else { return true };
        let Some(mut part) = self.part(partition).filter(|part| part.known.contains(leaf)) else {
            return true;
        };
        let listing: &mut Listing = part.keyspaces.entry(keyspace).or_default();
        if listing.unlisted.contains(leaf)
            || listing.omitted.contains(leaf) && listing.omitted_from <= Some(at)
        {
            return true;
        }
        // Copy the key, so that the index does not keep the whole buffer of a network message alive.
        let entry: (Leaf, Bytes) = (leaf, Bytes::copy_from_slice(key));
        let reserve = if listing.keys.len() < FEW_KEYS { 0 } else { self.bytes_max / 4 };
        if let Some(due) = listing.keys.get_mut(&entry) {
            *due = at.min(*due);
        } else if self.bytes.load(Ordering::Relaxed) + weight(key) > self.bytes_max - reserve {
            return false;
        } else {
            self.bytes.fetch_add(weight(key), Ordering::Relaxed);
            listing.keys.insert(entry, at);
            self.raise_latest(partition, at);
        }
        true
    }

    /// Records that keys of `keyspace` in `leaf` have no entries, and that the first of them is due `at`.
    pub(super) fn omit(
        &self,
        keyspace: KeyspaceId,
        partition: Partition,
        leaf: Leaf,
        at: WallTime,
        now: WallTime,
    ) {
        if at <= now {
            self.unlist(keyspace, partition, leaf);
        } else if let Some(mut part) = self.part(partition) {
            part.keyspaces.entry(keyspace).or_default().omit(leaf, at);
        }
    }

    /// Records that any key of `keyspace` in `leaf` may have a tombstone or a TTL.
    fn unlist(&self, keyspace: KeyspaceId, partition: Partition, leaf: Leaf) {
        if let Some(mut part) = self.part(partition) {
            part.keyspaces.entry(keyspace).or_default().unlisted.insert(leaf);
        }
    }

    /// Frees the entries in `partition` of the keyspaces whose purge this node does not lead, and stops listing their keys.
    pub(crate) fn retain(&self, partition: Partition, is_led: impl Fn(KeyspaceId) -> bool) {
        let Some(mut part) = self.part(partition) else { return };
        for (_, listing) in part.keyspaces.iter_mut().filter(|(id, _)| !is_led(**id)) {
            let freed: usize = listing.keys.keys().map(|(_, key)| weight(key)).sum();
            self.bytes.fetch_sub(freed, Ordering::Relaxed);
            *listing = Listing { unlisted: LeafSet::ALL, ..Listing::default() };
        }
    }

    /// Whether a selected keyspace may have a tombstone or a TTL in `partition`.
    pub(crate) fn may_have(
        &self,
        partition: Partition,
        is_selected: impl Fn(KeyspaceId) -> bool,
    ) -> bool {
        self.part(partition).is_some_and(|part| {
            part.known != LeafSet::ALL || part.keyspaces.keys().any(|id| is_selected(*id))
        })
    }

    /// Removes and returns the entries in the leaves `run` that are due at `now`. The caller must pass the records that it then
    /// reads to `note`, or call [forget](Self::forget) if reading fails.
    fn take(
        &self,
        partition: Partition,
        run: &RangeInclusive<Leaf>,
        keyspaces: &BTreeSet<KeyspaceId>,
        now: WallTime,
    ) -> Candidates {
        let mut taken = Candidates::default();
        let Some(mut part) = self.part(partition) else { return taken };
        for leaf in leaves_of(run) {
            if !part.known.contains(leaf) {
                part.known.insert(leaf);
                taken.unknown.insert(leaf);
            }
        }
        for (id, listing) in part.keyspaces.iter_mut().filter(|(id, _)| keyspaces.contains(*id)) {
            if listing.omitted_from.take_if(|from| *from <= now).is_some() {
                std::mem::take(&mut listing.omitted)
                    .iter()
                    .for_each(|leaf| listing.unlisted.insert(leaf));
            }
            for leaf in leaves_of(run) {
                if let Some(from) = listing.omitted_from.filter(|_| listing.omitted.contains(leaf))
                {
                    taken.note_later(leaf, from);
                }
                if listing.unlisted.contains(leaf) {
                    listing.unlisted.remove(leaf);
                    taken.unlisted.entry(*id).or_default().insert(leaf);
                }
            }
            let mut removed: Vec<(Leaf, Bytes)> = Vec::new();
            let entries = listing.keys.range((*run.start(), Bytes::new())..);
            for ((leaf, key), due) in entries.take_while(|((leaf, _), _)| run.contains(leaf)) {
                if taken.needs_scan(*id, *leaf) {
                    removed.push((*leaf, key.clone()));
                } else if *due <= now {
                    removed.push((*leaf, key.clone()));
                    taken.keys.push(key.clone());
                } else {
                    taken.note_later(*leaf, *due);
                }
            }
            for entry in removed {
                listing.keys.remove(&entry);
                self.bytes.fetch_sub(weight(&entry.1), Ordering::Relaxed);
            }
        }
        taken
    }

    /// Marks the leaves in `run` as not indexed, so that the next purge scans them.
    fn forget(&self, partition: Partition, run: &RangeInclusive<Leaf>) {
        if let Some(mut part) = self.part(partition) {
            leaves_of(run).for_each(|leaf| part.known.remove(leaf));
        }
    }

    fn locate(&self, key: &[u8]) -> Option<(KeyspaceId, Partition, Leaf)> {
        let (token, keyspace) = (StoredKey::head(key)?, StoredKey::keyspace_in(key)?);
        Some((keyspace, self.partitions.partition_of(token), Leaf::of(token, self.partitions)))
    }

    fn part(&self, partition: Partition) -> Option<MutexGuard<'_, PartitionIndex>> {
        self.parts.get(partition.0 as usize).map(Mutex::lock)
    }
}

impl Listing {
    fn omit(&mut self, leaf: Leaf, at: WallTime) {
        self.omitted.insert(leaf);
        self.omitted_from = Some(self.omitted_from.map_or(at, |from| from.min(at)));
    }
}

impl Candidates {
    fn note_later(&mut self, leaf: Leaf, at: WallTime) {
        let next: &mut WallTime = self.later.entry(leaf).or_insert(at);
        *next = at.min(*next);
    }

    fn needs_scan(&self, keyspace: KeyspaceId, leaf: Leaf) -> bool {
        self.unknown.contains(leaf)
            || self.unlisted.get(&keyspace).is_some_and(|leaves| leaves.contains(leaf))
    }
}

fn weight(key: &[u8]) -> usize {
    ENTRY_BYTES + key.len()
}

fn leaves_of(run: &RangeInclusive<Leaf>) -> impl Iterator<Item = Leaf> {
    (run.start().0..=run.end().0).map(Leaf)
}
