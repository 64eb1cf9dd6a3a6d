//! The network abstraction: authenticated connections that carry frames.
//!
//! The node uses the network only through [`Transport`] and [`Link`], which `quic.rs` and the simulator implement. A link is
//! symmetric: either side may send at any time, and a reply carries the ID of its request.
//!
//! ```text
//! transport ──accept/connect──▶ link ──recv──▶ peers.rs (replies) or Handler (everything else, and datagrams)
//! ```
//!
//! Invariants
//! - The identity of a link comes from its certificate ([`Link::identity`]), never from a frame. That of an in-process link
//!   (`local`) comes from the code that opens it.
//! - Sending never blocks: a full outbox returns a distinct error.
//! - A client's request is read only when its answer has a slot in the outbox (`clients.rs`).

mod faults;
mod links;
mod local;
mod stop_notice;
mod duplicate_node;
mod renewal;
mod clients;
mod backpressure;
mod reads;
mod forwarding;
mod progress;
mod peer_state;
mod method;
mod requests;
mod epoch;
mod peers;
mod wan;
mod latency;
mod health;
mod rpc;
mod quic;
mod names;

#[cfg(test)]
pub(crate) mod fake_link;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::{DcIndex, Epoch, NodeIndex};
use atoll_protocol::wan::Channel;
use atoll_quic::PathStatistics;
use bytes::Bytes;
use rustls_pki_types::CertificateDer;

use crate::runtime::env::BoxFuture;
use crate::telemetry::audit::AuditLog;

pub use backpressure::takes;
pub(crate) use clients::CatalogRead;
pub use clients::{ClientLink, Question, RequestPermit};
pub use duplicate_node::Admission;
pub use faults::{EmulatedLinks, FaultPolicy, Faults, Peer as EmulatedPeer};
pub(crate) use forwarding::{ForwardAnswer, ForwardCall};
pub use health::{Greeting, LastContact, PeerHealth};
pub use links::{LinkServer, serve_links};
pub use local::LocalLink;
pub(crate) use method::{OnNode, PeerMethod, binary_reply};
pub use peer_state::QUIET_AFTER;
pub use peers::{PeerState, Peers};
pub use quic::QuicTransport;
pub use reads::{ReadAnswer, ReadCall};
pub use requests::Answered;
pub(crate) use requests::variant;
pub(crate) use rpc::InvokeError;
pub use rpc::{CallError, LinkId};
pub(crate) use wan::{HeardBy, OutageBacklog, silence_digest};

/// Opens and accepts connections.
pub trait Transport: Send + Sync + 'static {
    /// Connects to a node and verifies its identity.
    fn connect(&self, to: PeerAddress) -> BoxFuture<'_, Result<Arc<dyn Link>, ConnectFailure>>;
    /// The next connection that was made to us; `None` once the transport is closed.
    fn accept(&self) -> BoxFuture<'_, Option<Arc<dyn Link>>>;
    /// Records from now on the connections that fail to authenticate.
    fn audit_refusals(&self, _log: &AuditLog) {}
    /// Resolves once a caller has refused this node's certificate as revoked. That claim is not authenticated.
    fn reported_revoked(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
    /// Closes every link and stops accepting.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// One connection.
pub trait Link: Send + Sync + 'static {
    /// The remote identity, from its certificate.
    fn identity(&self) -> &Identity;
    /// The certificate chain of the other end, leaf first; empty without TLS.
    fn peer_chain(&self) -> Vec<CertificateDer<'static>> {
        Vec::new()
    }
    /// Which protocol the link speaks.
    fn protocol(&self) -> Protocol;
    /// Address of the other end, for logs.
    fn remote(&self) -> String;
    /// Whether the other end is in this process, as a gateway is.
    fn is_in_process(&self) -> bool {
        false
    }
    /// Whether a payload is dropped once it is delivered. Otherwise the receiver gets the same buffer, and may keep it.
    fn drops_payloads(&self) -> bool {
        false
    }
    /// Queues a frame. Frames may be delivered out of order.
    ///
    /// # Errors
    /// [`SendFailure`]; the frame was not sent.
    fn send(&self, frame: Frame) -> Result<(), SendFailure>;
    /// Queues a frame as soon as there is room for it.
    ///
    /// # Errors
    /// [`SendFailure`], except for a full outbox; the frame was not sent.
    fn send_wait(&self, frame: Frame) -> BoxFuture<'_, Result<(), SendFailure>> {
        // The default implementation does not wait.
        Box::pin(std::future::ready(self.send(frame)))
    }
    /// Queues a bundle (a batch of frames for another datacenter) on its own stream, so that other frames do not wait for it.
    ///
    /// # Errors
    /// [`SendFailure`]; the frame was not sent.
    fn send_on(&self, _channel: Channel, frame: Frame) -> Result<(), SendFailure> {
        self.send(frame)
    }

    /// The bytes that the transport currently allows in flight.
    fn congestion_window(&self) -> usize {
        usize::MAX
    }

    /// A hook that lets the simulator observe a frame before it is packed into a bundle for another datacenter.
    fn on_bundled(&self, _frame: &Frame) {}

    /// A hook that lets the simulator observe a frame after it is unpacked from a bundle.
    fn on_unbundled(&self, _frame: &mut Frame) {}

    /// The free and total slots of the outbox.
    fn room(&self) -> OutboxCapacity {
        OutboxCapacity::UNKNOWN
    }
    /// Waits until the given number of outbox slots are free, or the link is closed. Supports one caller at a time.
    fn wait_for_slots(&self, _frames: usize) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
    /// The next frame; `None` once the link is closed.
    fn recv(&self) -> BoxFuture<'_, Option<Frame>>;
    /// Waits for a frame, then appends up to `limit` received frames to `frames`. Returns their number, or 0 once the link is
    /// closed. The batch costs one wake-up, one lock and one allocation.
    fn recv_many<'a>(
        &'a self,
        frames: &'a mut Vec<Frame>,
        _limit: NonZeroUsize,
    ) -> BoxFuture<'a, usize> {
        // The default implementation returns one frame at a time.
        Box::pin(async move {
            let received = self.recv().await;
            let count = usize::from(received.is_some());
            frames.extend(received);
            count
        })
    }
    /// Sends an unreliable datagram, which is delivered at most once.
    ///
    /// # Errors
    /// [`SendFailure`]; the datagram was not sent.
    fn send_datagram(&self, datagram: Bytes) -> Result<(), SendFailure>;
    /// The next datagram; `None` once the link is closed.
    fn recv_datagram(&self) -> BoxFuture<'_, Option<Bytes>>;
    /// Smoothed round-trip time.
    fn rtt(&self) -> Duration;
    /// Statistics of the network path, such as packet loss.
    fn path(&self) -> PathStatistics;
    /// True once the link is closed.
    fn is_closed(&self) -> bool;
    /// Whether this node's certificate has changed since the link was opened.
    fn is_outdated(&self) -> bool {
        false
    }
    /// Closes the link and tells the other end why.
    fn close(&self, reason: LinkClose);
    /// Waits until the link is closed, and returns the reason for logging.
    fn closed(&self) -> BoxFuture<'_, String>;
}

/// The protocol of a link, as negotiated by ALPN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// `atoll-client/1`.
    Client,
    /// `atoll-peer/1`.
    Peer,
}

/// A node's address and expected identity.
#[derive(Clone, Debug)]
pub struct PeerAddress {
    /// `host:port`.
    pub address: String,
    /// The identity that its certificate must show.
    pub identity: Identity,
}

/// A failed connection attempt, described for logs and `atoll status`.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{detail}")]
pub struct ConnectFailure {
    /// The error message.
    pub detail: String,
}

/// Why a frame was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendFailure {
    /// The outbox is full.
    #[error("the outbox is full")]
    Full,
    /// The message does not fit a frame.
    #[error("the message does not fit a frame")]
    TooLarge,
    /// The link is closed, or there is none.
    #[error("not connected")]
    Closed,
}

/// Slots of an outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutboxCapacity {
    /// Free slots, each for one small frame.
    pub free: usize,
    /// Total slots.
    pub slots: usize,
}

impl OutboxCapacity {
    /// The capacity assumed for a link that does not report one.
    pub const UNKNOWN: Self = Self { free: 1 << 20, slots: 1 << 20 };
}

/// Why we close a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkClose {
    /// The node is shutting down.
    Shutdown,
    /// A newer link to the same peer took its place.
    Replaced,
    /// The other end broke the protocol.
    Protocol(String),
    /// The remote identity is not authorized.
    Denied(String),
}

/// Handles incoming frames and link events. Implemented by `service`.
pub trait Handler: Send + Sync + 'static {
    /// Handles a client request. An outbox slot is reserved for the reply.
    fn on_client_frame(&self, client: &Arc<ClientLink>, frame: Frame);
    /// Handles a peer's request or notice. Replies go directly to their calls.
    fn on_peer_frame(&self, from: &PeerLink, frame: Frame);
    /// Called when a peer has a later topology than this node.
    fn on_later_epoch(&self, peer: NodeIndex, epoch: Epoch);
    /// Handles a datagram from a peer.
    fn on_peer_datagram(&self, from: &PeerLink, datagram: Bytes);
    /// Called when a link to a peer is registered.
    fn on_peer_link(&self, to: &PeerLink);
    /// Called when a link to `peer` breaks. Frames in flight on it are lost.
    fn on_peer_lost(&self, peer: NodeIndex);
    /// Called when a peer connection closes or cannot be established.
    fn on_peer_closed(&self, reason: &str);
    /// The index of the peer that this identity names, if it is a member.
    ///
    /// # Errors
    /// The reason with which to close the link.
    fn admit_peer(&self, identity: &Identity) -> Result<NodeIndex, String>;

    /// The datacenter of `peer`, unless it is this node's.
    fn remote_dc(&self, _peer: NodeIndex) -> Option<DcIndex> {
        None
    }

    /// Decides whether a new peer link is used, before any of its frames is handled.
    ///
    /// # Errors
    /// The reason for closing it.
    fn handshake<'a>(&'a self, link: &'a dyn Link) -> BoxFuture<'a, Result<AdmittedPeer, String>> {
        Box::pin(async {
            Ok(AdmittedPeer { peer: self.admit_peer(link.identity())?, frames: Vec::new() })
        })
    }

    /// A client's link was opened or closed.
    fn on_client_link(&self, change: LinkChange);
}

/// A peer's link in use.
#[derive(Clone)]
pub struct PeerLink {
    /// The peer.
    pub peer: NodeIndex,
    /// The link's number within this process.
    pub id: LinkId,
    /// The link.
    pub link: Arc<dyn Link>,
}

/// A link event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkChange {
    /// It was opened.
    Opened,
    /// It was closed.
    Closed,
}

/// The result of a successful [handshake](Handler::handshake).
#[non_exhaustive]
pub struct AdmittedPeer {
    /// The peer.
    pub peer: NodeIndex,
    /// The frames that arrived during the handshake, and are still to be handled.
    pub frames: Vec<Frame>,
}
