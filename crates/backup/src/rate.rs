//! Limits the rate while the cluster serves other requests.
//!
//! Gets and puts wait while a node builds and sends a page, so pages are as small as the rate allows. They grow when the rate is missed,
//! as it is over long round trips.

use std::time::Duration;

use atoll_protocol::sharing::TokenBucket;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

use crate::host::Host;

/// The smallest page: a node handles it in about 0.1 ms.
const PAGE_BYTES_MIN: u64 = 32 << 10;

/// More than a node puts into a page.
const PAGE_BYTES_MAX: u64 = 1 << 20;

/// How long the limit applies after a node has reported other requests.
const HOLD: Duration = Duration::from_secs(1);

/// The rate limit that all transfers of one command share.
pub(crate) struct RateLimiter {
    bytes_per_second: u64,
    state: Mutex<State>,
}

struct State {
    limited_until: MonoTime,
    bucket: TokenBucket,
    page_bytes: u64,
}

impl RateLimiter {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        let state = State {
            limited_until: MonoTime::ZERO,
            bucket: TokenBucket::default(),
            page_bytes: PAGE_BYTES_MIN,
        };
        Self { bytes_per_second: bytes_per_second.max(1), state: Mutex::new(state) }
    }

    /// Applies the limit for a while.
    pub(crate) fn limit(&self, now: MonoTime) {
        self.state.lock().limited_until = now.after(HOLD);
    }

    /// The size of the next page.
    pub(crate) fn page_bytes(&self, now: MonoTime) -> u64 {
        let state = self.state.lock();
        if now < state.limited_until { state.page_bytes } else { PAGE_BYTES_MAX }
    }

    /// Accounts for `bytes` whose transfer began at `began`, and waits until they are within the rate.
    pub(crate) async fn spend(&self, host: &dyn Host, bytes: u64, began: MonoTime) {
        let wait = self.wait(bytes, began, host.mono());
        if !wait.is_zero() {
            host.sleep(wait).await;
        }
    }

    fn wait(&self, bytes: u64, began: MonoTime, now: MonoTime) -> Duration {
        let state = &mut *self.state.lock();
        if now >= state.limited_until {
            return Duration::ZERO;
        }
        state.bucket.charge(began, bytes, self.bytes_per_second);
        let due: MonoTime = state.bucket.opens_at(Duration::ZERO);
        let page_bytes =
            if due > now { state.page_bytes * 7 / 8 } else { state.page_bytes * 9 / 8 };
        state.page_bytes = page_bytes.clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX);
        due.since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_reached_over_short_and_long_round_trips() {
        const RATE: u64 = 4 << 20;
        for round_trip in [1, 100].map(Duration::from_millis) {
            let (limiter, mut now, mut bytes) = (RateLimiter::new(RATE), MonoTime::ZERO, 0);
            assert_eq!(
                limiter.wait(RATE, now, now),
                Duration::ZERO,
                "an idle cluster has no limit"
            );
            while now.since(MonoTime::ZERO).as_secs() < 100 {
                limiter.limit(now);
                let page = limiter.page_bytes(now);
                bytes += page;
                now = now.after(round_trip + limiter.wait(page, now, now.after(round_trip)));
            }
            assert!((90..=100).contains(&(bytes / RATE)), "{round_trip:?}: {bytes}");
        }
    }
}
