//! An endpoint: one UDP port that listens, dials, or both.
//!
//! This is the crate's entry point. A node binds an endpoint with a listen address, the SDK one without.
//!
//! 1. Bind the sockets (`steering.rs`), wrap each in an emulator if there is one, hand it to quinn.
//! 2. A listener runs an acceptor task per socket (`accept.rs`). [`Endpoint::accept`] returns the admitted connections.
//! 3. [`Endpoint::connect`] dials and verifies (`connect.rs`).
//! 4. [`Endpoint::set_credentials`] replaces the certificates for future handshakes. Open connections keep theirs; the caller
//!    replaces those that [are outdated](Connection::is_outdated).
//! 5. [`Endpoint::revoke`] adds revocation lists for future handshakes.
//! 6. [`Endpoint::close_invalid`] closes connections whose peer certificate is no longer valid (`validity.rs`).
//!
//! Invariants
//! - An endpoint never changes its identity: reloaded credentials name the same one.
//! - Dropping the last handle closes the endpoint and all its connections.
//! - No lock is held across an await, except the queue that [`Endpoint::accept`] takes from.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::identity::Identity;
use atoll_protocol::time::WallTime;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::RwLock;
use tokio::sync::{Mutex, mpsc};

use crate::accept::{AcceptError, Listener, READY_MAX, listen};
use crate::alpn::Alpn;
use crate::clients::Clients;
use crate::close::{CloseCode, clip};
use crate::config::{
    BindError, Dialers, EndpointConfig, bind_error, dialers, open_sockets, server_config,
};
use crate::congestion::{Profile, choose};
use crate::connect::{ConnectError, Dialer, ExpectedPeer, dial};
use crate::connection::{Connection, LaneOptions};
use crate::credentials::Credentials;
use crate::crypto::random_secret;
use crate::environment::Sources;
use crate::forwarding::join_sockets;
use crate::generation::Generations;
use crate::revocation::{RevocationError, Revocations, Revoked};
use crate::runtime::{Spawner, SpawnerRuntime, timeout};
use crate::steering::socket_of;
use crate::tls::{self, TlsError};
use crate::transport::{LANES_MAX, PACKET_BYTES_MAX, TransportOptions};
use crate::validity::{Ended, Look, Open, PeerVerifier};

/// Delay before a peer's next address is dialed in parallel. It exceeds most RTTs, so a responsive peer does not get two
/// connections.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(300);

/// A UDP port with its connections. Cheap to clone; dropping the last handle closes it.
#[derive(Clone)]
pub struct Endpoint {
    inner: Arc<Inner>,
}

/// Why credentials were not replaced; the old ones stay in use.
#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    /// The new certificate has a different identity.
    #[error("the new certificate is for {offered}, this endpoint is {ours}")]
    Identity {
        /// The identity of the endpoint.
        ours: Box<Identity>,
        /// The identity in the new certificate.
        offered: Box<Identity>,
    },
    /// No TLS configuration can be built from the new credentials.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The new and the existing revocation lists together exceed the size limit.
    #[error(transparent)]
    Revocation(#[from] RevocationError),
}

struct Inner {
    /// One of quinn's endpoints for each socket; at least one.
    sockets: Vec<quinn::Endpoint>,
    identity: Identity,
    alpns: Vec<Alpn>,
    transport: TransportOptions,
    options: LaneOptions,
    spawner: Spawner,
    runtime: Arc<SpawnerRuntime>,
    sources: Sources,
    role: EndpointRole,
    dialers: RwLock<Dialers>,
    generations: Generations,
    open: Arc<Open>,
    credentials: RwLock<Credentials>,
    revocations: Revocations,
    ready: Mutex<mpsc::Receiver<Result<Connection, AcceptError>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndpointRole {
    DialsOnly,
    Listens,
}

impl Endpoint {
    /// Binds the sockets and starts the endpoint's tasks. Must be called inside of a tokio runtime, unless
    /// `config` has an environment.
    ///
    /// # Errors
    /// [`BindError`] names the address and the fix.
    pub fn bind(config: EndpointConfig) -> Result<Self, BindError> {
        let revocations = Revocations::of(config.credentials.revoked());
        let credentials = (&config.credentials, &revocations);
        let transport = config.transport();
        let sources = Sources::of(config.environment.as_ref());
        let dialers = dialers(credentials, transport, &sources)?;
        let server = match config.listen {
            Some(_) => Some(server_config(credentials, &config.alpns, transport, &sources)?),
            None => None,
        };
        let base = config.environment.as_ref().map(|given| Arc::clone(&given.runtime));
        let runtime = Arc::new(SpawnerRuntime::new(Arc::clone(&config.spawner), base));
        let secret = config.reset_secret.unwrap_or_else(random_secret);
        let serve = |(index, socket)| {
            let mut settings = sources.endpoint_config(&secret, index);
            settings.max_udp_payload_size(PACKET_BYTES_MAX).map_err(io::Error::other)?;
            let (server, runtime) = (server.clone(), runtime.clone());
            quinn::Endpoint::new_with_abstract_socket(settings, server, socket, runtime)
        };
        let sockets = open_sockets(&config, &runtime)
            .map(|sockets| join_sockets(sockets, &secret))
            .and_then(|sockets| {
                sockets.into_iter().enumerate().map(serve).collect::<io::Result<Vec<_>>>()
            })
            .map_err(|source| bind_error(config.listen, source))?;
        let generations = Generations::first(config.credentials.not_after());
        let open = Arc::new(Open::new(tls::verifier(&config.credentials, &revocations)?));
        let options = LaneOptions {
            lanes: config.lanes.clamp(1, LANES_MAX),
            outbox_frames: config.outbox_frames.max(1),
        };
        let identity = config.credentials.identity().clone();
        let (sender, ready) = mpsc::channel(READY_MAX);
        if config.listen.is_some() {
            let listener = Listener {
                identity: identity.clone(),
                options,
                spawner: Arc::clone(&config.spawner),
                runtime: Arc::clone(&runtime),
                clients: Clients::new(config.clients),
                generations: generations.clone(),
                open: Arc::clone(&open),
            };
            listen(&sockets, listener, &sender);
        }
        let inner = Inner {
            sockets,
            identity,
            role: match config.listen {
                Some(_) => EndpointRole::Listens,
                None => EndpointRole::DialsOnly,
            },
            alpns: config.alpns,
            transport,
            options,
            spawner: config.spawner,
            runtime,
            sources,
            dialers: RwLock::new(dialers),
            generations,
            open,
            credentials: RwLock::new(config.credentials),
            revocations,
            ready: Mutex::new(ready),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Connects to `addr` and verifies that the peer is `expected`. Takes at most `CONNECT_DEADLINE`.
    ///
    /// # Errors
    /// [`ConnectError`] indicates what to fix and whether to retry.
    pub async fn connect(
        &self,
        addr: SocketAddr,
        alpn: Alpn,
        expected: ExpectedPeer,
    ) -> Result<Connection, ConnectError> {
        let inner = &*self.inner;
        let local_generation = inner.generations.latest();
        let config = inner.dialers.read().get(&alpn).cloned();
        let config = config.ok_or_else(|| ConnectError::Local {
            addr,
            reason: format!("{alpn} is not configured"),
        })?;
        let endpoint = inner.socket(socket_of(addr, inner.sockets.len()));
        let dialer = Dialer { endpoint, config, runtime: &inner.runtime, local_generation };
        let established = dial(dialer, addr, alpn, &expected).await?;
        choose(
            &established.quinn,
            Profile::between(&inner.identity, &established.certified.identity),
        );
        let connection =
            Connection::start(established, inner.options, &inner.spawner, &inner.runtime);
        inner.open.watch(&connection);
        Ok(connection)
    }

    /// Dials the addresses of one peer and returns the first connection established. Often only one of them is reachable, so the
    /// next address is tried when an attempt fails or gets no response within `NEXT_ADDRESS_AFTER`.
    ///
    /// # Errors
    /// One error per address, if all attempts fail.
    pub async fn connect_any(
        &self,
        addrs: &[SocketAddr],
        alpn: Alpn,
        expected: &ExpectedPeer,
    ) -> Result<Connection, Vec<ConnectError>> {
        let mut dials = FuturesUnordered::new();
        let mut errors = Vec::new();
        let mut waiting = addrs.iter();
        loop {
            match waiting.next() {
                Some(&addr) => dials.push(self.connect(addr, alpn, expected.clone())),
                None if dials.is_empty() => return Err(errors),
                None => {}
            }
            let ended = match waiting.len() {
                0 => dials.next().await,
                _ => {
                    timeout(&*self.inner.runtime, NEXT_ADDRESS_AFTER, dials.next()).await.flatten()
                }
            };
            match ended {
                Some(Ok(connection)) => return Ok(connection),
                Some(Err(error)) => errors.push(error),
                None => {}
            }
        }
    }

    /// The next admitted connection, or why one was not admitted; `None` once the endpoint is closed, and at once on an
    /// endpoint that only dials.
    ///
    /// # Cancellation
    /// Cancel safe.
    pub async fn accept(&self) -> Option<Result<Connection, AcceptError>> {
        self.inner.ready.lock().await.recv().await
    }

    /// Uses `credentials` for all handshakes from now on. Live connections are not touched.
    ///
    /// # Errors
    /// [`ReloadError`]; the old credentials then stay in use.
    pub fn set_credentials(&self, credentials: &Credentials) -> Result<(), ReloadError> {
        let inner = &*self.inner;
        if *credentials.identity() != inner.identity {
            return Err(ReloadError::Identity {
                ours: Box::new(inner.identity.clone()),
                offered: Box::new(credentials.identity().clone()),
            });
        }
        inner.revocations.add(credentials.revoked())?;
        let both = (credentials, &inner.revocations);
        let dialers = dialers(both, inner.transport, &inner.sources)?;
        let verifier = tls::verifier(credentials, &inner.revocations)?;
        if inner.role == EndpointRole::Listens {
            let server = server_config(both, &inner.alpns, inner.transport, &inner.sources)?;
            inner.sockets.iter().for_each(|socket| socket.set_server_config(Some(server.clone())));
        }
        *inner.dialers.write() = dialers;
        inner.open.verify_with(verifier);
        let before = std::mem::replace(&mut *inner.credentials.write(), credentials.clone());
        if before.certified().cert != credentials.certified().cert {
            inner.generations.begin_next(credentials.not_after());
        }
        Ok(())
    }

    /// Adds revocation lists for future handshakes. A list applies to a certificate only if the certificate's issuer signed it.
    /// Open connections are unaffected.
    ///
    /// # Errors
    /// [`RevocationError`]; nothing has changed.
    pub fn revoke(&self, lists: &Revoked) -> Result<(), RevocationError> {
        let trusted = self.inner.credentials.read().clone().with_revoked(lists)?;
        self.inner.revocations.add(trusted.revoked())
    }

    /// The revocation lists currently in effect.
    pub fn revoked(&self) -> Revoked {
        self.inner.revocations.current()
    }

    /// The connected clients whose certificates expire before `end`, each with its earliest expiry time.
    pub fn clients_until(&self, end: WallTime) -> BTreeMap<Identity, WallTime> {
        self.inner.open.clients_until(end)
    }

    /// The connected clients, by the name of the CA that issued their certificate chain.
    pub fn clients_by_issuer(&self) -> BTreeMap<String, BTreeSet<Identity>> {
        self.inner.open.clients_by_issuer()
    }

    /// Closes connections whose peers would be refused if they connected at `now`, and tells them why.
    pub fn close_invalid(&self, now: WallTime, look: Look) -> Vec<Ended> {
        self.inner.open.close_invalid(now, look)
    }

    /// Returns the verifier for peer certificates. It applies revocations that are added later, but not roots that are loaded
    /// later.
    pub fn peer_verifier(&self) -> PeerVerifier {
        self.inner.open.verifier()
    }

    /// The bound address, including the port that the operating system assigned.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.socket(0).local_addr()
    }

    /// Closes all connections with `code` and `reason` and accepts no more.
    pub fn close(&self, code: CloseCode, reason: &str) {
        self.inner.close(code, reason);
    }

    /// Waits until all connections have finished closing, which takes at most three probe timeouts of the slowest one.
    pub async fn wait_idle(&self) {
        for socket in &self.inner.sockets {
            socket.wait_idle().await;
        }
    }
}

impl Inner {
    fn socket(&self, number: usize) -> &quinn::Endpoint {
        self.sockets.get(number).expect("there are so many sockets")
    }

    fn close(&self, code: CloseCode, reason: &str) {
        for socket in &self.sockets {
            socket.close(code.to_varint(), clip(reason).as_bytes());
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.close(CloseCode::Done, "");
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint")
            .field("identity", &self.inner.identity)
            .field("local", &self.local_addr().ok())
            .finish_non_exhaustive()
    }
}
