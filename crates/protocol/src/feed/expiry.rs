//! When a cursor expires.
//!
//! A deletion is purged no sooner than the *retention* after all its owners had it. A deletion that they had before a pass began
//! is delivered by that pass. So a cursor is valid while its last complete pass began less than the retention ago.
//!
//! The age is measured on the monotonic clocks of the processes that took part. Wall clocks are used only if none of them is left.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::clocks::APART_MAX_MICROS;
use crate::ids::Epoch;
use crate::time::WallTime;

/// The maximum number of clock readings in a `Stamp`: enough for one to remain usable after a whole rack restarts.
const CLOCKS_MAX: usize = 5;

/// Monotonic clocks are assumed to agree within one part in this many.
const DRIFT_DIVISOR: u32 = 100;

/// A reading of one process's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clock {
    /// The random boot ID of the process.
    pub boot: u64,
    /// The reading, in nanoseconds. It is negative for a time before the process started.
    pub nanos: i64,
}

/// When a feed's pass over the keys began. The age of its cursor is measured from this moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The coordinator's wall clock.
    pub wall: WallTime,
    /// The epoch of the coordinator's topology.
    pub epoch: Epoch,
    /// The shortest time for which any of the nodes reported keeping deletions.
    pub retention: Duration,
    clocks: Vec<Clock>,
}

impl Clock {
    /// The reading `nanos` of the process `boot`.
    pub fn new(boot: u64, nanos: u64) -> Self {
        Self { boot, nanos: i64::try_from(nanos).unwrap_or(i64::MAX) }
    }
}

impl Stamp {
    /// Records that a feed's pass over the keys starts at `wall`. The `clocks` were read at most `delay` later.
    pub fn new(
        wall: WallTime,
        epoch: Epoch,
        retention: Duration,
        clocks: &[Clock],
        delay: Duration,
    ) -> Self {
        assert!(!clocks.is_empty(), "the coordinator has a clock");
        let delay = i64::try_from(delay.as_nanos()).unwrap_or(i64::MAX);
        let earlier = |clock: &Clock| Clock { nanos: clock.nanos.saturating_sub(delay), ..*clock };
        Self {
            wall,
            epoch,
            retention,
            clocks: clocks.iter().take(CLOCKS_MAX).map(earlier).collect(),
        }
    }

    /// An upper bound on the stamp's age when `clocks` were read; `None` if the stamp has no reading of any of these clocks.
    pub fn monotonic_age(&self, clocks: &[Clock]) -> Option<Duration> {
        let age = |then: &Clock| {
            let now = clocks.iter().find(|now| now.boot == then.boot)?;
            Some(Duration::from_nanos(now.nanos.abs_diff(then.nanos)))
        };
        self.clocks.iter().filter_map(age).max().map(|age| age + age / DRIFT_DIVISOR)
    }

    /// An upper bound for the stamp's age at `now`, if the clocks of the cluster have not been set.
    pub fn wall_age(&self, now: WallTime) -> Duration {
        let apart = now.as_micros().abs_diff(self.wall.as_micros());
        Duration::from_micros(apart.saturating_add(2 * APART_MAX_MICROS))
    }
}
