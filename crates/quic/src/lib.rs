//! QUIC with mutual TLS: certified identities, lanes of pipelined frames, emulated links.
//!
//! The transport used by both the node and the client SDK. It carries [`atoll_protocol::frame::Frame`]s between two authenticated
//! peers without interpreting them.
//!
//! ```text
//!   Endpoint::bind ──┬── connect ── TLS, expected identity, admitted ──┐
//!                    └── accept ─── caps, TLS, cluster, role ──────────┤
//!                                                                      ▼
//!                            send ─► outbox ─► writer ═══ QUIC ═══ reader ─► recv
//! ```
//!
//! Invariants
//! - There is no plaintext, no optional client certificate, no 0-RTT, no resumption (promise P10).
//! - Every queue is limited in frames and in bytes, and reaching a limit is reported by name (promise P9).
//! - Nothing that a peer sends can panic, or allocate beyond a length that was checked first.
//! - All tasks come from the owner's [`Spawner`] and end by themselves.
//! - With an [`Environment`] an endpoint needs no tokio runtime and reads no clock of the machine.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod endpoint;
mod accept;
mod connect;
mod validity;
mod handshake;
mod connection;
mod lanes;
mod config;
mod clients;
mod emulator;
mod forwarding;
mod udp;
mod steering;
mod transport;
mod congestion;
mod tls;
mod verifier;
mod environment;
mod alpn;
mod credentials;
mod revocation;
mod generation;
mod certified;
mod crypto;
mod runtime;
mod close;
mod config_file;
mod pem;

#[cfg(test)]
mod tests;

pub use accept::{AcceptError, HANDSHAKE_DEADLINE};
pub use alpn::Alpn;
pub use certified::{CertifiedError, identity_of, issuer_of};
pub use clients::ClientLimits;
pub use close::{CloseCode, CloseReason, ClosedBy};
pub use config::{BindError, EndpointConfig, LANES_CLIENT, LANES_NODE, OUTBOX_FRAMES};
pub use config_file::read_config_file;
pub use congestion::Profile;
pub use connect::{CONNECT_DEADLINE, ConnectError, ExpectedPeer};
pub use connection::{Connection, SendError};
pub use credentials::{
    CredentialFile, CredentialParts, CredentialPaths, CredentialPem, Credentials, CredentialsError,
    NODE_CA_FILE, REVOKED_FILE, Stamp, is_private,
};
pub use crypto::{fingerprint, provider as crypto_provider, random_secret};
pub use emulator::{Blocked, LinkCounts, LinkEmulator, LinkRule};
pub use endpoint::{Endpoint, ReloadError};
pub use environment::{Environment, WallClock};
pub use lanes::{OUTBOX_BYTES_MAX, SMALL_FRAME_BYTES};
pub use revocation::{REVOKED_BYTES_MAX, RevocationError, RevocationList, Revoked};
pub use runtime::{BoxFuture, Spawner};
pub use tls::{SERVER_NAME, TlsError};
pub use transport::{
    CHANNELS, DATAGRAM_BUFFER_BYTES, DATAGRAM_BYTES_MAX, IDLE_TIMEOUT, KEEP_ALIVE, LANES_MAX,
    Offload, PathStatistics,
};
pub use validity::{Ended, Look, PeerVerifier};
