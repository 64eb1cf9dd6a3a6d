//! Zipf's law in constant time: rank `k` of `n` with probability proportional to `1 / k^s`.
//!
//! The sampler is exact and has no table, so `n` may grow between samples. YCSB's formula is only approximate.

use atoll_prng::Prng;
use rand_distr::Distribution;

use crate::units;

#[cfg(test)]
mod tests;

/// A Zipf sampler for one `n` and one exponent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Zipf {
    ranks: u64,
    law: rand_distr::Zipf<f64>,
}

impl Zipf {
    /// Creates a sampler for the ranks from 1 to `ranks`.
    pub(super) fn new(ranks: u64, exponent: f64) -> Self {
        let law = rand_distr::Zipf::new(ranks as f64, exponent);
        Self { ranks, law: law.expect("a plan has keys, and a positive exponent") }
    }

    /// Draws a rank, from 1 to `ranks`.
    pub(super) fn draw(&self, prng: &mut Prng) -> u64 {
        // Rounding can exceed the last rank.
        units::floor(self.law.sample(prng.generator())).min(self.ranks)
    }
}
