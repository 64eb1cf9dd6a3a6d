//! Repeats an S3 request after transient failures, with exponential backoff.
//!
//! The timeout counts from the first failure, so the time spent on a slow transfer does not use it up.

use std::io;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::units::format_span;
use tokio::time::{Instant, sleep};

use super::transport::Transient;
use crate::store::convert::{causes, flatten};

/// The pause before the first retry; it doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// The longest pause between retries.
const PAUSE_MAX: Duration = Duration::from_secs(5);

pub(super) struct Retry {
    timeout: Duration,
    pub(super) pause_max: Duration,
}

impl Retry {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, pause_max: (timeout / 10).min(PAUSE_MAX) }
    }

    /// How long one attempt may stall. The other half of the timeout is for a new connection.
    pub(super) fn stall_limit(&self) -> Duration {
        self.timeout / 2
    }

    pub(super) async fn run<T, F>(&self, attempt: impl Fn() -> F) -> io::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let mut first_failure = None;
        let backoff = Backoff::new(PAUSE_MIN, self.pause_max);
        let mut pause = backoff.first();
        loop {
            let error = match attempt().await {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            let transient = causes(&error).find_map(|cause| cause.downcast_ref());
            let budget = match transient {
                Some(Transient::Stalled) => self.timeout - self.stall_limit(),
                Some(Transient::Failed(_)) => self.timeout,
                None => return Err(flatten(error)),
            };
            let now = Instant::now();
            let (since, budget) = *first_failure.get_or_insert((now, budget));
            let left = budget.saturating_sub(now - since);
            if left.is_zero() {
                let timeout = format_span(self.timeout);
                let text = format!("still failing after --timeout {timeout}: {}", flatten(error));
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            sleep(pause.min(left)).await;
            pause = backoff.after(pause);
        }
    }
}
