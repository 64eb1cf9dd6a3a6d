//! A bounded cache of one small value per key.
//!
//! A key's hash selects a set of four slots. If they are all taken, the key replaces one of the others. The table doubles when it is
//! half full.

use xxhash_rust::xxh3::xxh3_128;

use super::super::StoredKey;

/// The maximum number of slots of one cache over all stripes of a node. At 48 bytes per slot they take 12 MiB.
const NODE_SLOTS_MAX: usize = 1 << 18;

/// The number of slots in which a given key can be stored (a *set*). With four, 4% of the keys find no free slot in a table that
/// is half full.
const SET_SLOTS: usize = 4;

/// The initial size of the table, in sets of `SET_SLOTS` slots. It takes 3 KiB, and is allocated for the first key.
const SETS_MIN: usize = 16;

/// Identifies a key in the cache. Like the comparison of records, the cache relies on 128-bit hashes not colliding.
type KeyHash = [u8; 16];

type Slot<T> = Option<(KeyHash, T)>;

pub(super) struct KeyCache<T> {
    sets: Vec<[Slot<T>; SET_SLOTS]>,
    used: usize,
    slots_max: usize,
}

impl<T: Copy> KeyCache<T> {
    /// Creates the cache of one stripe. The node's slots are divided among `stripes` such caches.
    pub(super) fn new(stripes: usize) -> Self {
        Self { sets: Vec::new(), used: 0, slots_max: NODE_SLOTS_MAX / stripes.next_power_of_two() }
    }

    pub(super) fn get(&self, key: &StoredKey) -> Option<T> {
        let hash: KeyHash = hash_of(key);
        let mut entries = self.sets.get(self.index(hash))?.iter().flatten();
        entries.find(|(cached, _)| *cached == hash).map(|(_, value)| *value)
    }

    /// Sets or removes the value of `key`. Returns whether it had one.
    pub(super) fn set(&mut self, key: &StoredKey, value: Option<T>) -> bool {
        let slots = self.sets.len() * SET_SLOTS;
        if value.is_some() && self.used * 2 >= slots && slots < self.slots_max {
            self.grow();
        }
        self.replace(hash_of(key), value)
    }

    pub(super) fn clear(&mut self) {
        self.sets = Vec::new();
        self.used = 0;
    }

    fn grow(&mut self) {
        let larger = vec![[None; SET_SLOTS]; (self.sets.len() * 2).max(SETS_MIN)];
        self.used = 0;
        let sets = std::mem::replace(&mut self.sets, larger);
        for (hash, value) in sets.into_iter().flatten().flatten() {
            self.replace(hash, Some(value));
        }
    }

    fn replace(&mut self, hash: KeyHash, value: Option<T>) -> bool {
        let index = self.index(hash);
        let Some(set) = self.sets.get_mut(index) else { return false };
        let own = set.iter().position(|slot| slot.is_some_and(|(cached, _)| cached == hash));
        if own.is_none() && value.is_none() {
            return false;
        }
        let [.., victim] = hash;
        let place = own.or_else(|| set.iter().position(Option::is_none));
        if let Some(slot) = set.get_mut(place.unwrap_or(usize::from(victim) % SET_SLOTS)) {
            self.used = self.used + usize::from(value.is_some()) - usize::from(slot.is_some());
            *slot = value.map(|value| (hash, value));
        }
        own.is_some()
    }

    fn index(&self, [a, b, c, d, ..]: KeyHash) -> usize {
        u32::from_le_bytes([a, b, c, d]) as usize & self.sets.len().saturating_sub(1)
    }
}

fn hash_of(key: &StoredKey) -> KeyHash {
    xxh3_128(key.as_bytes()).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::replica::tests::key;

    #[test]
    fn the_cache_is_bounded_and_never_confuses_keys() {
        let mut cache: KeyCache<u64> = KeyCache::new(NODE_SLOTS_MAX / 256);
        let keys: Vec<_> =
            (0..1_000).map(|number: u64| (number, key(&number.to_string()))).collect();
        for (number, key) in &keys {
            assert!(!cache.set(key, Some(0)));
            assert!(cache.set(key, Some(*number)));
        }
        assert!((250..=256).contains(&cache.used));
        for (number, key) in &keys {
            let cached: Option<u64> = cache.get(key);
            assert!(cached.is_none_or(|cached| cached == *number));
            assert_eq!(cache.set(key, None), cached.is_some());
            assert_eq!(cache.get(key), None);
        }
        assert_eq!(cache.used, 0);
    }
}
