//! A connection that exchanges frames with an authenticated peer.
//!
//! Both sides are equal once `connect.rs` or `accept.rs` has established it; the node and the SDK use the same type.
//!
//! 1. [`Connection::send`] queues a frame in an outbox. It never blocks, and returns an error if the outbox is full.
//! 2. [`Connection::recv_many`] reads the peer's lanes. Flow control limits the amount of unread data.
//! 3. [`Connection::send_datagram`] sends a short message without blocking. Datagrams may be lost, and may overtake frames and
//!    each other. [`Connection::recv_datagram`] receives them.
//! 4. Either side closes with a code and a reason that the other one sees in [`Connection::closed`].
//!
//! Invariants
//! - The identity comes from the verified certificate and never changes.
//! - Frames are unordered except within a channel ([`Connection::send_on`]), and none is lost while the connection is open.
//! - Dropping the last handle closes the connection and discards the frames still queued in its outboxes.
//!
//! QUIC's encryption is the only integrity check: a frame that arrives is the frame that was sent.

use std::fmt;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::identity::Identity;
use atoll_protocol::limits::{META_BYTES_MAX, PAYLOAD_BYTES_MAX};
use atoll_protocol::time::WallTime;
use bytes::Bytes;
use quinn::{RecvStream, SendStream};
use rustls::pki_types::CertificateDer;
use tokio::sync::{Mutex, TryAcquireError};

use crate::alpn::Alpn;
use crate::certified::Certified;
use crate::clients::ClientSlot;
use crate::close::{CloseCode, CloseReason};
use crate::config::LANES_CLIENT;
use crate::congestion::{Profile, profile_of};
use crate::emulator::canonical;
use crate::generation::Generation;
use crate::lanes::gate::Gate;
use crate::lanes::outbox::Outbox;
use crate::lanes::reader::Inbound;
use crate::lanes::writer::write_lanes;
use crate::lanes::{LARGE_PAYLOAD_BYTES, Link, OUTBOX_BYTES_MAX, room_of};
use crate::runtime::{Spawner, SpawnerRuntime};
use crate::transport::{CHANNELS, DATAGRAM_BYTES_MAX, PathStatistics};

/// A handle to a connection. Cheap to clone; dropping the last one closes the connection.
#[derive(Clone)]
pub struct Connection {
    pub(crate) handle: Arc<Handle>,
}

/// Why a frame was not queued. It will not be sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The outbox holds `limit` frames: the peer or the path is slower than the sender. Try later.
    #[error("{limit} frames wait on the connection already")]
    Full {
        /// The bound, in frames.
        limit: usize,
    },
    /// Adding this frame would exceed the byte limit of the connection's send queues. Try again later.
    #[error("frames of {limit} bytes wait on the connection already")]
    FullBytes {
        /// The bound, in bytes.
        limit: usize,
    },
    /// A part of the frame exceeds the protocol's size limit. Retrying does not help.
    #[error("a frame may have {limit} bytes of {part}, this one has {got}")]
    TooLarge {
        /// The name of the part that is too large: `meta`, `payload` or `datagram`.
        part: &'static str,
        /// Its length in bytes.
        got: usize,
        /// The bound, in bytes.
        limit: usize,
    },
    /// The connection is closed.
    #[error("the connection is closed")]
    Closed,
}

/// How many lanes (one-way streams of frames) this side opens, and how many frames each send queue may hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LaneOptions {
    pub(crate) lanes: u8,
    pub(crate) outbox_frames: usize,
}

/// A QUIC connection whose peer has been verified and admitted.
pub(crate) struct Established {
    pub(crate) quinn: quinn::Connection,
    pub(crate) alpn: Alpn,
    pub(crate) certified: Certified,
    /// Identifies the certificate that we presented to the peer, so that we can tell when a reload has replaced it.
    pub(crate) local_generation: Generation,
    /// Our first outgoing lane (a one-way stream of frames), if it was already opened during the handshake.
    pub(crate) sending: Option<SendStream>,
    /// The first incoming lane (a one-way stream of frames), if the handshake has already read its leading version byte.
    pub(crate) receiving: Option<RecvStream>,
    /// The connection's place in the listener's limit on client connections, if it was accepted from a client.
    pub(crate) slot: Option<ClientSlot>,
}

/// State shared by all handles of a connection.
pub(crate) struct Handle {
    pub(crate) link: Arc<Link>,
    alpn: Alpn,
    certified: Certified,
    local_generation: Generation,
    remote: SocketAddr,
    lanes: u8,
    outbox_frames: usize,
    spawner: Spawner,
    small: Arc<Outbox>,
    /// The send queue for large frames. It is created on first use, because most connections never need it.
    large: OnceLock<Arc<Outbox>>,
    /// The send queue of each ordered channel, created on first use.
    channels: [OnceLock<Arc<Outbox>>; CHANNELS],
    /// On a WAN connection, holds back the channels' data until the congestion window has room.
    gate: Option<Arc<Gate>>,
    inbound: Mutex<Inbound>,
    _slot: Option<ClientSlot>,
}

impl Connection {
    /// Starts the tasks of an established connection.
    pub(crate) fn start(
        parts: Established,
        options: LaneOptions,
        spawner: &Spawner,
        runtime: &Arc<SpawnerRuntime>,
    ) -> Self {
        let is_wan = profile_of(&parts.quinn) == Profile::Wan;
        let remote = canonical(parts.quinn.remote_address());
        let inbound = Mutex::new(Inbound::new(&parts.quinn, parts.receiving));
        let link = Arc::new(Link::new(parts.quinn));
        let lanes = lanes_of(parts.alpn, options);
        let for_small = usize::from(lanes.saturating_sub(1).max(1));
        let mut sending = vec![parts.sending];
        sending.resize_with(for_small, || None);
        let small = start_writer(&link, sending, options.outbox_frames, spawner, None);
        let handle = Handle {
            link,
            alpn: parts.alpn,
            certified: parts.certified,
            local_generation: parts.local_generation,
            remote,
            lanes,
            outbox_frames: options.outbox_frames,
            spawner: Arc::clone(spawner),
            small,
            large: OnceLock::new(),
            channels: Default::default(),
            gate: is_wan.then(|| Arc::new(Gate::new(Arc::clone(runtime)))),
            inbound,
            _slot: parts.slot,
        };
        Self { handle: Arc::new(handle) }
    }

    /// Queues `frame` in an outbox. Frames may arrive in any order.
    ///
    /// Cost: a compare-and-swap and a short lock; no system call.
    ///
    /// # Errors
    /// [`SendError`]; whatever it is, the frame has not been and will not be sent.
    pub fn send(&self, frame: Frame) -> Result<(), SendError> {
        let (outbox, room) = self.prepare(&frame)?;
        self.enqueue(outbox, room, frame)
    }

    /// Like [`Self::send`], on a dedicated lane. The frames of one channel arrive in order, whatever their size. Channels take turns.
    /// Between datacenters their data stays in the outbox until the congestion window has room, so that other frames do not
    /// wait behind their backlog. Send bulk data this way.
    ///
    /// # Errors
    /// As [`Self::send`].
    ///
    /// # Panics
    /// If `channel` is not below [`CHANNELS`].
    pub fn send_on(&self, channel: usize, frame: Frame) -> Result<(), SendError> {
        let room = checked_room(&frame)?;
        let outbox = self.handle.channels.get(channel).expect("the channel is below CHANNELS");
        let outbox: &Arc<Outbox> =
            outbox.get_or_init(|| self.handle.start_lane(self.handle.gate.clone()));
        self.enqueue(outbox, room, frame)
    }

    /// Returns the free and the total slots of the outbox for small frames. One free slot is enough to queue a frame of at most
    /// [`SMALL_FRAME_BYTES`](crate::SMALL_FRAME_BYTES). Cost: an atomic read.
    #[inline]
    pub fn slots(&self) -> (usize, usize) {
        (self.handle.small.slots.available_permits(), self.handle.outbox_frames)
    }

    /// Waits until `frames` outbox slots are free, or the connection has ended. Supports one waiter at a time: only the latest is
    /// woken.
    ///
    /// # Cancellation
    /// Cancel safe.
    pub async fn wait_for_slots(&self, frames: usize) {
        let (link, frames) = (&self.handle.link, frames.min(self.handle.outbox_frames));
        poll_fn(|context| {
            link.drained.register(context.waker());
            let is_over = self.slots().0 >= frames || self.is_closed();
            if is_over { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Like [`Self::send`], but waits for room.
    ///
    /// # Errors
    /// Only [`SendError::TooLarge`] and [`SendError::Closed`].
    ///
    /// # Cancellation
    /// If the future is dropped early, the frame is not sent and its reserved space is released.
    pub async fn send_wait(&self, frame: Frame) -> Result<(), SendError> {
        let (outbox, room) = self.prepare(&frame)?;
        let permits = self.handle.link.outbox_room.acquire_many(room).await;
        let permits = permits.map_err(|_| SendError::Closed)?;
        let slot = outbox.slots.acquire().await.map_err(|_| SendError::Closed)?;
        permits.forget();
        outbox.push(slot, frame);
        Ok(())
    }

    /// The next frame of any of the peer's lanes; `None` once the connection has ended and all have been taken.
    ///
    /// # Cancellation
    /// Cancel safe. With concurrent callers, each frame goes to one of them.
    pub async fn recv(&self) -> Option<Frame> {
        let mut frames = Vec::with_capacity(1);
        self.recv_many(&mut frames, 1).await;
        frames.pop()
    }

    /// Waits for at least one frame, appends up to `limit` to `frames`, and returns their number. Returns 0 once the connection
    /// has ended.
    ///
    /// The caller's task reads the lanes itself: it is woken once per burst, and nothing is queued in between.
    ///
    /// # Cancellation
    /// Cancel safe.
    pub async fn recv_many(&self, frames: &mut Vec<Frame>, limit: usize) -> usize {
        let mut inbound = self.handle.inbound.lock().await;
        poll_fn(|context| inbound.poll_frames(context, &self.handle.link, (&mut *frames, limit)))
            .await
    }

    /// Sends `datagram` at most once; it may be lost silently. When the send buffer is full, the oldest datagrams are dropped.
    ///
    /// # Errors
    /// [`SendError::TooLarge`] beyond [`DATAGRAM_BYTES_MAX`], [`SendError::Closed`].
    pub fn send_datagram(&self, datagram: Bytes) -> Result<(), SendError> {
        check_part("datagram", datagram.len(), DATAGRAM_BYTES_MAX)?;
        // On an open connection, this fails only if the peer accepts no datagrams or the MTU is below QUIC's minimum. Both count
        // as loss.
        match self.handle.link.quinn.send_datagram(datagram) {
            Ok(()) => Ok(()),
            Err(_) if self.handle.link.quinn.close_reason().is_some() => Err(SendError::Closed),
            Err(error) => {
                tracing::debug!(%error, "datagram lost");
                Ok(())
            }
        }
    }

    /// The next datagram; `None` once the connection has ended.
    ///
    /// # Cancellation
    /// Cancel safe.
    pub async fn recv_datagram(&self) -> Option<Bytes> {
        self.handle.link.quinn.read_datagram().await.ok()
    }

    /// Packet and byte counts since the connection was opened.
    pub fn path(&self) -> PathStatistics {
        let stats = self.handle.link.quinn.stats();
        PathStatistics {
            sent_packets: stats.path.sent_packets,
            lost_packets: stats.path.lost_packets,
            sent_bytes: stats.udp_tx.bytes,
            received_bytes: stats.udp_rx.bytes,
        }
    }

    /// The congestion window in bytes, including the headroom that channels leave on a WAN connection. Takes the connection's lock.
    pub fn congestion_window(&self) -> u64 {
        self.handle.link.quinn.stats().path.cwnd
    }

    /// The identity in the peer's certificate.
    #[inline]
    pub fn identity(&self) -> &Identity {
        &self.handle.certified.identity
    }

    /// The peer's certificate chain, leaf first.
    pub fn peer_chain(&self) -> Vec<CertificateDer<'static>> {
        crate::certified::chain(&self.handle.link.quinn)
    }

    /// When the peer's certificate expires.
    pub fn not_after(&self) -> WallTime {
        self.handle.certified.not_after
    }

    /// The earlier expiry time of the two sides' certificates. After it, either side may close the connection.
    pub fn ends_at(&self) -> WallTime {
        self.not_after().min(self.handle.local_generation.not_after())
    }

    /// Whether this side has loaded a new certificate since the handshake. Only a new connection would present it.
    pub fn is_outdated(&self) -> bool {
        self.handle.local_generation.is_outdated()
    }

    /// The peer's address at the handshake. It does not follow a migration.
    pub fn remote_addr(&self) -> SocketAddr {
        self.handle.remote
    }

    /// The protocol that was negotiated.
    #[inline]
    pub fn alpn(&self) -> Alpn {
        self.handle.alpn
    }

    /// QUIC's RTT estimate, cached while receiving frames.
    ///
    /// Cost: an atomic read. Routing needs the RTT several times per request, and reading it from quinn takes the lock that
    /// packet processing uses.
    #[inline]
    pub fn rtt(&self) -> Duration {
        self.handle.link.rtt()
    }

    /// Whether the connection has ended. This can lag briefly, because a writer task may have to notice the close first.
    ///
    /// Cost: as [`Self::rtt`].
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.handle.link.outbox_room.is_closed()
    }

    /// Waits until the connection is closed, and returns the reason.
    ///
    /// # Cancellation
    /// Cancel safe.
    pub async fn closed(&self) -> CloseReason {
        let error = self.handle.link.quinn.closed().await;
        CloseReason::of(&error, self.handle.link.local.get())
    }

    /// Closes the connection immediately, sends the reason to the peer, and discards queued frames. Only the first call has an
    /// effect.
    pub fn close(&self, code: CloseCode, reason: &str) {
        self.handle.link.close(code, reason);
    }

    fn enqueue(&self, outbox: &Outbox, room: u32, frame: Frame) -> Result<(), SendError> {
        if self.is_closed() {
            return Err(SendError::Closed);
        }
        let refusal = |error: TryAcquireError, full: SendError| match error {
            TryAcquireError::Closed => SendError::Closed,
            TryAcquireError::NoPermits => full,
        };
        let bytes = (room > 0).then(|| self.handle.link.outbox_room.try_acquire_many(room));
        let bytes = bytes
            .transpose()
            .map_err(|error| refusal(error, SendError::FullBytes { limit: OUTBOX_BYTES_MAX }))?;
        let limit = self.handle.outbox_frames;
        let slot = outbox
            .slots
            .try_acquire()
            .map_err(|error| refusal(error, SendError::Full { limit }))?;
        if let Some(bytes) = bytes {
            bytes.forget();
        }
        outbox.push(slot, frame);
        Ok(())
    }

    fn prepare(&self, frame: &Frame) -> Result<(&Outbox, u32), SendError> {
        let room = checked_room(frame)?;
        let handle = &*self.handle;
        let is_apart = frame.payload.len() >= LARGE_PAYLOAD_BYTES && handle.lanes > 1;
        let outbox: &Outbox = if is_apart { handle.large() } else { &handle.small };
        Ok((outbox, room))
    }
}

impl Handle {
    /// The outbox for large frames. They use a single lane, so they are sent one after another and do not compete for bandwidth.
    fn large(&self) -> &Arc<Outbox> {
        self.large.get_or_init(|| self.start_lane(None))
    }

    /// Starts a writer with a single lane, which keeps frames in order.
    fn start_lane(&self, gate: Option<Arc<Gate>>) -> Arc<Outbox> {
        start_writer(&self.link, vec![None], self.outbox_frames, &self.spawner, gate)
    }
}

/// The number of lanes that this side opens. Client connections are capped at `LANES_CLIENT`, whatever is configured for peers.
fn lanes_of(alpn: Alpn, options: LaneOptions) -> u8 {
    let lanes = match alpn {
        Alpn::Client => options.lanes.min(LANES_CLIENT),
        Alpn::Peer | Alpn::Bulk => options.lanes,
    };
    lanes.max(1)
}

/// Spawns a task that writes frames to `lanes`, and returns the queue that feeds it.
fn start_writer(
    link: &Arc<Link>,
    lanes: Vec<Option<SendStream>>,
    outbox_frames: usize,
    spawner: &Spawner,
    gate: Option<Arc<Gate>>,
) -> Arc<Outbox> {
    let (outbox, drain) = Outbox::open(outbox_frames.max(1));
    spawner("quic.writer", Box::pin(write_lanes(Arc::clone(link), lanes, drain, gate)));
    outbox
}

/// Checks the size of `frame`, and returns the bytes that it reserves in an outbox.
fn checked_room(frame: &Frame) -> Result<u32, SendError> {
    check_part("meta", frame.meta.len(), META_BYTES_MAX)?;
    check_part("payload", frame.payload.len(), PAYLOAD_BYTES_MAX)?;
    u32::try_from(room_of(frame.encoded_len())).map_err(|_| SendError::Closed)
}

fn check_part(part: &'static str, got: usize, limit: usize) -> Result<(), SendError> {
    if got <= limit { Ok(()) } else { Err(SendError::TooLarge { part, got, limit }) }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.link.close(CloseCode::Done, "");
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("alpn", &self.handle.alpn)
            .field("identity", self.identity())
            .field("remote", &self.handle.remote)
            .finish_non_exhaustive()
    }
}
