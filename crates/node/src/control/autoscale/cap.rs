//! Limits a node's requests per second, to emulate a smaller machine.

use std::time::Duration;

use atoll_protocol::sharing::TokenBucket;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

/// How many seconds of unused capacity can be saved for a burst. If a node or a client is starved of CPU time, several seconds of
/// requests arrive at once, although their rate is below the cap.
const BURST: Duration = Duration::from_secs(5);

/// The extra capacity for the write of a read-then-write operation. Without it, new reads would take every token, and the
/// operations that were already admitted could not finish.
const OVERDRAFT: Duration = Duration::from_secs(1);

/// Limits a node's requests per second, to emulate a smaller machine.
#[derive(Debug)]
pub struct RequestCap {
    per_second: u32,
    /// The token bucket. The first request creates it, filled with one second's worth of tokens.
    bucket: Mutex<Option<TokenBucket>>,
}

impl RequestCap {
    /// Creates a cap of `per_second` requests per second.
    pub fn new(per_second: u32) -> Self {
        Self { per_second: per_second.max(1), bucket: Mutex::default() }
    }

    /// Whether one more request is admitted at `now`.
    pub fn admits(&self, now: MonoTime) -> bool {
        self.take(now, BURST)
    }

    /// Whether a write whose preceding read was admitted is admitted at `now`. It may exceed the cap by `OVERDRAFT`.
    pub(super) fn admits_overwrite(&self, now: MonoTime) -> bool {
        self.take(now, BURST + OVERDRAFT)
    }

    pub(super) fn per_second(&self) -> u32 {
        self.per_second
    }

    fn take(&self, now: MonoTime, burst: Duration) -> bool {
        let (mut bucket, rate) = (self.bucket.lock(), u64::from(self.per_second));
        let bucket: &mut TokenBucket = bucket.get_or_insert_with(|| {
            let mut bucket = TokenBucket::default();
            bucket.charge(now, rate * (BURST.as_secs() - 1), rate);
            bucket
        });
        let is_admitted = bucket.wait(now, rate, burst).is_zero();
        if is_admitted {
            bucket.charge(now, 1, rate);
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> MonoTime {
        MonoTime::ZERO.after(Duration::from_millis(millis))
    }

    #[test]
    fn a_cap_refills_continuously_and_saves_five_seconds() {
        let cap = RequestCap::new(10);
        let admitted = |millis| (0..100).filter(|_| cap.admits(at(millis))).count();
        assert_eq!([1_000, 1_100, 4_100, 60_000, 61_000].map(admitted), [10, 1, 30, 50, 10]);
        assert_eq!((0..100).filter(|_| cap.admits_overwrite(at(61_000))).count(), 10);
    }

    #[test]
    fn a_cap_admits_the_backlog_of_a_partial_stall() {
        let cap = RequestCap::new(10);
        assert!((0..4).all(|second| cap.admits(at(second * 1_000))));
        assert!((0..40).all(|_| cap.admits(at(4_000))));
    }
}
