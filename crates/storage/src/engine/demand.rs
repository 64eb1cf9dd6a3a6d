//! [`DemandMeter`]: whether something is being written, judged without a clock.
//!
//! Asked once per call of maintenance.

use std::sync::atomic::{AtomicU64, Ordering};

use super::progress::Work;
use crate::compaction::Demand;

/// Calls of maintenance without a write between them after which the store counts as calm: a writer that lost its
/// processor for a moment is still at work.
const CALM_CALLS: u64 = 4;

/// Calls in about ten seconds, on a node whose maintenance has nothing to do.
const QUIET_CALLS: u64 = 200;

/// How eagerly values are rewritten in key order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rewriting {
    /// Not at all, because the caller's requests come first.
    Paused,
    /// Under heavy writes: when much has accumulated.
    InBatches,
    /// Under light writes: when a small share of the data is unsorted.
    Early,
    /// Without writes.
    Everything,
}

/// Compares what is visible from call to call.
#[derive(Default)]
pub(super) struct DemandMeter {
    /// What was visible at the last call.
    sequence_seen: AtomicU64,
    /// Calls since something became visible.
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

    /// Whether something was written between the last calls, given that `sequence` is visible now.
    pub(super) fn observe(&self, sequence: u64) -> Demand {
        if self.sequence_seen.swap(sequence, Ordering::Relaxed) != sequence {
            self.calm_calls.store(0, Ordering::Relaxed);
            return Demand::Busy;
        }
        let calls = self.calm_calls.fetch_add(1, Ordering::Relaxed);
        if calls < CALM_CALLS { Demand::Busy } else { Demand::Calm }
    }
}
