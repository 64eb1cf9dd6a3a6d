//! An immutable snapshot of the cluster, used for routing.
//!
//! It is built from a node's [`ClusterView`] and published through an `ArcSwap`. Each attempt loads
//! the current one.
//!
//! 1. Merge the view with the previous snapshot: the newer topology and the keyspaces of both.
//! 2. Prepare the tables of the (datacenter, replication factor) pairs in use (`placement.rs`).
//! 3. Reuse the peers and connections of unchanged nodes.
//!
//! Invariants
//! - Within one cluster, the epoch never decreases, and keyspace names are never removed.
//! - `peers[i]` is the node at index `i` of the topology.
//!
//! During rebalancing, a request may reach a former replica, which forwards it at the cost of one
//! hop.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use atoll_protocol::dispatch::Condition;
use atoll_protocol::ids::{DcIndex, Epoch, Name, NodeIndex};
use atoll_protocol::keyspace::{ExpectedKeyspace, Keyspace, KeyspaceMap};
use atoll_protocol::token::Token;
use atoll_protocol::topology::{Node, Topology};
use atoll_protocol::wire::{ClusterClaim, ClusterView};
use parking_lot::Mutex;

use crate::link::{Link, Peer, Target};
use crate::placement::Tables;
use crate::runtime;

/// The connected nodes that share the requests without a local replica.
const NEIGHBOURS_MAX: usize = 16;

/// How long they are used before they are chosen again.
const NEIGHBOURS_LIFETIME: Duration = Duration::from_secs(1);

/// The longest round trip within a datacenter, including some queueing.
const NEARBY_RTT_MAX: Duration = Duration::from_millis(10);

/// The cluster at one moment.
#[derive(Debug)]
pub(crate) struct Snapshot {
    claim: Arc<ClusterClaim>,
    topology: Arc<Topology>,
    keyspaces: KeyspaceMap,
    placement: Tables,
    peers: Vec<Arc<Peer>>,
    by_name: BTreeMap<Name, NodeIndex>,
    own_dc: Option<DcIndex>,
    /// The nodes with data in that datacenter.
    local: Vec<NodeIndex>,
    /// Some of them that are connected, and when that list expires.
    neighbours: Mutex<Option<(Vec<NodeIndex>, Instant)>>,
}

/// The key that a request is about.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key<'a> {
    pub(crate) keyspace: &'a Name,
    pub(crate) key: &'a [u8],
    /// A scan's resume position, which overrides the token of `key`.
    pub(crate) token: Option<Token>,
}

impl Snapshot {
    /// Merges `view` into `previous`, which must be of the same cluster. `own` is the local datacenter.
    ///
    /// Run this on a blocking thread.
    pub(crate) fn new(
        view: ClusterView,
        mut claim: Arc<ClusterClaim>,
        previous: Option<&Self>,
        own: &Name,
    ) -> Self {
        let ClusterView { mut topology, mut keyspaces, .. } = view;
        if let Some(known) = previous {
            let rank = |claim: &ClusterClaim| (claim.id().is_some(), claim.ancestry.epoch);
            if rank(&known.claim) > rank(&claim) {
                claim = Arc::clone(&known.claim);
            }
            let mut earlier = known.keyspaces.clone();
            let is_same_epoch = known.epoch() == topology.epoch();
            if known.topology.epoch() > topology.epoch() {
                topology = known.topology().clone();
                std::mem::swap(&mut keyspaces, &mut earlier);
            }
            // Of one keyspace the later replication factors count. Within an epoch, which of two definitions has a name does not
            // depend on the order. In a later epoch the name may have passed from a dropped keyspace to a new one.
            let is_other = |keyspace: &&Arc<Keyspace>| {
                let named = keyspaces.by_name(&keyspace.name);
                named.is_none_or(|named| is_same_epoch && named.id != keyspace.id)
            };
            let others: Vec<_> = earlier.iter().filter(is_other).cloned().collect();
            keyspaces.merge(&KeyspaceMap::from(others));
        }
        let topology = Arc::new(topology);
        let placement =
            Tables::new(Arc::clone(&topology), &keyspaces, previous.map(|known| &known.placement));
        let nodes = topology.nodes().iter().enumerate();
        let peers =
            nodes.map(|(index, node)| keep_peer(&topology, index, node, previous)).collect();
        let named = |index| Some((topology.node(index)?.name.clone(), index));
        let by_name = topology.node_indices().filter_map(named).collect();
        let own_dc = topology.dc_by_name(own).map(|(index, _)| index);
        let local = own_dc.into_iter().flat_map(|dc| topology.holders_in(dc)).collect();
        let snapshot = Self {
            claim,
            topology,
            keyspaces,
            placement,
            peers,
            by_name,
            own_dc,
            local,
            neighbours: Mutex::default(),
        };
        debug_assert_eq!(snapshot.peers.len(), snapshot.topology.nodes().len());
        snapshot
    }

    /// Identifies the cluster.
    pub(crate) fn claim(&self) -> &Arc<ClusterClaim> {
        &self.claim
    }

    /// Offers `link` to the peer that it leads to, if there is one.
    pub(crate) fn adopt(&self, link: &Arc<Link>) {
        if let Some((_, peer)) = self.peer_by_name(link.node()) {
            peer.adopt(link);
        }
    }

    /// The topology.
    pub(crate) fn topology(&self) -> &Topology {
        &self.topology
    }

    /// The topology's version.
    pub(crate) fn epoch(&self) -> Epoch {
        self.topology.epoch()
    }

    /// The datacenter of this client.
    pub(crate) fn own_dc(&self) -> Option<DcIndex> {
        self.own_dc
    }

    /// The connection state of a node.
    pub(crate) fn peer(&self, node: NodeIndex) -> Option<&Arc<Peer>> {
        self.peers.get(usize::from(node.0))
    }

    /// The peer called `name`.
    pub(crate) fn peer_by_name(&self, name: &Name) -> Option<(NodeIndex, &Arc<Peer>)> {
        let index = *self.by_name.get(name)?;
        Some((index, self.peer(index)?))
    }

    /// The connection states of all nodes, including removed ones.
    pub(crate) fn peers(&self) -> &[Arc<Peer>] {
        &self.peers
    }

    /// The nodes of a small local datacenter, or a random sample of the connected nodes of a large one.
    pub(crate) fn neighbours(&self, now: Instant) -> Vec<NodeIndex> {
        if self.local.len() <= NEIGHBOURS_MAX {
            return self.local.clone();
        }
        let sample = || {
            let condition = |node| self.peer(node).map(|peer| peer.condition(now));
            let mut nodes = self.local.clone();
            nodes.retain(|node| matches!(condition(*node), Some(Condition::Up { .. })));
            runtime::shuffle(&mut nodes);
            nodes.truncate(NEIGHBOURS_MAX);
            (nodes, now + NEIGHBOURS_LIFETIME)
        };
        let mut known = self.neighbours.lock();
        known.take_if(|(nodes, until)| nodes.is_empty() || now >= *until);
        known.get_or_insert_with(sample).0.clone()
    }

    /// Whether this client runs in its datacenter, judged by the round trip to a connected node.
    pub(crate) fn is_nearby(&self, now: Instant) -> bool {
        let mut peers = self.neighbours(now).into_iter().filter_map(|node| self.peer(node));
        peers.any(|peer| matches!(peer.condition(now), Condition::Up { rtt, .. } if rtt <= NEARBY_RTT_MAX))
    }

    /// All nodes that hold data.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeIndex> {
        self.topology.holders()
    }

    /// The keyspace that has `name` in this snapshot. The name may have passed to another one since.
    pub(crate) fn keyspace(&self, name: &Name) -> Option<ExpectedKeyspace> {
        self.keyspaces.by_name(name).map(|keyspace| ExpectedKeyspace::of(keyspace))
    }

    /// Whether a keyspace is known to have a default TTL.
    pub(crate) fn has_default_ttl(&self, keyspace: &Name) -> bool {
        self.keyspaces.by_name(keyspace).is_some_and(|keyspace| keyspace.ttl.is_some())
    }

    /// Whether a keyspace is known to be serial.
    pub(crate) fn is_serial(&self, keyspace: &Name) -> bool {
        self.keyspaces.by_name(keyspace).is_some_and(|keyspace| keyspace.id.is_serial())
    }

    /// The replicas of a key in one datacenter; none if they are not known, or the keyspace has none there.
    pub(crate) fn replicas(&self, key: Key<'_>, dc: DcIndex) -> &[NodeIndex] {
        let Key { keyspace, key, token } = key;
        let Some(keyspace) = self.keyspaces.by_name(keyspace) else { return &[] };
        let token = token.unwrap_or_else(|| Token::of(keyspace.id, key));
        let partition = self.topology.partitions().partition_of(token);
        let replication_factor = keyspace.replicas_in(&self.topology, dc);
        self.placement.replicas(partition, dc, replication_factor)
    }
}

/// The peer that stands for `node`: the old one if nothing about it changed.
fn keep_peer(
    topology: &Topology,
    index: usize,
    node: &Node,
    previous: Option<&Snapshot>,
) -> Arc<Peer> {
    let dc = topology.dc(node.dc).map_or(&node.rack, |dc| &dc.name);
    let target = Target {
        address: node.address.clone(),
        dc: dc.clone(),
        rack: node.rack.clone(),
        node: node.name.clone(),
    };
    // Indices differ between the short and the complete form of a topology.
    let same_index = previous.and_then(|known| known.peers.get(index));
    let same_name = previous.and_then(|known| Some(known.peer_by_name(&node.name)?.1));
    let kept = same_name.into_iter().chain(same_index).find(|peer| *peer.target() == target);
    kept.map_or_else(|| Arc::new(Peer::new(target)), Arc::clone)
}
