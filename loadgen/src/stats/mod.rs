//! Estimates the difference between two runs, with a confidence interval.
//!
//! A run is a list of one-second intervals, each with a histogram. Consecutive seconds are correlated (a compaction lasts
//! several), so resampling single seconds would make the confidence interval too narrow:
//!
//! 1. *Moving block bootstrap*: draw blocks of consecutive intervals with replacement until there are as many intervals
//!    as in the run; the length of a block is the cube root of their number, rounded up.
//! 2. Sum the histograms of the drawn intervals, and take the percentile of the sum.
//! 3. Repeat [`RESAMPLES`] times for each run, and sort the pairwise ratios. The central 95% form the confidence interval.
//!
//! Invariants
//! - The same two reports give the same numbers: the seed is fixed.
//!
//! Source: Künsch, "The jackknife and the bootstrap for general stationary observations", 1989.

use atoll_prng::Prng;
use serde::Serialize;

use crate::units;

#[cfg(test)]
mod tests;

/// The number of bootstrap resamples per run. With 1 000, each tail outside the 95% confidence interval has 25.
const RESAMPLES: usize = 1_000;

/// The fraction of the resampled results that is cut off at each end, which leaves a 95% confidence interval.
const TAIL: f64 = 0.025;

/// Minimum one-second intervals per run for a confidence interval. With fewer, the resamples barely differ from the run.
pub(crate) const INTERVALS_MIN: usize = 8;

/// One interval: its (latency, count) pairs in ascending order, and its length in seconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Second {
    pub(crate) counts: Vec<(u64, u64)>,
    pub(crate) seconds: f64,
}

/// The metric to compare.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Measure {
    /// A quantile of latency: more is worse.
    Quantile(f64),
    /// Requests per second: less is worse.
    Throughput,
}

/// A difference with its confidence interval.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Difference {
    /// The metric's value in the first run, in nanoseconds or requests per second.
    pub(crate) before: f64,
    /// The metric's value in the second run.
    pub(crate) after: f64,
    /// The relative change between the runs: `after / before - 1`.
    pub(crate) change: f64,
    /// The 95% confidence interval of `change`; `None` if a run is too short.
    pub(crate) interval: Option<(f64, f64)>,
}

/// A run, indexed for resampling.
#[derive(Debug)]
struct Indexed {
    values: Vec<u64>,
    /// For each second, pairs of an index into `values` and a count.
    seconds: Vec<Vec<(usize, u64)>>,
    spans: Vec<f64>,
}

impl Difference {
    /// Whether the second run is worse by more than `tolerance`, with a confidence interval that excludes zero.
    pub(crate) fn is_worse(&self, measure: Measure, tolerance: f64) -> bool {
        match (measure, self.interval) {
            (_, None) => false,
            (Measure::Quantile(_), Some((low, _))) => self.change > tolerance && low > 0.0,
            (Measure::Throughput, Some((_, high))) => self.change < -tolerance && high < 0.0,
        }
    }
}

/// Compares two runs; `None` if either has no samples.
pub(crate) fn compare(before: &[Second], after: &[Second], measure: Measure) -> Option<Difference> {
    let (before, after) = (Indexed::new(before), Indexed::new(after));
    let (first, second) = (before.whole(measure)?, after.whole(measure)?);
    let change = second / first - 1.0;
    let enough = before.seconds.len().min(after.seconds.len()) >= INTERVALS_MIN;
    let interval = enough.then(|| {
        let mut prng = Prng::process_stream(0, 0, 0);
        let mut ratios: Vec<f64> = (0..RESAMPLES)
            .filter_map(|_| {
                let (x, y) =
                    (before.resample(measure, &mut prng)?, after.resample(measure, &mut prng)?);
                (x > 0.0).then_some(y / x - 1.0)
            })
            .collect();
        ratios.sort_by(f64::total_cmp);
        let at = |share: f64| {
            let index = usize::try_from(units::floor(ratios.len() as f64 * share)).unwrap_or(0);
            ratios.get(index.min(ratios.len().saturating_sub(1))).copied().unwrap_or(0.0)
        };
        (at(TAIL), at(1.0 - TAIL))
    });
    Some(Difference { before: first, after: second, change, interval })
}

impl Indexed {
    fn new(run: &[Second]) -> Self {
        let mut values: Vec<u64> =
            run.iter().flat_map(|second| second.counts.iter().map(|(value, _)| *value)).collect();
        values.sort_unstable();
        values.dedup();
        let index = |(value, count): &(u64, u64)| {
            values.binary_search(value).ok().map(|index| (index, *count))
        };
        let seconds = run.iter().map(|second| second.counts.iter().filter_map(index).collect());
        let seconds = seconds.collect();
        Self { seconds, spans: run.iter().map(|second| second.seconds).collect(), values }
    }

    fn whole(&self, measure: Measure) -> Option<f64> {
        self.measure(measure, 0..self.seconds.len())
    }

    fn resample(&self, measure: Measure, prng: &mut Prng) -> Option<f64> {
        let count = self.seconds.len() as u64;
        let block = units::floor((count as f64).cbrt().ceil()).max(1);
        let mut drawn = Vec::with_capacity(self.seconds.len());
        while drawn.len() < self.seconds.len() {
            let from = prng.below(count + 1 - block.min(count));
            let indices = (from..from + block).filter_map(|index| usize::try_from(index).ok());
            drawn.extend(indices.take(self.seconds.len() - drawn.len()));
        }
        self.measure(measure, drawn.into_iter())
    }

    fn measure(&self, measure: Measure, indices: impl Iterator<Item = usize>) -> Option<f64> {
        let mut counts = vec![0u64; self.values.len()];
        let (mut total, mut span) = (0u64, 0.0);
        for index in indices {
            span += self.spans.get(index)?;
            for (value, count) in self.seconds.get(index)? {
                *counts.get_mut(*value)? += count;
                total += count;
            }
        }
        if total == 0 || span <= 0.0 {
            return None;
        }
        match measure {
            Measure::Throughput => Some(total as f64 / span),
            Measure::Quantile(quantile) => {
                let rank = units::floor((total as f64 * quantile).ceil()).clamp(1, total);
                let mut below = 0;
                let found = counts.iter().position(|count| {
                    below += count;
                    below >= rank
                })?;
                self.values.get(found).map(|value| *value as f64)
            }
        }
    }
}
