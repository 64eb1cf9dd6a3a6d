//! Waiting for a condition, with a bound.

use std::time::Duration;

use tokio::time::Instant;

/// Longest wait for anything. A guard against hangs: nothing is expected to take this long, and no test measures it.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// The pause between polls is a tenth of the time waited, within these bounds. Many polls start a process, which costs CPU time.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// Reached after 2.5 s.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Looks until `look` returns `Ok`.
///
/// # Panics
/// After [`PATIENCE`], with `what` was waited for and what the last look saw instead.
pub async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Result<T, String>) -> T {
    let started = Instant::now();
    loop {
        let instead = match look().await {
            Ok(seen) => return seen,
            Err(instead) => instead,
        };
        let waited = started.elapsed();
        assert!(waited < PATIENCE, "waited {PATIENCE:?} until {what}; instead: {instead}");
        // bounded poll: at most `PATIENCE`.
        tokio::time::sleep((waited / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}
