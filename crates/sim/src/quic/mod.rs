//! The network of the second tier: real quinn and rustls over simulated UDP.
//!
//! The node's own [`QuicTransport`] on virtual time. Where the first tier carries frames, this one carries datagrams: it
//! finds what the first cannot, in handshakes, retransmission, flow control, idle time-outs and closes.
//!
//! ```text
//!   node ── QuicTransport ── atoll-quic ── quinn ── SimUdp ─┐ sent        ┌─▶ Wire: latency, loss, copies
//!                 tasks, timers: Env (runtime.rs)           └─ UdpNet ◀───┘ arrived
//! ```
//!
//! 1. Give every process a certificate (`certificates.rs`): equal seeds give equal bytes.
//! 2. Bind a node with [`node_transport`], a client with [`client_transport`]; a client's `connect` gives its link.
//! 3. Every datagram goes to the world's [`Wire`], which decides when and how often it arrives.
//! 4. To kill a process, [`UdpNet::unbind`] its address first, then drop its tasks and handles.
//!
//! Invariants
//! - Equal seeds, and equal behaviour of executor and wire, give the same datagrams: time, ends and length. Their
//!   contents differ, because keys are exchanged with the machine's randomness; no code may look at them.
//! - No tokio runtime, no clock of the machine, no socket.
//! - Datagrams go nowhere but through the wire.
//!
//! Lengths are reproducible because Ed25519 signatures and certificates have a fixed size, session tickets are disabled, and
//! quinn gets its randomness from atoll-quic's `Environment`.

mod certificates;
mod runtime;
mod udp;

#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use atoll_node::cluster::net::{QuicTransport, Transport};
use atoll_node::runtime::env::Env;
use atoll_prng::Prng;
use atoll_quic::{BindError, Credentials, Endpoint, EndpointConfig, Environment, Spawner};

use runtime::EnvRuntime;

pub use certificates::{Authority, AuthorityError};
pub use udp::{SimUdp, UdpCounts, UdpNet, Wire};

/// The dependencies of a process's endpoint.
#[derive(Clone)]
pub struct EndpointDeps {
    /// The process's clocks and tasks.
    pub env: Env,
    /// The network.
    pub net: UdpNet,
    /// The process's address. Needed even if it only dials.
    pub address: SocketAddr,
    /// Its certificate.
    pub credentials: Credentials,
    /// Seeds quinn's random numbers. Must differ for every start of every process.
    pub seed: u64,
}

/// A node's transport: it listens, and dials peers.
///
/// # Errors
/// [`BindError::AddressInUse`] if another process instance has bound the address.
pub fn node_transport(deps: &EndpointDeps) -> Result<Arc<dyn Transport>, BindError> {
    let (credentials, spawner) = (deps.credentials.clone(), spawner(&deps.env));
    let endpoint = bind(deps, EndpointConfig::node(deps.address, credentials, spawner))?;
    Ok(Arc::new(QuicTransport::new(endpoint)))
}

/// A client's transport: it only dials, as an application does, over one socket. Dropping it closes its links.
///
/// # Errors
/// [`BindError::AddressInUse`] if another process instance has bound the address.
pub fn client_transport(deps: &EndpointDeps) -> Result<Arc<dyn Transport>, BindError> {
    let (credentials, spawner) = (deps.credentials.clone(), spawner(&deps.env));
    let endpoint = bind(deps, EndpointConfig::client(credentials, spawner))?;
    Ok(Arc::new(QuicTransport::client(endpoint)))
}

fn bind(deps: &EndpointDeps, config: EndpointConfig) -> Result<Endpoint, BindError> {
    let addr = deps.address;
    let socket = deps.net.bind(addr).map_err(|source| match source.kind() {
        io::ErrorKind::AddrInUse => BindError::AddressInUse { addr },
        _ => BindError::Socket { addr: Some(addr), source },
    })?;
    let mut seed = [0; 32];
    Prng::stream(deps.seed, "quic").fill(&mut seed);
    let env = deps.env.clone();
    let environment = Environment {
        runtime: Arc::new(EnvRuntime::new(deps.env.clone())),
        socket,
        seed,
        wall: Arc::new(move || env.wall()),
    };
    Endpoint::bind(EndpointConfig { environment: Some(environment), ..config })
}

fn spawner(env: &Env) -> Spawner {
    let env = env.clone();
    Arc::new(move |name, task| env.spawn(name, task))
}
