//! Exponential backoff: a delay that doubles up to a limit. Callers add jitter, and decide when to give up.

#[cfg(test)]
mod tests;

use std::time::Duration;

/// The delays between the attempts of an operation.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    /// Delays start at `first`. None exceeds `max`, not even the first.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    /// The delay before the first retry.
    pub fn first(self) -> Duration {
        self.delay(0)
    }

    /// The delay after `retries` earlier retries. The factor saturates at `u32::MAX`.
    pub fn delay(self, retries: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(retries)).min(self.max)
    }

    /// The delay that follows `previous`; the first delay if that is zero.
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).max(self.first).min(self.max)
    }
}
