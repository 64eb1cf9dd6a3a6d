//! A concurrent histogram of durations.
//!
//! Each thread counts in one of a few stripes, so that threads rarely write to the same cache line. A snapshot adds them up.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::runtime::env::{Sizing, runtime_threads};
use crate::runtime::sharded::{shard_index, thread_number};

/// The buckets' upper bounds in microseconds: from a get served from memory to half the maximum request timeout.
const BOUNDS: [u64; 18] = [
    50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000,
    1_000_000, 2_000_000, 5_000_000, 10_000_000, 30_000_000,
];

/// A cumulative histogram of durations.
#[derive(Debug)]
pub struct DurationHistogram {
    /// Copies of the counters, over which threads are spread to reduce contention. Their number is a power of two.
    stripes: Box<[Stripe]>,
}

#[derive(Debug, Default)]
#[repr(align(128))]
struct Stripe {
    /// One bucket per bound, plus an overflow bucket.
    buckets: [AtomicU64; BOUNDS.len() + 1],
    sum_micros: AtomicU64,
}

/// A snapshot of a histogram.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Durations {
    /// The count in each bucket. There is one more bucket than there are [bounds](Durations::bounds).
    pub buckets: Vec<u64>,
    /// The sum of all durations, in seconds.
    pub sum: f64,
}

impl Default for DurationHistogram {
    fn default() -> Self {
        let count = Sizing::new(runtime_threads(), None).histogram_stripes();
        Self { stripes: (0..count).map(|_| Stripe::default()).collect() }
    }
}

impl DurationHistogram {
    /// Records one duration.
    pub fn record(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS.partition_point(|bound| *bound < micros);
        let stripe = self.stripes.get(shard_index(thread_number(), self.stripes.len()));
        if let Some(stripe) = stripe
            && let Some(count) = stripe.buckets.get(bucket)
        {
            count.fetch_add(1, Ordering::Relaxed);
            stripe.sum_micros.fetch_add(micros, Ordering::Relaxed);
        }
    }

    /// Takes a snapshot.
    pub fn durations(&self) -> Durations {
        let sum = |field: &dyn Fn(&Stripe) -> u64| self.stripes.iter().map(field).sum::<u64>();
        let bucket = |index: usize| {
            sum(&|stripe| {
                stripe.buckets.get(index).map_or(0, |bucket| bucket.load(Ordering::Relaxed))
            })
        };
        let micros = sum(&|stripe| stripe.sum_micros.load(Ordering::Relaxed));
        Durations {
            buckets: (0..=BOUNDS.len()).map(bucket).collect(),
            sum: Duration::from_micros(micros).as_secs_f64(),
        }
    }
}

impl Durations {
    /// The upper bounds of the buckets in seconds; the last bucket has none.
    pub fn bounds() -> impl Iterator<Item = f64> {
        BOUNDS.iter().map(|micros| Duration::from_micros(*micros).as_secs_f64())
    }

    /// The upper bound of the bucket that contains the quantile `part`; zero if the histogram is empty.
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a part of a count"
    )]
    pub fn quantile(&self, part: f64) -> Duration {
        let wanted = (self.count() as f64 * part).ceil() as u64;
        let mut seen = 0;
        for (count, bound) in self.buckets.iter().zip(BOUNDS) {
            seen += count;
            if seen >= wanted {
                return Duration::from_micros(if seen == 0 { 0 } else { bound });
            }
        }
        Duration::from_micros(BOUNDS.last().copied().unwrap_or(0))
    }

    /// The number of recorded durations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_duration_is_in_the_first_bucket_that_holds_it() {
        let histogram = DurationHistogram::default();
        for micros in [1, 50, 51, 30_000_000, 30_000_001] {
            histogram.record(Duration::from_micros(micros));
        }
        let durations = histogram.durations();
        let filled: Vec<(usize, u64)> =
            durations.buckets.iter().copied().enumerate().filter(|(_, count)| *count > 0).collect();
        assert_eq!(filled, [(0, 2), (1, 1), (17, 1), (18, 1)]);
        assert_eq!(
            (durations.count(), durations.buckets.len()),
            (5, Durations::bounds().count() + 1)
        );
        assert!((durations.sum - 60.000_103).abs() < 1e-9, "{}", durations.sum);
    }
}
