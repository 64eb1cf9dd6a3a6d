//! The real network: QUIC with mutual TLS, through `atoll-quic`.
//!
//! Nodes dial with the peer protocol, and applications with the client protocol. A listener accepts both.

use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::wan::Channel;
use atoll_quic::{
    AcceptError, Alpn, CloseCode, Connection, Endpoint, ExpectedPeer, PathStatistics, SendError,
};
use bytes::Bytes;
use rustls_pki_types::CertificateDer;
use tokio::sync::Notify;

use super::names::Names;
use super::{
    ConnectFailure, Link, LinkClose, OutboxCapacity, PeerAddress, Protocol, SendFailure, Transport,
    backpressure,
};
use crate::runtime::env::BoxFuture;
use crate::telemetry::audit::{Action, AuditLog, Caller};

/// How `atoll_quic` describes the TLS alert `certificate_revoked`.
const REVOKED_ALERT: &str = "the peer refused this side: the certificate is revoked";

/// The reason that [`LinkClose::Replaced`] sends.
pub(super) const REPLACED: &str = "a newer connection took its place";

/// A bound QUIC endpoint as the transport of a node or of an application.
pub struct QuicTransport {
    endpoint: Endpoint,
    /// The protocol that it dials with.
    dials: Alpn,
    names: Names,
    audit: OnceLock<AuditLog>,
    revoked: Notify,
}

/// One QUIC connection.
struct QuicLink {
    connection: Connection,
}

impl QuicTransport {
    /// Creates a node's transport, which listens on `endpoint` and dials peers.
    pub fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            dials: Alpn::Peer,
            names: Names::default(),
            audit: OnceLock::new(),
            revoked: Notify::new(),
        }
    }

    /// Creates an application's transport, which dials nodes as a client.
    pub fn client(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            dials: Alpn::Client,
            names: Names::default(),
            audit: OnceLock::new(),
            revoked: Notify::new(),
        }
    }

    async fn dial(&self, to: PeerAddress) -> Result<Arc<dyn Link>, ConnectFailure> {
        let failure = |detail: String| ConnectFailure { detail };
        let Role::Node { dc, rack, node } = to.identity.role else {
            return Err(failure(format!("{} is not a node", to.identity)));
        };
        let expected = ExpectedPeer::Node { cluster: to.identity.cluster, dc, rack, node };
        let addresses = self.names.resolve(&to.address).await.map_err(failure)?;
        let dialed = self.endpoint.connect_any(&addresses, self.dials, &expected).await;
        let connection = dialed.map_err(|errors| {
            let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
            failure(errors.join("; "))
        })?;
        Ok(Arc::new(QuicLink { connection }))
    }

    async fn accept_link(&self) -> Option<Arc<dyn Link>> {
        loop {
            match self.endpoint.accept().await? {
                Ok(connection) if connection.alpn() == Alpn::Bulk => {
                    // Refuse a separate connection for bulk data, which uses a channel of the peer connection instead.
                    connection
                        .close(CloseCode::WrongRole, "this version does not serve atoll-bulk/1");
                }
                Ok(connection) => return Some(Arc::new(QuicLink { connection })),
                Err(error @ AcceptError::Abandoned { .. }) => {
                    tracing::debug!(%error, "connection abandoned");
                }
                Err(error) => {
                    tracing::warn!(%error, "connection refused");
                    if error.to_string().contains(REVOKED_ALERT) {
                        self.revoked.notify_one();
                    }
                    if let Some(audit) = self.audit.get() {
                        audit_refusal(audit, error);
                    }
                }
            }
        }
    }
}

fn audit_refusal(audit: &AuditLog, error: AcceptError) {
    let (remote, role, reason) = match error {
        AcceptError::Handshake { remote, reason } => (remote, None, reason),
        AcceptError::Identity { remote, source } => (remote, None, source.to_string()),
        AcceptError::Refused { remote, identity, reason, .. } => {
            (remote, Some(identity.role), reason)
        }
        AcceptError::Abandoned { .. } | AcceptError::Deadline { .. } => return,
    };
    audit.refuse(&Caller::new("quic", role, Some(remote)), Action::new("login"), &reason);
}

fn failure(error: SendError) -> SendFailure {
    match error {
        SendError::Full { .. } | SendError::FullBytes { .. } => SendFailure::Full,
        SendError::TooLarge { .. } => SendFailure::TooLarge,
        SendError::Closed => SendFailure::Closed,
    }
}

impl Transport for QuicTransport {
    fn connect(&self, to: PeerAddress) -> BoxFuture<'_, Result<Arc<dyn Link>, ConnectFailure>> {
        Box::pin(self.dial(to))
    }

    fn accept(&self) -> BoxFuture<'_, Option<Arc<dyn Link>>> {
        Box::pin(self.accept_link())
    }

    fn reported_revoked(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.revoked.notified())
    }

    fn audit_refusals(&self, log: &AuditLog) {
        self.audit.get_or_init(|| log.clone());
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.endpoint.close(CloseCode::ShuttingDown, "the node is shutting down");
        Box::pin(self.endpoint.wait_idle())
    }
}

impl Link for QuicLink {
    fn drops_payloads(&self) -> bool {
        true
    }

    fn identity(&self) -> &Identity {
        self.connection.identity()
    }

    fn peer_chain(&self) -> Vec<CertificateDer<'static>> {
        self.connection.peer_chain()
    }

    fn protocol(&self) -> Protocol {
        match self.connection.alpn() {
            Alpn::Client => Protocol::Client,
            Alpn::Peer | Alpn::Bulk => Protocol::Peer,
        }
    }

    fn remote(&self) -> String {
        self.connection.remote_addr().to_string()
    }

    fn send(&self, frame: Frame) -> Result<(), SendFailure> {
        if self.connection.alpn() == Alpn::Peer && !backpressure::takes(self.room(), &frame) {
            return Err(SendFailure::Full);
        }
        self.connection.send(frame).map_err(failure)
    }

    fn send_wait(&self, frame: Frame) -> BoxFuture<'_, Result<(), SendFailure>> {
        Box::pin(async move { self.connection.send_wait(frame).await.map_err(failure) })
    }

    fn send_on(&self, channel: Channel, frame: Frame) -> Result<(), SendFailure> {
        self.connection.send_on(channel as usize, frame).map_err(failure)
    }

    fn congestion_window(&self) -> usize {
        usize::try_from(self.connection.congestion_window()).unwrap_or(usize::MAX)
    }

    fn room(&self) -> OutboxCapacity {
        let (free, slots) = self.connection.slots();
        OutboxCapacity { free, slots }
    }

    fn wait_for_slots(&self, frames: usize) -> BoxFuture<'_, ()> {
        Box::pin(self.connection.wait_for_slots(frames))
    }

    fn recv(&self) -> BoxFuture<'_, Option<Frame>> {
        Box::pin(self.connection.recv())
    }

    fn recv_many<'a>(
        &'a self,
        frames: &'a mut Vec<Frame>,
        limit: NonZeroUsize,
    ) -> BoxFuture<'a, usize> {
        Box::pin(self.connection.recv_many(frames, limit.get()))
    }

    fn send_datagram(&self, datagram: Bytes) -> Result<(), SendFailure> {
        self.connection.send_datagram(datagram).map_err(failure)
    }

    fn recv_datagram(&self) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(self.connection.recv_datagram())
    }

    fn rtt(&self) -> Duration {
        self.connection.rtt()
    }

    fn path(&self) -> PathStatistics {
        self.connection.path()
    }

    fn is_closed(&self) -> bool {
        self.connection.is_closed()
    }

    fn is_outdated(&self) -> bool {
        self.connection.is_outdated()
    }

    fn close(&self, reason: LinkClose) {
        let (code, text) = match &reason {
            LinkClose::Shutdown => (CloseCode::ShuttingDown, "the node is shutting down"),
            LinkClose::Replaced => (CloseCode::Done, REPLACED),
            LinkClose::Protocol(text) => (CloseCode::Frame, text.as_str()),
            LinkClose::Denied(text) => (CloseCode::Identity, text.as_str()),
        };
        self.connection.close(code, text);
    }

    fn closed(&self) -> BoxFuture<'_, String> {
        Box::pin(async { self.connection.closed().await.to_string() })
    }
}
