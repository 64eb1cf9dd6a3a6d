//! The congestion window of a WAN connection: delay-based AIMD that competes on loss when other traffic holds the queue.
//!
//! A pure state machine with integer arithmetic. Queueing delay is the RTT minus the base RTT. Decision 0050 has the reasons.
//!
//! 1. Grow while queueing delay is below [`QUEUE_TARGET`], and faster the longer the queue has been empty.
//! 2. When it stays above, shrink to just under the bandwidth-delay product. All connections on the link see the same delay, so they
//!    back off together and the queue empties.
//! 3. If repeated backoffs do not drain the queue, restore the window and grow until a loss, as TCP does. Then try to drain again.
//! 4. Loss without a queue is ignored up to one packet in [`TOLERATED_LOSS_INVERSE`].
//!
//! Invariants
//! - The window is at least [`PACKETS_MIN`] packets, and grows only while the sender uses it.
//! - Packets sent before a backoff do not cause another one, unless congestion is persistent.

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;

use std::time::Duration;

/// Queueing delay that counts as congestion. Half of it still exceeds the peer's ACK delay, which RTT samples include.
const QUEUE_TARGET: Duration = Duration::from_millis(22);

/// Added to the target, divided by the square root of the window in packets. Large windows then back off first. With equal targets
/// they would back off last, because their ACKs are delayed less.
const SMALL_WINDOW_MARGIN: Duration = Duration::from_millis(24);

/// The base RTT is replaced when no sample has come close to it for this long.
const BASE_LIFETIME: Duration = Duration::from_secs(10);

/// Two overloads without a queue within this time indicate a policer or a shallow buffer, and suspend fast growth for as long.
const CAUTION: Duration = Duration::from_secs(5);

/// The initial window, as in RFC 9002.
const PACKETS_INITIAL: u64 = 10;

/// The smallest window. It allows one full packet of channel data in flight.
const PACKETS_MIN: u64 = 2;

/// Consecutive backoffs after which the queue is attributed to other traffic.
const DRAIN_ATTEMPTS: u8 = 4;

/// Round trips between backoffs for a moderate queue. Other senders may detect it later, above all in the opposite direction.
const PATIENCE_ROUNDS: u32 = 6;

/// Acknowledged bytes that offset one lost byte: about 5% of random loss is tolerated.
const TOLERATED_LOSS_INVERSE: u64 = 20;

/// Losses beyond the tolerated rate that count as congestion. Random loss of 2% rarely accumulates as many.
const EXCESS_LOSS_PACKETS: u64 = 8;

/// After `n` rounds without a queue, the window grows by `n² / ACCELERATION` per round: 5% after 5 rounds, 50% after 16.
const ACCELERATION: u64 = 512;

/// The packets that one ACK frame newly acknowledges. All times are relative to an arbitrary origin.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ack {
    /// When the newest of them was sent.
    pub(super) sent: Duration,
    pub(super) bytes: u64,
    /// Bytes in flight before the frame arrived.
    pub(super) in_flight: u64,
}

/// The congestion state of one path.
#[derive(Clone, Debug)]
pub(super) struct Wan {
    mtu: u64,
    window: u64,
    /// The part of the last reduction that is still to be applied. Spreading it over ACKs avoids a pause that would delay requests.
    deferred: u64,
    phase: Phase,
    base: BaseRtt,
    round: Round,
    previous: Round,
    empty_rounds: u64,
    standing: Option<StandingQueue>,
    backed_off: Duration,
    excess_loss: u64,
    /// The last overload that came without a queue.
    policed: Option<Duration>,
    /// Growth does not accelerate before this time.
    cautious_until: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    SlowStart,
    Avoidance,
    /// Backing off until the queue is short. `restore` is the window to compete with if that fails.
    Draining {
        restore: u64,
        attempts: u8,
    },
    /// Ignoring delay. `floor` is the RTT that draining reached, and `peak` the highest since.
    Competing {
        floor: Duration,
        peak: Duration,
    },
}

/// The RTT of the path without a queue.
#[derive(Clone, Copy, Debug)]
struct BaseRtt {
    value: Duration,
    confirmed: Duration,
    /// The lowest sample since `confirmed`.
    candidate: Duration,
}

/// Measurements over one round trip.
#[derive(Clone, Copy, Debug)]
struct Round {
    start: Duration,
    rtt_min: Duration,
    in_flight_max: u64,
    delivered: u64,
}

/// An unbroken run of RTT samples above the target.
#[derive(Clone, Copy, Debug)]
struct StandingQueue {
    first_sent: Duration,
    first_acked: Duration,
    rtt_min: Duration,
}

impl Wan {
    pub(super) fn new(mtu: u16) -> Self {
        Self {
            mtu: mtu.into(),
            window: PACKETS_INITIAL * u64::from(mtu),
            deferred: 0,
            phase: Phase::SlowStart,
            base: BaseRtt {
                value: Duration::MAX,
                confirmed: Duration::ZERO,
                candidate: Duration::MAX,
            },
            round: Round::new(Duration::ZERO),
            previous: Round::new(Duration::ZERO),
            empty_rounds: 0,
            standing: None,
            backed_off: Duration::ZERO,
            excess_loss: 0,
            policed: None,
            cautious_until: Duration::ZERO,
        }
    }

    pub(super) fn window(&self) -> u64 {
        self.window + self.deferred
    }

    /// Bytes by which traffic outside the channels may exceed the window.
    pub(super) fn headroom(&self) -> u64 {
        self.window / 8 + 2 * self.mtu
    }

    pub(super) fn initial_window(&self) -> u64 {
        PACKETS_INITIAL * self.mtu
    }

    pub(super) fn set_mtu(&mut self, mtu: u16) {
        self.mtu = mtu.into();
        self.window = self.window.max(PACKETS_MIN * self.mtu);
    }

    pub(super) fn on_ack(&mut self, now: Duration, ack: Ack) {
        let rtt = now.saturating_sub(ack.sent);
        self.base.update(now, rtt);
        self.round.rtt_min = self.round.rtt_min.min(rtt);
        self.round.in_flight_max = self.round.in_flight_max.max(ack.in_flight);
        self.round.delivered += ack.bytes;
        self.excess_loss = self.excess_loss.saturating_sub(ack.bytes / TOLERATED_LOSS_INVERSE);
        self.deferred = self.deferred.saturating_sub(ack.bytes / 2);
        if ack.sent >= self.round.start {
            self.end_round(now);
        }
        if ack.sent < self.backed_off {
            return;
        }
        if self.queue(rtt) < self.target() {
            self.standing = None;
            if self.phase != Phase::SlowStart {
                self.phase = Phase::Avoidance;
            }
            self.grow(ack.bytes, rtt);
        } else if matches!(self.phase, Phase::Competing { .. }) {
            self.grow(ack.bytes, rtt);
        } else {
            if self.phase == Phase::Avoidance {
                // A queue that hovered at the target would make only some of the senders back off.
                self.grow(ack.bytes, rtt);
            }
            self.on_delay(now, ack.sent, rtt);
        }
    }

    /// `bytes` were lost, the newest of which were sent at `sent`.
    pub(super) fn on_loss(&mut self, now: Duration, sent: Duration, bytes: u64) {
        if sent < self.backed_off {
            return;
        }
        self.excess_loss += bytes;
        let rtt = self.previous.rtt_min;
        if self.excess_loss > (self.window / 2).min(EXCESS_LOSS_PACKETS * self.mtu) {
            self.on_overload(now, sent);
        } else if let Phase::Competing { floor, .. } = self.phase
            && rtt > floor + QUEUE_TARGET / 4
        {
            self.stop_competing(now, rtt);
        }
    }

    /// Congestion that needs no confirmation by delay: heavy loss, or an ECN mark.
    pub(super) fn on_overload(&mut self, now: Duration, sent: Duration) {
        if sent < self.backed_off {
            return;
        }
        if self.queue(self.previous.rtt_min) < QUEUE_TARGET
            && self.policed.replace(now).is_some_and(|last| now < last + CAUTION)
        {
            self.cautious_until = now + CAUTION;
        }
        let delivered = self.previous.delivered.max(self.round.delivered);
        self.back_off(now, delivered.clamp(self.window / 2, self.window) * 4 / 5);
        self.phase = Phase::Avoidance;
    }

    /// Nothing was delivered for several probe timeouts.
    pub(super) fn on_persistent_congestion(&mut self, now: Duration) {
        self.back_off(now, 0);
        self.deferred = 0;
        self.phase = Phase::SlowStart;
    }

    fn end_round(&mut self, now: Duration) {
        self.previous = std::mem::replace(&mut self.round, Round::new(now));
        let rtt = self.previous.rtt_min;
        if self.queue(rtt) >= self.target() / 2 || now < self.cautious_until {
            self.empty_rounds = 0;
        } else if self.is_window_limited() {
            self.empty_rounds += 1;
        }
        if let Phase::Competing { floor, peak } = self.phase {
            self.phase = Phase::Competing { floor, peak: peak.max(rtt) };
            // Follow when others back off. Otherwise our own connections could keep each other competing.
            if rtt + QUEUE_TARGET / 2 < peak {
                self.stop_competing(now, rtt);
            }
        }
    }

    fn grow(&mut self, acked: u64, rtt: Duration) {
        if self.phase == Phase::SlowStart {
            self.window =
                self.window.max((self.window + acked).min(2 * (self.in_flight_max() + self.mtu)));
        } else if self.is_window_limited() {
            // Growth follows the square root of the window in packets, so small windows gain on large ones. It is slower below
            // 16 packets, where many connections share a slow link.
            let root = (self.window * self.mtu).isqrt();
            let mut per_round = root / 4;
            if self.round.start >= self.cautious_until {
                per_round = per_round.max((root * 3 / 4).saturating_sub(2 * self.mtu));
            }
            if self.queue(rtt) < self.target() / 2 {
                let gain = self.empty_rounds.saturating_pow(2).min(ACCELERATION / 2);
                per_round = per_round.max(self.window * gain / ACCELERATION);
            } else if matches!(self.phase, Phase::Competing { .. }) {
                // Makes up for the share that is lost while draining.
                per_round += root / 2;
            }
            self.window += (per_round * acked).div_ceil(self.window);
        }
    }

    /// Handles an RTT sample above the target.
    fn on_delay(&mut self, now: Duration, sent: Duration, rtt: Duration) {
        let first = StandingQueue { first_sent: sent, first_acked: now, rtt_min: rtt };
        let run = self.standing.get_or_insert(first);
        run.rtt_min = run.rtt_min.min(rtt);
        let rtt = run.rtt_min;
        // A stalled process handles its late ACKs at once, then sends at once. Only a queue lasts on both time scales.
        let lasted = sent.saturating_sub(run.first_sent).min(now.saturating_sub(run.first_acked));
        if lasted < (self.base.value / 2).max(QUEUE_TARGET) {
            return;
        }
        self.standing = None;
        let is_early = self.queue(rtt) < self.target() * 3 / 2
            && now < self.backed_off + rtt * PATIENCE_ROUNDS;
        if is_early || self.in_flight_max() < self.window / 3 {
            return;
        }
        match self.phase {
            Phase::Draining { restore, attempts: DRAIN_ATTEMPTS } => {
                self.window = self.window.max(restore);
                self.phase = Phase::Competing { floor: rtt, peak: rtt };
            }
            Phase::Draining { restore, attempts } => self.drain(now, rtt, restore, attempts + 1),
            Phase::SlowStart => self.drain(now, rtt, self.window, 1),
            Phase::Avoidance | Phase::Competing { .. } => {
                // A sudden rise may be jitter, so the first backoff is limited.
                self.drain(now, rtt.min(self.base.value + self.target() * 3 / 2), self.window, 1);
            }
        }
    }

    /// Drains, and resumes with Cubic's multiplicative decrease if the queue stays.
    fn stop_competing(&mut self, now: Duration, rtt: Duration) {
        if self.is_window_limited() {
            self.drain(now, rtt, self.window * 7 / 10, 1);
        } else {
            self.phase = Phase::Avoidance;
        }
    }

    /// Shrinks to 95% of the sending rate times the base RTT, less half a packet, but not much below half of `restore`.
    fn drain(&mut self, now: Duration, rtt: Duration, restore: u64, attempts: u8) {
        let product =
            u128::from(self.window) * self.base.value.as_micros() / rtt.as_micros().max(1);
        let product = u64::try_from(product).unwrap_or(self.window);
        self.back_off(
            now,
            (product * 19 / 20)
                .saturating_sub(self.mtu / 2)
                .max((restore / 2).saturating_sub(self.mtu)),
        );
        self.phase = Phase::Draining { restore, attempts };
    }

    fn back_off(&mut self, now: Duration, window: u64) {
        let before = self.window().min(self.in_flight_max());
        self.window = window.min(self.window).max(PACKETS_MIN * self.mtu);
        self.deferred = before.saturating_sub(self.window);
        self.backed_off = now;
        self.standing = None;
        self.empty_rounds = 0;
        self.excess_loss = 0;
    }

    fn target(&self) -> Duration {
        QUEUE_TARGET
            + SMALL_WINDOW_MARGIN
                / u32::try_from((self.window / self.mtu).max(PACKETS_INITIAL).isqrt())
                    .unwrap_or(u32::MAX)
    }

    fn queue(&self, rtt: Duration) -> Duration {
        rtt.saturating_sub(self.base.value)
    }

    fn in_flight_max(&self) -> u64 {
        self.round.in_flight_max.max(self.previous.in_flight_max)
    }

    fn is_window_limited(&self) -> bool {
        self.in_flight_max() + 2 * self.mtu >= self.window * 3 / 4
    }
}

impl BaseRtt {
    fn update(&mut self, now: Duration, rtt: Duration) {
        self.candidate = self.candidate.min(rtt);
        if rtt.saturating_sub(self.value) < QUEUE_TARGET / 2 {
            *self = Self { value: self.value.min(rtt), confirmed: now, candidate: Duration::MAX };
        } else if now >= self.confirmed + BASE_LIFETIME {
            *self = Self { value: self.candidate, confirmed: now, candidate: Duration::MAX };
        }
    }
}

impl Round {
    fn new(start: Duration) -> Self {
        Self { start, rtt_min: Duration::MAX, in_flight_max: 0, delivered: 0 }
    }
}
