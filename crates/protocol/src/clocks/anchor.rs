//! The anchor: the cluster's time, carried forward by this process's monotonic clock.
//!
//! A node uses its machine's clock only while that is close to the anchor, so a step has no effect until other nodes confirm it.
//!
//! Invariant (I40): once the anchor is confirmed, it takes two clocks to move it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{agree, agreed, are_close, base};
use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::{MonoTime, WallTime};

/// How long a reading can move the anchor. All replies of one round arrive within it.
const FRESH_FOR: Duration = Duration::from_secs(2);

/// How long a silent peer counts towards the majority: three rounds of 30 s.
const COUNTED_FOR: Duration = Duration::from_secs(95);

/// Slower readings are ignored once the anchor is confirmed.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// The time of one node in a cluster of at least three.
#[derive(Debug)]
pub struct ClockAnchor {
    base: i64,
    status: Status,
    /// The machine's clock after its last step, and when that was noticed.
    machine: i64,
    stepped_at: MonoTime,
    readings: BTreeMap<NodeIndex, Reading>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Unconfirmed,
    Disputed,
    Confirmed,
}

/// The bounds of a peer's clock, as bases.
#[derive(Clone, Copy, Debug)]
struct Reading {
    earliest: i64,
    latest: i64,
    asked: MonoTime,
}

impl ClockAnchor {
    /// An unconfirmed anchor at the `machine`'s clock.
    pub fn new(machine: i64) -> Self {
        Self {
            base: machine,
            status: Status::Unconfirmed,
            machine,
            stepped_at: MonoTime::ZERO,
            readings: BTreeMap::new(),
        }
    }

    /// The time, as a base.
    pub fn base(&self) -> i64 {
        self.base
    }

    /// Whether the node has heard only one peer since its start, and their clocks disagree. The anchor is then the earlier
    /// clock, which expires nothing early but must not be used to compute an expiry.
    pub fn is_disputed(&self) -> bool {
        self.status == Status::Disputed
    }

    /// When the machine's clock was last found to have stepped. The peers should then be asked again.
    pub fn stepped_at(&self) -> MonoTime {
        self.stepped_at
    }

    /// The clock of `peer` showed `wall` at some time between `asked` and `now`.
    pub fn on_reading(&mut self, peer: NodeIndex, wall: WallTime, asked: MonoTime, now: MonoTime) {
        assert!(asked <= now, "the clock is monotonic");
        if self.status != Status::Confirmed || now.since(asked) < ROUND_TRIP_MAX {
            self.readings.insert(
                peer,
                Reading { earliest: base(wall, now), latest: base(wall, asked), asked },
            );
        }
    }

    /// Compares the `machine`'s clock with the readings.
    pub fn update(&mut self, machine: i64, now: MonoTime) {
        if !are_close(machine, self.machine) {
            self.machine = machine;
            self.stepped_at = now;
        }
        self.readings.retain(|_, reading| now.since(reading.asked) < COUNTED_FOR);
        let votes = self.readings.values().map(|reading| self.vote(reading, machine, now));
        let clocks = Vec::from_iter(votes.chain([machine]));
        (self.base, self.status) = match (agreed(&clocks), &clocks[..]) {
            (Some(majority), _) => (majority, Status::Confirmed),
            (None, &[peer, _]) if are_close(peer, machine) => (peer, Status::Confirmed),
            (None, [_, _]) if seeded_bug(Mutant::OwnClockBreaksTie) => (machine, Status::Confirmed),
            (None, _) if self.status == Status::Confirmed => return,
            (None, [_]) => return,
            (None, &[peer, _]) if agree(peer, machine) => (peer.min(machine), Status::Unconfirmed),
            (None, &[peer, _]) => (peer.min(machine), Status::Disputed),
            // Several clocks are wrong, and none is better than the local one.
            (None, _) => (machine, Status::Confirmed),
        };
    }

    fn vote(&self, reading: &Reading, machine: i64, now: MonoTime) -> i64 {
        debug_assert!(reading.earliest <= reading.latest, "a later moment gives an earlier base");
        let is_confirmed = self.status == Status::Confirmed;
        // The peer's clock may have been corrected since.
        let is_stale = reading.asked < self.stepped_at || now.since(reading.asked) > FRESH_FOR;
        if is_confirmed && is_stale {
            return self.base;
        }
        // The delay of a reply is no evidence against a clock.
        let expected = if is_confirmed { self.base } else { machine };
        let nearest = expected.clamp(reading.earliest, reading.latest);
        if are_close(nearest, expected) { nearest } else { reading.earliest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clocks::wall;

    const SECOND: i64 = 1_000_000;
    const RIGHT: i64 = 1_800_000_000 * SECOND;

    /// One round at `second`, with the errors of the clocks in seconds. Returns the error of the anchor.
    fn round(anchor: &mut ClockAnchor, second: u64, own: i64, peers: &[i64]) -> i64 {
        let now = MonoTime::ZERO.after(Duration::from_secs(second));
        anchor.update(RIGHT + own * SECOND, now);
        for (peer, error) in (1..).zip(peers) {
            anchor.on_reading(NodeIndex(peer), wall(RIGHT + error * SECOND, now), now, now);
            anchor.update(RIGHT + own * SECOND, now);
        }
        (anchor.base() - RIGHT) / SECOND
    }

    #[test]
    fn one_clock_never_moves_a_confirmed_anchor() {
        for error in [-7_200, -1, 1, 4, 7_200] {
            let anchor = &mut ClockAnchor::new(RIGHT);
            assert_eq!(round(anchor, 1, 0, &[error, 0]), 0);
            assert_eq!(round(anchor, 2, error, &[]), 0, "an older reading confirms no step");
            assert_eq!(round(anchor, 3, error, &[0, 0]), 0);
            assert_eq!(round(anchor, 200, error, &[0]), 0);
            assert_eq!(round(anchor, 400, error, &[]), 0);
            assert_eq!(round(anchor, 401, 0, &[error]), 0);
            assert!(!anchor.is_disputed());
        }
    }

    #[test]
    fn a_step_of_most_clocks_is_followed() {
        let anchor = &mut ClockAnchor::new(RIGHT);
        round(anchor, 1, 0, &[0; 4]);
        assert_eq!(round(anchor, 10, 600, &[600]), 0);
        assert_eq!(round(anchor, 11, 600, &[600, 600]), 600);
    }

    #[test]
    fn two_clocks_that_disagree_at_the_start_need_a_third() {
        for (own, peer) in [(7_200, 0), (0, 7_200), (-7_200, 0)] {
            let anchor = &mut ClockAnchor::new(RIGHT + own * SECOND);
            assert_eq!(round(anchor, 1, own, &[peer]), own.min(peer));
            assert!(anchor.is_disputed());
            assert_eq!(round(anchor, 30, own, &[peer, 0]), 0);
            assert!(!anchor.is_disputed());
        }
    }

    #[test]
    fn slow_replies_do_not_move_it() {
        let mut anchor = ClockAnchor::new(RIGHT);
        let now = MonoTime::ZERO.after(Duration::from_millis(900));
        for peer in 1..3 {
            anchor.on_reading(NodeIndex(peer), wall(RIGHT, MonoTime::ZERO), MonoTime::ZERO, now);
        }
        anchor.update(RIGHT, now);
        assert_eq!(anchor.base(), RIGHT);
    }
}
