//! Limits the number of requests in flight, and wakes the pacer when a slot becomes free.

use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, Thread};

/// The number of requests in flight, and its limit.
#[derive(Debug)]
pub(crate) struct Inflight {
    count: AtomicU64,
    bound: u64,
    /// The pacer thread, which is unparked for a free slot while `is_awaited` is set.
    pacer: OnceLock<Thread>,
    is_awaited: AtomicBool,
}

/// The slot of one request in flight, released on drop.
#[derive(Debug)]
pub(crate) struct Slot(Arc<Inflight>);

impl Inflight {
    /// Allows at most `bound` requests in flight.
    pub(crate) fn new(bound: u64) -> Self {
        let (count, is_awaited) = (AtomicU64::new(0), AtomicBool::new(false));
        Self { count, bound, pacer: OnceLock::new(), is_awaited }
    }

    /// Takes a slot, or returns `None` at the limit. Only one thread may call this.
    pub(crate) fn take(self: &Arc<Self>) -> Option<Slot> {
        if self.count.load(Ordering::Acquire) >= self.bound {
            return None;
        }
        self.count.fetch_add(1, Ordering::AcqRel);
        Some(Slot(Arc::clone(self)))
    }

    /// The number of requests in flight.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// Registers the current thread to be unparked whenever a slot is released.
    pub(crate) fn await_room(&self) {
        let _ = self.pacer.set(thread::current());
        self.is_awaited.store(true, Ordering::Release);
    }

    /// Stops the wake-ups for released slots.
    pub(crate) fn forget_room(&self) {
        self.is_awaited.store(false, Ordering::Release);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.count.fetch_sub(1, Ordering::AcqRel);
        // The pacer also polls, so a missed wake-up causes only a short delay.
        if self.0.is_awaited.load(Ordering::Acquire)
            && let Some(pacer) = self.0.pacer.get()
        {
            pacer.unpark();
        }
    }
}
