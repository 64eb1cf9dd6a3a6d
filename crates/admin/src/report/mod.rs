//! The health of a cluster. `atoll status`, `GET /v1/status` and the console all judge it by [`ClusterReport::problems`].
//!
//! A report is built from one of two sources:
//!
//! - [`Answers`] have the full status of each node, and name every connection. In a large cluster they name only some
//!   that are unexpected, and the replication reports tell whether a whole link is down.
//! - Summaries ([`NodeHealth::from_summary`]) only count connections by datacenter, and are small enough to poll.
//!
//! Invariant: sources supply facts. Only `problems` decides what is a problem, and how severe it is.

mod problems;
mod answers;
mod replication;
mod reachability;
mod node;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_client::admin::Topology;
use atoll_client::{KeyspaceDefinition, Level, Name};
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::report::{
    Availability, ClusterAvailability, ConditionKind, GroupAvailability, IsCut,
};
use atoll_protocol::wire::methods::{NetworkSettings, ResidencyReport, UpgradeStatus};
use schemars::JsonSchema;
use serde::Serialize;

pub use answers::Answers;
pub use node::access_by_index;
pub use node::{Connections, Liveness, NodeHealth};
pub(crate) use problems::{Cause, name_keyspaces};
pub use problems::{ClusterProblem, ProblemGroup, ProblemSeverity};
pub(crate) use reachability::cut_off_nodes;
pub use replication::DcReplication;

/// The state of a cluster as one node sees it.
#[derive(Clone)]
pub struct ClusterReport {
    /// The topology.
    pub topology: Arc<Topology>,
    /// The node that queried the others.
    pub observer: Name,
    /// All nodes.
    pub nodes: Vec<NodeHealth>,
    /// Availability by consistency level and datacenter.
    pub availability: Vec<Availability>,
    /// The share of partitions that each datacenter can use in serial keyspaces.
    pub serial_availability: BTreeMap<Name, f64>,
    /// The nodes that the observer cannot reach, but others can.
    pub cut_off: BTreeSet<Name>,
    /// Link settings. A client's topology lacks them, so `atoll status` fetches them separately.
    pub(crate) network: NetworkSettings,
    /// `None` if the observer's release has no cluster version.
    pub upgrade: Option<UpgradeStatus>,
    /// The residency rules of the keyspaces in use.
    pub residency: Vec<ResidencyReport>,
    /// The keyspaces that problems may name.
    groups: Vec<GroupAvailability>,
}

/// The nodes of one datacenter.
pub struct DcHealth<'a> {
    /// Datacenter name.
    pub name: &'a Name,
    /// Its nodes; there is at least one.
    pub nodes: Vec<&'a NodeHealth>,
    /// How many of them are not marked down.
    pub up: usize,
}

/// The state of the connections from one datacenter to another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LinkState {
    /// No node at the source has reported its connections.
    Unknown,
    /// All running nodes are connected.
    Up,
    /// Some running nodes are not connected.
    Partial,
    /// No nodes are connected.
    Down,
}

impl ClusterReport {
    /// Builds a report. `availability` is a callback so that a node can use the placement that it already has.
    pub fn new(
        topology: Arc<Topology>,
        observer: Name,
        nodes: Vec<NodeHealth>,
        availability: impl FnOnce(IsCut<'_>) -> ClusterAvailability,
    ) -> Self {
        let cut_off = cut_off_nodes(&nodes, &observer);
        let network = NetworkSettings::of(&topology);
        let report = Self {
            residency: Vec::new(),
            topology,
            observer,
            nodes,
            availability: Vec::new(),
            serial_availability: BTreeMap::new(),
            cut_off,
            network,
            upgrade: None,
            groups: Vec::new(),
        };
        let dcs = report.dcs();
        let mut cuts = BTreeSet::new();
        for from in &dcs {
            let unreachable = dcs.iter().filter(|to| from.link_to(to) == LinkState::Down);
            cuts.extend(unreachable.map(|to| (from.name, to.name)));
        }
        let mut availability = availability(&|from, to| cuts.contains(&(from, to)));
        if report.has_keys_in_doubt() {
            availability.serial.values_mut().for_each(|share| *share = 0.0);
        }
        Self {
            availability: availability.levels,
            serial_availability: availability.serial,
            groups: availability.groups,
            ..report
        }
    }

    /// Whether serial keys are refused until an operator acknowledges a loss.
    pub(crate) fn has_keys_in_doubt(&self) -> bool {
        self.nodes.iter().any(|node| node.reports(ConditionKind::KeysInDoubt))
    }

    /// Removes the keyspaces that a caller may not see, except from the conditions of nodes.
    pub fn retain_keyspaces(&mut self, may_see: impl Fn(KeyspaceId) -> bool) {
        for group in &mut self.groups {
            group.keyspaces.retain(|keyspace| may_see(keyspace.id));
        }
        self.residency.retain(|rule| may_see(rule.id));
        self.groups.retain(|group| !group.keyspaces.is_empty());
    }

    /// The residency rules of the keyspaces in use.
    pub fn residency(&self) -> &[ResidencyReport] {
        &self.residency
    }

    /// The keyspaces in which clients in `dc` can use every key at `level`.
    pub fn working_keyspaces(&self, level: Level, dc: &Name) -> Vec<&KeyspaceDefinition> {
        self.keyspaces_where(|group| group.share(level, dc).is_some_and(|share| share >= 1.0))
    }

    /// The keyspaces that have enough replicas for `level`, but in which it fails for some keys from `dc`.
    pub fn failing_keyspaces(&self, level: Level, dc: &Name) -> Vec<&KeyspaceDefinition> {
        self.keyspaces_where(|group| group.share(level, dc).is_some_and(|share| share < 1.0))
    }

    fn keyspaces_where(
        &self,
        matches: impl Fn(&GroupAvailability) -> bool,
    ) -> Vec<&KeyspaceDefinition> {
        let groups = self.groups.iter().filter(|group| matches(group));
        groups.flat_map(|group| &group.keyspaces).map(Arc::as_ref).collect()
    }

    /// The datacenters that have nodes, in topology order.
    pub fn dcs(&self) -> Vec<DcHealth<'_>> {
        let dcs = self.topology.dcs().iter().map(|dc| {
            let nodes: Vec<_> = self.nodes.iter().filter(|node| node.dc == dc.name).collect();
            let up = nodes.iter().filter(|node| node.liveness != Liveness::Down).count();
            DcHealth { name: &dc.name, nodes, up }
        });
        dcs.filter(|dc| !dc.nodes.is_empty()).collect()
    }
}

impl DcHealth<'_> {
    /// Combines the connections of all nodes here to those of `to`.
    pub fn link_to(&self, to: &Self) -> LinkState {
        let targets = BTreeMap::from_iter(
            to.nodes.iter().map(|node| (&node.name, node.connections.is_some())),
        );
        let running = targets.values().filter(|is_running| **is_running).count();
        let sources: Vec<_> =
            self.nodes.iter().filter_map(|node| node.connections.as_ref()).collect();
        let reaches_none = |source: &&Connections| match source {
            Connections::Missing(peers) => {
                peers.iter().filter(|peer| targets.contains_key(peer)).count() == targets.len()
            }
            Connections::Counts(counts) => counts.get(to.name) == Some(&0),
        };
        let misses_some = |source: &&Connections| match source {
            Connections::Missing(peers) => {
                peers.iter().any(|peer| targets.get(peer) == Some(&true))
            }
            Connections::Counts(counts) => {
                counts.get(to.name).is_some_and(|count| *count < running)
            }
        };
        if sources.is_empty() {
            LinkState::Unknown
        } else if sources.iter().all(reaches_none) || self.counts_none_reachable(to) {
            LinkState::Down
        } else if sources.iter().any(misses_some) {
            LinkState::Partial
        } else {
            LinkState::Up
        }
    }

    /// Whether the replication reports of a large cluster say that no node here reaches `to`.
    fn counts_none_reachable(&self, to: &Self) -> bool {
        let links = || self.nodes.iter().filter_map(|node| replication::link_of(node, to.name));
        links()
            .all(|link| link.reachable_nodes == Some(0) || link.unreachable.len() == to.nodes.len())
            && links().any(|link| link.reachable_nodes.is_some())
    }
}
