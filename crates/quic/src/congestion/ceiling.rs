//! Caps the window while it fills a deep buffer, so that requests do not wait behind a backlog. Decision 0050 has the reasons.
//!
//! A pure state machine; times are relative to any origin.
//!
//! Invariant: the ceiling never shrinks Cubic's own window, so lifting it restores the throughput at once.

use std::cmp::Reverse;
use std::time::Duration;

use crate::congestion::loss::Recent;

/// The congestion window is capped if queueing adds more than this to every RTT in a measurement round. Network buffers of
/// ordinary size overflow before they cause such a delay.
const DELAY_MAX: Duration = Duration::from_millis(250);

/// The queueing delay that the cap on the congestion window aims for.
const DELAY_TARGET: Duration = Duration::from_millis(150);

/// The minimum length of a round, the period over which delay and delivery rate are measured. On slower paths it is one RTT.
const ROUND_MIN: Duration = Duration::from_millis(400);

/// The period for tracking the highest delivery rate. The current and the previous period count, so that one slow round does not
/// lower the estimate.
const RATE_PERIOD: Duration = Duration::from_secs(5);

/// The number of rounds in which capping the window drains a queue that we caused. A delay that lasts longer has another cause,
/// so the cap is lifted.
const DRAIN_ROUNDS: u32 = 8;

/// How long the window stays uncapped after capping has failed to reduce the delay. It ends early if the delay disappears.
const IGNORE_PERIOD: Duration = Duration::from_secs(60);

/// The lowest cap on the congestion window: three packets of the usual size.
const BYTES_MIN: u64 = 4_500;

/// The cap on the congestion window grows by at least 1/16 plus this many bytes in a measurement round without a long delay. This
/// fixed part lets small windows catch up with large ones.
const GROWTH_BYTES: u64 = 300;

/// An upper limit on one path's congestion window, imposed while the queueing delay is high.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ceiling {
    bytes: Option<u64>,
    /// The lowest RTT ever seen, taken as the RTT without queueing. A recent minimum would rise along with a persistent queue.
    base_rtt: Option<Duration>,
    round: Option<Round>,
    /// The largest recent estimate of the window needed to sustain the delivery rate at a queueing delay of [`DELAY_TARGET`].
    needed: Recent<Reverse<u64>>,
    delayed_rounds: u32,
    ignored_until: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Round {
    since: Duration,
    first_rtt: Duration,
    lowest_rtt: Duration,
    acked: u64,
}

impl Ceiling {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.unwrap_or(u64::MAX)
    }

    pub(super) fn on_ack(&mut self, now: Duration, rtt: Duration, bytes: u64) {
        let base = self.base_rtt.map_or(rtt, |base| base.min(rtt));
        self.base_rtt = Some(base);
        let next = Round { since: now, first_rtt: rtt, lowest_rtt: rtt, acked: 0 };
        let round = self.round.get_or_insert(next);
        round.lowest_rtt = round.lowest_rtt.min(rtt);
        round.acked += bytes;
        if now >= round.since + rtt.max(ROUND_MIN) {
            let ended = std::mem::replace(round, next);
            self.on_round(now, ended, base);
        }
    }

    fn on_round(&mut self, now: Duration, round: Round, base: Duration) {
        let target = base + DELAY_TARGET;
        // While a queue drains, ACKs can arrive faster than the data was sent. Add the drop in RTT to avoid overestimating the
        // rate.
        let elapsed = now - round.since + (round.first_rtt - round.lowest_rtt);
        let needed = scale(round.acked, target, elapsed);
        let best = self.needed.lowest().0;
        self.needed.record(now, RATE_PERIOD, Reverse(needed));
        let delay = round.lowest_rtt - base;
        if delay < DELAY_TARGET / 2 {
            // The queue has drained, or the delay was only jitter. Raise the cap, and stop ignoring long delays.
            self.ignored_until = now;
            self.bytes = self.bytes.map(|bytes| bytes.max(2 * best));
        }
        if needed > best + best / 32 {
            // The delivery rate is still rising, so the link is not saturated in this direction. Raise the cap.
            self.bytes = self.bytes.map(|bytes| bytes.max(2 * needed));
        } else if delay <= DELAY_MAX || now < self.ignored_until {
            self.delayed_rounds = 0;
            self.bytes = self.bytes.map(|bytes| {
                let probe = bytes.saturating_add(bytes / 16 + GROWTH_BYTES);
                scale(bytes, target, round.lowest_rtt).max(probe)
            });
        } else if self.delayed_rounds < DRAIN_ROUNDS {
            self.delayed_rounds += 1;
            // The delay is too high, so lower the cap. The best recent estimate of the window (`best`) is too large if the link
            // has slowed down or is now shared, so also limit the cap to twice this round's estimate.
            self.bytes = Some(best.min(2 * needed).min(self.bytes() / 8 * 7).max(BYTES_MIN));
        } else {
            self.bytes = None;
            self.ignored_until = now + IGNORE_PERIOD;
        }
    }
}

fn scale(bytes: u64, numerator: Duration, denominator: Duration) -> u64 {
    let scaled = u128::from(bytes) * numerator.as_micros() / denominator.as_micros().max(1);
    u64::try_from(scaled).unwrap_or(u64::MAX)
}
