//! Runs an endpoint on an injected clock, socket, executor and random number source.
//!
//! The simulator runs the production endpoint on virtual time. Everything that an endpoint normally gets from the machine then
//! comes from an [`Environment`]. `config.rs` and `tls.rs` use [`Sources`], which covers both cases.
//!
//! ```text
//! what                                     machine               environment
//! timers, monotonic time                   tokio                 runtime
//! datagrams                                a kernel socket       socket
//! wall time (certificates, retry tokens)   the system's clock    wall
//! quinn's generator, connection ids        the system            seed
//! keys of stateless resets                 a secret, or the system   seed
//! keys of retry tokens                     the system            seed
//! TLS: key exchange, hello randoms         the system            the system
//! ```
//!
//! Invariants
//! - With an environment no tokio runtime is needed, and none is used if there happens to be one.
//! - TLS randomness affects no message length and no decision, provided that certificates have equal sizes and use Ed25519.
//! - Equal seeds give equal keys: for tests only. An attacker who guesses the seed can reset connections.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_prng::{SplitMix64, mix};
use atoll_protocol::time::WallTime;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{AsyncUdpSocket, ConnectionId, ConnectionIdGenerator, TimeSource};
use quinn_proto::{HashedConnectionIdGenerator, InvalidCid};
use rustls::pki_types::UnixTime;
use rustls::time_provider::{DefaultTimeProvider, TimeProvider};

use crate::crypto;

/// Number of random bytes in a connection id.
const NONCE_BYTES: usize = 3;

/// Length of a connection id: 3 random bytes and a 5-byte signature, as in quinn's own ids.
const CONNECTION_ID_BYTES: usize = 8;

/// Length of the initial destination connection id that a dialer picks: the maximum, as in quinn.
const FIRST_ID_BYTES: usize = 20;

/// A wall clock.
pub type WallClock = Arc<dyn Fn() -> WallTime + Send + Sync>;

/// Simulated replacements for the machine's clocks, socket and randomness.
#[derive(Clone)]
pub struct Environment {
    /// Timers and monotonic time. Tasks are still started by the endpoint's spawner.
    pub runtime: Arc<dyn quinn::Runtime>,
    /// The bound socket.
    pub socket: Arc<dyn AsyncUdpSocket>,
    /// The seed for all of quinn's randomness. Use a different one for each endpoint and each restart.
    pub seed: [u8; 32],
    /// The clock for checking certificate validity.
    pub wall: WallClock,
}

/// The sources of randomness and wall time. Cheap to clone; clones share one sequence of connection IDs.
#[derive(Clone)]
pub(crate) enum Sources {
    Machine,
    Simulated(Arc<SimulatedSources>),
}

/// The randomness and wall clock of a simulated environment.
pub(crate) struct SimulatedSources {
    seed: [u8; 32],
    wall: WallClock,
    /// Generates connection ids.
    ids: SplitMix64,
    /// Signs our connection ids.
    id_key: u64,
}

impl Sources {
    /// Returns the randomness and wall clock of the simulated `environment`, or those of the machine if there is none.
    pub(crate) fn of(environment: Option<&Environment>) -> Self {
        let Some(given) = environment else { return Self::Machine };
        let Environment { seed, wall, .. } = given.clone();
        let [ids, id_key] = ["connection ids", "connection id key"].map(|label| {
            let [a, b, c, d, e, f, g, h, ..] = derive(&seed, label);
            u64::from_le_bytes([a, b, c, d, e, f, g, h])
        });
        Self::Simulated(Arc::new(SimulatedSources {
            seed,
            wall,
            ids: SplitMix64::new(ids),
            id_key,
        }))
    }

    /// quinn's endpoint settings. Outside a simulation, the keys are derived from `secret`.
    pub(crate) fn endpoint_config(
        &self,
        secret: &[u8; 32],
        socket: usize,
    ) -> quinn::EndpointConfig {
        let Self::Simulated(given) = self else {
            return persistent_config(secret, socket);
        };
        let mut config = quinn::EndpointConfig::new(crypto::reset_key(&given.derive("reset key")));
        let given = Arc::clone(given);
        config
            .rng_seed(Some(given.derive("quinn")))
            .cid_generator(move || Box::new(ConnectionIds { given: Arc::clone(&given) }));
        config
    }

    /// Builds quinn's server configuration from the TLS settings in `crypto`.
    pub(crate) fn server_config(&self, crypto: QuicServerConfig) -> quinn::ServerConfig {
        let crypto = Arc::new(crypto);
        let Self::Simulated(given) = self else { return quinn::ServerConfig::with_crypto(crypto) };
        let token_key = crypto::token_key(&given.derive("token key"));
        let mut config = quinn::ServerConfig::new(crypto, token_key);
        config.time_source(Arc::new(SimulatedTime { wall: Arc::clone(&given.wall) }));
        config
    }

    /// Builds quinn's client configuration from the TLS settings in `crypto`.
    pub(crate) fn client_config(&self, crypto: QuicClientConfig) -> quinn::ClientConfig {
        let mut config = quinn::ClientConfig::new(Arc::new(crypto));
        if let Self::Simulated(given) = self {
            let given = Arc::clone(given);
            config.initial_dst_cid_provider(Arc::new(move || given.first_id()));
        }
        config
    }

    /// The clock for checking certificate validity.
    pub(crate) fn time_provider(&self) -> Arc<dyn TimeProvider> {
        match self {
            Self::Machine => Arc::new(DefaultTimeProvider),
            Self::Simulated(given) => Arc::new(SimulatedTime { wall: Arc::clone(&given.wall) }),
        }
    }
}

impl SimulatedSources {
    fn derive(&self, label: &str) -> [u8; 32] {
        derive(&self.seed, label)
    }

    /// Generates the destination connection id that is used until the listener has chosen its own.
    pub(crate) fn first_id(&self) -> ConnectionId {
        let mut bytes = [0; FIRST_ID_BYTES];
        for part in bytes.chunks_mut(size_of::<u64>()) {
            for (to, from) in part.iter_mut().zip(self.ids.bits().to_le_bytes()) {
                *to = from;
            }
        }
        ConnectionId::new(&bytes)
    }

    /// Builds a local connection id: `nonce`, followed by its keyed hash.
    pub(crate) fn own_id(&self, nonce: [u8; NONCE_BYTES]) -> [u8; CONNECTION_ID_BYTES] {
        let [a, b, c] = nonce;
        let drawn = u64::from_le_bytes([a, b, c, 0, 0, 0, 0, 0]);
        let [d, e, f, g, h, ..] = mix(self.id_key ^ mix(drawn)).to_le_bytes();
        [a, b, c, d, e, f, g, h]
    }
}

/// Endpoint settings with keys that survive a restart, so the new process recognizes old connection ids and can send stateless
/// resets.
///
/// Each socket has its own keys. Otherwise a packet replayed to another socket would be answered with the token that ends its
/// connection (RFC 9000, section 21.11). The first socket has the keys of earlier releases.
fn persistent_config(secret: &[u8; 32], socket: usize) -> quinn::EndpointConfig {
    let reset_key = crypto::reset_key(&derive(&socket_secret(secret, socket), "reset key"));
    let mut config = quinn::EndpointConfig::new(reset_key);
    let key = connection_id_key(secret, socket);
    config.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(key)));
    config
}

/// The key with which a socket signs its connection ids.
pub(crate) fn connection_id_key(secret: &[u8; 32], socket: usize) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = derive(&socket_secret(secret, socket), "connection id key");
    u64::from_le_bytes([a, b, c, d, e, f, g, h])
}

fn socket_secret(secret: &[u8; 32], socket: usize) -> [u8; 32] {
    if socket == 0 { *secret } else { derive(secret, &format!("socket {socket}")) }
}

/// Derives a separate key for each `label`.
fn derive(seed: &[u8; 32], label: &str) -> [u8; 32] {
    crypto::digest(&[seed, label.as_bytes()].concat())
}

/// Generates connection ids from the seed. As with quinn's generator, an id from before a restart fails the signature check and
/// is ignored, so a process does not answer packets for its killed predecessor.
struct ConnectionIds {
    given: Arc<SimulatedSources>,
}

impl ConnectionIdGenerator for ConnectionIds {
    fn generate_cid(&mut self) -> ConnectionId {
        let [a, b, c, ..] = self.given.ids.bits().to_le_bytes();
        ConnectionId::new(&self.given.own_id([a, b, c]))
    }

    fn validate(&self, id: &ConnectionId) -> Result<(), InvalidCid> {
        match **id {
            [a, b, c, ..] if self.given.own_id([a, b, c]) == **id => Ok(()),
            _ => Err(InvalidCid),
        }
    }

    fn cid_len(&self) -> usize {
        CONNECTION_ID_BYTES
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// Adapts the simulated wall clock to quinn and rustls.
struct SimulatedTime {
    wall: WallClock,
}

impl SimulatedTime {
    fn since_epoch(&self) -> Duration {
        Duration::from_micros((self.wall)().as_micros())
    }
}

impl TimeSource for SimulatedTime {
    fn now(&self) -> SystemTime {
        UNIX_EPOCH.checked_add(self.since_epoch()).unwrap_or(UNIX_EPOCH)
    }
}

impl TimeProvider for SimulatedTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(self.since_epoch()))
    }
}

impl fmt::Debug for SimulatedTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimulatedTime")
    }
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Environment")
            .field("runtime", &self.runtime)
            .field("socket", &self.socket)
            .finish_non_exhaustive()
    }
}
