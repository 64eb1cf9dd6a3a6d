//! Tracks downtime and clock jumps, which must be added to a write's age so that the replication lag is not understated (I38).
//!
//! Stamps (the times that this node assigns to its writes) advance with the monotonic clock. Only the wall clock tells how long
//! the node was down or its machine frozen.

use std::time::Duration;

use atoll_protocol::clocks::{APART_MAX_MICROS, are_close};
use atoll_protocol::time::WallTime;

/// The margin added to a measured downtime. The clocks before and after a restart may differ by this much, although both agree
/// with the cluster's time.
const RESTART_MARGIN: Duration = Duration::from_micros(2 * APART_MAX_MICROS);

pub(super) struct LostTime {
    /// The greatest stamp (write time) of earlier processes.
    inherited: WallTime,
    /// The wall clock at startup.
    started: WallTime,
    /// The last observed offset between the node's wall clock and its monotonic clock, in microseconds (`protocol::clocks`).
    base: i64,
    /// The sum of the clock's forward steps. `skipped_before` is a stamp (write time) taken after the last step.
    skipped: Duration,
    skipped_before: WallTime,
}

impl LostTime {
    pub(super) fn new(inherited: WallTime, started: WallTime, base: i64) -> Self {
        Self { inherited, started, base, skipped: Duration::ZERO, skipped_before: inherited }
    }

    /// Detects a forward jump of the wall clock. `base` is its offset from the monotonic clock, and `now` is the current stamp
    /// (write time).
    pub(super) fn observe(&mut self, base: i64, now: WallTime) {
        if are_close(base, self.base) {
            return;
        }
        if base > self.base {
            self.skipped += Duration::from_micros(base.abs_diff(self.base));
            self.skipped_before = now;
        }
        self.base = base;
    }

    /// Forgets the clock steps once all writes that precede them have been delivered.
    pub(super) fn forget_before(&mut self, replicated: WallTime) {
        if replicated > self.skipped_before {
            self.skipped = Duration::ZERO;
        }
    }

    /// The time that may be missing from the measured age of the write with `stamp`.
    pub(super) fn since(&self, stamp: WallTime) -> Duration {
        if stamp > self.inherited {
            return if stamp <= self.skipped_before { self.skipped } else { Duration::ZERO };
        }
        // At startup, stamps (write times) resumed from the wall clock or the last stored stamp, whichever was later. Only the
        // time by which the corrected startup time exceeds that point is missing.
        let resumed = self.started.max(self.inherited);
        match self.started.after(self.skipped).as_micros().checked_sub(resumed.as_micros()) {
            Some(missed) => Duration::from_micros(missed) + RESTART_MARGIN,
            // The clock was set back, so the downtime is unknown. Assume the longest possible one.
            None => Duration::from_micros(stamp.as_micros()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;

    fn at(second: u64) -> WallTime {
        WallTime::default().after(Duration::from_secs(second))
    }

    #[test]
    fn downtime_is_unbounded_until_a_slow_clock_is_corrected() {
        // The node was down for 60 s, and its clock is 600 s behind.
        let mut lost = LostTime::new(at(9_000), at(8_460), 0);
        assert_eq!(lost.since(at(9_000)).as_secs(), 9_000);
        assert_eq!(lost.since(at(9_001)), Duration::ZERO);
        lost.observe(600 * SECOND, at(9_002));
        assert_eq!(lost.since(at(9_000)), Duration::from_secs(60) + RESTART_MARGIN);
    }

    #[test]
    fn a_freeze_counts_only_for_earlier_writes() {
        let mut lost = LostTime::new(at(0), at(100), 0);
        lost.observe(30 * SECOND, at(200));
        lost.forget_before(at(150));
        assert_eq!([150, 201].map(|stamp| lost.since(at(stamp)).as_secs()), [30, 0]);
        lost.forget_before(at(201));
        lost.observe(35 * SECOND, at(300));
        assert_eq!(lost.since(at(250)).as_secs(), 5);
    }
}
