//! The token bucket behind the limits on requests, replication bandwidth and backups.
//!
//! Source: the generic cell rate algorithm of ITU-T I.371.

use std::time::Duration;

use crate::time::MonoTime;

/// A token bucket that starts full and can go into debt, kept as the time until which its tokens are spent.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct TokenBucket {
    spent_until: MonoTime,
}

impl TokenBucket {
    /// Takes `tokens`, which are refilled at `per_second`.
    pub fn charge(&mut self, now: MonoTime, tokens: u64, per_second: u64) {
        let nanos = tokens.saturating_mul(1_000_000_000) / per_second.max(1);
        self.spent_until = self.spent_until.max(now).after(Duration::from_nanos(nanos));
    }

    /// The time at which the balance stops being negative. `burst` is the bucket's capacity, expressed as the time to refill it.
    pub fn opens_at(&self, burst: Duration) -> MonoTime {
        MonoTime::ZERO.after(self.spent_until.since(MonoTime::ZERO.after(burst)))
    }

    /// The time until one token is available. `burst` is the bucket's capacity, expressed as the time to refill it.
    pub fn wait(mut self, now: MonoTime, per_second: u64, burst: Duration) -> Duration {
        self.charge(now, 1, per_second);
        self.opens_at(burst).since(now)
    }
}
