//! Admission by queueing delay: the rule by which nodes and SDKs refuse requests that would miss their deadlines.
//!
//! A [`Gate`] observes requests from admission to reply, so it needs no model of the CPU, disk or link that delays them.
//!
//! 1. Each period of completions gives the time per unit of cost in flight (Little's law), and shows whether there is a standing
//!    queue: most requests took longer than the base latency.
//! 2. Shedding begins when that queue grows or makes requests fail, and a new request is predicted to miss its deadline.
//! 3. While shedding, a request is admitted if it is predicted to use only part of its timeout. That part is smaller for a hot
//!    key and larger for a light client, so the cause of the overload is refused first.
//! 4. Shedding ends when nothing has been refused for a while.
//!
//! Invariants
//! - Without a standing queue, shedding does not begin and the limit does not fall: slow is not overloaded.
//! - An empty gate admits any request, so that it notices a recovery.
//!
//! Source: Nichols and Jacobson, "Controlling Queue Delay", 2012; the delivery rate samples of BBR.

mod shedding;
mod rate;
mod hot_keys;
mod period;
mod trend;
#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;
use period::{Period, Sample, Summary};
use rate::PeakRate;
use shedding::Shedding;
pub(crate) use trend::Trend;

/// The minimum total cost of the requests in flight (about one unit each) before load shedding can begin. If fewer requests are
/// late, the cause is a fault and not a queue.
pub const QUEUE_MIN: u64 = 12;

/// This many bytes of values add one unit to a request's cost, which is the same as one more operation.
const BYTES_PER_COST: usize = 4_096;

/// The default request timeout. Admission control caps longer timeouts at this value, so that those requests cannot build a queue
/// in which others miss their deadlines.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);

/// If no request succeeds at all, load shedding begins only after this delay. That gives failure detection and failover time to
/// end an outage first.
const STALL_TIME: Duration = Duration::from_secs(3);

/// When latency rises, the estimate of the latency without a queue moves up by one part in this many of the difference per
/// measurement period. That is a time constant of about six seconds.
const BASE_RISE_PERIODS: u32 = 64;

/// The requests in flight at one node vary by chance. Beyond this many standard deviations, its queue is growing.
const DEVIATIONS: f64 = 2.5;

/// The priority of a request during an overload. Earlier variants are refused first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Priority {
    /// A request that fits none of the variants below.
    Normal,
    /// The write of a read-then-write operation whose read has already been admitted.
    Continuation,
    /// A request from a client that sends much less than the busiest client.
    Light,
    /// Counted but never refused: a lease renewal.
    Exempt,
}

/// How an admitted request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The request completed before its deadline.
    Served,
    /// The request missed its deadline.
    TimedOut,
    /// It was admitted, but then refused by a full queue.
    Refused,
    /// It failed or was cancelled, which says nothing about the queue.
    Dropped,
}

/// An admitted request. It must be returned to [`Gate::finish`].
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Ticket {
    admitted: MonoTime,
    deadline: MonoTime,
    served_before: u64,
    ahead: u64,
    cost: u32,
    key: Option<u16>,
}

/// The admission state of requests that have about the same latency and wait for the same resources.
#[derive(Clone, Debug, Default)]
pub struct Gate {
    in_flight: u64,
    /// The cost of all requests that were served.
    served: u64,
    /// A moving average of the timeouts, each capped at the default, in nanoseconds.
    usual_timeout: Option<u64>,
    peak: PeakRate,
    period: Period,
    trend: Trend,
    /// The latency without a queue; `None` until it is measured again after a time with no requests in flight.
    base: Option<Duration>,
    /// The lowest value of `base` since the gate was last idle. A slowly growing queue inflates `base`, so `base` is reset to
    /// this value when queued requests time out.
    lowest_base: Option<Duration>,
    /// When the current standing queue was first seen.
    standing_since: Option<MonoTime>,
    /// The statistics of the last measurement period, if it showed a queue, and a throughput (cost per second) that is assumed to
    /// be safe. Shedding does not begin while the requests in flight can be served at that rate within the timeout.
    queue: Option<(Summary, f64)>,
    shedding: Option<Box<Shedding>>,
}

/// The cost of a request with `operations` operations and `bytes` bytes of values.
#[inline]
pub fn cost(operations: usize, bytes: usize) -> u32 {
    u32::try_from(operations.max(1) + bytes / BYTES_PER_COST).unwrap_or(u32::MAX)
}

/// Whether a new job with `queued` jobs ahead of it would finish within the time `left`, if the queue serves `width` jobs per
/// `round`. Disk queues use this check for work that no [`Gate`] limits: forwarded requests, a single busy stripe, and the first
/// moments of an overload.
pub fn fits_queue(queued: usize, width: usize, round: Duration, left: Duration) -> bool {
    // Add two rounds: the one in progress, and the one that serves the new job.
    let rounds = u32::try_from(queued / width + 2).unwrap_or(u32::MAX);
    queued < width
        || round.saturating_mul(rounds) < left
        || seeded_bug(Mutant::QueueingDelayIgnored)
}

impl Gate {
    /// Admits a request, or returns `None` if it must be refused. `key` is empty unless the request has exactly one. `priority`
    /// is called only during an overload.
    #[expect(clippy::too_many_arguments, reason = "the properties of a request, one of them lazy")]
    pub fn admit(
        &mut self,
        now: MonoTime,
        deadline: MonoTime,
        cost: u32,
        key: &[u8],
        priority: impl FnOnce() -> Priority,
    ) -> Option<Ticket> {
        self.advance(now);
        let mut ticket = Ticket {
            admitted: now,
            deadline,
            served_before: self.served,
            ahead: self.in_flight,
            cost,
            key: None,
        };
        if self.queue.is_some() || self.shedding.is_some() {
            ticket = self.admit_to_queue(ticket, key, priority)?;
        }
        let nanos =
            deadline.min(now.after(TIMEOUT_DEFAULT)).as_nanos().saturating_sub(now.as_nanos());
        self.usual_timeout = Some((self.usual_timeout.unwrap_or(nanos) * 31 + nanos) / 32);
        self.in_flight += u64::from(cost);
        Some(ticket)
    }

    /// Ends an admitted request.
    pub fn finish(&mut self, ticket: Ticket, outcome: Outcome, now: MonoTime) {
        self.advance(now);
        debug_assert!(self.in_flight >= u64::from(ticket.cost), "a ticket is returned once");
        self.in_flight = self.in_flight.saturating_sub(u64::from(ticket.cost));
        if let (Some(shedding), Some(key)) = (&mut self.shedding, ticket.key) {
            shedding.keys.remove(key);
        }
        if outcome == Outcome::Served {
            self.peak.add(now, ticket.cost);
            self.served += u64::from(ticket.cost);
        }
        if self.in_flight == 0 && self.shedding.is_none() {
            *self = Self { peak: self.peak, ..Self::default() };
            return;
        }
        self.period.refused =
            self.period.refused.saturating_add(u32::from(outcome == Outcome::Refused));
        if outcome == Outcome::Served
            || outcome == Outcome::TimedOut && !self.is_unusually_short(ticket.timeout())
        {
            let latency: Duration = now.since(ticket.admitted);
            let tolerance: Duration = ticket.timeout().min(TIMEOUT_DEFAULT) / 10;
            let is_delayed = latency > *self.base.get_or_insert(latency) + tolerance;
            let served_meanwhile = self.served.saturating_sub(ticket.served_before);
            self.period.add(
                now,
                &Sample {
                    outcome,
                    latency,
                    is_delayed,
                    cost: ticket.cost,
                    ahead: ticket.ahead,
                    served_meanwhile,
                },
            );
        }
    }

    /// Releases an admitted request that got no reply. Unlike `finish`, it does not need the current time.
    pub fn cancel(&mut self, ticket: Ticket) {
        self.finish(ticket, Outcome::Dropped, ticket.admitted);
    }

    /// Whether it has recently refused requests.
    #[inline]
    pub fn is_shedding(&self, now: MonoTime) -> bool {
        self.shedding.as_ref().is_some_and(|shedding| !shedding.is_over(now))
    }

    /// The cost of the requests in flight.
    pub fn in_flight(&self) -> u64 {
        self.in_flight
    }

    /// Whether `timeout` is below three quarters of the average. Hedges and retries get only the remainder of a timeout, so it is
    /// no sign of an overload when they miss it.
    fn is_unusually_short(&self, timeout: Duration) -> bool {
        timeout < Duration::from_nanos(self.usual_timeout.unwrap_or(0) / 4 * 3)
    }

    #[cold]
    fn admit_to_queue(
        &mut self,
        ticket: Ticket,
        key: &[u8],
        priority: impl FnOnce() -> Priority,
    ) -> Option<Ticket> {
        let (timeout, base) = (ticket.timeout(), self.base.unwrap_or_default());
        if self.shedding.is_none()
            && !self.is_unusually_short(timeout)
            && self.in_flight >= QUEUE_MIN
            && let Some((queue, safe_rate)) = self.queue
            && self.in_flight as f64 > safe_rate * timeout.as_secs_f64()
            && (queue.is_at_limit(timeout) || self.trend.is_growing(self.in_flight, DEVIATIONS))
            && queue.predicts_miss(self.in_flight, timeout)
            && !seeded_bug(Mutant::QueueingDelayIgnored)
        {
            self.shedding = Some(Box::new(Shedding::new(ticket.admitted, queue)));
        }
        let Some(shedding) = &mut self.shedding else { return Some(ticket) };
        shedding.admit(ticket, key, priority(), base)
    }

    fn advance(&mut self, now: MonoTime) {
        if self.period.is_complete(now) {
            self.trend.add(self.in_flight, now.since(self.period.began));
            let summary: Summary = self.period.end();
            self.end_period(now, summary);
        }
        if self.shedding.is_some() && !self.is_shedding(now) {
            (self.shedding, self.queue, self.standing_since) = (None, None, None);
        }
    }

    #[cold]
    fn end_period(&mut self, now: MonoTime, period: Summary) {
        let is_confirmed = self
            .standing_since
            .is_some_and(|since| period.previous_rate > 0.0 || now.since(since) >= STALL_TIME);
        // Above 1.5 times the known throughput, start shedding without waiting for a second period to confirm the queue, which
        // would grow much longer in that time.
        let sudden_from = 1.5 * self.peak.per_second.max(1.0 / period.mean_unit_time());
        let is_sudden = period.is_queued() && !period.has_timeouts() && self.peak.per_second > 0.0;
        self.queue = if !(period.is_standing() && is_confirmed) {
            is_sudden.then_some((period, sudden_from))
        } else if period.is_failing() {
            Some((period, 0.0))
        } else {
            // Use the peak throughput, because a stall of the machine lowers the measured rate but not the capacity.
            Some((period, self.peak.per_second))
        };
        self.standing_since = period.is_standing().then(|| self.standing_since.unwrap_or(now));
        let base: Duration = self.base.map_or(period.mean, |base| base.min(period.mean));
        let lowest: Duration = self.lowest_base.map_or(base, |lowest| lowest.min(base));
        self.lowest_base = Some(lowest);
        self.base = Some(match self.shedding {
            _ if period.times_out_in_queue() => lowest,
            Some(_) => base,
            None => base + period.mean.saturating_sub(base) / BASE_RISE_PERIODS,
        });
        if let Some(shedding) = &mut self.shedding {
            shedding.end_period(now, period, &mut self.peak);
        }
    }
}

impl Ticket {
    /// Whether a failure at `now` should count as a timeout. That is so in the last quarter of the request's time, because later
    /// processing stages give up early to leave time for the reply.
    pub fn is_nearly_due(&self, now: MonoTime) -> bool {
        self.deadline.since(now) <= self.timeout() / 4
    }

    fn timeout(&self) -> Duration {
        self.deadline.since(self.admitted)
    }
}
