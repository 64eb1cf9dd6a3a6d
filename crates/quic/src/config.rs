//! Endpoint configuration, and its translation into sockets and quinn's server and client settings.
//!
//! The node and the SDK fill in the configuration, and `endpoint.rs` binds with it. Every startup failure is a [`BindError`].
//!
//! Invariants
//! - Pending connection attempts are limited in number and in buffered bytes.
//! - Listener and dialer use the same transport settings and equally strict TLS.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use quinn::{AsyncUdpSocket, Runtime};

use crate::alpn::Alpn;
use crate::clients::ClientLimits;
use crate::congestion::Profile;
use crate::credentials::Credentials;
use crate::emulator::LinkEmulator;
use crate::emulator::socket::EmulatedSocket;
use crate::environment::{Environment, Sources};
use crate::revocation::Revocations;
use crate::runtime::{Spawner, SpawnerRuntime};
use crate::tls::{self, TlsError};
use crate::transport::{Offload, TransportOptions, transport_config};
use crate::udp;

/// The number of lanes (one-way streams of frames) that a node opens per connection. Three carry small frames, so that a lost
/// packet stalls only one of them, and one carries large frames. Using 2 to 8 lanes costs no more than using one.
pub const LANES_NODE: u8 = 4;

/// Lanes in each direction of a client connection: one for small frames and one for large. The number is low because a client
/// already has a connection to every node, and a node has thousands of clients.
pub const LANES_CLIENT: u8 = 2;

/// The capacity of each outbox (send queue), in frames. With frames of 1 KiB, a full outbox holds 4 MiB, which one core sends in
/// about 10 ms.
pub const OUTBOX_FRAMES: usize = 4_096;

/// Maximum connection attempts that quinn queues for `accept.rs`.
const INCOMING_MAX: usize = 1_024;
/// Maximum bytes that quinn buffers per pending connection attempt. The first packets of a handshake total less than 16 KiB, even
/// with a long certificate chain.
const INCOMING_BYTES: u64 = 64 * 1_024;
const INCOMING_BYTES_TOTAL: u64 = 8 * 1_024 * 1_024;

/// The configuration of an endpoint.
#[derive(Clone)]
pub struct EndpointConfig {
    /// The address to listen on. With `None`, the endpoint only makes outgoing connections, from any port. A simulated
    /// `environment` supplies a bound socket, so there it matters only whether this is set.
    pub listen: Option<SocketAddr>,
    /// Number of sockets that share a listener's port, each with its own receive task. Systems without packet steering use one.
    pub sockets: u8,
    /// This endpoint's certificate and key, and the trusted CA.
    pub credentials: Credentials,
    /// Protocols that a listener speaks.
    pub alpns: Vec<Alpn>,
    /// The kind of network that connections cross, which selects their congestion controller.
    pub profile: Profile,
    /// Whether to send several datagrams per system call. The environment variable `ATOLL_SEGMENTATION_OFFLOAD=off` overrides
    /// [`Offload::On`], except in a simulated `environment`.
    pub segmentation_offload: Offload,
    /// The number of lanes (one-way streams of frames) that this side opens per connection, 1 to [`crate::LANES_MAX`].
    pub lanes: u8,
    /// The capacity of each outbox (send queue), in frames.
    pub outbox_frames: usize,
    /// Limits on client connections to a listener.
    pub clients: ClientLimits,
    /// The secret from which the keys for stateless resets and connection ids are derived. If it is kept across a restart, peers
    /// learn with their next packet that their connections are gone. Otherwise they wait for [`crate::IDLE_TIMEOUT`].
    pub reset_secret: Option<[u8; 32]>,
    /// Emulated links, for development and tests.
    pub emulator: Option<Arc<LinkEmulator>>,
    /// Starts the endpoint's tasks.
    pub spawner: Spawner,
    /// A simulated clock and network; `None` uses the machine's.
    pub environment: Option<Environment>,
}

/// Why an endpoint cannot be bound.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The port is taken.
    #[error(
        "cannot listen on {addr}: the UDP port is in use; stop the process that has it \
         (`ss -ulpn 'sport = :{}'` names it) or listen elsewhere",
        addr.port()
    )]
    AddressInUse {
        /// The listen address.
        addr: SocketAddr,
    },
    /// The machine has no such address.
    #[error("cannot listen on {addr}: this machine has no such address; `ip addr` lists its own")]
    AddressNotAvailable {
        /// The listen address.
        addr: SocketAddr,
    },
    /// Any other socket error.
    #[error("cannot open a UDP socket{}: {source}", .addr.map(|a| format!(" on {a}")).unwrap_or_default())]
    Socket {
        /// The listen address.
        addr: Option<SocketAddr>,
        /// The operating system's error.
        source: io::Error,
    },
    /// No TLS configuration can be built from the credentials.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// quinn's client configuration for each protocol.
pub(crate) type Dialers = BTreeMap<Alpn, quinn::ClientConfig>;

impl EndpointConfig {
    /// A node's endpoint: listens on `listen`, speaks every protocol.
    pub fn node(listen: SocketAddr, credentials: Credentials, spawner: Spawner) -> Self {
        let client = Self::client(credentials, spawner);
        Self {
            listen: Some(listen),
            alpns: Alpn::ALL.to_vec(),
            lanes: LANES_NODE,
            profile: Profile::ByPeer,
            ..client
        }
    }

    /// An application's endpoint: only dials.
    pub fn client(credentials: Credentials, spawner: Spawner) -> Self {
        Self {
            listen: None,
            sockets: 1,
            credentials,
            alpns: Vec::new(),
            profile: Profile::default(),
            segmentation_offload: Offload::On,
            lanes: LANES_CLIENT,
            outbox_frames: OUTBOX_FRAMES,
            clients: ClientLimits::default(),
            reset_secret: None,
            emulator: None,
            spawner,
            environment: None,
        }
    }

    /// Returns the transport settings. Outside a simulation, `ATOLL_SEGMENTATION_OFFLOAD=off` overrides the configured offload.
    pub(crate) fn transport(&self) -> TransportOptions {
        let is_disabled = self.environment.is_none()
            && std::env::var_os("ATOLL_SEGMENTATION_OFFLOAD")
                .is_some_and(|value| value.eq_ignore_ascii_case("off"));
        let offload = if is_disabled { Offload::Off } else { self.segmentation_offload };
        TransportOptions { profile: self.profile, offload }
    }
}

/// Opens the endpoint's sockets (at least one), in the order in which `steering.rs` numbers them.
pub(crate) fn open_sockets(
    config: &EndpointConfig,
    runtime: &Arc<SpawnerRuntime>,
) -> io::Result<Vec<Arc<dyn AsyncUdpSocket>>> {
    let bound = match (&config.environment, config.listen) {
        (Some(given), _) => return Ok(vec![emulated(Arc::clone(&given.socket), config, runtime)]),
        (None, Some(addr)) => udp::bind_listener(addr, config.sockets)?,
        (None, None) => vec![udp::bind_any()?],
    };
    let open = |socket| Ok(emulated(runtime.wrap_udp_socket(socket)?, config, runtime));
    bound.into_iter().map(open).collect()
}

/// Wraps `plain` in the link emulator, if one is configured.
fn emulated(
    plain: Arc<dyn AsyncUdpSocket>,
    config: &EndpointConfig,
    runtime: &Arc<SpawnerRuntime>,
) -> Arc<dyn AsyncUdpSocket> {
    let segments = match config.transport().offload {
        Offload::On => plain.max_transmit_segments(),
        Offload::Off => 1,
    };
    tracing::debug!(segments, "UDP segmentation offload (1 = off: a packet costs twice as much)");
    let Some(emulator) = &config.emulator else {
        return plain;
    };
    let (emulated, sender) = EmulatedSocket::new(plain, Arc::clone(runtime), Arc::clone(emulator));
    (config.spawner)("quic.emulator", Box::pin(sender));
    Arc::new(emulated)
}

pub(crate) fn server_config(
    credentials: (&Credentials, &Revocations),
    alpns: &[Alpn],
    transport: TransportOptions,
    sources: &Sources,
) -> Result<quinn::ServerConfig, TlsError> {
    let mut config = sources.server_config(tls::server_config(credentials, alpns, sources)?);
    config
        .transport_config(transport_config(transport))
        .migration(true)
        .max_incoming(INCOMING_MAX)
        .incoming_buffer_size(INCOMING_BYTES)
        .incoming_buffer_size_total(INCOMING_BYTES_TOTAL);
    Ok(config)
}

pub(crate) fn dialers(
    credentials: (&Credentials, &Revocations),
    transport: TransportOptions,
    sources: &Sources,
) -> Result<Dialers, TlsError> {
    let dialer = |alpn| {
        let mut config = sources.client_config(tls::client_config(credentials, alpn, sources)?);
        config.transport_config(transport_config(transport));
        Ok((alpn, config))
    };
    Alpn::ALL.into_iter().map(dialer).collect()
}

pub(crate) fn bind_error(addr: Option<SocketAddr>, source: io::Error) -> BindError {
    match (addr, source.kind()) {
        (Some(addr), io::ErrorKind::AddrInUse) => BindError::AddressInUse { addr },
        (Some(addr), io::ErrorKind::AddrNotAvailable) => BindError::AddressNotAvailable { addr },
        (addr, _) => BindError::Socket { addr, source },
    }
}
