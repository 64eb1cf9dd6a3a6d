//! The queue of frames for one writer task.
//!
//! Senders append to a vector, which the writer swaps for an empty one. A frame thus needs no allocation, and only the first frame
//! of a burst wakes the writer.
//!
//! Invariants
//! - Each queued frame holds one slot.
//! - Once the writer is gone, no sender gets a slot or keeps waiting for one.

use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use atoll_protocol::burst::BURST_REQUESTS_MAX;
use atoll_protocol::frame::Frame;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// After each write, the frame vector is shrunk to this capacity, so that an idle send queue holds at most 13 KiB.
pub(super) const RETAINED_FRAMES: usize = 2 * BURST_REQUESTS_MAX;

/// The senders' end of the queue.
pub(crate) struct Outbox {
    /// One permit for each frame that still fits.
    pub(crate) slots: Semaphore,
    queue: Mutex<Queue>,
}

/// The writer's end of the queue. Dropping it closes the outbox.
pub(crate) struct Drain(Arc<Outbox>);

#[derive(Default)]
struct Queue {
    frames: Vec<Frame>,
    /// The waker of the writer task. It is set while that task waits for a frame.
    writer: Option<Waker>,
}

impl Outbox {
    /// Creates both ends of a queue for `slots` frames.
    pub(crate) fn open(slots: usize) -> (Arc<Self>, Drain) {
        let outbox = Arc::new(Self { slots: Semaphore::new(slots), queue: Mutex::default() });
        (Arc::clone(&outbox), Drain(outbox))
    }

    /// Queues `frame` with a permit from [`Self::slots`].
    pub(crate) fn push(&self, slot: SemaphorePermit<'_>, frame: Frame) {
        slot.forget();
        let mut queue = self.queue.lock();
        queue.frames.push(frame);
        let writer: Option<Waker> = queue.writer.take();
        drop(queue);
        if let Some(writer) = writer {
            writer.wake();
        }
    }
}

impl Drain {
    /// Waits for a frame, and returns how many are queued.
    pub(super) fn poll_queued(&self, context: &mut Context<'_>) -> Poll<usize> {
        // Use tokio's cooperative budget, so that a writer whose queue is never empty still yields to other tasks.
        let turn_taken = ready!(tokio::task::coop::poll_proceed(context));
        let mut queue = self.0.queue.lock();
        if queue.frames.is_empty() {
            queue.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        turn_taken.made_progress();
        Poll::Ready(queue.frames.len())
    }

    /// Moves all queued frames into the empty vector `frames`, and frees their slots.
    pub(super) fn take(&self, frames: &mut Vec<Frame>) {
        debug_assert!(frames.is_empty(), "the previous burst was encoded");
        std::mem::swap(frames, &mut self.0.queue.lock().frames);
        self.0.slots.add_permits(frames.len());
    }
}

impl Drop for Drain {
    fn drop(&mut self) {
        self.0.slots.close();
        self.take(&mut Vec::new());
    }
}
