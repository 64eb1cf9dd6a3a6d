//! The limit that a gate (an admission controller) enforces during an overload.
//!
//! The limit follows the tail latency. If that costs much throughput, the latency may not come from a queue: the path itself may
//! have become slower. The gate then admits its earlier rate on trial, and takes it back if the latency rises.

use std::time::Duration;

use super::hot_keys::HotKeys;
use super::period::Summary;
use super::rate::PeakRate;
use super::{Priority, TIMEOUT_DEFAULT, Ticket};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;

/// The extra request cost (about two requests) that is admitted above the limit while the latency is within its target. It makes
/// admission controllers that compete for a resource converge to equal shares.
const PROBE_COST: f64 = 2.0;

/// Shedding ends after this time without a refusal or a timeout.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// How long the earlier, higher rate is admitted on trial. It is long enough for shedding to end if nothing is refused.
const TRIAL_TIME: Duration = Duration::from_secs(4);

/// Below this fraction of the peak throughput, the earlier rate is admitted again on trial.
const LOW_THROUGHPUT: f64 = 0.6;

/// How long the throughput must stay low, without timeouts, before the earlier rate is tried again. Over shorter times, it
/// fluctuates between the admission controllers that compete for a resource.
const LOW_TIME: Duration = Duration::from_secs(1);

/// The fraction of its spare time (its timeout minus the latency without a queue) that each kind of request may spend in queues.
/// Kinds with a smaller fraction are refused first.
const HOT_KEY_SHARE: f64 = 0.3;
const NORMAL_SHARE: f64 = 0.6;
const PREFERRED_SHARE: f64 = 0.9;

#[derive(Clone, Debug)]
pub(super) struct Shedding {
    last_refusal: MonoTime,
    /// The predicted tail latency per unit of cost in flight, in seconds.
    unit_time: f64,
    /// The tail latency of the last period, in seconds.
    tail: f64,
    /// A cap on the timeouts used to compute the allowed wait: the shortest timeout of any refused request, but at least the
    /// default timeout.
    timeout_max: Duration,
    /// The tail latency that the last refused request was allowed, in seconds.
    target: f64,
    low_since: Option<MonoTime>,
    trial: Option<Trial>,
    pub(super) keys: HotKeys,
}

#[derive(Clone, Copy, Debug)]
struct Trial {
    until: MonoTime,
    /// During the trial, requests are admitted regardless of latency until their total cost in flight reaches this limit.
    limit: f64,
    /// The mean latency before the trial.
    mean: Duration,
}

impl Shedding {
    pub(super) fn new(now: MonoTime, queue: Summary) -> Self {
        Self {
            last_refusal: now,
            unit_time: queue.tail_unit_time(),
            tail: queue.tail,
            timeout_max: Duration::MAX,
            target: 0.0,
            low_since: None,
            trial: None,
            keys: HotKeys::new(),
        }
    }

    pub(super) fn is_over(&self, now: MonoTime) -> bool {
        now.since(self.last_refusal) >= QUIET_TIME
    }

    pub(super) fn admit(
        &mut self,
        ticket: Ticket,
        key: &[u8],
        priority: Priority,
        base: Duration,
    ) -> Option<Ticket> {
        let (key, timeout) = (HotKeys::bucket(key), ticket.timeout());
        let shared = timeout.min(self.timeout_max.max(base * 2)).as_secs_f64();
        let base = base.as_secs_f64();
        let (share, timeout_used): (f64, f64) = match priority {
            Priority::Exempt => return Some(ticket),
            Priority::Light if !seeded_bug(Mutant::LightClientsShed) => {
                (PREFERRED_SHARE, timeout.as_secs_f64())
            }
            Priority::Continuation => (PREFERRED_SHARE, shared),
            _ if key.is_some_and(|key| self.keys.is_hot(key)) => (HOT_KEY_SHARE, shared),
            _ => (NORMAL_SHARE, shared),
        };
        let allowed = base + share * (timeout_used - base);
        let probes = if self.tail > allowed { 0.0 } else { PROBE_COST };
        let ahead = ticket.ahead as f64;
        // While a higher rate is on trial, requests above normal priority get 1.5 times the trial's limit.
        let lead: f64 = if share > NORMAL_SHARE { 1.5 } else { 1.0 };
        let is_on_trial = self.trial.is_some_and(|trial| ahead < trial.limit * lead);
        let predicted = (ahead - probes) * self.unit_time;
        // After the limit falls, the prediction is too high until the queue has shrunk. So also admit a client that sends little
        // if the measured latency is still acceptable.
        let is_in_time = priority == Priority::Light
            && self.tail < 0.85 * allowed
            && predicted < 2.0 * allowed
            && !seeded_bug(Mutant::LightClientsShed);
        if predicted > allowed && !is_on_trial && !is_in_time {
            self.last_refusal = ticket.admitted;
            self.target = allowed;
            self.timeout_max = self.timeout_max.min(timeout.max(TIMEOUT_DEFAULT));
            return None;
        }
        if let Some(key) = key {
            self.keys.add(key);
        }
        Some(Ticket { key, ..ticket })
    }

    pub(super) fn end_period(&mut self, now: MonoTime, period: Summary, peak: &mut PeakRate) {
        let measured = period.tail_unit_time();
        self.tail = period.tail;
        if period.times_out_in_queue() {
            // Keep shedding even if this gate refused nothing: the SDKs may hold back all requests for a moment, then resume.
            self.last_refusal = now;
        }
        self.unit_time = if !period.is_queued() {
            // The queue has drained, so most of the earlier rate is admitted at once.
            self.unit_time.min(measured).min(1.5 / peak.per_second)
        } else if period.timed_out > 0.5 {
            self.unit_time.max(measured)
        } else {
            // Average the old and the measured rate (not the times), so that one slow period at most halves the limit.
            2.0 / (1.0 / self.unit_time + 1.0 / measured)
        };
        self.update_trial(now, period, peak);
    }

    fn update_trial(&mut self, now: MonoTime, period: Summary, peak: &mut PeakRate) {
        let is_failing = period.times_out_in_queue();
        let rate = 1.0 / period.mean_unit_time();
        if let Some(trial) = self.trial {
            let has_queued = period.mean > trial.mean.mul_f64(if is_failing { 1.2 } else { 1.6 });
            if has_queued {
                peak.per_second = rate.clamp(peak.per_second * LOW_THROUGHPUT, peak.per_second);
            }
            if has_queued || is_failing || now >= trial.until {
                self.trial = None;
            }
            return;
        }
        let is_low = rate < peak.per_second * LOW_THROUGHPUT || period.queue <= PROBE_COST;
        // A trial of a higher rate is needed only if the latency is near its target. Well below it, the limit rises by itself.
        let is_held_down = period.tail > 0.8 * self.target;
        self.low_since =
            (is_low && is_held_down && !is_failing).then(|| self.low_since.unwrap_or(now));
        if self.low_since.take_if(|since| now.since(*since) >= LOW_TIME).is_some() {
            // By Little's law, the peak throughput needs throughput × latency in flight. Add 30% for bursts.
            let latency = period.tail.min(1.2 * period.mean.as_secs_f64());
            let limit = 1.3 * peak.per_second * latency + PROBE_COST;
            self.trial = Some(Trial { until: now.after(TRIAL_TIME), limit, mean: period.mean });
        }
    }
}
