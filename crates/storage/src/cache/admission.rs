//! [`Admission`]: tracks recently rejected keys, so that a full cache admits a value only on its second miss.
//!
//! The cache consults it for every value read from a file. Blocks are always admitted.
//!
//! 1. Everything is admitted until the total inserted reaches the cache's capacity.
//! 2. After that, a key whose tag is not in its slot is rejected, and its tag overwrites the slot.
//! 3. A key whose tag is still there is admitted: it missed twice within about as many misses as there are slots.
//!
//! A value that is read only once therefore costs no handle clone, no eviction and no cross-thread deallocation, and it does not
//! displace hotter entries.
//!
//! Invariant: there is no clock or random seed, so the same calls give the same results in every process.
//!
//! Source: the doorkeeper of Einziger, Friedman, Manes, "TinyLFU: A Highly Efficient Cache Admission Policy", ACM TOS
//! 2017; direct-mapped tags instead of a Bloom filter, so that it ages by itself.

use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};

/// The admission filter has one slot per this many bytes of cache capacity. That is about one slot per small cached value, and
/// several per larger value. At two bytes each, the slots take 0.2 % of the cache size.
const BYTES_PER_SLOT: u64 = 1_024;

/// The admission filter of one cache.
pub(super) struct Admission {
    /// The cache's capacity. Nothing is rejected until this much was inserted, so that the cache fills up.
    room_bytes: u64,
    taken_bytes: AtomicU64,
    /// For each slot, the tag (part of the hash) of the last key rejected there, or 0. The length is a power of two.
    slots: Box<[AtomicU16]>,
}

impl Admission {
    /// Creates the filter for a cache with a capacity of `bytes`.
    pub(super) fn new(bytes: u64) -> Admission {
        let slots = (bytes / BYTES_PER_SLOT).max(1).next_power_of_two();
        let slots = (0..slots).map(|_| AtomicU16::new(0)).collect();
        Admission { room_bytes: bytes, taken_bytes: AtomicU64::new(0), slots }
    }

    /// Records that `bytes` were inserted into the cache.
    pub(super) fn record_insert(&self, bytes: u64) {
        if self.has_room() {
            self.taken_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    /// Returns whether to admit the key with this `hash`, and records the key if it is rejected.
    ///
    /// Cost: one memory access. Two concurrent calls for the same key may both be rejected.
    pub(super) fn admits(&self, hash: u64) -> bool {
        if self.has_room() {
            return true;
        }
        let slot = usize::try_from(hash).unwrap_or(usize::MAX) & (self.slots.len() - 1);
        let tag = u16::try_from(hash >> 48).unwrap_or(u16::MAX).max(1);
        let slot = self.slots.get(slot).expect("the mask keeps it below a power of two");
        let is_known = slot.load(Ordering::Relaxed) == tag;
        if !is_known {
            slot.store(tag, Ordering::Relaxed);
        }
        is_known
    }

    fn has_room(&self) -> bool {
        self.taken_bytes.load(Ordering::Relaxed) < self.room_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::Admission;

    #[test]
    fn everything_is_admitted_until_the_cache_was_filled_once() {
        let admission = Admission::new(4_096);
        (0..10).for_each(|place| assert!(admission.admits(place << 48)));
        admission.record_insert(4_095);
        assert!(admission.admits(77 << 48));
        admission.record_insert(1);
        assert!(!admission.admits(77 << 48));
    }

    #[test]
    fn a_place_is_admitted_at_its_second_miss_unless_another_came_between() {
        let admission = Admission::new(4 * 1_024);
        admission.record_insert(4 * 1_024);
        let (ours, same_slot, other_slot) = (5 << 48 | 2, 6 << 48 | 2, 7 << 48 | 3);
        assert_eq!(
            [ours, other_slot, ours].map(|hash| admission.admits(hash)),
            [false, false, true]
        );
        assert_eq!([same_slot, ours].map(|hash| admission.admits(hash)), [false, false]);
        assert_eq!([ours, ours].map(|hash| admission.admits(hash)), [true, true]);
    }

    #[test]
    fn a_tag_of_zero_is_not_taken_for_an_empty_slot() {
        let admission = Admission::new(1);
        admission.record_insert(1);
        assert_eq!([0, 0].map(|hash| admission.admits(hash)), [false, true]);
    }
}
