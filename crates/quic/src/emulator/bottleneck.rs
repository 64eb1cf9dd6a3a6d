//! A rate limit with a drop-tail queue. It computes departure times; the delay line holds the datagrams.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Queueing delay beyond which datagrams are dropped.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(100);

/// The minimum capacity of the queue, which matters on slow links: four Ethernet packets.
const QUEUE_BYTES_MIN: u64 = 4 * 1_500;

/// IP and UDP headers of a datagram.
const IPV4_OVERHEAD: u64 = 20 + 8;
const IPV6_OVERHEAD: u64 = 40 + 8;

/// One direction of a link that several destinations share.
#[derive(Debug)]
pub(crate) struct Bottleneck {
    bytes_per_second: u64,
    busy_until: Option<Instant>,
}

impl Bottleneck {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, busy_until: None }
    }

    /// Queues a datagram with `payload` bytes. Returns when its last byte leaves, or `None` if it is dropped.
    pub(crate) fn enqueue(
        &mut self,
        now: Instant,
        to: SocketAddr,
        payload: usize,
    ) -> Option<Instant> {
        let start = self.busy_until.map_or(now, |busy| busy.max(now));
        if start - now >= QUEUE_DELAY_MAX.max(self.transmission_time(QUEUE_BYTES_MIN)?) {
            return None;
        }
        let overhead = if to.ip().to_canonical().is_ipv4() { IPV4_OVERHEAD } else { IPV6_OVERHEAD };
        self.busy_until = Some(start + self.transmission_time(payload as u64 + overhead)?);
        self.busy_until
    }

    /// The time that it takes to send `bytes` at the link's rate; `None` if the rate is zero.
    fn transmission_time(&self, bytes: u64) -> Option<Duration> {
        (bytes * 1_000_000_000).checked_div(self.bytes_per_second).map(Duration::from_nanos)
    }
}
