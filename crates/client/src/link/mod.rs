//! Links: one connection per node, dialled on demand and shared by all requests.
//!
//! `peer.rs` tracks a node's connection state, `dial.rs` opens connections and `pending.rs` matches
//! replies to requests.
//!
//! 1. [`Link::slot`] waits for capacity, so that a burst queues in the client instead of being
//!    rejected by the node. [`Link::admit`] bounds that queue.
//! 2. [`Link::send`] registers the request and queues its frame. Its [`Ticket`] waits for the reply.
//! 3. One reader task per link delivers replies, and fails pending requests when the connection
//!    closes.
//!
//! Invariants
//! - If [`Link::send`] fails, no byte of the request has left or will leave this process.
//! - Dropping the last handle of a link closes its connection, which stops its reader.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::{Duration, Instant};

use atoll_protocol::burst::Burst;
use atoll_protocol::dispatch::{LinkGates, NodeHealth};
use atoll_protocol::frame::Frame;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::Name;
use atoll_protocol::limits::{CONNECTION_REQUEST_BYTES_MAX, CONNECTION_REQUESTS_MAX};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{self, Failure, NOTICE, Reply};
use atoll_quic::SendError;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::connection::Connection;
use crate::runtime;
use greeting::Greeting;
use pending::Pending;

mod admission;
mod dial;
mod greeting;
mod health;
mod peer;
mod pending;
mod refused;
mod renewal;

pub(crate) use admission::Admitted;
pub(crate) use dial::{Dialer, LocalAddresses, QuicDialer, Target};
pub(crate) use peer::Peer;
pub(crate) use pending::Ticket;
pub(crate) use renewal::Renewal;

/// Replies that the reader takes at once: one wake-up for a burst, and less than a millisecond of work.
const BATCH_FRAMES: usize = 64;

/// The error text for a node that has announced its shutdown.
const STOPPING: &str = "it is stopping";

/// Maximum requests in flight per connection: two thirds of the node's limit, leaving room for
/// cancelled requests that it is still executing.
const REQUESTS_MAX: usize = CONNECTION_REQUESTS_MAX / 3 * 2;

/// Maximum long polls among them, so that idle feeds cannot block other requests.
pub(crate) const LONG_POLLS_MAX: usize = REQUESTS_MAX / 4 * 3;

/// Maximum value bytes in flight, with the same margin.
const REQUEST_BYTES_MAX: u32 = 10 * 1_024 * 1_024;

const _: () = assert!(REQUEST_BYTES_MAX as usize <= CONNECTION_REQUEST_BYTES_MAX / 3 * 2);

/// A connection to one node. The last handle closes it.
#[derive(Debug)]
pub(crate) struct Link {
    node: Name,
    dc: Name,
    connection: Arc<dyn Connection>,
    shared: Arc<Shared>,
    /// Requests that may still be sent.
    requests: Semaphore,
    /// Value bytes that may still be sent.
    bytes: Semaphore,
    /// Long polls that may still be sent.
    long_polls: Semaphore,
    /// When to replace the link, ahead of certificate expiry.
    replace_at: Option<Instant>,
    burst: Mutex<Burst>,
    /// `None` for an in-process link, which has no queue that the node cannot see.
    gates: Option<Mutex<LinkGates>>,
}

/// Capacity held by a request in flight, released on drop.
#[derive(Debug)]
pub(crate) struct RequestSlot<'a> {
    _request: SemaphorePermit<'a>,
    _bytes: Option<SemaphorePermit<'a>>,
}

/// What the link and its reader share.
#[derive(Debug)]
struct Shared {
    pending: Pending,
    greeting: Greeting,
    /// Why it ended, once it has.
    ended: OnceLock<String>,
    started: Instant,
    /// Whether any reply has arrived.
    was_heard: AtomicBool,
    health: Mutex<NodeHealth>,
    /// The node has announced its shutdown and rejects new requests.
    is_stopping: AtomicBool,
}

impl Link {
    /// Starts reading from `connection`. The certificate names the node; `None` if it is no node.
    pub(crate) fn start(
        connection: impl Connection,
        gates: Option<LinkGates>,
    ) -> Option<Arc<Self>> {
        let connection = Arc::new(connection);
        let Role::Node { dc, node, .. } = &connection.node().role else { return None };
        let (dc, node) = (dc.clone(), node.clone());
        let shared = Arc::new(Shared {
            pending: Pending::default(),
            greeting: Greeting::default(),
            ended: OnceLock::new(),
            started: runtime::now(),
            was_heard: AtomicBool::new(false),
            health: Mutex::new(NodeHealth::new(MonoTime::ZERO)),
            is_stopping: AtomicBool::new(false),
        });
        runtime::spawn(read_replies(connection.clone(), Arc::clone(&shared)));
        if connection.send(greeting::request()).is_err() {
            shared.greeting.finish(None);
        }
        let requests = Semaphore::new(REQUESTS_MAX);
        let bytes = Semaphore::new(REQUEST_BYTES_MAX as usize);

        let replace_at = connection.expires_at().map(renewal::replace_at);
        Some(Arc::new(Self {
            node,
            dc,
            connection,
            shared,

            requests,
            bytes,
            long_polls: Semaphore::new(LONG_POLLS_MAX),
            replace_at,

            burst: Mutex::default(),
            gates: gates.map(Mutex::new),
        }))
    }

    /// Reserves capacity for a request with `length` value bytes, or returns `None` at `until`.
    ///
    /// # Cancellation
    /// Dropping the future reserves nothing.
    pub(crate) async fn slot(&self, length: usize, until: Instant) -> Option<RequestSlot<'_>> {
        let slot = async {
            let request = self.requests.acquire().await.ok()?;
            let bytes = match byte_permits(length) {
                0 => None,
                wanted => Some(self.bytes.acquire_many(wanted).await.ok()?),
            };
            Some(RequestSlot { _request: request, _bytes: bytes })
        };
        tokio::time::timeout_at(until.into(), slot).await.ok().flatten()
    }

    /// Reserves without waiting. The semaphores are fair, so this cannot overtake a waiter.
    pub(crate) fn try_slot(&self, length: usize) -> Option<RequestSlot<'_>> {
        let wanted = byte_permits(length);
        let request = self.requests.try_acquire().ok()?;
        let bytes = (wanted > 0).then(|| self.bytes.try_acquire_many(wanted)).transpose().ok()?;
        Some(RequestSlot { _request: request, _bytes: bytes })
    }

    /// Counts a request as a long poll while the permit is held.
    pub(crate) fn long_poll(&self) -> Result<SemaphorePermit<'_>, String> {
        self.long_polls.try_acquire().map_err(|_| {
            format!("{LONG_POLLS_MAX} feeds are waiting on this connection; watch a prefix instead of many keys")
        })
    }

    /// Queues `frame` under an id of this link, or returns why it cannot. Dropping the ticket forgets the request; the node may
    /// still execute it.
    pub(crate) fn send(&self, mut frame: Frame) -> Result<Ticket<'_>, String> {
        if self.is_stopping() {
            return Err(STOPPING.to_owned());
        }
        let ticket: Ticket<'_> = self.shared.pending.register().ok_or_else(|| self.end_reason())?;
        frame.request = ticket.id();
        match self.connection.send(frame) {
            Ok(()) => Ok(ticket),
            Err(SendError::Closed) => Err(self.end_reason()),
            Err(full) => Err(full.to_string()),
        }
    }

    /// Sends `frame` and waits for its reply.
    async fn call(&self, frame: Frame) -> Option<Frame> {
        self.send(frame).ok()?.reply().await
    }

    /// The node at the other end.
    pub(crate) fn node(&self) -> &Name {
        &self.node
    }

    /// The datacenter of the node at the other end.
    pub(crate) fn dc(&self) -> &Name {
        &self.dc
    }

    /// QUIC's estimate of the round trip.
    pub(crate) fn rtt(&self) -> Duration {
        self.connection.rtt()
    }

    /// Requests that wait for their replies. Long polls are excluded, because they do not indicate load.
    pub(crate) fn inflight(&self) -> usize {
        self.shared
            .pending
            .count()
            .saturating_sub(LONG_POLLS_MAX - self.long_polls.available_permits())
    }

    /// Notes that routing has chosen this link at `now`.
    pub(crate) fn add_to_burst(&self, now: Instant) {
        self.burst.lock().add(self.age(now));
    }

    /// True once the connection has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.connection.is_closed()
    }

    /// True once the node has announced its shutdown. Requests in flight still complete.
    pub(super) fn is_stopping(&self) -> bool {
        self.shared.is_stopping.load(Ordering::Relaxed)
    }

    /// Closes the connection and waits until the close frame is sent. Otherwise the node would keep
    /// the connection until QUIC's idle timeout.
    pub(crate) async fn close(&self) {
        if !self.is_closed() {
            self.connection.shutdown().await;
        }
    }

    /// True once the link should be replaced because a certificate expires soon.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.replace_at.is_some_and(|at| now >= at)
    }

    /// True if the node has ever replied on it.
    pub(super) fn was_heard(&self) -> bool {
        self.shared.was_heard.load(Ordering::Relaxed)
    }

    /// The time on the link's own clock, which starts at zero.
    pub(crate) fn age(&self, now: Instant) -> MonoTime {
        self.shared.age(now)
    }

    /// Why the connection has ended.
    pub(crate) fn end_reason(&self) -> String {
        self.shared.ended.get().cloned().unwrap_or_else(|| "the connection is closed".to_owned())
    }
}

impl Shared {
    fn age(&self, now: Instant) -> MonoTime {
        MonoTime::ZERO.after(now.saturating_duration_since(self.started))
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.connection.close();
    }
}

fn byte_permits(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX).min(REQUEST_BYTES_MAX)
}

fn says_stopping(notice: &Frame) -> bool {
    matches!(wire::from_frame(notice), Ok(Reply::Failed(Failure::NotServing { .. })))
}

async fn read_replies(connection: Arc<impl Connection>, shared: Arc<Shared>) {
    let (mut frames, mut wakers) = (Vec::with_capacity(BATCH_FRAMES), Vec::new());
    let reason = loop {
        if let Err(reason) = connection.receive(&mut frames, BATCH_FRAMES).await {
            break reason;
        }
        for reply in frames.extract_if(.., |frame| frame.request == greeting::REQUEST_ID) {
            shared.greeting.finish(Some(&reply));
        }
        // That reply does not show that the node serves requests.
        if frames.is_empty() {
            continue;
        }
        shared.was_heard.store(true, Ordering::Relaxed);
        shared.health.lock().on_heard(shared.age(runtime::now()));
        if frames.iter().any(|frame| frame.request == NOTICE && says_stopping(frame)) {
            shared.is_stopping.store(true, Ordering::Relaxed);
        }
        shared.pending.complete(frames.drain(..), &mut wakers);
        wakers.drain(..).for_each(Waker::wake);
    };
    // Only this task sets it, and before it fails the requests that will read it.
    let _ = shared.ended.set(reason);
    shared.pending.end();
    shared.greeting.finish(None);
}
