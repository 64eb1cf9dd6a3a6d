//! Tracks which writes of a key overlap in time, for the detection of stale reads (`workload/staleness`).
//!
//! Invariant: each write of the same key with a sequence number below a write's floor had ended before that write began.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

#[cfg(test)]
mod tests;

/// Maximum failed writes that are remembered: about 2 MB.
const FAILED_MAX: usize = 100_000;

/// The writes of this process that have not been acknowledged.
#[derive(Debug, Default)]
pub(super) struct WriteOrder {
    /// The key and sequence number of each write in flight.
    in_flight: BTreeSet<(u64, u64)>,
    failed: BTreeSet<u64>,
    /// Failed writes with a lower sequence number may have been evicted from `failed`, so all such writes count as possibly
    /// failed.
    remembered_from: u64,
}

/// A write in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingWrite {
    pub(super) sequence: u64,
    /// The lowest sequence number in flight for the key when this write began, including its own.
    pub(super) floor: u64,
}

impl WriteOrder {
    /// Registers a write of `key`, with the next number of `sequences`.
    pub(super) fn begin(&mut self, key: u64, sequences: &AtomicU64) -> PendingWrite {
        let sequence = sequences.fetch_add(1, Ordering::Relaxed);
        self.in_flight.insert((key, sequence));
        let oldest = self.in_flight.range((key, 0)..).next();
        PendingWrite { sequence, floor: oldest.map_or(sequence, |(_, oldest)| *oldest) }
    }

    /// Records that `write` is no longer in flight. If it failed, `failed` is the sequence number of the last value that it sent.
    pub(super) fn end(&mut self, key: u64, write: PendingWrite, failed: Option<u64>) {
        self.in_flight.remove(&(key, write.sequence));
        self.failed.extend(failed);
        if self.failed.len() > FAILED_MAX
            && let Some(oldest) = self.failed.pop_first()
        {
            self.remembered_from = self.remembered_from.max(oldest + 1);
        }
    }

    /// Whether the write may have failed. A failed write can still take effect at any later time.
    pub(super) fn may_have_failed(&self, sequence: u64) -> bool {
        sequence < self.remembered_from || self.failed.contains(&sequence)
    }
}
