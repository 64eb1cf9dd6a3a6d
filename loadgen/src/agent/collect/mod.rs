//! Drains the measurements once a second and sends them to the controller as an interval.
//!
//! It runs on a dedicated thread, so that an overloaded runtime cannot delay it.
//!
//! Invariants
//! - Intervals are aligned to whole seconds since the warm-up began, so those of all processes can be summed. The last interval
//!   includes all remaining replies, but its length covers only the time in which requests were scheduled, and any [`Backlog`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use tokio::sync::mpsc;

use super::execute::Executor;
use crate::driver::Counters;
use crate::measure::{Interval, Phase, Sample, Usage};
use crate::system;
use crate::units::NANOS;

#[cfg(test)]
mod tests;

/// Length of an interval, in nanoseconds.
const INTERVAL_NS: u64 = 1_000_000_000;

/// The minimum length of the last interval, in nanoseconds. A shorter one is merged into its predecessor.
const REST_NS: u64 = 500_000_000;

/// The state of the collector thread.
pub(crate) struct Collector {
    pub(crate) executor: Arc<Executor>,
    pub(crate) sink: mpsc::Sender<Interval>,
    pub(crate) is_over: Arc<AtomicBool>,
}

/// The requests that succeeded after the schedule had ended.
#[derive(Default)]
pub(super) struct Backlog {
    count: u64,
    last_reply: u64,
}

/// Cumulative counters at the end of the previous interval.
struct PreviousTotals {
    end: u64,
    successes: u64,
    counters: Counters,
    usage: Usage,
    /// Measured-phase data that was drained with a warm-up interval, held over for the next interval.
    carried: Sample,
}

impl Backlog {
    pub(super) fn note(&mut self, now: u64) {
        self.count += 1;
        self.last_reply = self.last_reply.max(now);
    }

    /// When the backlog was drained, if it is more than 1% of all `successes`. The throughput would otherwise be the offered
    /// rate, however far the store has fallen behind.
    fn drained_at(&self, successes: u64) -> Option<u64> {
        (self.count * 100 > successes).then_some(self.last_reply)
    }
}

impl Collector {
    /// Blocks until the run is over and all intervals are sent, or the receiver is dropped.
    pub(crate) fn run(self) {
        let usage = system::usage(None).unwrap_or_default();
        let mut before = PreviousTotals {
            end: 0,
            successes: 0,
            counters: self.counters(),
            usage,
            carried: Sample::default(),
        };
        let mut index = 0;
        loop {
            let is_last = !self.wait((index + 1) * INTERVAL_NS);
            let intervals = self.take((index, is_last), &mut before);
            for interval in intervals {
                if self.sink.blocking_send(interval).is_err() {
                    return;
                }
            }
            if is_last {
                return;
            }
            index += 1;
        }
    }

    /// Waits until `until` and returns true. If the run ends earlier or shortly after, waits for its end instead and returns
    /// false.
    fn wait(&self, until: u64) -> bool {
        let timeline = &self.executor.timeline;
        let takes_rest = timeline.end().is_some_and(|end| until + REST_NS > end);
        loop {
            if self.is_over.load(Ordering::Acquire) {
                return false;
            }
            let left = until.saturating_sub(timeline.now());
            if left == 0 && !takes_rest {
                return true;
            }
            // A long timeout cannot delay the last interval, because the end of the run unparks this thread.
            let left = if takes_rest { INTERVAL_NS } else { left };
            thread::park_timeout(Duration::from_nanos(left));
        }
    }

    fn take(&self, (index, is_last): (u64, bool), before: &mut PreviousTotals) -> Vec<Interval> {
        let timeline = &self.executor.timeline;
        let (warmup, mut measured) = self.executor.shards.take();
        before.successes += measured.series.values().map(|tally| tally.latency.len()).sum::<u64>();
        let last = self.executor.backlog.lock().drained_at(before.successes).or(timeline.end());
        // This thread wakes a few microseconds late, so full intervals use their nominal end time.
        let end = if is_last {
            timeline.now().min(last.unwrap_or(u64::MAX)).max(before.end)
        } else {
            (index + 1) * INTERVAL_NS
        };
        let counters = self.counters();
        measured.retries = counters.retries - before.counters.retries;
        measured.connection_waits = counters.connection_waits - before.counters.connection_waits;
        let usage = system::usage(None).unwrap_or(before.usage);
        let spent = Usage { cpu_seconds: usage.cpu_seconds - before.usage.cpu_seconds, ..usage };
        let span = (before.end, end);
        measured.add(&std::mem::take(&mut before.carried));
        if end <= timeline.warmup() && !is_last {
            before.carried = std::mem::take(&mut measured);
        }
        (before.end, before.counters, before.usage) = (end, counters, usage);
        let parts = [(Phase::Warmup, warmup), (Phase::Measured, measured)];
        let of_phase = |(phase, sample): (Phase, Sample)| {
            let (begin, seconds) = part(phase, span, timeline.warmup());
            let is_empty = sample.arrivals == 0 && sample.series.is_empty();
            // If the second straddles both phases, attribute CPU and memory usage only to the later one.
            let is_later = (end > timeline.warmup()) == (phase == Phase::Measured);
            let usage = if is_later { spent } else { Usage::default() };
            (seconds > 0.0 || !is_empty).then_some(Interval {
                index,
                phase,
                begin,
                seconds,
                sample,
                usage,
                pacer: self.executor.pacer.get().copied(),
            })
        };
        parts.into_iter().filter_map(of_phase).collect()
    }

    fn counters(&self) -> Counters {
        let all = || self.executor.drivers.iter().map(|driver| driver.counters());
        Counters {
            retries: all().map(|collected| collected.retries).sum::<u64>()
                + self.executor.retries.count(),
            connection_waits: all().map(|collected| collected.connection_waits).sum(),
        }
    }
}

/// The start and length, in seconds, of the part of `from..to` within `phase`. The start is relative to the measured phase.
fn part(phase: Phase, (from, to): (u64, u64), warmup: u64) -> (f64, f64) {
    let (from, to) = match phase {
        Phase::Warmup => (from.min(warmup), to.min(warmup)),
        Phase::Measured => (from.max(warmup), to.max(warmup)),
    };
    ((from as f64 - warmup as f64) / NANOS, (to - from) as f64 / NANOS)
}
