//! Closes connections whose peer certificate would no longer pass a handshake.
//!
//! QUIC verifies a certificate only when the connection is opened. The endpoint's owner therefore periodically calls
//! [`Endpoint::close_invalid`](crate::Endpoint::close_invalid), which rechecks the connections registered here.
//!
//! Invariant: the registry holds one weak pointer per connection. Dead pointers are pruned as new connections are added.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use atoll_protocol::identity::Identity;
use atoll_protocol::time::WallTime;
use parking_lot::{Mutex, RwLock};
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;

use crate::alpn::Alpn;
use crate::certified::issuer_of;
use crate::close::CloseCode;
use crate::connection::{Connection, Handle};

/// Minimum registry size at which dropped connections are pruned.
const PRUNE_AT_MIN: usize = 64;

/// Verifies the certificates of connecting peers against the trusted roots and the revocation lists.
pub type PeerVerifier = Arc<dyn ClientCertVerifier>;

/// A connection that was closed because of its peer's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ended {
    /// The peer's identity.
    pub identity: Identity,
    /// The close reason sent to the peer.
    pub reason: String,
}

/// How thoroughly to recheck certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Look {
    /// Check only the expiry time. Cheap.
    Ends,
    /// Repeat the full verification, after roots or revocation lists have changed. Costs one or two signature checks per
    /// connection.
    All,
}

/// The registry of an endpoint's connections, with the verifier for their peers.
pub(crate) struct Open {
    verifier: RwLock<Arc<dyn ClientCertVerifier>>,
    connections: Mutex<Connections>,
}

struct Connections {
    all: Vec<Weak<Handle>>,
    /// The length of `all` at which dropped connections are next pruned.
    prune_at: usize,
}

impl Open {
    pub(crate) fn new(verifier: Arc<dyn ClientCertVerifier>) -> Self {
        let connections = Mutex::new(Connections { all: Vec::new(), prune_at: PRUNE_AT_MIN });
        Self { verifier: RwLock::new(verifier), connections }
    }

    /// Replaces the verifier.
    pub(crate) fn verify_with(&self, verifier: Arc<dyn ClientCertVerifier>) {
        *self.verifier.write() = verifier;
    }

    pub(crate) fn verifier(&self) -> PeerVerifier {
        self.verifier.read().clone()
    }

    /// Registers a connection.
    pub(crate) fn watch(&self, connection: &Connection) {
        let mut connections = self.connections.lock();
        if connections.all.len() >= connections.prune_at {
            connections.all.retain(|known| known.strong_count() > 0);
            connections.prune_at = (connections.all.len() * 2).max(PRUNE_AT_MIN);
        }
        connections.all.push(Arc::downgrade(&connection.handle));
    }

    /// The connected clients whose certificates expire before `end`, each with its earliest expiry time.
    pub(crate) fn clients_until(&self, end: WallTime) -> BTreeMap<Identity, WallTime> {
        let mut earliest: BTreeMap<Identity, WallTime> = BTreeMap::new();
        for open in self.clients().filter(|open| open.not_after() < end) {
            let first: &mut WallTime = earliest.entry(open.identity().clone()).or_insert(end);
            *first = open.not_after().min(*first);
        }
        earliest
    }

    pub(crate) fn clients_by_issuer(&self) -> BTreeMap<String, BTreeSet<Identity>> {
        let mut clients: BTreeMap<String, BTreeSet<Identity>> = BTreeMap::new();
        for open in self.clients() {
            if let Some(issuer) = issuer_of(&open.peer_chain()) {
                clients.entry(issuer).or_default().insert(open.identity().clone());
            }
        }
        clients
    }

    fn clients(&self) -> impl Iterator<Item = Connection> {
        let known: Vec<Weak<Handle>> = self.connections.lock().all.clone();
        known
            .into_iter()
            .filter_map(|handle| Some(Connection { handle: handle.upgrade()? }))
            .filter(|open| open.alpn() == Alpn::Client && !open.is_closed())
    }

    /// Closes the connections whose peers would be refused at `now`.
    pub(crate) fn close_invalid(&self, now: WallTime, look: Look) -> Vec<Ended> {
        let known: Vec<Weak<Handle>> = self.connections.lock().all.clone();
        let verifier = Arc::clone(&*self.verifier.read());
        let mut ended = Vec::new();
        for handle in known.iter().filter_map(Weak::upgrade) {
            let connection = Connection { handle };
            if connection.is_closed() {
                continue;
            }
            let problem = match look {
                _ if connection.not_after() < now => Some("it has expired".to_owned()),
                Look::Ends => None,
                Look::All => refusal(&connection, &*verifier, now),
            };
            if let Some(problem) = problem {
                let reason = format!("the certificate is not valid any more: {problem}");
                connection.close(CloseCode::Credentials, &reason);
                ended.push(Ended { identity: connection.identity().clone(), reason });
            }
        }
        ended
    }
}

/// Verifies the peer's chain as a handshake would, and returns the error message if it fails.
fn refusal(
    connection: &Connection,
    verifier: &dyn ClientCertVerifier,
    now: WallTime,
) -> Option<String> {
    let chain = connection.peer_chain();
    let (leaf, intermediates) = chain.split_first()?;
    let now = UnixTime::since_unix_epoch(Duration::from_micros(now.as_micros()));
    let verified = verifier.verify_client_cert(leaf, intermediates, now);
    verified.err().map(|problem| problem.to_string())
}
