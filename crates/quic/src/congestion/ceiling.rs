//! Caps the window while it fills a deep buffer, so that requests do not wait behind a backlog. Decision 0050 has the reasons.
//!
//! A pure state machine; times are relative to any origin.
//!
//! Invariant: the ceiling never shrinks Cubic's own window, so lifting it restores the throughput at once.

use std::cmp::Reverse;
use std::time::Duration;

use crate::congestion::loss::Recent;

/// The window is capped if every RTT of a round exceeds the base RTT by this much. Ordinary buffers overflow earlier.
const DELAY_MAX: Duration = Duration::from_millis(250);

/// The queue that a capped window leaves.
const DELAY_TARGET: Duration = Duration::from_millis(150);

/// A round lasts one round trip, and at least this long.
const ROUND_MIN: Duration = Duration::from_millis(400);

/// The delivery rate is the highest of the last one to two such periods, so that one slow round does not lower it.
const RATE_PERIOD: Duration = Duration::from_secs(5);

/// Our own queue drains within this many rounds. A delay that lasts longer has another cause.
const DRAIN_ROUNDS: u32 = 8;

/// How long such a delay is ignored, unless it ends.
const IGNORE_PERIOD: Duration = Duration::from_secs(60);

/// The lowest ceiling: three packets of the usual size.
const BYTES_MIN: u64 = 4_500;

/// Added to the ceiling in each round without a long delay, so that small windows catch up with large ones.
const GROWTH_BYTES: u64 = 300;

/// The upper bound of one path's window.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ceiling {
    bytes: Option<u64>,
    /// The lowest RTT ever. A recent minimum would include the standing queue, and rise with it.
    base_rtt: Option<Duration>,
    round: Option<Round>,
    /// The window that sustains the delivery rate with a queue of [`DELAY_TARGET`].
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
        // While a queue drains, ACKs can arrive faster than the data was sent.
        let elapsed = now - round.since + (round.first_rtt - round.lowest_rtt);
        let needed = scale(round.acked, target, elapsed);
        let best = self.needed.lowest().0;
        self.needed.record(now, RATE_PERIOD, Reverse(needed));
        let delay = round.lowest_rtt - base;
        if delay < DELAY_TARGET / 2 {
            // The queue is gone, or was jitter.
            self.ignored_until = now;
            self.bytes = self.bytes.map(|bytes| bytes.max(2 * best));
        }
        if needed > best + best / 32 {
            // The rate still rises, so this direction is not full.
            self.bytes = self.bytes.map(|bytes| bytes.max(2 * needed));
        } else if delay <= DELAY_MAX || now < self.ignored_until {
            self.delayed_rounds = 0;
            self.bytes = self.bytes.map(|bytes| {
                let probe = bytes.saturating_add(bytes / 16 + GROWTH_BYTES);
                scale(bytes, target, round.lowest_rtt).max(probe)
            });
        } else if self.delayed_rounds < DRAIN_ROUNDS {
            self.delayed_rounds += 1;
            // The best rate is too high if the link has slowed down or is shared.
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
