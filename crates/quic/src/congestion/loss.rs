//! Tells random loss from congestion, so that Cubic backs off only for the latter. Decision 0050 has the reasons.
//!
//! A loss is random if the path has no queue and loses few packets. A pure state machine; times are relative to any origin.
//!
//! Invariant: delay alone is never congestion. Jitter or a queue in the opposite direction can at worst make every loss count, as in TCP.

use std::time::Duration;

/// The smallest rise in RTT that is taken as a sign of queueing. RTT samples include the time for which the peer delays its ACKs,
/// so this is set to twice that delay.
const QUEUE_DELAY_MIN: Duration = Duration::from_millis(20);

/// On long paths, an RTT more than 1/4 above the base RTT indicates a queue. Cubic's backoff to 70% then still leaves 1.25 × 0.7
/// = 0.88 of the link in use.
const QUEUE_DELAY_DIVISOR: u32 = 4;

/// A raised RTT counts as a queue only if it lasts through the current and the previous period of this length. Queues that Cubic
/// builds last that long, unlike most jitter and the stalls of a busy process.
const QUEUE_PERIOD: Duration = Duration::from_secs(1);

/// The base RTT (without queueing) is the lowest in the current and previous period of this length, so it follows route changes.
/// Many connections keep a queue from draining for minutes, and a base that included it would hide their congestion.
const BASE_PERIOD: Duration = Duration::from_mins(5);

/// One lost byte is tolerated per this many acknowledged bytes, so about 5% of random loss does not count as congestion.
const TOLERATED_LOSS_INVERSE: u64 = 20;

/// Loss counts as congestion once it exceeds the tolerated rate by this many packets. Random loss of 2% rarely does.
const EXCESS_LOSS_PACKETS: u64 = 8;

/// The recent delay and loss of one path.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LossFilter {
    base_rtt: Recent<Duration>,
    rtt: Recent<Duration>,
    excess_loss: u64,
}

/// Tracks the minimum of recent samples: those of the current and the previous time period.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Recent<T> {
    since: Duration,
    lowest: Option<(T, T)>,
}

impl LossFilter {
    pub(super) fn on_ack(&mut self, now: Duration, rtt: Duration, bytes: u64) {
        self.base_rtt.record(now, BASE_PERIOD, rtt);
        self.rtt.record(now, QUEUE_PERIOD, rtt);
        self.excess_loss = self.excess_loss.saturating_sub(bytes / TOLERATED_LOSS_INVERSE);
    }

    /// Counts the loss of `bytes`, and returns whether it indicates congestion.
    pub(super) fn on_loss(&mut self, bytes: u64, window: u64, mtu: u64) -> bool {
        self.excess_loss += bytes;
        let limit = (window / 2).min(EXCESS_LOSS_PACKETS * mtu);
        let is_congestion = self.excess_loss > limit || self.has_queue();
        if is_congestion {
            // Reduce the count to half the limit, so that continued heavy loss soon exceeds it again, but one random loss does
            // not.
            self.excess_loss = self.excess_loss.min(limit / 2);
        }
        is_congestion
    }

    fn has_queue(&self) -> bool {
        let base = self.base_rtt.lowest();
        self.rtt.lowest() > base + (base / QUEUE_DELAY_DIVISOR).max(QUEUE_DELAY_MIN)
    }
}

impl<T: Copy + Default + Ord> Recent<T> {
    pub(super) fn record(&mut self, now: Duration, period: Duration, sample: T) {
        let (previous, current) = self.lowest.unwrap_or((sample, sample));
        if now < self.since + period {
            self.lowest = Some((previous, current.min(sample)));
        } else {
            *self = Self { since: now, lowest: Some((current, sample)) };
        }
    }

    pub(super) fn lowest(&self) -> T {
        self.lowest.map(|(previous, current)| previous.min(current)).unwrap_or_default()
    }
}
