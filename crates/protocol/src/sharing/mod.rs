//! How clients share a node: rate limits, and a cap on each client's requests while the node is overloaded.
//!
//! Invariants
//! - Over any period, a rate limit admits at most its rate, one second's burst and one batch, and the writes of
//!   recent reads, up to two seconds of the rate. Every request is charged.
//! - All clients have the same cap, so it refuses only the largest ones (max-min fairness).

mod bucket;
mod credit;
#[cfg(test)]
mod tests;

use std::num::NonZeroU32;
use std::time::Duration;

use crate::time::MonoTime;

pub use bucket::TokenBucket;
use credit::Credit;

/// At the connection limit, a client can take a connection only from one that has at least this many more. The margin keeps two
/// clients from evicting each other in turn.
pub const EVICTION_MARGIN: usize = 2;

/// The requests in flight that a client may always have.
pub const SHARE_MIN: usize = 64;

/// From this many requests in flight, a client's slow replies count as an overload. Below it, they more likely mean a short stall.
pub const FLOOD_MIN: usize = 1_024;

/// A reply within one datacenter is slow after a fifth of the default deadline.
pub const SLOW_LOCAL: Duration = Duration::from_millis(200);

/// A reply that needs another datacenter is slow after this time: `SLOW_LOCAL` plus two round trips of 300 ms.
pub const SLOW_REMOTE: Duration = Duration::from_millis(800);

/// The burst size of a rate limit: an idle client may send this much time's worth of requests at once.
const BURST: Duration = Duration::from_secs(1);

/// The time for queues to drain after the cap is lowered. Refusals within it belong to the same overload.
const DRAIN_TIME: Duration = Duration::from_millis(200);

/// The cap on each client's requests in flight doubles after each interval of this length without an overload.
const DOUBLING_TIME: Duration = Duration::from_secs(5);

const _: () = assert!(FLOOD_MIN / 2 > SHARE_MIN);
const _: () = assert!(DRAIN_TIME.as_millis() < DOUBLING_TIME.as_millis());

/// The state of one client's rate limit.
#[derive(Clone, Copy, Debug)]
pub struct RateLimiter {
    per_second: NonZeroU32,
    bucket: TokenBucket,
    credit: Credit,
}

/// A request's part in an operation that reads a key and then overwrites it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// A read, which a write may follow.
    Read,
    /// A write with a context or a condition.
    Overwrite,
    /// Any other request.
    Other,
}

/// The cap on the requests that each client has in flight.
#[derive(Clone, Copy, Debug, Default)]
pub struct Share {
    /// When the cap was last lowered, and its value at that time.
    lowered: Option<(MonoTime, usize)>,
}

impl RateLimiter {
    /// Creates a limiter whose token bucket is full.
    pub fn new(per_second: NonZeroU32) -> Self {
        Self { per_second, bucket: TokenBucket::default(), credit: Credit::default() }
    }

    /// Its rate.
    pub fn per_second(&self) -> NonZeroU32 {
        self.per_second
    }

    /// Admits `count` requests together. A batch may exceed the burst; later requests then wait for it.
    ///
    /// # Errors
    /// The time until a request will be admitted, in whole milliseconds. A refusal costs nothing.
    pub fn admit(&mut self, count: u32, now: MonoTime) -> Result<(), Duration> {
        self.admit_step(Step::Other, count, now)
    }

    /// Like [`admit`](Self::admit), but admitting a read also admits its write, on credit. Otherwise reads would take all tokens,
    /// and no operation would complete.
    ///
    /// # Errors
    /// As for `admit`.
    pub fn admit_step(&mut self, step: Step, count: u32, now: MonoTime) -> Result<(), Duration> {
        assert!(count > 0, "no request is free");
        let rate = self.per_second.get();
        let wait: Duration = self.bucket.wait(now, rate.into(), BURST);
        self.credit.expire(now);
        let has_credit = step == Step::Overwrite && self.credit.balance() >= count;
        if !wait.is_zero() && !has_credit {
            let millis = u64::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
            return Err(Duration::from_millis(millis));
        }
        match step {
            Step::Read => self.credit.grant(count, rate),
            Step::Overwrite => self.credit.spend(count),
            Step::Other => {}
        }
        self.bucket.charge(now, count.into(), rate.into());
        Ok(())
    }
}

impl Share {
    /// The cap at `now`.
    pub fn cap(&self, now: MonoTime) -> usize {
        let Some((since, cap)) = self.lowered else { return usize::MAX };
        debug_assert!(cap >= SHARE_MIN, "a light client is never capped");
        let doublings = now.since(since).as_secs() / DOUBLING_TIME.as_secs();
        cap.saturating_mul(2_usize.saturating_pow(u32::try_from(doublings).unwrap_or(u32::MAX)))
    }

    /// Lowers the cap to half of the busiest client's requests in flight. `active` returns that count for each recently active
    /// client. If only one client is active, it is not capped.
    pub fn on_overload(&mut self, now: MonoTime, active: impl FnOnce() -> Vec<usize>) {
        if self.lowered.is_some_and(|(since, _)| now.since(since) < DRAIN_TIME) {
            return;
        }
        let active: Vec<usize> = active();
        let before = self.cap(now);
        let cap = match active.iter().max() {
            Some(largest) if active.len() > 1 => (largest / 2).clamp(SHARE_MIN, before),
            _ => usize::MAX,
        };
        self.lowered = Some((now, cap));
        debug_assert!(active.len() < 2 || self.cap(now) <= before, "contention never raises it");
    }
}

/// Whether a client may hold `own` units of a resource, if all clients then hold `total`. `holders` counts the clients.
///
/// Held capacity cannot be revoked. A client within its equal share may therefore exceed `capacity` by half, which blocks the
/// larger clients until they have released enough.
pub fn may_hold(
    own: usize,
    total: usize,
    capacity: usize,
    holders: impl FnOnce() -> usize,
) -> bool {
    debug_assert!(capacity > 1, "it can be shared");
    total <= capacity
        || (total <= capacity + capacity / 2 && own <= capacity / 2 && own * holders() <= capacity)
}

/// Chooses the client that loses a connection when the limit is reached and a client with `own` connections opens another. That
/// is the client with the most, if it has at least `EVICTION_MARGIN` more.
pub fn eviction_victim<T>(
    own: usize,
    holders: impl Iterator<Item = T>,
    held: impl Fn(&T) -> usize,
) -> Option<T> {
    holders.max_by_key(&held).filter(|largest| held(largest) >= own + EVICTION_MARGIN)
}
