//! Derives a node's *pressure* from the p99 of its writes and disk reads. The higher it is, the less time background work gets.
//!
//! The baseline is a moving average of the p99 in seconds without background work. Until there is such a second, it is the lowest
//! p99 so far. Each second the pressure rises by one if the p99 is well above the baseline, and falls by one otherwise.

use std::time::Duration;

use atoll_protocol::bottleneck::STORAGE_QUEUED;
use atoll_protocol::report::activity::SAMPLES_MIN;
use atoll_protocol::time::MonoTime;

/// The length of a measurement window.
const WINDOW: Duration = Duration::from_secs(1);

/// Histogram buckets: four per power of two, from 1 µs to an hour.
const BUCKETS: usize = 128;

/// The p99, as a percentage of the baseline, above which background work is slowed further.
const HIGH_PERCENT: u64 = 130;

/// The highest pressure (throttling level). Pressure rises by one per second, so background work falls to its minimum share
/// within four seconds.
pub(super) const PRESSURE_MAX: usize = 4;

/// The throttling level at which background work starts. At full speed, a short catch-up would double the p99 before it could be
/// measured.
const PRESSURE_INITIAL: usize = 2;

#[derive(Debug)]
pub(super) struct Latency {
    began: MonoTime,
    counts: [u32; BUCKETS],
    last_samples: u32,
    /// The number of samples in this window that were slow enough to indicate a disk queue.
    queued: u32,
    last_queued: u32,
    /// The number of windows, from this one on, that background work affects.
    background_windows: u8,
    /// The baseline p99, in microseconds.
    baseline: Option<u64>,
    lowest_p99: u64,
    pressure: usize,
}

impl Default for Latency {
    fn default() -> Self {
        Self {
            began: MonoTime::ZERO,
            counts: [0; BUCKETS],
            last_samples: 0,
            queued: 0,
            last_queued: 0,
            background_windows: 0,
            baseline: None,
            lowest_p99: u64::MAX,
            pressure: PRESSURE_INITIAL,
        }
    }
}

impl Latency {
    /// Starts a new window if the current one is over.
    pub(super) fn at(&mut self, now: MonoTime) -> &mut Self {
        let age = now.since(self.began);
        if age >= WINDOW {
            self.last_samples = if age < 2 * WINDOW { self.counts.iter().sum() } else { 0 };
            if self.last_samples >= SAMPLES_MIN {
                self.adapt(self.p99());
            }
            self.background_windows = self.background_windows.saturating_sub(1);
            self.last_queued = std::mem::take(&mut self.queued);
            self.began = now;
            self.counts = [0; BUCKETS];
        }
        self
    }

    pub(super) fn record(&mut self, took: Duration) {
        self.queued += u32::from(took >= STORAGE_QUEUED);
        if let Some(count) =
            self.counts.get_mut(bucket_of(u64::try_from(took.as_micros()).unwrap_or(u64::MAX)))
        {
            *count += 1;
        }
    }

    pub(super) fn note_background(&mut self) {
        self.background_windows = 2;
    }

    pub(super) fn has_queue(&self) -> bool {
        self.last_samples >= SAMPLES_MIN && self.last_queued > self.last_samples / 2
    }

    pub(super) fn last_samples(&self) -> u32 {
        self.last_samples
    }

    /// The current throttling level of background work, from 0 to [`PRESSURE_MAX`], or `None` if the last window had too few
    /// samples.
    pub(super) fn pressure(&self) -> Option<usize> {
        (self.last_samples >= SAMPLES_MIN).then_some(self.pressure)
    }

    fn adapt(&mut self, p99: u64) {
        self.lowest_p99 = self.lowest_p99.min(p99);
        self.pressure = if self.background_windows == 0 {
            self.baseline = Some((self.baseline.unwrap_or(p99) * 7 + p99) / 8);
            PRESSURE_INITIAL
        } else if p99 * 100 > self.baseline.unwrap_or(self.lowest_p99) * HIGH_PERCENT {
            (self.pressure + 1).min(PRESSURE_MAX)
        } else {
            self.pressure.saturating_sub(1)
        };
    }

    /// The upper bound of the bucket that holds the p99.
    fn p99(&self) -> u64 {
        let below = u64::from(self.last_samples) * 99 / 100;
        let mut seen = 0;
        let bucket = self.counts.iter().position(|count| {
            seen += u64::from(*count);
            seen > below
        });
        end_of(bucket.unwrap_or(BUCKETS))
    }
}

pub(super) fn bucket_of(micros: u64) -> usize {
    let micros = micros.max(4);
    let power = micros.ilog2();
    let quarter = (micros >> (power - 2)) & 3;
    (power as usize * 4 + usize::try_from(quarter).unwrap_or(3)).min(BUCKETS - 1)
}

/// The first value above `bucket`.
pub(super) fn end_of(bucket: usize) -> u64 {
    (1u64 << (bucket / 4)) * (5 + bucket as u64 % 4) / 4
}
