//! The load generator's access to the monotonic and wall clocks.
//!
//! The generator measures real time, so it has no simulated clock. Pure code takes the time as an argument, and only the I/O
//! layer calls these functions.
//!
//! Invariants
//! - Durations are measured only on the monotonic clock. The wall clock provides timestamps and a common start time for all
//!   processes.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The current monotonic time, for measuring durations.
#[expect(clippy::disallowed_methods, reason = "the load generator measures real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// The current Unix time, for reports and for synchronizing processes.
#[expect(clippy::disallowed_methods, reason = "reports say when they were made")]
pub(crate) fn wall() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Converts the Unix time `at` to an `Instant`, using the current offset between the two clocks.
pub(crate) fn instant_of(at: Duration) -> Instant {
    let (now, wall) = (now(), wall());
    match at.checked_sub(wall) {
        Some(ahead) => now + ahead,
        None => now.checked_sub(wall.saturating_sub(at)).unwrap_or(now),
    }
}
