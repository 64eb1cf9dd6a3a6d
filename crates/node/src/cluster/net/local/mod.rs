//! An in-process client link: two bounded queues of frames, without sockets or TLS.
//!
//! The node serves it like a QUIC link, so the same authorization, limits and draining apply. The code that opens it must have
//! authenticated the caller.
//!
//! Invariants
//! - A queue has the bounds of a QUIC outbox. A small frame needs only a slot, so a refusal can always be sent.
//! - Frames that were queued before the link was closed can still be received.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::identity::Identity;
use atoll_quic::{OUTBOX_BYTES_MAX, OUTBOX_FRAMES, PathStatistics, SMALL_FRAME_BYTES};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Link, LinkClose, OutboxCapacity, Protocol, SendFailure};
use crate::runtime::env::BoxFuture;

/// One end of an in-process link. Dropping it closes the link.
#[derive(Debug)]
pub struct LocalLink {
    /// The identity of the other end.
    remote: Identity,
    /// The address of the gateway's caller, if the link serves only that one.
    pub(super) address: Option<SocketAddr>,
    outgoing: Arc<Pipe>,
    incoming: Arc<Pipe>,
    closure: Arc<Closure>,
}

/// One direction of the link.
#[derive(Debug, Default)]
struct Pipe {
    queue: Mutex<Queue>,
    readable: Notify,
    writable: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    frames: VecDeque<Frame>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Closure {
    reason: OnceLock<String>,
    closed: Notify,
}

impl LocalLink {
    /// The caller's end and the node's end of a new link.
    pub(super) fn pair(caller: Identity, node: Identity) -> (Self, Self) {
        let (outgoing, incoming, closure) = Default::default();
        let at_caller = Self { remote: node, address: None, outgoing, incoming, closure };
        let at_node = Self {
            remote: caller,
            address: None,
            outgoing: at_caller.incoming.clone(),
            incoming: at_caller.outgoing.clone(),
            closure: at_caller.closure.clone(),
        };
        (at_caller, at_node)
    }

    /// Moves at most `limit` frames to `frames`. `None` if there are none, and more may come.
    fn try_receive(&self, frames: &mut Vec<Frame>, limit: NonZeroUsize) -> Option<usize> {
        let mut queue = self.incoming.queue.lock();
        let count = queue.frames.len().min(limit.get());
        if count == 0 {
            return self.is_closed().then_some(0);
        }
        queue.bytes -= queue.frames.iter().take(count).map(Frame::encoded_len).sum::<usize>();
        frames.extend(queue.frames.drain(..count));
        drop(queue);
        self.incoming.writable.notify_waiters();
        Some(count)
    }
}

impl Link for LocalLink {
    fn identity(&self) -> &Identity {
        &self.remote
    }

    fn protocol(&self) -> Protocol {
        Protocol::Client
    }

    fn remote(&self) -> String {
        self.address.map_or_else(|| "this process".to_owned(), |address| address.to_string())
    }

    fn is_in_process(&self) -> bool {
        true
    }

    fn send(&self, frame: Frame) -> Result<(), SendFailure> {
        let length = frame.encoded_len();
        let mut queue = self.outgoing.queue.lock();
        if self.is_closed() {
            return Err(SendFailure::Closed);
        }
        let exceeds_bytes = length > SMALL_FRAME_BYTES && queue.bytes + length > OUTBOX_BYTES_MAX;
        if exceeds_bytes || queue.frames.len() >= OUTBOX_FRAMES {
            return Err(SendFailure::Full);
        }
        queue.bytes += length;
        queue.frames.push_back(frame);
        drop(queue);
        self.outgoing.readable.notify_waiters();
        Ok(())
    }

    fn send_wait(&self, frame: Frame) -> BoxFuture<'_, Result<(), SendFailure>> {
        wait_for(&self.outgoing.writable, move || {
            Some(self.send(frame.clone())).filter(|sent| *sent != Err(SendFailure::Full))
        })
    }

    fn room(&self) -> OutboxCapacity {
        let queued = self.outgoing.queue.lock().frames.len();
        OutboxCapacity { free: OUTBOX_FRAMES - queued, slots: OUTBOX_FRAMES }
    }

    fn wait_for_slots(&self, frames: usize) -> BoxFuture<'_, ()> {
        wait_for(&self.outgoing.writable, move || {
            (self.room().free >= frames || self.is_closed()).then_some(())
        })
    }

    fn recv(&self) -> BoxFuture<'_, Option<Frame>> {
        Box::pin(async {
            let mut frames = Vec::new();
            self.recv_many(&mut frames, NonZeroUsize::MIN).await;
            frames.pop()
        })
    }

    fn recv_many<'a>(
        &'a self,
        frames: &'a mut Vec<Frame>,
        limit: NonZeroUsize,
    ) -> BoxFuture<'a, usize> {
        wait_for(&self.incoming.readable, move || self.try_receive(frames, limit))
    }

    /// Always fails: this is a client link, and only peers use datagrams.
    fn send_datagram(&self, _: Bytes) -> Result<(), SendFailure> {
        Err(SendFailure::Closed)
    }

    fn recv_datagram(&self) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(std::future::ready(None))
    }

    fn rtt(&self) -> Duration {
        Duration::ZERO
    }

    fn path(&self) -> PathStatistics {
        PathStatistics::default()
    }

    fn is_closed(&self) -> bool {
        self.closure.reason.get().is_some()
    }

    fn close(&self, reason: LinkClose) {
        self.closure.reason.get_or_init(|| match reason {
            LinkClose::Shutdown | LinkClose::Replaced => "the link was shut down".to_owned(),
            LinkClose::Protocol(detail) | LinkClose::Denied(detail) => detail,
        });
        self.closure.closed.notify_waiters();
        for pipe in [&self.outgoing, &self.incoming] {
            pipe.readable.notify_waiters();
            pipe.writable.notify_waiters();
        }
    }

    fn closed(&self) -> BoxFuture<'_, String> {
        wait_for(&self.closure.closed, || self.closure.reason.get().cloned())
    }
}

impl Drop for LocalLink {
    fn drop(&mut self) {
        self.close(LinkClose::Shutdown);
    }
}

/// Calls `poll` now and after each notification, until it returns a value.
fn wait_for<'a, T>(
    changed: &'a Notify,
    mut poll: impl FnMut() -> Option<T> + Send + 'a,
) -> BoxFuture<'a, T> {
    Box::pin(async move {
        loop {
            // Registered before polling, so that no notification is missed.
            let notified = changed.notified();
            if let Some(value) = poll() {
                return value;
            }
            notified.await;
        }
    })
}
