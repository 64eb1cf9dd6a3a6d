//! A cache of the last accepted round of serial keys, so that a replica can accept a later round without reading the record.
//!
//! Each key has one slot, and replaces the key that was there. The table doubles when it is half full.
//!
//! Invariant: if a key is cached, its stored record has no later round or promise. Every write of the stripe updates the cache, and
//! an ingestion clears it. Other changes only remove records.

#[cfg(test)]
mod tests;

use atoll_protocol::record::{Record, RoundId};
use xxhash_rust::xxh3::xxh3_128;

use super::super::StoredKey;
use crate::mutants::{Mutant, seeded_bug};

/// The maximum number of cache slots over all stripes of a node. At 48 bytes per slot they take 12 MiB.
const NODE_SLOTS_MAX: usize = 1 << 18;

/// The number of cache slots that a stripe allocates at its first serial write. At 48 bytes per slot they take 3 KiB.
const SLOTS_MIN: usize = 64;

/// Identifies a key in the cache. Like the comparison of records, the cache relies on 128-bit hashes not colliding.
type KeyHash = [u8; 16];

pub(super) struct RoundCache {
    slots: Vec<Option<(KeyHash, RoundId)>>,
    used: usize,
    slots_max: usize,
}

impl RoundCache {
    /// Creates the cache of one stripe. The node's slots are divided among `stripes` such caches.
    pub(super) fn new(stripes: usize) -> Self {
        Self { slots: Vec::new(), used: 0, slots_max: NODE_SLOTS_MAX / stripes.next_power_of_two() }
    }

    pub(super) fn get(&self, key: &StoredKey) -> Option<RoundId> {
        let hash = hash_of(key);
        let (cached, round) = (*self.slots.get(self.index(hash))?)?;
        (cached == hash).then_some(round)
    }

    /// Updates the cache after a write of a serial key. `whole` is the new record, or `None` if the write was left for the engine
    /// to merge.
    pub(super) fn on_write(&mut self, key: &StoredKey, whole: Option<&Record>) {
        if self.used * 2 >= self.slots.len() && self.slots.len() < self.slots_max {
            let larger = vec![None; (self.slots.len() * 2).max(SLOTS_MIN)];
            self.used = 0;
            for (hash, round) in std::mem::replace(&mut self.slots, larger).into_iter().flatten() {
                self.set(hash, Some(round));
            }
        }
        let round = whole.filter(|record| record.promise().is_none()).and_then(Record::accepted);
        if round.is_some() || !seeded_bug(Mutant::CachedRoundHidesPromise) {
            self.set(hash_of(key), round);
        }
    }

    pub(super) fn clear(&mut self) {
        self.slots = Vec::new();
        self.used = 0;
    }

    fn set(&mut self, hash: KeyHash, round: Option<RoundId>) {
        let index = self.index(hash);
        let Some(slot) = self.slots.get_mut(index) else { return };
        self.used = self.used + usize::from(round.is_some()) - usize::from(slot.is_some());
        *slot = round.map(|round| (hash, round));
    }

    fn index(&self, [a, b, c, d, ..]: KeyHash) -> usize {
        u32::from_le_bytes([a, b, c, d]) as usize & self.slots.len().saturating_sub(1)
    }
}

fn hash_of(key: &StoredKey) -> KeyHash {
    xxh3_128(key.as_bytes()).to_le_bytes()
}
