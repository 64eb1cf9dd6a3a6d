//! The set of requests that peers have cancelled. Tasks check it before they start or answer a request.
//!
//! Frames are unordered, so a cancellation can arrive before its request, while that is queued or running, or after it has
//! finished. In the last case the entry remains until newer ones evict it.
//!
//! Invariants
//! - At most [`NOTES_MAX`] entries are kept. Evicting one costs only an unnecessary reply.
//! - Entries include the link, because request IDs are unique only per sender.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::cluster::net::LinkId;

/// The maximum number of remembered cancellations. A few percent of reads are cancelled, and few of those are still pending here.
const NOTES_MAX: usize = 256;

/// The cancellations that this node has received.
#[derive(Debug, Default)]
pub(super) struct Cancelled {
    notes: Mutex<BTreeSet<(LinkId, u64)>>,
    /// The number of entries. It lets requests skip the lock in the common case that there are none.
    count: AtomicUsize,
}

impl Cancelled {
    /// Records that `from` has cancelled `request`.
    pub(super) fn note(&self, from: LinkId, request: u64) {
        let mut notes = self.notes.lock();
        notes.insert((from, request));
        if notes.len() > NOTES_MAX {
            // Evict the oldest request of the oldest link.
            notes.pop_first();
        }
        self.count.store(notes.len(), Ordering::Relaxed);
    }

    /// Removes the cancellation of this request, and returns whether there was one.
    pub(super) fn take(&self, from: LinkId, request: u64) -> bool {
        if self.count.load(Ordering::Relaxed) == 0 {
            return false;
        }
        let mut notes = self.notes.lock();
        let is_cancelled = notes.remove(&(from, request));
        self.count.store(notes.len(), Ordering::Relaxed);
        is_cancelled
    }
}
