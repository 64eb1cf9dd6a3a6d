//! Accepts incoming connections, with a limit on every step from the first datagram to admission.
//!
//! The steps, cheapest first:
//!
//! 1. Count the handshakes in progress ([`choose_admission`]). Above the soft limit, ask the sender to validate its address (a
//!    Retry needs no state and no signature). At the hard limit, drop the packet silently.
//! 2. TLS, at most [`HANDSHAKE_DEADLINE`]: the client's certificate must chain to our roots.
//! 3. Check the certificate's identity, cluster and role against the negotiated protocol (`alpn.rs`). A refusal closes the
//!    connection with a code and a message for the remote operator.
//! 4. For a client, reserve a connection slot (`clients.rs`). A refusal is reported in the same way.
//! 5. Open our first lane, which signals to the dialer that it is admitted.
//! 6. Queue the connection for `Endpoint::accept`.
//!
//! Invariants
//! - At most [`HANDSHAKES_MAX`] handshakes are in progress, and at most [`READY_MAX`] results are queued.
//! - No application data is read from a peer before it is admitted.
//!
//! Whether an admitted node is a member of the topology is decided above this crate.
//!
//! Source: RFC 9000 §8.1.2 (address validation with Retry).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::identity::Identity;
use quinn::Incoming;
use tokio::sync::{Semaphore, mpsc};

use crate::alpn::{Alpn, admit};
use crate::certified::CertifiedError;
use crate::clients::Clients;
use crate::close::{CloseCode, CloseReason};
use crate::congestion::{Profile, choose};
use crate::connection::{Connection, Established, LaneOptions};
use crate::emulator::canonical;
use crate::generation::Generations;
use crate::handshake::{self, Failure};
use crate::lanes::open_lane;
use crate::runtime::{Spawner, SpawnerRuntime, timeout};
use crate::validity::Open;

/// Longest time from an accepted first packet to an admitted connection: 10 round trips of 300 ms, and 2 s for a busy
/// machine.
pub const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(5);

/// Once this many handshakes are in progress, new senders must first validate their address. Each handshake takes about 0.5 ms of
/// CPU time for signatures and key exchange, so this allows 32 ms of work for unvalidated senders.
pub(crate) const HANDSHAKES_SOFT: usize = 64;

/// Maximum number of concurrent handshakes. Each has about 100 KiB of buffers, so together they use about 25 MiB.
pub(crate) const HANDSHAKES_MAX: usize = 256;

/// Maximum number of finished handshakes queued for `Endpoint::accept`.
pub(crate) const READY_MAX: usize = 64;

/// Why an incoming connection was not admitted. Only for logs and counters: the peer has already been notified.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AcceptError {
    /// The TLS handshake failed: a missing, untrusted or expired certificate, or an unsupported protocol.
    #[error("handshake with {remote} failed: {reason}")]
    Handshake {
        /// The peer's address.
        remote: SocketAddr,
        /// Which side rejected the handshake, and why.
        reason: String,
    },
    /// The peer closed the connection or stopped responding before it was established.
    #[error("{remote} went away: {reason}")]
    Abandoned {
        /// The peer's address.
        remote: SocketAddr,
        /// How the connection ended.
        reason: String,
    },
    /// The handshake took longer than [`HANDSHAKE_DEADLINE`].
    #[error("handshake with {remote} took longer than {HANDSHAKE_DEADLINE:?}")]
    Deadline {
        /// The peer's address.
        remote: SocketAddr,
    },
    /// The certificate is valid, but has no usable identity.
    #[error("{remote} is refused: {source}")]
    Identity {
        /// The peer's address.
        remote: SocketAddr,
        /// What is wrong with the certificate.
        source: CertifiedError,
    },
    /// The peer has the wrong cluster or role for this protocol, or a connection limit is reached.
    #[error("{identity} at {remote} is refused: {reason}")]
    Refused {
        /// The peer's address.
        remote: SocketAddr,
        /// The identity in its certificate.
        identity: Box<Identity>,
        /// The close code sent to the peer.
        code: CloseCode,
        /// The message sent to the peer.
        reason: String,
    },
}

/// The queue of finished handshakes.
type Ready = mpsc::Sender<Result<Connection, AcceptError>>;

/// State shared by all handshakes of a listener.
pub(crate) struct Listener {
    pub(crate) identity: Identity,
    pub(crate) options: LaneOptions,
    pub(crate) spawner: Spawner,
    pub(crate) runtime: Arc<SpawnerRuntime>,
    pub(crate) clients: Clients,
    pub(crate) generations: Generations,
    pub(crate) open: Arc<Open>,
}

/// How to handle a connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Accept,
    Retry,
    Ignore,
}

/// Whether the sender has proved that it can receive packets at its source address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Address {
    Validated,
    Claimed,
}

/// Decides how to handle a connection attempt, given the number of handshakes in progress.
pub(crate) fn choose_admission(in_progress: usize, address: Address) -> Admission {
    match address {
        _ if in_progress >= HANDSHAKES_MAX => Admission::Ignore,
        Address::Claimed if in_progress >= HANDSHAKES_SOFT => Admission::Retry,
        Address::Claimed | Address::Validated => Admission::Accept,
    }
}

/// Starts an acceptor task per socket, which sends its results to `ready`. All sockets share the handshake limit.
pub(crate) fn listen(sockets: &[quinn::Endpoint], listener: Listener, ready: &Ready) {
    let (listener, slots) = (Arc::new(listener), Arc::new(Semaphore::new(HANDSHAKES_MAX)));
    for socket in sockets {
        let (shared, slots) = (Arc::clone(&listener), Arc::clone(&slots));
        let acceptor = accept_incoming(socket.clone(), shared, slots, ready.clone());
        (listener.spawner)("quic.acceptor", Box::pin(acceptor));
    }
}

/// Handles connection attempts until the endpoint is closed.
async fn accept_incoming(
    endpoint: quinn::Endpoint,
    listener: Arc<Listener>,
    slots: Arc<Semaphore>,
    ready: Ready,
) {
    while let Some(incoming) = endpoint.accept().await {
        let in_progress = HANDSHAKES_MAX.saturating_sub(slots.available_permits());
        let address =
            if incoming.remote_address_validated() { Address::Validated } else { Address::Claimed };
        let slot = Arc::clone(&slots).try_acquire_owned();
        match (choose_admission(in_progress, address), slot) {
            (Admission::Accept, Ok(slot)) => {
                let (listener, ready) = (Arc::clone(&listener), ready.clone());
                let spawner = Arc::clone(&listener.spawner);
                let handshake = async move {
                    let outcome = handshake(incoming, &listener).await;
                    // The send fails only if the endpoint was dropped, which also closes the connection.
                    let _ = ready.send(outcome).await;
                    drop(slot);
                };
                spawner("quic.handshake", Box::pin(handshake));
            }
            (Admission::Retry, _) => {
                if let Err(refused) = incoming.retry() {
                    refused.into_incoming().ignore();
                }
            }
            (Admission::Ignore, _) | (Admission::Accept, Err(_)) => incoming.ignore(),
        }
    }
}

async fn handshake(incoming: Incoming, listener: &Listener) -> Result<Connection, AcceptError> {
    let remote = canonical(incoming.remote_address());
    let established = establish(incoming, remote, listener);
    match timeout(&*listener.runtime, HANDSHAKE_DEADLINE, established).await {
        Some(parts) => {
            let connection =
                Connection::start(parts?, listener.options, &listener.spawner, &listener.runtime);
            listener.open.watch(&connection);
            Ok(connection)
        }
        None => Err(AcceptError::Deadline { remote }),
    }
}

async fn establish(
    incoming: Incoming,
    remote: SocketAddr,
    Listener { identity: own, clients, generations, .. }: &Listener,
) -> Result<Established, AcceptError> {
    let local_generation = generations.latest();
    let failed = |problem: quinn::ConnectionError| failed(remote, &problem);
    let quinn = incoming.accept().map_err(failed)?.await.map_err(failed)?;
    let refuse = |code: CloseCode, text: &str| quinn.close(code.to_varint(), text.as_bytes());
    let certified = handshake::certified(&quinn).map_err(|source| {
        refuse(CloseCode::Identity, &source.to_string());
        AcceptError::Identity { remote, source }
    })?;
    let Some(alpn) = handshake::negotiated(&quinn) else {
        let reason = "no protocol was negotiated".to_owned();
        refuse(CloseCode::WrongRole, &reason);
        return Err(AcceptError::Handshake { remote, reason });
    };
    let identity = &certified.identity;
    let slot = admit(alpn, &own.cluster, identity).and_then(|()| match alpn {
        Alpn::Client => {
            clients.enter(identity, remote.ip()).map(|slot| Some(slot.evictable(quinn.clone())))
        }
        Alpn::Peer | Alpn::Bulk => Ok(None),
    });
    let slot = match slot {
        Ok(slot) => slot,
        Err(refusal) => {
            refuse(refusal.code, &refusal.reason);
            let (identity, code, reason) =
                (Box::new(identity.clone()), refusal.code, refusal.reason);
            return Err(AcceptError::Refused { remote, identity, code, reason });
        }
    };
    choose(&quinn, Profile::between(own, &certified.identity));
    let lane = open_lane(&quinn).await.map_err(|_| gone(remote, &quinn))?;
    let (sending, receiving) = (Some(lane), None);
    Ok(Established { quinn, alpn, certified, local_generation, sending, receiving, slot })
}

fn failed(remote: SocketAddr, problem: &quinn::ConnectionError) -> AcceptError {
    match handshake::explain(problem) {
        Failure::Auth(reason) => AcceptError::Handshake { remote, reason },
        Failure::Silence => {
            AcceptError::Abandoned { remote, reason: "the peer fell silent".to_owned() }
        }
        Failure::Closed(reason) => AcceptError::Abandoned { remote, reason: reason.to_string() },
    }
}

fn gone(remote: SocketAddr, quinn: &quinn::Connection) -> AcceptError {
    let reason = quinn.close_reason().map(|problem| CloseReason::of(&problem, None).to_string());
    AcceptError::Abandoned { remote, reason: reason.unwrap_or_else(|| "no lane".to_owned()) }
}
