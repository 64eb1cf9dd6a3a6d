//! Sharded buffers in which requests record their measurements. Each shard has its own lock, and is drained once a second.
//!
//! 1. A request locks its thread's shard for a fraction of a microsecond. A runtime with two workers sees no contention.
//! 2. Once a second the collector swaps each shard for an empty one, and sums their contents.
//!
//! Invariants
//! - Each measurement counts in exactly one interval, and in the phase in which its request was scheduled.

use std::mem;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::tally::{Facts, Phase, Sample, Series, Tally};

#[cfg(test)]
mod tests;

/// The number of shards: more than the runtime workers that one pacer thread can keep busy.
const SHARDS: usize = 8;

/// Error messages are truncated to this many bytes.
const ERROR_BYTES_MAX: usize = 300;

/// Whether a request had to wait before it began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The request started without queueing.
    NotQueued,
    /// The request was queued because of the in-flight limit.
    Queued,
}

/// The result of one completed request.
#[derive(Debug)]
pub(crate) struct Done {
    /// The index of the request's statistics series.
    pub(crate) series: usize,
    /// The phase in which the request was scheduled.
    pub(crate) phase: Phase,
    /// Nanoseconds from the scheduled time to the reply.
    pub(crate) latency: u64,
    /// Nanoseconds from the actual start to the reply.
    pub(crate) service: u64,
    /// The error kind and message, if the request failed.
    pub(crate) failure: Option<(String, String)>,
    /// The request's contribution to the other counters.
    pub(crate) facts: Facts,
}

/// The measurements of the current interval.
#[derive(Debug)]
pub(crate) struct Shards {
    series: Vec<Series>,
    shards: Vec<Mutex<Shard>>,
}

#[derive(Debug, Default)]
struct Shard {
    warmup: Bins,
    measured: Bins,
}

#[derive(Debug, Default)]
struct Bins {
    tallies: Vec<Tally>,
    rest: Sample,
}

impl Shards {
    /// Creates empty shards for `series`.
    pub(crate) fn new(series: Vec<Series>) -> Self {
        Self { series, shards: (0..SHARDS).map(|_| Mutex::default()).collect() }
    }

    /// Records the start of a request, `error` nanoseconds after its scheduled time. Above `tolerance` it counts as late.
    pub(crate) fn begun(&self, phase: Phase, (error, wait): (u64, Wait), tolerance: u64) {
        self.with(phase, |bins| {
            bins.rest.scheduling.record(error);
            match wait {
                Wait::NotQueued => bins.rest.pacing.record(error),
                Wait::Queued => bins.rest.waited += 1,
            }
            bins.rest.arrivals += 1;
            bins.rest.late += u64::from(error > tolerance);
        });
    }

    /// Records scheduled requests that were never started.
    pub(crate) fn dropped(&self, phase: Phase, count: u64) {
        self.with(phase, |bins| {
            bins.rest.arrivals += count;
            bins.rest.dropped += count;
        });
    }

    /// Counts as dropped the requests that are still in flight when the process stops waiting for replies.
    pub(crate) fn abandoned(&self, phase: Phase, count: u64) {
        self.with(phase, |bins| bins.rest.dropped += count);
    }

    /// Records a completed request.
    pub(crate) fn done(&self, done: Done) {
        self.with(done.phase, |bins| {
            if bins.tallies.len() <= done.series {
                bins.tallies.resize_with(done.series + 1, Tally::default);
            }
            let Some(tally) = bins.tallies.get_mut(done.series) else { return };
            match done.failure {
                None => {
                    tally.latency.record(done.latency);
                    tally.service.record(done.service);
                }
                Some((kind, mut words)) => {
                    tally.failure_latency.get_or_insert_default().record(done.latency);
                    *tally.errors.entry(kind).or_default() += 1;
                    words.truncate(words.floor_char_boundary(ERROR_BYTES_MAX));
                    tally.first_error.get_or_insert(words);
                }
            }
            tally.facts.add(done.facts);
        });
    }

    /// Drains all shards, and returns the samples of the warm-up and of the measured phase.
    pub(crate) fn take(&self) -> (Sample, Sample) {
        let (mut warmup, mut measured) = (Sample::default(), Sample::default());
        for shard in &self.shards {
            let taken = mem::take(&mut *shard.lock());
            self.add(&mut warmup, taken.warmup);
            self.add(&mut measured, taken.measured);
        }
        (warmup, measured)
    }

    fn add(&self, sum: &mut Sample, bins: Bins) {
        sum.add(&bins.rest);
        for (series, tally) in self.series.iter().zip(&bins.tallies) {
            if tally.total() > 0 {
                sum.series.entry(series.to_string()).or_default().add(tally);
            }
        }
    }

    fn with(&self, phase: Phase, note: impl FnOnce(&mut Bins)) {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local! {
            static MINE: usize = THREADS.fetch_add(1, Ordering::Relaxed);
        }
        let mine = MINE.with(|mine| *mine) % self.shards.len();
        let Some(shard) = self.shards.get(mine) else { return };
        let mut shard = shard.lock();
        note(match phase {
            Phase::Warmup => &mut shard.warmup,
            Phase::Measured => &mut shard.measured,
        });
    }
}
