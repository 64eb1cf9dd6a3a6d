//! A number of bytes that readers share.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use tokio::sync::Notify;

/// The most reads that wait for one pool, with about 2 KiB each.
const WAITING_MAX: usize = 16_384;

#[derive(Default)]
pub(super) struct Pool {
    limit: usize,
    /// How many such pools the node's memory would hold; 0 if reads have no minimum.
    per_memory: usize,
    used: AtomicUsize,
    waiting: AtomicUsize,
    refusals: AtomicUsize,
    pub(super) freed: Notify,
}

/// Bytes of a pool without a reader; returned on drop.
pub(crate) struct RecordCharge(Arc<Pool>, usize);

/// Counts a read as waiting until it is dropped.
pub(super) struct Waiting<'a>(&'a Pool);

impl Pool {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, ..Self::default() }
    }

    /// Makes reads reserve so much that they fit in `memory` even if all results have the largest size.
    pub(super) fn within(self, memory: usize) -> Self {
        Self { per_memory: memory / self.limit, ..self }
    }

    /// The smallest reservation for a result of up to `bytes_max`.
    pub(super) fn reservation_min(&self, bytes_max: usize) -> usize {
        bytes_max.checked_div(self.per_memory).unwrap_or(0)
    }

    pub(super) fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    pub(super) fn free(&self) -> usize {
        self.limit.saturating_sub(self.used())
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(SeqCst)
    }

    pub(super) fn refusals(&self) -> usize {
        self.refusals.load(SeqCst)
    }

    pub(super) fn take(&self, bytes: usize) {
        self.used.fetch_add(bytes, SeqCst);
    }

    pub(super) fn give_back(&self, bytes: usize) {
        self.used.fetch_sub(bytes, SeqCst);
        if self.waiting() > 0 {
            self.freed.notify_waiters();
        }
    }

    pub(super) fn try_charge(self: &Arc<Self>, bytes: usize) -> Option<RecordCharge> {
        if self.free() == 0 {
            self.refusals.fetch_add(1, SeqCst);
            return None;
        }
        self.take(bytes);
        Some(RecordCharge(self.clone(), bytes))
    }

    /// `None` if too many reads wait already.
    pub(super) fn begin_wait(&self) -> Option<Waiting<'_>> {
        let (before, waiting) = (self.waiting.fetch_add(1, SeqCst), Waiting(self));
        (before < WAITING_MAX).then_some(waiting)
    }
}

impl Drop for RecordCharge {
    fn drop(&mut self) {
        self.0.give_back(self.1);
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, SeqCst);
    }
}
