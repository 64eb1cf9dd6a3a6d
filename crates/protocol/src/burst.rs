//! Bursts: requests that follow each other closely go to the same node.
//!
//! Most of a request's cost is in packets, system calls, wake-ups and syncs, which requests can share. Balancing individual
//! requests would split each burst among all replicas, and pay these costs for each. The SDK and the coordinator therefore
//! balance whole bursts.
//!
//! Invariants
//! - No request waits for a burst to fill.
//! - A burst has at most [`BURST_REQUESTS_MAX`] requests: a node that stalls gets no more before it counts as busy.
//!
//! Source: Kandula et al., "Dynamic Load Balancing Without Packet Reordering" (flowlets), CCR 2007; Kafka's sticky
//! partitioner, KIP-480.

use std::time::Duration;

use crate::time::MonoTime;

/// The maximum number of requests in one burst. With more, sender and receiver take turns instead of working at the same time
/// (`docs/internals/decisions/0067`).
pub const BURST_REQUESTS_MAX: usize = 32;

/// The maximum delay within a burst: about one round trip in a datacenter. A request that comes later shares no packet.
pub const BURST_PAUSE_MAX: Duration = Duration::from_micros(100);

/// The latest requests to one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Burst {
    requests: usize,
    last: MonoTime,
}

impl Burst {
    /// The size of the burst that a request would join at `now`; 0 if it would start a new burst.
    pub fn open_requests(self, now: MonoTime) -> usize {
        let is_open = self.requests < BURST_REQUESTS_MAX && now.since(self.last) <= BURST_PAUSE_MAX;
        if is_open { self.requests } else { 0 }
    }

    /// Counts a request that is sent at `now`.
    pub fn add(&mut self, now: MonoTime) {
        *self = Self { requests: self.open_requests(now) + 1, last: now };
        debug_assert!(self.requests <= BURST_REQUESTS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_ends_with_a_pause_or_when_it_is_full() {
        let (mut burst, mut now) = (Burst::default(), MonoTime::ZERO);
        for sent in (0..BURST_REQUESTS_MAX).cycle().take(BURST_REQUESTS_MAX * 5 / 2) {
            assert_eq!(burst.open_requests(now), sent);
            burst.add(now);
            now = now.after(BURST_PAUSE_MAX);
        }
        now = now.after(Duration::from_nanos(1));
        assert_eq!(burst.open_requests(now), 0);
        burst.add(now);
        assert_eq!(burst.open_requests(now), 1);
        assert_eq!(burst.open_requests(MonoTime::ZERO), 1, "another thread read the clock earlier");
    }
}
