//! Read statistics for one peer: smoothed latency, 99th percentile and reads in flight.
//!
//! The histogram has four buckets per doubling. At [`SAMPLES_MAX`] samples all counts are halved, so old samples decay: at 100
//! reads per second, the last few seconds dominate.
//!
//! Invariants
//! - Memory is constant, and a sample is dropped rather than waiting for the lock.
//! - A cancelled read counts with its elapsed time, a lower bound on its latency.
//! - A peer that gets no reads does not stay slow forever: its latency above the round-trip time halves every [`FORGET_AFTER`].

#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use atoll_protocol::burst::Burst;
use atoll_protocol::time::MonoTime;
use parking_lot::RwLock;

/// Buckets per doubling of the latency. A percentile is overestimated by at most 25%.
const BUCKETS_PER_DOUBLING: usize = 4;

/// The number of powers of two that the histogram covers, from 8 µs to 34 s.
const DOUBLINGS: usize = 22;

/// Log2 of the lowest resolved latency in nanoseconds (8 µs).
const SHORTEST_BITS: u32 = 13;

/// The minimum number of samples for a percentile. With fewer, it would be just the maximum of a handful.
const SAMPLES_MIN: u32 = 32;

/// Samples after which all counts are halved.
const SAMPLES_MAX: u32 = 1_024;

/// While a peer gets no reads, the part of its estimated latency that exceeds the round-trip time halves in this time.
const FORGET_AFTER: Duration = Duration::from_secs(5);

/// A peer has a queue if this many reads are in flight, and recent ones took [`QUEUE_DELAY_MIN`] longer than a round trip.
const QUEUED_READS_MIN: u32 = 4;

/// The latency beyond the round-trip time from which reads count as queued at the peer. It is a tenth of the default timeout, and
/// well above the time of a disk read.
const QUEUE_DELAY_MIN: Duration = Duration::from_millis(100);

/// The read statistics of one peer.
#[derive(Debug)]
pub(super) struct ReadLatency {
    in_flight: AtomicU32,
    state: RwLock<State>,
}

#[derive(Debug)]
struct State {
    counts: [u32; BUCKETS_PER_DOUBLING * DOUBLINGS],
    total: u32,
    smoothed: Option<Duration>,
    last: MonoTime,
    burst: Burst,
}

impl ReadLatency {
    pub(super) fn new() -> Self {
        let counts = [0; BUCKETS_PER_DOUBLING * DOUBLINGS];
        let burst = Burst::default();
        let state = State { counts, total: 0, smoothed: None, last: MonoTime::ZERO, burst };
        Self { in_flight: AtomicU32::new(0), state: RwLock::new(state) }
    }

    /// Records the start of a read.
    pub(super) fn begin(&self, now: MonoTime) {
        if let Some(mut state) = self.state.try_write() {
            state.burst.add(now);
        }
        self.in_flight.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that a read has completed or was abandoned.
    pub(super) fn end(&self) {
        self.in_flight.fetch_sub(1, Ordering::Relaxed);
    }

    /// The number of reads in flight.
    #[cfg(test)]
    pub(super) fn in_flight(&self) -> u32 {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Records a latency sample, which is a lower bound if the read was abandoned.
    pub(super) fn took(&self, latency: Duration, now: MonoTime) {
        let Some(mut state) = self.state.try_write() else { return };
        let old = state.smoothed.unwrap_or(latency);
        state.smoothed = Some(old - old / 8 + latency / 8);
        state.last = now;
        if let Some(count) = state.counts.get_mut(bucket(latency)) {
            *count += 1;
        }
        state.total += 1;
        if state.total >= SAMPLES_MAX {
            state.counts.iter_mut().for_each(|count| *count /= 2);
            state.total = state.counts.iter().sum();
        }
    }

    /// The 99th percentile; `None` with too few samples.
    pub(super) fn p99(&self) -> Option<Duration> {
        let state = self.state.read();
        if state.total < SAMPLES_MIN {
            return None;
        }
        // Skip the slowest 1% of the samples. The next one is the 99th percentile.
        let mut above = state.total / 100;
        for (bucket, count) in state.counts.iter().enumerate().rev() {
            if *count > above {
                return Some(upper_bound(bucket));
            }
            above -= count;
        }
        None
    }

    /// Whether reads wait in a queue at the peer. `rtt` is called only if reads are slow.
    pub(super) fn has_queue(&self, rtt: impl FnOnce() -> Option<Duration>) -> bool {
        if self.in_flight.load(Ordering::Relaxed) < QUEUED_READS_MIN {
            return false;
        }
        let smoothed: Duration = self.state.read().smoothed.unwrap_or_default();
        smoothed > QUEUE_DELAY_MIN && rtt().is_some_and(|rtt| smoothed > rtt + QUEUE_DELAY_MIN)
    }

    /// The estimated cost of one more read: the smoothed latency times the reads in flight, including the new one. Reads of the
    /// current burst (consecutive reads that share a packet) are excluded, so that the whole burst goes to the same peer.
    pub(super) fn cost(&self, rtt: Duration, now: MonoTime) -> Duration {
        let state = self.state.read();
        let age = now.since(state.last).as_nanos() / FORGET_AFTER.as_nanos();
        let excess = state.smoothed.unwrap_or_default().saturating_sub(rtt);
        let burst = u32::try_from(state.burst.open_requests(now)).unwrap_or(0);
        drop(state);
        let excess = excess / 2u32.saturating_pow(u32::try_from(age).unwrap_or(u32::MAX));
        let in_flight = self.in_flight.load(Ordering::Relaxed).saturating_sub(burst);
        (rtt + excess).saturating_mul(in_flight.saturating_add(1))
    }
}

/// The bucket that `latency` is counted in.
fn bucket(latency: Duration) -> usize {
    let nanos = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX).max(1 << SHORTEST_BITS);
    let bits = nanos.ilog2();
    // The two bits below the highest set bit select one of the four buckets of this power of two.
    let quarter = usize::try_from(nanos >> (bits - 2) & 3).unwrap_or(0);
    let index = BUCKETS_PER_DOUBLING * (bits - SHORTEST_BITS) as usize + quarter;
    index.min(BUCKETS_PER_DOUBLING * DOUBLINGS - 1)
}

/// The exclusive upper bound of `bucket`.
fn upper_bound(bucket: usize) -> Duration {
    let (doubling, quarter) = (bucket / BUCKETS_PER_DOUBLING, bucket % BUCKETS_PER_DOUBLING);
    let quarters = u64::try_from(quarter).unwrap_or(0) + 5;
    Duration::from_nanos((1 << (SHORTEST_BITS - 2) << doubling) * quarters)
}
