//! Predicts how long a new request would wait on one connection.
//!
//! An admission gate learns of a queue only when requests complete. By then, a spike can have queued several seconds of traffic.
//! The undelivered bytes and the rate of receipts show the queue at once, even if it is in a router's buffer.

use std::time::Duration;

use crate::admission::Trend;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;

/// The minimum number of undelivered bytes that counts as a backlog. With fewer, a delay comes from a fault and not from a queue.
const BYTES_MIN: usize = 16 * 1_024;

/// The shortest predicted wait that counts as a backlog. A shorter one may be jitter or a delayed delivery receipt.
const WAIT_MIN: Duration = Duration::from_millis(100);

/// The time constant of the moving average of the delivery rate, in seconds.
const RATE_SECONDS: f64 = 0.4;

/// How long the shortest measured delivery time is remembered. It is then measured again, because the route may have changed.
const BASE_LIFETIME: Duration = Duration::from_secs(5);

/// After this long without a delivery receipt, no backlog is reported: the connection is stalled, and failure detection handles
/// it.
const STALL_TIME: Duration = Duration::from_millis(600);

/// The prediction is at most this multiple of the oldest request's wait. A link that was not full has a higher capacity than its
/// delivery rate, so that rate alone would refuse harmless bursts.
const GROWTH_MAX: u32 = 8;

/// The fraction of a request's spare time (its remaining time minus the delivery time without a queue) that it may spend in the
/// queue. The rest is for retransmissions and the replicas' disks.
const SLACK_SHARE: f64 = 0.9;

/// A standing queue of requests on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestBacklog {
    /// The time from sending to the receipt without a queue.
    pub base: Duration,
    /// The predicted additional wait of a new request.
    pub wait: Duration,
    /// The wait by which a request is judged. Unless the queue grows, that is at most what its oldest request has waited.
    judged: Duration,
}

/// Measures the delivery of requests. All sizes are before compression.
#[derive(Debug, Default)]
pub(super) struct DeliveryMeter {
    in_flight_bytes: usize,
    /// Decaying sums of the delivered bytes, and of the time in which any were undelivered.
    bytes: f64,
    seconds: f64,
    last_receipt: MonoTime,
    /// Of the undelivered bytes, since there were last none.
    trend: Trend,
    /// The shortest recent delivery time, and when it was measured.
    base: Option<(Duration, MonoTime)>,
}

impl RequestBacklog {
    /// Whether a new request is expected to complete within `left`.
    pub fn fits(self, left: Duration) -> bool {
        self.judged <= left.saturating_sub(self.base).mul_f64(SLACK_SHARE)
            || seeded_bug(Mutant::QueueingDelayIgnored)
    }
}

impl DeliveryMeter {
    pub(super) fn on_sent(&mut self, bytes: usize) {
        self.in_flight_bytes += bytes;
    }

    /// Counts the receipt of `bytes` that were queued at `since`. Another `queued_bytes` have not been sent yet.
    pub(super) fn on_receipt(
        &mut self,
        now: MonoTime,
        since: MonoTime,
        bytes: usize,
        queued_bytes: usize,
    ) {
        if since > self.last_receipt {
            self.trend = Trend::default();
        }
        self.trend.add((self.in_flight_bytes + queued_bytes) as u64, now.since(self.last_receipt));
        let busy = now.since(since.max(self.last_receipt)).as_secs_f64();
        let kept = RATE_SECONDS / (RATE_SECONDS + busy);
        self.bytes = self.bytes * kept + bytes as f64;
        self.seconds = self.seconds * kept + busy;
        self.in_flight_bytes -= bytes;
        self.last_receipt = now;
        let took: Duration = now.since(since);
        if self.base.is_none_or(|(base, at)| took <= base || now.since(at) > BASE_LIFETIME) {
            self.base = Some((took, now));
        }
    }

    /// The backlog, if there is one. The oldest undelivered request was queued at `oldest`.
    pub(super) fn backlog(
        &self,
        now: MonoTime,
        oldest: MonoTime,
        queued_bytes: usize,
    ) -> Option<RequestBacklog> {
        let (base, _) = self.base?;
        let undelivered = self.in_flight_bytes + queued_bytes;
        if undelivered < BYTES_MIN || now.since(self.last_receipt) > STALL_TIME {
            return None;
        }
        let drain: Duration =
            Duration::try_from_secs_f64(undelivered as f64 * self.seconds / self.bytes).ok()?;
        let waited: Duration = now.since(oldest).saturating_sub(base);
        let wait: Duration = drain.saturating_sub(base).min(waited * GROWTH_MAX);
        let is_growing = self.trend.is_growing(undelivered as u64, 0.0)
            || seeded_bug(Mutant::SteadyQueueRefused);
        let judged: Duration = if is_growing { wait } else { wait.min(waited) };
        (wait >= WAIT_MIN).then_some(RequestBacklog { base, wait, judged })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Sends 2 kB requests with a 1 s timeout over a link that carries one every 10 ms: for two seconds at half its capacity, and
    /// then one every `interval_ms` for four. Returns the refused requests, the admitted ones, and the longest latency.
    fn spike(interval_ms: u64, round_trip_ms: u64) -> (u64, u64, u64) {
        let at = |ms: u64| MonoTime::from_nanos(ms * 1_000_000);
        let (mut meter, mut in_flight) = (DeliveryMeter::default(), VecDeque::<(u64, u64)>::new());
        let (mut refused, mut admitted, mut longest, mut free_at) = (0, 0, 0, 0);
        for now in 0..6_000 {
            if let Some(&(sent, _)) = in_flight.front().filter(|(_, due)| *due == now) {
                meter.on_receipt(at(now), at(sent), 2_000, 0);
                in_flight.pop_front();
            }
            if now % if now < 2_000 { 20 } else { interval_ms } != 0 {
                continue;
            }
            let backlog =
                in_flight.front().and_then(|(sent, _)| meter.backlog(at(now), at(*sent), 0));
            if backlog.is_some_and(|backlog| !backlog.fits(Duration::from_secs(1))) {
                refused += 1;
                continue;
            }
            meter.on_sent(2_000);
            free_at = now.max(free_at) + 10;
            in_flight.push_back((now, free_at + round_trip_ms));
            admitted += 1;
            longest = longest.max(free_at + round_trip_ms - now);
        }
        (refused, admitted, longest)
    }

    #[test]
    fn a_spike_fills_the_link_without_timeouts() {
        for interval_ms in [5, 2] {
            let (refused, admitted, longest) = spike(interval_ms, 80);
            assert!(refused > 0 && admitted >= 500 && longest < 1_000, "{admitted}, {longest} ms");
        }
    }

    #[test]
    fn callers_that_wait_are_not_refused() {
        let at = |ms: u64| MonoTime::from_nanos(ms * 1_000_000);
        let (mut meter, mut sent) = (DeliveryMeter::default(), VecDeque::from([0; 80]));
        meter.on_sent(80 * 2_000);
        for now in (90..10_000).step_by(10) {
            meter.on_receipt(at(now), at(sent.pop_front().unwrap()), 2_000, 0);
            let backlog = meter.backlog(at(now), at(sent[0]), 0);
            assert!(
                backlog.is_none_or(|backlog| backlog.fits(Duration::from_secs(1))),
                "{now}: {backlog:?}"
            );
            meter.on_sent(2_000);
            sent.push_back(now);
        }
    }

    #[test]
    fn a_long_link_that_is_not_full_refuses_nothing() {
        assert_eq!(spike(10, 900), (0, 500, 910));
    }
}
