//! Finds keys that are written so often that their merge operands (writes that the engine has yet to merge) pile up.
//!
//! Each key is counted in the slot selected by its hash, and a colliding key evicts it. A rarely written key therefore loses its
//! count and never triggers a read before a write.

use super::super::StoredKey;

/// After this many writes without a read, which the engine must merge later, a key's record is read, merged and written whole.
const BLIND_APPLIES_MAX: u32 = 16;

/// The size of the hash table in which a stripe counts writes per key. A slot takes 8 bytes, so the table takes 32 KiB.
const SLOTS: usize = 4_096;

/// A hash table of write counts. Each slot holds 32 bits of a key's hash, which identify the key, and the number of its writes
/// that were left for the engine to merge.
pub(super) struct HotKeys(Box<[(u32, u32)]>);

impl HotKeys {
    pub(super) fn new() -> Self {
        Self(vec![(0, 0); SLOTS].into())
    }

    /// Counts a write of `key` that is left for the engine to merge. Returns true if the record should now be read and rewritten
    /// whole.
    pub(super) fn count(&mut self, key: &StoredKey) -> bool {
        let count = self.count_of(key);
        *count = (*count + 1) % BLIND_APPLIES_MAX;
        *count == 0
    }

    /// Makes the next [`count`](Self::count) of the key return true.
    pub(super) fn keep_hot(&mut self, key: &StoredKey) {
        *self.count_of(key) = BLIND_APPLIES_MAX - 1;
    }

    fn count_of(&mut self, key: &StoredKey) -> &mut u32 {
        let [a, b, c, d, e, f, ..] = key.binding().to_le_bytes();
        let (place, tag) = (u16::from_le_bytes([a, b]), u32::from_le_bytes([c, d, e, f]));
        let slot = self.0.get_mut(usize::from(place) % SLOTS).expect("there are so many slots");
        if slot.0 != tag {
            *slot = (tag, 0);
        }
        &mut slot.1
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::KeyspaceId;

    use super::*;

    #[test]
    fn only_a_key_that_comes_often_is_hot() {
        let mut hot = HotKeys::new();
        let mut count =
            |number: u32| hot.count(&StoredKey::new(KeyspaceId(1), &number.to_le_bytes()));
        assert!(!(1..200_000).any(&mut count));
        assert_eq!((1..=32).filter(|_| count(0)).collect::<Vec<_>>(), [16, 32]);
    }
}
