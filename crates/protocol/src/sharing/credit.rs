//! Write credit: each admitted read lets a rate-limited client make its follow-up write, even if its token bucket is empty.

use crate::time::MonoTime;

/// Credit expires at the end of the period after the one in which it was granted, so it lasts between one and two periods.
const PERIOD_SECONDS: u64 = 2;

/// Credit is capped at this many seconds of the rate, plus one batch: operations in progress were admitted either from the
/// one-second burst, or during the second in which they must complete.
const CAP_SECONDS: u32 = 2;

/// The unused credit from the current period and from the one before it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Credit {
    period: u64,
    current: u32,
    previous: u32,
}

impl Credit {
    /// Drops the credit that has expired by `now`.
    pub(super) fn expire(&mut self, now: MonoTime) {
        let period = now.since(MonoTime::ZERO).as_secs() / PERIOD_SECONDS;
        if period > self.period {
            let previous = if period == self.period + 1 { self.current } else { 0 };
            *self = Self { period, current: 0, previous };
        }
    }

    pub(super) fn balance(&self) -> u32 {
        self.current.saturating_add(self.previous)
    }

    /// Grants `count` writes to a client that is limited to `rate`. At the cap, they replace the oldest credit.
    pub(super) fn grant(&mut self, count: u32, rate: u32) {
        let excess = self.balance().saturating_sub(rate.saturating_mul(CAP_SECONDS));
        self.spend(excess.min(count));
        self.current = self.current.saturating_add(count);
    }

    /// Uses the credit for up to `count` writes, oldest first.
    pub(super) fn spend(&mut self, count: u32) {
        self.current = self.current.saturating_sub(count.saturating_sub(self.previous));
        self.previous = self.previous.saturating_sub(count);
    }
}
