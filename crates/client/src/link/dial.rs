//! Opens links: resolves a host name, dials all its addresses and verifies the peer.
//!
//! Authentication errors are distinct from timeouts, and take precedence if several addresses fail.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use atoll_protocol::dispatch::LinkGates;
use atoll_protocol::ids::{Epoch, Name};
use atoll_quic::{Alpn, CloseCode, Endpoint, ExpectedPeer};

use super::refused::all_refused;
use super::{Link, Renewal};
use crate::error::Error;

/// Makes links. Cheap to clone; the last handle closes all connections.
#[derive(Clone, Debug)]
pub(crate) enum Dialer {
    /// Dials any node.
    Quic(QuicDialer),
    /// Has one link, whose connection the application has supplied.
    Fixed(Arc<Link>),
}

/// Makes QUIC connections.
#[derive(Clone, Debug)]
pub(crate) struct QuicDialer {
    endpoint: Endpoint,
    cluster: Name,
    /// `None` for credentials from memory.
    renewal: Option<Renewal>,
    local: Arc<ArcSwap<LocalAddresses>>,
}

/// The local addresses of the nodes in the client's datacenter. They are tried before the addresses in the topology.
#[derive(Debug, Default)]
pub(crate) struct LocalAddresses {
    /// The epoch that they are from; `None` until they are fetched.
    pub(crate) epoch: Option<Epoch>,
    pub(crate) by_node: BTreeMap<Name, String>,
}

/// The address of a node, and the identity that it must have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    /// `host:port`; `None` when the topology does not say.
    pub(crate) address: Option<String>,
    /// Its datacenter.
    pub(crate) dc: Name,
    /// Its rack.
    pub(crate) rack: Name,
    /// Its name.
    pub(crate) node: Name,
}

impl Dialer {
    /// A link to whichever node of the cluster answers at `address`.
    pub(crate) async fn dial_seed(&self, address: &str) -> Result<Arc<Link>, Error> {
        match self {
            Self::Quic(quic) => quic.dial_seed(address).await,
            Self::Fixed(link) => if_open(link),
        }
    }

    /// A link to exactly the node of `target`.
    pub(crate) async fn dial_node(&self, target: &Target) -> Result<Arc<Link>, Error> {
        match self {
            Self::Quic(quic) => quic.dial_node(target).await,
            Self::Fixed(link) if *link.node() == target.node => if_open(link),
            Self::Fixed(link) => {
                let reason = format!("this client is connected only to {}", link.node());
                Err(Error::unreachable(target.node.as_str(), &reason))
            }
        }
    }

    /// The node that gets all requests, if there is only one link.
    pub(crate) fn fixed_node(&self) -> Option<&Name> {
        match self {
            Self::Quic(_) => None,
            Self::Fixed(link) => Some(link.node()),
        }
    }

    /// The local addresses in use; `None` if this dialer makes no connections.
    pub(crate) fn local_addresses(&self) -> Option<&ArcSwap<LocalAddresses>> {
        match self {
            Self::Quic(quic) => Some(&quic.local),
            Self::Fixed(_) => None,
        }
    }

    /// Closes every connection at once, and makes no more.
    pub(crate) fn close(&self) {
        match self {
            Self::Quic(quic) => quic.endpoint.close(CloseCode::Done, "the client was closed"),
            Self::Fixed(link) => link.connection.close(),
        }
    }
}

fn if_open(link: &Arc<Link>) -> Result<Arc<Link>, Error> {
    if link.is_closed() {
        return Err(Error::unreachable(link.node().as_str(), &link.end_reason()));
    }
    Ok(Arc::clone(link))
}

impl QuicDialer {
    /// Dials from `endpoint` to nodes of `cluster`.
    pub(crate) fn new(endpoint: Endpoint, cluster: Name, renewal: Option<Renewal>) -> Self {
        Self { endpoint, cluster, renewal, local: Arc::default() }
    }

    async fn dial_seed(&self, address: &str) -> Result<Arc<Link>, Error> {
        let expected = ExpectedPeer::AnyNode { cluster: self.cluster.clone() };
        let addresses = resolve(address, address).await?;
        tokio::select! {
            link = self.dial(address, &addresses, &expected) => link,
            () = all_refused(&addresses) => {
                Err(Error::unreachable(address, &"nothing listens there: the node does not run"))
            }
        }
    }

    async fn dial_node(&self, target: &Target) -> Result<Arc<Link>, Error> {
        let Target { address, dc, rack, node } = target;
        let Some(address) = address else {
            return Err(Error::unreachable(node.as_str(), &"the topology has no address for it"));
        };
        let expected = ExpectedPeer::Node {
            cluster: self.cluster.clone(),
            dc: dc.clone(),
            rack: rack.clone(),
            node: node.clone(),
        };
        let mut addresses = Vec::new();
        if let Some(local) = self.local.load_full().by_node.get(node) {
            addresses = resolve(node.as_str(), local).await.unwrap_or_default();
        }
        match resolve(node.as_str(), address).await {
            Err(error) if addresses.is_empty() => return Err(error),
            public => addresses.extend(public.unwrap_or_default()),
        }
        self.dial(node.as_str(), &addresses, &expected).await
    }

    async fn dial(
        &self,
        label: &str,
        addresses: &[SocketAddr],
        expected: &ExpectedPeer,
    ) -> Result<Arc<Link>, Error> {
        if let Some(renewal) = &self.renewal {
            renewal.look(&self.endpoint);
        }
        let dialed = self.endpoint.connect_any(addresses, Alpn::Client, expected).await;
        let connection = dialed.map_err(|errors| {
            let errors = errors.into_iter().map(|error| Error::from_connect(label, error));
            Error::from_dials(errors.collect(), None)
        })?;
        // The transport has compared the identity with the expectation, which is a node.
        Link::start(connection, Some(LinkGates::default()))
            .ok_or_else(|| Error::unreachable(label, &"it is not a node"))
    }
}

/// All addresses of `address`, at least one.
async fn resolve(label: &str, address: &str) -> Result<Vec<SocketAddr>, Error> {
    let resolved = tokio::net::lookup_host(address).await.map_err(|error| {
        Error::unreachable(label, &format!("cannot resolve `{address}`: {error}"))
    })?;
    let addresses: Vec<SocketAddr> = resolved.collect();
    if addresses.is_empty() {
        return Err(Error::unreachable(label, &format!("`{address}` has no address")));
    }
    Ok(addresses)
}
