//! [`DemandMeter`]: detects write activity without a clock.
//!
//! Sampled once per maintenance call. A leaky bucket of written bytes detects bursts, so that neither the start of one nor a short
//! pause in it is taken for a quiet period (decision 0088).

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::progress::Work;
use crate::compaction::Demand;

/// The store counts as having no write load after this many consecutive maintenance calls without a write. Several are required,
/// so that a briefly preempted writer is not mistaken for the end of the load.
const CALM_CALLS: u64 = 4;

/// The store counts as idle after this many maintenance calls without a write, and as lightly loaded after this many without a
/// flush. That is about ten seconds on a node whose maintenance has nothing to do.
const QUIET_CALLS: u64 = 200;

/// Write bursts are detected with a leaky bucket, which written bytes fill and each maintenance call drains by this amount. On a
/// node that is 2.5 MiB/s, or nearly a default memtable in ten seconds.
const LEAK_BYTES: u64 = 128 << 10;

/// Writes count as a burst while the leaky bucket of recently written bytes holds more than this.
const BURST_BYTES: u64 = 2 << 20;

/// The capacity of the leaky bucket of recently written bytes. A full bucket drains to `BURST_BYTES` in 48 maintenance calls, so
/// on a node a burst ends at most 2.4 seconds after its last write.
const BUCKET_BYTES: u64 = 8 << 20;

/// How eagerly values are rewritten in key order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rewriting {
    /// Values are not rewritten, because the caller's requests take priority.
    Paused,
    /// Under heavy writes, values are rewritten only once a large batch has accumulated.
    InBatches,
    /// Under light writes, values are rewritten as soon as a small share of the data is unsorted.
    Early,
    /// While there are no writes, unsorted values are rewritten however few they are.
    Everything,
}

/// Estimates the write load from how the sequence number and the total of written bytes change between maintenance calls.
#[derive(Default)]
pub(super) struct DemandMeter {
    /// The last visible sequence number at the previous maintenance call.
    sequence_seen: AtomicU64,
    /// The number of maintenance calls since the last write.
    calm_calls: AtomicU64,
    /// The number of maintenance calls since the last flush.
    unflushed_calls: AtomicU64,
    bucket: Mutex<Bucket>,
}

#[derive(Default)]
struct Bucket {
    /// The store's total of written bytes, as last observed. Any increase is added to the bucket.
    written_bytes: u64,
    level_bytes: u64,
}

impl Bucket {
    fn observe(&mut self, written_bytes: u64) {
        let added = written_bytes.saturating_sub(self.written_bytes);
        self.written_bytes += added;
        self.level_bytes = (self.level_bytes + added).saturating_sub(LEAK_BYTES).min(BUCKET_BYTES);
    }
}

impl DemandMeter {
    /// Whether nothing has been written for several seconds.
    pub(super) fn is_idle(&self) -> bool {
        self.calm_calls.load(Ordering::Relaxed) >= QUIET_CALLS
    }

    /// Counts one maintenance call, and returns how eagerly it should sort and compress values under the write load `demand`.
    pub(super) fn rewriting(&self, demand: Demand, flushed: Option<Work>) -> Rewriting {
        if flushed.is_some() {
            self.unflushed_calls.store(0, Ordering::Relaxed);
        }
        self.unflushed_calls.fetch_add(1, Ordering::Relaxed);
        if demand == Demand::Calm { Rewriting::Everything } else { self.by_flush_rate() }
    }

    /// How eagerly to rewrite values, judged by the time since the last flush and by recent writes.
    pub(super) fn by_flush_rate(&self) -> Rewriting {
        let is_light = self.unflushed_calls.load(Ordering::Relaxed) >= QUIET_CALLS;
        if is_light && !self.is_burst() { Rewriting::Early } else { Rewriting::InBatches }
    }

    /// Records the visible `sequence` and the total of `written_bytes`. Returns `Busy` if there were writes during the last few
    /// maintenance calls, or a write burst is in progress.
    pub(super) fn observe(&self, sequence: u64, written_bytes: u64) -> Demand {
        self.bucket.lock().observe(written_bytes);
        if self.sequence_seen.swap(sequence, Ordering::Relaxed) != sequence {
            self.calm_calls.store(0, Ordering::Relaxed);
            return Demand::Busy;
        }
        let calls = self.calm_calls.fetch_add(1, Ordering::Relaxed);
        if calls < CALM_CALLS || self.is_burst() { Demand::Busy } else { Demand::Calm }
    }

    fn is_burst(&self) -> bool {
        self.bucket.lock().level_bytes > BURST_BYTES
    }
}
