//! Requests that wait for their replies on one connection.
//!
//! A request takes a slot before its frame is queued, and the connection's reader puts the reply there. Slots are reused, so a
//! request allocates nothing. Dropping its [`Ticket`] frees the slot.
//!
//! Invariants
//! - A request id has the slot's index in its low half and a count of the slot's uses in its high half, so a late reply is dropped.
//! - After [`Pending::end`] no request waits and none can register.

use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use atoll_protocol::frame::Frame;
use parking_lot::Mutex;

/// The requests in flight on one connection.
#[derive(Debug, Default)]
pub(super) struct Pending {
    count: AtomicUsize,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    slots: Vec<Slot>,
    /// The next ids of the free slots.
    free: Vec<u64>,
    has_ended: bool,
}

#[derive(Debug, Default)]
struct Slot {
    /// 0 while it is free.
    id: u64,
    reply: Option<Frame>,
    waker: Option<Waker>,
}

/// A slot in [`Pending`].
#[derive(Debug)]
pub(crate) struct Ticket<'a> {
    id: u64,
    pending: &'a Pending,
    is_done: bool,
}

impl Table {
    fn slot(&mut self, id: u64) -> Option<&mut Slot> {
        // Indices start at 1, because 0 is the id of notices.
        self.slots.get_mut(usize::try_from(id & u64::from(u32::MAX)).ok()?.checked_sub(1)?)
    }
}

impl Pending {
    /// Registers a request; `None` once the connection has ended.
    pub(super) fn register(&self) -> Option<Ticket<'_>> {
        let mut table = Some(self.table.lock()).filter(|table| !table.has_ended)?;
        let id = table.free.pop().unwrap_or_else(|| {
            table.slots.push(Slot::default());
            table.slots.len() as u64
        });
        table.slot(id)?.id = id;
        self.count.fetch_add(1, Ordering::Relaxed);
        Some(Ticket { id, pending: self, is_done: false })
    }

    /// Gives each frame to the request that it answers, and appends the tasks to wake. Other frames are dropped.
    pub(super) fn complete(&self, frames: impl Iterator<Item = Frame>, wakers: &mut Vec<Waker>) {
        let mut table = self.table.lock();
        for frame in frames {
            if let Some(slot) = table.slot(frame.request).filter(|slot| slot.id == frame.request) {
                slot.reply.get_or_insert(frame);
                wakers.extend(slot.waker.take());
            }
        }
    }

    /// Fails all requests that wait; none waits from now on.
    pub(super) fn end(&self) {
        let mut table = self.table.lock();
        table.has_ended = true;
        let wakers: Vec<_> = table.slots.iter_mut().filter_map(|slot| slot.waker.take()).collect();
        drop(table);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// How many wait.
    pub(super) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

impl Ticket<'_> {
    /// The id that the request's frame carries.
    pub(super) fn id(&self) -> u64 {
        self.id
    }

    /// The request's id, unless [`reply`](Self::reply) has returned.
    pub(crate) fn unanswered(&self) -> Option<u64> {
        (!self.is_done).then_some(self.id)
    }

    /// The reply; `None` when the connection ended first.
    pub(crate) fn reply(&mut self) -> impl Future<Output = Option<Frame>> {
        poll_fn(|context| {
            let mut table = self.pending.table.lock();
            let has_ended = table.has_ended;
            match table.slot(self.id) {
                Some(slot) if slot.reply.is_none() && !has_ended => {
                    slot.waker = Some(context.waker().clone());
                    Poll::Pending
                }
                slot => {
                    self.is_done = true;
                    Poll::Ready(slot.and_then(|slot| slot.reply.take()))
                }
            }
        })
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.pending.count.fetch_sub(1, Ordering::Relaxed);
        let mut table = self.pending.table.lock();
        let _freed = table.slot(self.id).map(std::mem::take);
        table.free.push(self.id.wrapping_add(1 << 32));
        drop(table);
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::Epoch;
    use atoll_protocol::wire::{Envelope, Reply, to_frame};
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_late_reply_does_not_reach_the_next_user_of_its_slot() {
        let pending = Pending::default();
        let answer = |request| {
            let frame = to_frame(
                &Reply::Redis,
                Default::default(),
                Envelope { request, epoch: Epoch(1), budget: None },
            );
            pending.complete(frame.into_iter(), &mut Vec::new());
        };
        let abandoned = pending.register().unwrap().id();
        let (mut next, mut lost) = (pending.register().unwrap(), pending.register().unwrap());
        answer(abandoned);
        assert!(next.reply().now_or_never().is_none());
        answer(next.id());
        pending.end();
        assert_eq!(
            next.reply().now_or_never().flatten().map(|frame| frame.request),
            Some(next.id())
        );
        assert!(matches!(lost.reply().now_or_never(), Some(None)));
        assert!(pending.register().is_none());
        assert_eq!(pending.table.lock().slots.len(), 2);
    }
}
