//! Estimates the garbage that arises when values are overwritten by much shorter ones.
//!
//! A writer does not know the size of what it replaces, so all written keys are sampled. They are selected by hash, so that a hot
//! key counts once. Overwrites of a similar size are ignored: their own bytes drive flush and compaction.
//!
//! Invariant: memory and lookups are bounded, however many keys are written.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of written keys that each call of `plan_reclaim` looks up. Every workload with writes pays for these lookups,
/// so the sample is small, and its error is near 15 %.
const WRITTEN_MAX: usize = 64;

/// Maximum number of keys in the sample of values that have shrunk since the last reclamation pass.
const SHRUNK_MAX: usize = 256;

/// A value has shrunk if an older entry of its key is more than this many times as long.
const SHRINK_FACTOR: u64 = 2;

/// A sample of the written keys: those whose hash has at least `level` trailing zero bits, or one in 2^`level`.
#[derive(Default)]
pub(super) struct WrittenKeys {
    keys: BTreeSet<Vec<u8>>,
    level: u32,
}

/// A sample of the keys whose values were replaced by much shorter ones since the last reclamation pass.
#[derive(Default)]
pub(super) struct Shrinks {
    samples: BTreeMap<Vec<u8>, Sample>,
    /// To bound the sample, keys whose hash has fewer trailing zero bits than this were discarded.
    level: u32,
}

struct Sample {
    /// The sampling level of the [`WrittenKeys`] that this key came from: it stands for 2^`level` keys.
    level: u32,
    bytes: u64,
}

impl WrittenKeys {
    pub(super) fn note(&mut self, key: &[u8]) {
        if level_of(key) < self.level || self.keys.contains(key) {
            return;
        }
        self.keys.insert(key.to_vec());
        while self.keys.len() > WRITTEN_MAX {
            self.level += 1;
            self.keys.retain(|key| level_of(key) >= self.level);
        }
    }
}

impl Shrinks {
    /// The estimated total size of the values that were replaced by much shorter ones, extrapolated from the sample.
    pub(super) fn bytes(&self) -> u64 {
        let total = |sample: &Sample| {
            sample.bytes.saturating_mul(2_u64.saturating_pow(sample.level.max(self.level)))
        };
        self.samples.values().map(total).fold(0, u64::saturating_add)
    }

    /// Adds those `written` keys whose values have become much shorter, and returns how much the garbage estimate grew. `sizes`
    /// returns the sizes of a key's entries, newest first.
    pub(super) fn add(&mut self, written: WrittenKeys, sizes: impl Fn(&[u8]) -> Vec<u64>) -> u64 {
        let before = self.bytes();
        for key in written.keys.into_iter().filter(|key| level_of(key) >= self.level) {
            let sample = Sample { level: written.level, bytes: 0 };
            let bytes = hidden_bytes(&sizes(&key));
            self.samples.entry(key).or_insert(sample).bytes = bytes;
        }
        self.samples.retain(|_, sample| sample.bytes > 0);
        while self.samples.len() > SHRUNK_MAX {
            self.level += 1;
            self.samples.retain(|key, _| level_of(key) >= self.level);
        }
        self.bytes().saturating_sub(before)
    }

    /// Looks every key up again; returns the new estimate.
    pub(super) fn refresh(&mut self, sizes: impl Fn(&[u8]) -> Vec<u64>) -> u64 {
        let level = std::mem::take(&mut self.level);
        self.samples.retain(|key, sample| {
            *sample = Sample { level: sample.level.max(level), bytes: hidden_bytes(&sizes(key)) };
            sample.bytes > 0
        });
        self.bytes()
    }
}

fn level_of(key: &[u8]) -> u32 {
    xxh3_64(key).trailing_zeros()
}

/// Given the sizes of a key's entries, newest first, returns the largest if it far exceeds the newest, or else 0. The sizes are
/// not summed, because one hot key of varying size, multiplied by its sample weight, would start passes that free little.
pub(super) fn hidden_bytes(sizes: &[u64]) -> u64 {
    let limit = sizes.first().map_or(0, |newest| newest.saturating_mul(SHRINK_FACTOR));
    sizes.iter().copied().filter(|bytes| *bytes > limit).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(numbers: impl Iterator<Item = u64>) -> WrittenKeys {
        let mut keys = WrittenKeys::default();
        numbers.for_each(|number| keys.note(&number.to_be_bytes()));
        keys
    }

    #[test]
    fn a_hot_key_counts_once_and_similar_sizes_do_not_count() {
        let mut shrinks = Shrinks::default();
        assert_eq!(shrinks.add(written(0..1_000), |_| vec![600, 1_000]), 0);
        for growth in [1_000, 0] {
            let hot: WrittenKeys = written(std::iter::repeat_n(7, 1_000));
            assert_eq!(shrinks.add(hot, |_| vec![4, 900, 4, 1_000]), growth);
        }
        assert_eq!(shrinks.refresh(|_| vec![4]), 0);
    }

    #[test]
    fn a_bounded_sample_estimates_many_keys() {
        let mut shrinks = Shrinks::default();
        for round in 0..20 {
            shrinks.add(written(round * 500..(round + 1) * 500), |_| vec![4, 100]);
            assert!(shrinks.samples.len() <= SHRUNK_MAX);
        }
        assert!((700_000..1_300_000).contains(&shrinks.bytes()), "{}", shrinks.bytes());
    }
}
