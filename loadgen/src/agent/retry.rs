//! Repeats the requests that must all succeed: the puts of `load`, and the reads of `--verify`.
//!
//! Callers back off for as long as any of them makes progress. Measured requests are never repeated.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::driver::{Failure, Reply};
use crate::{clock, interrupt};

/// How long all requests may fail: longer than a restart or a failover.
const OUTAGE_MAX: Duration = Duration::from_secs(30);

/// The first and the longest pause between two attempts.
const PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

/// The retries of a group of callers.
#[derive(Default)]
pub(super) struct Retries {
    /// The time of the first failure since the last success.
    failing_since: Mutex<Option<Instant>>,
    has_given_up: AtomicBool,
    count: AtomicU64,
}

impl Retries {
    pub(super) async fn run<'a, T>(
        &self,
        request: impl Fn() -> Reply<'a, T>,
    ) -> Result<T, Failure> {
        let mut pause = PAUSES.0;
        loop {
            let failure = match request().await {
                Err(failure) if failure.is_retryable => failure,
                result => return result.inspect(|_| *self.failing_since.lock() = None),
            };
            let now = clock::now();
            if now.duration_since(*self.failing_since.lock().get_or_insert(now)) > OUTAGE_MAX {
                self.has_given_up.store(true, Ordering::Relaxed);
            }
            if self.has_given_up() || interrupt::is_requested() {
                return Err(failure);
            }
            // The callers fail together, and should not return together.
            let random = atoll_prng::mix(self.count.fetch_add(1, Ordering::Relaxed));
            tokio::time::sleep(pause.mul_f64(random as f64 / u64::MAX as f64)).await;
            pause = PAUSES.1.min(pause * 2);
        }
    }

    /// Whether the store has failed for so long that further requests are pointless.
    pub(super) fn has_given_up(&self) -> bool {
        self.has_given_up.load(Ordering::Relaxed)
    }

    pub(super) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}
