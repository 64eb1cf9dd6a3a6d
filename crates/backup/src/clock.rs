//! Compares the clock of a backup's machine with the cluster's.
//!
//! Either can be the wrong one. So a date stands for an interval, and pruning uses the end that keeps more.

use std::time::Duration;

use atoll_protocol::time::WallTime;
use atoll_protocol::units::format_span;

use crate::format::Manifest;

/// For the date of a backup, clocks that differ by less than this count as correct.
pub(crate) const CLOCK_TOLERANCE: Duration = Duration::from_mins(5);

/// The same for the change log. If the clock is set back by more, a new chain begins.
pub(crate) const CLOCK_STEP_MAX: Duration = Duration::from_secs(10);

/// The least offset in microseconds that explains the time `cluster` in a reply. A slow reply is no evidence of a wrong clock.
pub(crate) fn offset(asked: WallTime, answered: WallTime, cluster: WallTime) -> i64 {
    cluster.min(answered).max(asked).as_micros().wrapping_sub(cluster.as_micros()).cast_signed()
}

impl Manifest {
    pub(crate) fn clock_offset(&self) -> Option<i64> {
        self.origin.as_ref()?.clock_offset
    }

    /// The earlier of the two clocks' readings when that of this backup's machine showed `time`.
    pub(crate) fn earliest(&self, time: WallTime) -> WallTime {
        time.min(self.on_cluster_clock(time))
    }

    /// The later one.
    pub(crate) fn latest(&self, time: WallTime) -> WallTime {
        time.max(self.on_cluster_clock(time))
    }

    /// Describes the difference between the clocks, if it exceeds `tolerance`.
    pub(crate) fn clock_doubt(&self, tolerance: Duration) -> Option<String> {
        let offset = self.clock_offset()?;
        let difference = Duration::from_secs(offset.unsigned_abs() / 1_000_000);
        let direction = if offset > 0 { "ahead of" } else { "behind" };
        (difference > tolerance)
            .then(|| format!("{} {direction} the cluster's", format_span(difference)))
    }

    pub(crate) fn on_cluster_clock(&self, time: WallTime) -> WallTime {
        let correction = self.clock_offset().unwrap_or(0).saturating_neg();
        WallTime::from_micros(time.as_micros().saturating_add_signed(correction))
    }
}
