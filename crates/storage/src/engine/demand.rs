//! [`DemandMeter`]: detects write activity without a clock.
//!
//! Sampled once per maintenance call.

use std::sync::atomic::{AtomicU64, Ordering};

use super::progress::Work;
use crate::compaction::Demand;

/// Consecutive maintenance calls without a write before the store counts as calm. This tolerates a briefly preempted writer.
const CALM_CALLS: u64 = 4;

/// The store counts as idle after this many maintenance calls without a write, and as lightly loaded after this many without a
/// flush. That is about ten seconds on a node whose maintenance has nothing to do.
const QUIET_CALLS: u64 = 200;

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

/// Compares the visible sequence number between maintenance calls.
#[derive(Default)]
pub(super) struct DemandMeter {
    /// The visible sequence number at the last call.
    sequence_seen: AtomicU64,
    /// Calls since the sequence number last changed.
    calm_calls: AtomicU64,
    /// Calls since the last flush.
    unflushed_calls: AtomicU64,
}

impl DemandMeter {
    /// Whether nothing has been written for several seconds.
    pub(super) fn is_idle(&self) -> bool {
        self.calm_calls.load(Ordering::Relaxed) >= QUIET_CALLS
    }

    /// How eagerly a call that has observed `demand` should rewrite values.
    pub(super) fn rewriting(&self, demand: Demand, flushed: Option<Work>) -> Rewriting {
        if flushed.is_some() {
            self.unflushed_calls.store(0, Ordering::Relaxed);
        }
        self.unflushed_calls.fetch_add(1, Ordering::Relaxed);
        if demand == Demand::Calm { Rewriting::Everything } else { self.by_flush_rate() }
    }

    /// How eagerly to rewrite values, judged by the time since the last flush.
    pub(super) fn by_flush_rate(&self) -> Rewriting {
        let is_light = self.unflushed_calls.load(Ordering::Relaxed) >= QUIET_CALLS;
        if is_light { Rewriting::Early } else { Rewriting::InBatches }
    }

    /// Records the visible `sequence`, and returns whether there were writes during the last few calls.
    pub(super) fn observe(&self, sequence: u64) -> Demand {
        if self.sequence_seen.swap(sequence, Ordering::Relaxed) != sequence {
            self.calm_calls.store(0, Ordering::Relaxed);
            return Demand::Busy;
        }
        let calls = self.calm_calls.fetch_add(1, Ordering::Relaxed);
        if calls < CALM_CALLS { Demand::Busy } else { Demand::Calm }
    }
}
