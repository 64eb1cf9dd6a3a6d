//! Determines the cluster's time despite clock skew between nodes.
//!
//! A clock that is days ahead gives its writes timestamps that no other write can exceed for days. If most nodes agree on the
//! time and a node's own clock does not, the node uses theirs.
//!
//! Units: a *base* is wall-clock time minus this process's monotonic time, in microseconds. It stays constant as both clocks
//! advance, so readings taken at different times can be compared.

mod anchor;

use crate::collections::sort;
use crate::time::{MonoTime, WallTime};

pub use anchor::ClockAnchor;

/// How far a machine's clock may be from the cluster's time and still be used: more than a message takes between regions.
pub const TOLERANCE_MICROS: u64 = 250_000;

/// The maximum skew at which two clocks still agree: far above time synchronization error and message latency.
pub const APART_MAX_MICROS: u64 = 5_000_000;

/// Converts a wall-clock reading taken at `now` to a base: its offset from the monotonic clock, in microseconds.
pub fn base(wall: WallTime, now: MonoTime) -> i64 {
    let micros = i64::try_from(wall.as_micros()).unwrap_or(i64::MAX);
    micros.saturating_sub(i64::try_from(now.as_nanos() / 1_000).unwrap_or(i64::MAX))
}

/// Converts an offset from the monotonic clock, in microseconds, to the wall-clock time at `now`.
pub fn wall(base: i64, now: MonoTime) -> WallTime {
    let micros = base.saturating_add(i64::try_from(now.as_nanos() / 1_000).unwrap_or(i64::MAX));
    WallTime::from_micros(u64::try_from(micros).unwrap_or(0))
}

/// Whether two clocks agree.
pub fn agree(left: i64, right: i64) -> bool {
    left.abs_diff(right) <= APART_MAX_MICROS
}

/// Whether two clocks differ by at most [`TOLERANCE_MICROS`].
pub fn are_close(left: i64, right: i64) -> bool {
    left.abs_diff(right) <= TOLERANCE_MICROS
}

/// The median offset of a majority of agreeing clocks. `None` without such a majority, or with fewer than three clocks.
pub fn agreed(bases: &[i64]) -> Option<i64> {
    if bases.len() < 3 {
        return None;
    }
    let mut sorted = bases.to_vec();
    sort::ascending(&mut sorted);
    // Any majority of agreeing clocks includes the median of all clocks, so look for those that agree with it.
    let middle = *sorted.get(sorted.len() / 2)?;
    let with_it: Vec<i64> = sorted.into_iter().filter(|base| agree(*base, middle)).collect();
    debug_assert!(with_it.contains(&middle), "a clock agrees with itself");
    let is_majority = with_it.len() * 2 > bases.len();
    with_it.get(with_it.len() / 2).copied().filter(|_| is_majority)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000_000;

    #[test]
    fn most_clocks_decide_and_two_do_not() {
        for (bases, wanted) in [
            (&[0][..], None),
            (&[0, 0], None),
            (&[0, 2 * DAY], None),
            (&[0, 2_000, 2 * DAY], Some(2_000)),
            (&[2 * DAY, -1_000, 0], Some(0)),
            (&[-2 * DAY, -1_000, 0], Some(0)),
            (&[0, DAY, 2 * DAY], None),
            (&[0, 0, DAY, DAY], None),
            (&[0, 0, 0, DAY], Some(0)),
            (&[0, 0, 0, DAY, DAY], Some(0)),
        ] {
            assert_eq!(agreed(bases), wanted, "{bases:?}");
        }
    }

    #[test]
    fn a_base_is_a_clock_that_goes_on() {
        let (wall_then, then) =
            (WallTime::from_micros(5_000_000), MonoTime::from_nanos(2_000_000_000));
        let base = base(wall_then, then);
        assert_eq!(wall(base, then), wall_then);
        assert_eq!(wall(base, MonoTime::from_nanos(3_000_000_000)).as_micros(), 6_000_000);
        assert_eq!(wall(-DAY, then).as_micros(), 0, "not before the epoch");
    }
}
