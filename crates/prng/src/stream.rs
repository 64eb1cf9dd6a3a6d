//! Streams of random numbers: one for every purpose, all from one seed.
//!
//! A purpose has a stream of its own, so that no draw for one shifts those for another: a simulated run keeps its network
//! when its disks break more often, and a process of the load generator its keys when another one joins.
//!
//! Source: O'Neill, "PCG", 2014 (`rand_pcg`); Lemire, "Fast random integer generation in an interval", 2019, for bounds.

use rand_pcg::Pcg64;
use rand_pcg::rand_core::{Rng, SeedableRng};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use crate::splitmix::SplitMix64;

/// 2^-53: the distance of neighbouring doubles just below 1.
const ULP: f64 = 1.0 / (1u64 << 53) as f64;

/// A stream of random numbers.
#[derive(Clone, Debug)]
pub struct Prng {
    generator: Pcg64,
}

impl Prng {
    /// The stream called `label` of `seed`, such as `net/0-1` or `disk/n3/life2`.
    pub fn stream(seed: u64, label: &str) -> Self {
        let low = xxh3_128_with_seed(label.as_bytes(), seed).to_le_bytes();
        let high = xxh3_128_with_seed(label.as_bytes(), !seed).to_le_bytes();
        let mut key = [0; 32];
        for (to, from) in key.iter_mut().zip(low.iter().chain(&high)) {
            *to = *from;
        }
        Self { generator: Pcg64::from_seed(key) }
    }

    /// The stream for `purpose` of process `process`, both numbers below 2^32. The load generator draws its workload from these.
    pub fn process_stream(seed: u64, process: u64, purpose: u64) -> Self {
        let first = |seed| SplitMix64::new(seed).bits();
        let mixed = first(first(seed).wrapping_add(first(process ^ (purpose << 32))));
        Self { generator: Pcg64::seed_from_u64(mixed) }
    }

    /// A new stream whose seed is drawn from this one.
    pub fn fork(&mut self, label: &str) -> Self {
        Self::stream(self.bits(), label)
    }

    /// The same stream, for the distributions of `rand_distr`. Their samples may change with that crate's version.
    pub fn generator(&mut self) -> &mut impl Rng {
        &mut self.generator
    }

    /// 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.generator.next_u64()
    }

    /// A number from 0 to 1, without 1; uniform.
    pub fn fraction(&mut self) -> f64 {
        (self.bits() >> 11) as f64 * ULP
    }

    /// A number below `bound`; 0 if `bound` is 0. Its bias is below `bound` / 2^64.
    pub fn below(&mut self, bound: u64) -> u64 {
        let product = u128::from(self.bits()) * u128::from(bound);
        u64::try_from(product >> 64).unwrap_or(0)
    }

    /// A number of `low..=high`; `low` if the range is empty.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        let span = high.saturating_sub(low);
        low + if span == u64::MAX { self.bits() } else { self.below(span + 1) }
    }

    /// An index of a list of `length` entries; 0 for an empty one.
    pub fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.below(length as u64)).unwrap_or(0)
    }

    /// True in `per_mille` of 1 000 cases.
    pub fn per_mille(&mut self, per_mille: u32) -> bool {
        self.below(1_000) < u64::from(per_mille)
    }

    /// One of `choices`; `None` if there is none.
    pub fn pick<'a, T>(&mut self, choices: &'a [T]) -> Option<&'a T> {
        let index = self.index(choices.len());
        choices.get(index)
    }

    /// An index drawn by `weights`; 0 if all are zero.
    pub fn weighted(&mut self, weights: &[u32]) -> usize {
        let total: u64 = weights.iter().map(|&weight| u64::from(weight)).sum();
        let mut left = self.below(total);
        for (index, &weight) in weights.iter().enumerate() {
            if left < u64::from(weight) {
                return index;
            }
            left -= u64::from(weight);
        }
        0
    }

    /// Fills `out` with random bytes.
    pub fn fill(&mut self, out: &mut [u8]) {
        self.generator.fill_bytes(out);
    }
}
