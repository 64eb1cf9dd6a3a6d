//! The client's view of a topology, and the validation of decoded topologies.
//!
//! Clients compute a key's replicas from this view. It contains only the nodes that hold data, so that clients of every release
//! get the same result. Clients reject empty datacenters, so those get a placeholder node without an address.
//!
//! A file that passed `check.rs` satisfies all invariants. Bytes from a peer or from disk must be validated first; a violation is
//! an error, never a panic.
//!
//! Invariants: those of `mod.rs`, one entry of [`broken_rule`] each.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::member::{Member, Membership};
use super::{CAPACITY_MAX, Dc, Link, Node, Topology};
use crate::collections::sort;
use crate::ids::{DcIndex, Epoch, Name};
use crate::limits::{
    DCS_MAX, NODE_NUMBERS_MAX, NODES_MAX, RATE_LIMITS_MAX, REPLICATION_FACTOR_MAX,
};
use crate::token::Partitions;

const NODE_LIMIT_RULE: &str = "the number of nodes is within its limit";

/// A decoded topology that breaks an invariant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a topology: {rule}")]
pub struct TopologyInvalid {
    /// The invariant.
    pub rule: &'static str,
}

/// The serialized form, which is validated after decoding.
#[derive(Serialize, Deserialize)]
pub(super) struct RawTopology {
    pub(super) cluster: Name,
    pub(super) epoch: Epoch,
    pub(super) partitions: Partitions,
    pub(super) dcs: Vec<Dc>,
    pub(super) nodes: Vec<Node>,
    pub(super) links: Vec<Link>,
}

impl From<Topology> for RawTopology {
    fn from(topology: Topology) -> Self {
        Self::holders_of(&topology)
    }
}

impl Topology {
    /// A copy with only the nodes that hold data. It equals the result of serializing this topology and decoding it again.
    #[doc(hidden)]
    #[must_use]
    pub fn holders_only(&self) -> Self {
        RawTopology::holders_of(self).into_founders()
    }
}

impl RawTopology {
    /// Builds the form that releases since commit `3dc9da8` expect: sorted by name, with a node and a replica in each datacenter,
    /// and no zero capacities. Its indices can differ from those of `topology`.
    fn holders_of(topology: &Topology) -> Self {
        let mut order: Vec<DcIndex> = topology.dc_indices().collect();
        let name_of = |dc: &DcIndex| topology.dc(*dc).map(|dc| dc.name.clone());
        sort::by_key(&mut order, name_of);
        let place = |dc: DcIndex| order.iter().position(|candidate| *candidate == dc);
        let renumbered = |dc| DcIndex(place(dc).and_then(|at| u8::try_from(at).ok()).unwrap_or(0));
        let mut raw = Self::with_nodes(topology, Vec::new());
        raw.dcs = order.iter().filter_map(|dc| topology.dc(*dc).cloned()).collect();
        raw.dcs.iter_mut().for_each(|dc| dc.replication_factor = dc.replication_factor.max(1));
        let holders = topology.holders().filter_map(|index| topology.node(index));
        let holder = |node: &Node| Node {
            dc: renumbered(node.dc),
            capacity: node.capacity.max(1),
            ..node.clone()
        };
        raw.nodes = holders.map(holder).collect();
        for (index, dc) in (0..).map(DcIndex).zip(&raw.dcs) {
            if raw.nodes.iter().all(|node| node.dc != index) {
                raw.nodes.push(Node::standing_for(dc, index));
            }
        }
        sort::by(&mut raw.nodes, |a, b| (a.dc, &a.name).cmp(&(b.dc, &b.name)));
        for link in &mut raw.links {
            let (a, b) = (renumbered(link.between.0), renumbered(link.between.1));
            link.between = (a.min(b), a.max(b));
        }
        sort::by_key(&mut raw.links, |link| link.between);
        raw
    }

    /// Builds a topology in which every node is a founder, without validating it.
    fn into_founders(self) -> Topology {
        let members = vec![Member::default(); self.nodes.len()];
        let mut topology = self.with(Membership { members, ..Membership::default() });
        topology.membership.voters = topology.choose_voters();
        topology
    }
}

impl Node {
    /// A placeholder node for an empty datacenter, which released clients would reject.
    pub(super) fn standing_for(dc: &Dc, index: DcIndex) -> Self {
        let (name, rack) = (dc.name.clone(), dc.name.clone());
        Self { name, dc: index, rack, address: None, capacity: 100 }
    }
}

impl RawTopology {
    /// Copies `topology` with the given list of nodes.
    pub(super) fn with_nodes(topology: &Topology, nodes: Vec<Node>) -> Self {
        let &Topology { epoch, partitions, ref cluster, ref dcs, ref links, .. } = topology;
        Self {
            cluster: cluster.clone(),
            epoch,
            partitions,
            dcs: dcs.clone(),
            nodes,
            links: links.clone(),
        }
    }

    /// Builds a topology without validating it.
    pub(super) fn with(self, membership: Membership) -> Topology {
        let Self { cluster, epoch, partitions, dcs, nodes, links } = self;
        let mut membership = Box::new(membership);
        membership.reindex();
        let (owners, factors, aims) = (Arc::default(), Arc::default(), Arc::default());
        let (scaling, keyspaces) = (Arc::default(), Arc::default());
        Topology {
            cluster,
            epoch,
            partitions,
            dcs,
            nodes,
            links,
            membership,
            owners,
            factors,
            aims,
            scaling,
            keyspaces,
            intents: Arc::default(),
            lost_majorities: Arc::default(),
            doubts: Arc::default(),
            residency: Arc::default(),
            definitions: Arc::default(),
            passwords: Arc::default(),
            databases: Arc::default(),
            settings: Arc::default(),
            network: Arc::default(),
            policy: Arc::default(),
            finalization: None,
            agreed: None,
        }
    }
}

impl TryFrom<RawTopology> for Topology {
    type Error = TopologyInvalid;
    fn try_from(raw: RawTopology) -> Result<Self, TopologyInvalid> {
        if raw.nodes.len() > NODES_MAX {
            return Err(TopologyInvalid { rule: NODE_LIMIT_RULE });
        }
        let topology = raw.into_founders();
        match broken_rule(&topology) {
            None => Ok(topology),
            Some(rule) => Err(TopologyInvalid { rule }),
        }
    }
}

/// The first invariant that does not hold, worded as the rule and not as its violation.
pub(super) fn broken_rule(topology: &Topology) -> Option<&'static str> {
    let Topology { dcs, nodes, links, .. } = topology;
    if nodes.len() > NODE_NUMBERS_MAX {
        return Some(NODE_LIMIT_RULE);
    }
    let is_first = topology.epoch <= Epoch(1);
    let in_range = |dc: &DcIndex| usize::from(dc.0) < dcs.len();
    let legal_dc = |(index, dc): (DcIndex, &Dc)| {
        let nodes = if topology.is_shrinking(index) {
            usize::MAX
        } else {
            topology.candidates(index).len()
        };
        let most = nodes.min(usize::from(REPLICATION_FACTOR_MAX));
        (usize::from(is_first)..=most).contains(&usize::from(dc.replication_factor))
    };
    let legal_link = |link: &Link| link.between.0 < link.between.1 && in_range(&link.between.1);
    let are_unique = |mut names: Vec<&Name>| {
        sort::ascending(&mut names);
        names.is_sorted_by(|a, b| a < b)
    };
    let rules = [
        (dcs.len() <= DCS_MAX, "the number of datacenters is within its limit"),
        (topology.present().count() <= NODES_MAX, NODE_LIMIT_RULE),
        (
            !is_first || dcs.is_sorted_by(|a, b| a.name < b.name),
            "datacenters are sorted by name in epoch 1",
        ),
        (
            !is_first || nodes.is_sorted_by(|a, b| (a.dc, &a.name) < (b.dc, &b.name)),
            "nodes are sorted by datacenter and name in epoch 1",
        ),
        (are_unique(dcs.iter().map(|dc| &dc.name).collect()), "datacenter names are unique"),
        (
            topology.membership.members.len() == nodes.len(),
            "there is one entry about the membership of each node",
        ),
        (
            are_unique(topology.present().map(|(_, node)| &node.name).collect()),
            "node names are unique",
        ),
        (
            topology.voters().iter().all(|&voter| topology.has(voter)),
            "voters belong to the cluster",
        ),
        (nodes.iter().all(|node| in_range(&node.dc)), "nodes are in known datacenters"),
        (topology.has_legal_owners(), "owners are nodes of their datacenter"),
        (topology.has_legal_factors(), "replication factors of keyspaces are within bounds"),
        (nodes.iter().all(|node| node.capacity <= CAPACITY_MAX), "capacities are in range"),
        (topology.has_legal_tables(), "agreed placement tables are within bounds"),
        (topology.has_legal_intents(), "departing nodes and datacenters exist"),
        (topology.has_legal_passwords(), "the number of passwords is within its limits"),
        (topology.rate_limits().len() <= RATE_LIMITS_MAX, "rate limits are within bounds"),
        (topology.has_legal_keyspaces(), "changes of keyspaces are within bounds"),
        (topology.scaling().is_legal(), "scaling has rules, and servers with numbers that ascend"),
        (
            topology.dc_indices().zip(dcs).all(legal_dc),
            "replication factors are at most the nodes of the datacenter, and at least 1 in epoch 1",
        ),
        (topology.has_legal_link_settings(), "link settings are sorted and within bounds"),
        (topology.has_legal_local_addresses(), "local addresses are host:port of present nodes"),
        (links.iter().all(legal_link), "links join two datacenters"),
        (links.is_sorted_by(|a, b| a.between < b.between), "links are sorted"),
    ];
    rules.iter().find(|(holds, _)| !holds).map(|(_, rule)| *rule)
}
