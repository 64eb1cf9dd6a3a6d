//! Latency and throughput statistics for admission control, over the requests that ended in one measurement period.

use std::time::Duration;

use super::Outcome;
use crate::time::MonoTime;

/// The usual length of a measurement period: a tenth of the default timeout. A period begins when a request completes.
const LENGTH: Duration = Duration::from_millis(100);

/// A measurement period continues until it has this many samples, or reaches [`LENGTH_MAX`].
const SAMPLES_MIN: u32 = 4;

/// The length of a measurement period with too few samples. Two such periods still fit within the default timeout.
const LENGTH_MAX: Duration = Duration::from_millis(300);

#[derive(Clone, Debug, Default)]
pub(super) struct Period {
    pub(super) began: MonoTime,
    samples: u32,
    delayed: u32,
    timed_out: u32,
    /// The requests that were admitted, but then refused by a full queue. They are not samples.
    pub(super) refused: u32,
    seconds: f64,
    squared_seconds: f64,
    served_meanwhile: u64,
    served: u64,
    ahead_max: u64,
    previous: Previous,
}

#[derive(Clone, Copy, Debug, Default)]
struct Previous {
    began: MonoTime,
    served: u64,
    mean: Duration,
}

pub(super) struct Sample {
    pub(super) outcome: Outcome,
    pub(super) latency: Duration,
    /// Whether the request's latency was well above the estimated latency without a queue.
    pub(super) is_delayed: bool,
    pub(super) cost: u32,
    /// The total cost of the requests that were already in flight when this one was admitted.
    pub(super) ahead: u64,
    /// The total cost of the requests served while this one was in flight. It measures the queue that this request waited in.
    pub(super) served_meanwhile: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Summary {
    pub(super) mean: Duration,
    /// An estimate of the tail latency in seconds: the mean plus two standard deviations.
    pub(super) tail: f64,
    /// The mean queue length in units of request cost, which is the mean of [`Sample::served_meanwhile`].
    pub(super) queue: f64,
    ahead_max: f64,
    /// The throughput of the previous period, in request cost per second. Unlike a rate derived from `queue`, it stays accurate
    /// when the latency jumps.
    pub(super) previous_rate: f64,
    previous_mean: Duration,
    /// The fraction of the samples that timed out.
    pub(super) timed_out: f64,
    /// The requests that a full queue refused, per sample.
    refused: f64,
    /// The fraction of the served requests that were delayed; 1 if none was served.
    delayed: f64,
}

impl Period {
    pub(super) fn add(&mut self, now: MonoTime, sample: &Sample) {
        if self.samples == 0 {
            self.began = now;
        }
        let (seconds, is_late) =
            (sample.latency.as_secs_f64(), sample.outcome == Outcome::TimedOut);
        self.samples += 1;
        self.delayed += u32::from(sample.is_delayed && !is_late);
        self.timed_out += u32::from(is_late);
        self.served += if is_late { 0 } else { u64::from(sample.cost) };
        self.ahead_max = self.ahead_max.max(sample.ahead);
        self.seconds += seconds;
        self.squared_seconds += seconds * seconds;
        self.served_meanwhile += sample.served_meanwhile;
    }

    pub(super) fn is_complete(&self, now: MonoTime) -> bool {
        let length: Duration = if self.samples < SAMPLES_MIN { LENGTH_MAX } else { LENGTH };
        self.samples > 0 && now >= self.began.after(length)
    }

    /// Summarizes this period, and starts the next.
    pub(super) fn end(&mut self) -> Summary {
        let summary: Summary = self.summary();
        let previous = Previous { began: self.began, served: self.served, mean: summary.mean };
        *self = Self { previous, ..Self::default() };
        summary
    }

    fn summary(&self) -> Summary {
        debug_assert!(self.samples > 0, "an empty period does not end");
        let samples = f64::from(self.samples);
        let mean = self.seconds / samples;
        let variance = (self.squared_seconds / samples - mean * mean).max(0.0);
        Summary {
            mean: Duration::from_secs_f64(mean),
            tail: mean + 2.0 * variance.sqrt(),
            queue: (self.served_meanwhile as f64 / samples).max(1.0),
            previous_rate: self.previous.served as f64
                / self.began.since(self.previous.began).max(LENGTH).as_secs_f64(),
            previous_mean: self.previous.mean,
            timed_out: f64::from(self.timed_out) / samples,
            ahead_max: self.ahead_max as f64,
            refused: f64::from(self.refused) / samples,
            delayed: match self.samples - self.timed_out {
                0 => 1.0,
                served => f64::from(self.delayed) / f64::from(served),
            },
        }
    }
}

impl Summary {
    /// The mean latency per unit of cost in flight, in seconds: the inverse of the throughput.
    pub(super) fn mean_unit_time(&self) -> f64 {
        self.mean.as_secs_f64() / self.queue
    }

    /// The tail latency in seconds, divided by the peak cost in flight, which exceeds the mean when requests are batched. If
    /// requests timed out, the mean served queue is used instead, so that they do not count as throughput.
    pub(super) fn tail_unit_time(&self) -> f64 {
        let peak = if self.has_timeouts() { self.queue } else { self.ahead_max };
        self.tail / peak.clamp(self.queue, self.queue * 1.5)
    }

    /// Whether at least half of the served requests were delayed. Timeouts alone do not show a queue: with one faulty replica,
    /// some requests time out while the others are fast.
    pub(super) fn is_queued(&self) -> bool {
        self.delayed >= 0.5
    }

    /// Whether there is enough evidence of a queue to begin shedding.
    pub(super) fn is_standing(&self) -> bool {
        self.delayed >= 0.75 || self.times_out_in_queue()
    }

    pub(super) fn times_out_in_queue(&self) -> bool {
        self.is_queued() && self.has_timeouts()
    }

    pub(super) fn has_timeouts(&self) -> bool {
        self.timed_out >= 0.01
    }

    /// An occasional refusal does not count: its retry at another node usually succeeds.
    pub(super) fn is_failing(&self) -> bool {
        self.has_timeouts() || self.refused > 0.25
    }

    /// Whether requests fail, or use nearly all of `timeout`.
    pub(super) fn is_at_limit(&self, timeout: Duration) -> bool {
        self.is_failing() || self.mean > timeout.mul_f64(0.9)
    }

    /// Whether a new request would miss its `timeout` behind requests with a total cost of `in_flight`. If requests are already
    /// failing, a predicted wait of half the timeout counts as a miss.
    pub(super) fn predicts_miss(&self, in_flight: u64, timeout: Duration) -> bool {
        let is_failing = self.is_failing();
        if !is_failing && self.mean < (self.previous_mean + LENGTH / 10).max(timeout / 8) {
            // The queue is not growing, or is still too short for a prediction.
            return false;
        }
        let limit: Duration = if is_failing { timeout / 2 } else { timeout };
        in_flight as f64 > self.previous_rate.max(1.0 / self.mean_unit_time()) * limit.as_secs_f64()
    }
}
