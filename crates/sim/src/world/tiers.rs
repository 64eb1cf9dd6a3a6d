//! A common interface to the two network tiers, for listening and dialling.
//!
//! - Messages: [`Net`] carries frames.
//! - Quic: [`Net`] decides about datagrams only; quinn and rustls do the rest.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use atoll_node::cluster::net::{Link, PeerAddress, Protocol, Transport};
use atoll_node::runtime::env::{BoxFuture, Env};
use atoll_prng::Prng;
use atoll_protocol::identity::Identity;
use atoll_protocol::topology::Topology;
use parking_lot::Mutex;

use crate::exec::{Owner, ProcessId};
use crate::net::{Dial, Net};
use crate::plan::Tier;
use crate::quic::{Authority, EndpointDeps, UdpNet, Wire, client_transport, node_transport};

/// The network tier in use.
pub(super) enum Carrier {
    Messages,
    Quic(Box<Quic>),
}

/// The state of the QUIC tier.
pub(super) struct Quic {
    udp: UdpNet,
    authority: Authority,
    seed: u64,
    identities: Identities,
}

/// The identity with which each node's process listened last, including nodes that joined later.
type Identities = Arc<Mutex<BTreeMap<ProcessId, Identity>>>;

/// Adapts `Net` to the simulated UDP layer.
struct NetWire {
    net: Net,
}

/// Connects a client on the message tier.
struct MessageDial {
    net: Net,
    owner: Owner,
    identity: Identity,
}

/// Connects a client on the QUIC tier.
struct QuicDial {
    transport: Arc<dyn Transport>,
    identities: Identities,
}

impl Carrier {
    /// Creates the carrier for `tier`.
    pub(super) fn new(
        tier: Tier,
        seed: u64,
        net: &Net,
        topology: &Topology,
    ) -> Result<Self, String> {
        if tier == Tier::Messages {
            return Ok(Self::Messages);
        }
        let authority =
            Authority::new(seed, topology.cluster().clone()).map_err(|error| error.to_string())?;
        let udp = UdpNet::new(Arc::new(NetWire { net: net.clone() }), seed);
        Ok(Self::Quic(Box::new(Quic { udp, authority, seed, identities: Identities::default() })))
    }

    /// A node's access to the network.
    ///
    /// # Panics
    /// If a certificate cannot be created. That would be a bug, since the simulator chooses the names.
    pub(super) fn listen(
        &self,
        net: &Net,
        (owner, env): (Owner, &Env),
        identity: Identity,
    ) -> Arc<dyn Transport> {
        match self {
            Self::Messages => Arc::new(net.listen(owner, identity)),
            Self::Quic(quic) => {
                quic.identities.lock().insert(owner.process, identity.clone());
                let deps =
                    self.deps((owner, env), &identity).expect("the second tier has endpoints");
                node_transport(&deps).expect("the address of a dead process is free")
            }
        }
    }

    /// Creates a client's dialler.
    pub(super) fn dialler(
        &self,
        net: &Net,
        (owner, env): (Owner, &Env),
        identity: Identity,
    ) -> Option<Arc<dyn Dial>> {
        match self {
            Self::Messages => Some(Arc::new(MessageDial { net: net.clone(), owner, identity })),
            Self::Quic(quic) => {
                let transport = client_transport(&self.deps((owner, env), &identity)?).ok()?;
                Some(Arc::new(QuicDial { transport, identities: quic.identities.clone() }))
            }
        }
    }

    /// Releases the address of a dead process.
    pub(super) fn forget(&self, process: ProcessId) {
        if let (Self::Quic(quic), Some(address)) = (self, address_of(process)) {
            quic.udp.unbind(address);
        }
    }

    fn deps(&self, (owner, env): (Owner, &Env), identity: &Identity) -> Option<EndpointDeps> {
        let Self::Quic(quic) = self else { return None };
        let label = format!("life/{}/{}", owner.process.0, owner.life);
        Some(EndpointDeps {
            env: env.clone(),
            net: quic.udp.clone(),
            address: address_of(owner.process)?,
            credentials: quic.authority.credentials(identity).ok()?,
            seed: Prng::stream(quic.seed, &label).bits(),
        })
    }
}

fn address_of(process: ProcessId) -> Option<SocketAddr> {
    Net::address(process).parse().ok()
}

impl Wire for NetWire {
    fn carry(
        &self,
        from: SocketAddr,
        to: SocketAddr,
        length: usize,
        arrive: Arc<dyn Fn() + Send + Sync>,
    ) {
        let ends = (Net::process_at(&from.to_string()), Net::process_at(&to.to_string()));
        if let (Some(from), Some(to)) = ends {
            self.net.carry((from, to), length, arrive);
        }
    }
}

impl Dial for MessageDial {
    fn dial(&self, to: ProcessId) -> BoxFuture<'static, Option<Arc<dyn Link>>> {
        let link = self.net.dial((self.owner, self.identity.clone()), to, Protocol::Client);
        Box::pin(async move { Some(link.await) })
    }

    /// Without an RTT sample, QUIC retransmits after one second, and doubles that timeout each time. Only two timeouts are
    /// listed, because the connection's idle timeout expires before the third.
    fn retransmission_timeouts(&self) -> &'static [Duration] {
        const { &[Duration::from_secs(1), Duration::from_secs(2)] }
    }
}

impl Dial for QuicDial {
    fn dial(&self, to: ProcessId) -> BoxFuture<'static, Option<Arc<dyn Link>>> {
        let identity = self.identities.lock().get(&to).cloned();
        let transport = self.transport.clone();
        Box::pin(async move {
            let identity = identity?;
            transport.connect(PeerAddress { address: Net::address(to), identity }).await.ok()
        })
    }
}
