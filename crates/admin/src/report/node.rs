//! One node in a cluster report.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_client::Name;
use atoll_client::admin::{Condition, Topology};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::report::{ConditionKind, ReplicaAccess, SummaryAnswer};
use atoll_protocol::wire::methods::ReplicationLink;
use schemars::JsonSchema;
use serde::Serialize;

/// The state of one node.
#[derive(Clone)]
pub struct NodeHealth {
    /// Node name.
    pub name: Name,
    /// Datacenter name.
    pub dc: Name,
    /// Rack name.
    pub rack: Name,
    /// Whether it stores data, or is about to.
    pub holds_data: bool,
    /// Whether it answers.
    pub liveness: Liveness,
    /// For a node that is down, the time since the last contact, if there was one.
    pub silent_for: Option<Duration>,
    /// Its release, if it has answered.
    pub version: Option<String>,
    /// The commit of its build, if known.
    pub commit: Option<String>,
    /// Its connections, if it has reported them.
    pub connections: Option<Connections>,
    /// The conditions that it reports.
    pub conditions: Vec<Condition>,
    /// Its replication to other datacenters, if it has reported that.
    pub replication: Option<Vec<ReplicationLink>>,
    /// For a node that is down, a node that is still connected to it, if the source names connections.
    pub heard_by: Option<Name>,
}

/// Whether a node answers.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Liveness {
    /// It answers.
    Up,
    /// It has not answered in time, but is not marked down yet.
    Silent,
    /// It is unreachable.
    Down,
}

/// The connections of a node to its peers.
#[derive(Clone)]
pub enum Connections {
    /// The peers that it has no connection to.
    Missing(Vec<Name>),
    /// The number of nodes that it reaches in each datacenter, including itself.
    Counts(BTreeMap<Name, usize>),
}

impl NodeHealth {
    /// A member of `topology` that has not answered; `None` if there is no such member.
    pub(super) fn down(topology: &Topology, name: &Name) -> Option<Self> {
        let (index, node) = topology.node_by_name(name)?;
        Some(Self {
            name: name.clone(),
            dc: topology.dc(node.dc)?.name.clone(),
            rack: node.rack.clone(),
            holds_data: topology.holds_data(index),
            liveness: Liveness::Down,
            silent_for: None,
            version: None,
            commit: None,
            connections: None,
            conditions: Vec::new(),
            replication: None,
            heard_by: None,
        })
    }

    /// The state according to a summary; `None` if the node is not a member of `topology`.
    pub fn from_summary(topology: &Topology, name: &Name, answer: &SummaryAnswer) -> Option<Self> {
        let mut node = Self::down(topology, name)?;
        match answer {
            SummaryAnswer::Down(silent_for) => node.silent_for = *silent_for,
            SummaryAnswer::Silent => node.liveness = Liveness::Silent,
            SummaryAnswer::Summary(summary) => {
                let counts =
                    summary.links.iter().map(|link| (link.dc.clone(), link.reachable as usize));
                node.liveness = Liveness::Up;
                node.version = Some(summary.version.clone());
                node.connections = Some(Connections::Counts(counts.collect()));
                node.conditions.clone_from(&summary.conditions);
            }
        }
        Some(node)
    }

    /// The requests that it serves while it is reachable.
    pub(super) fn access(&self) -> ReplicaAccess {
        ReplicaAccess::of(&self.conditions)
    }

    /// Whether it votes while it is a reachable voter. A full disk normally has room for votes.
    pub(super) fn may_vote(&self) -> bool {
        use ConditionKind::{CannotVote, DiskStalled, Filling, Removed};
        ![CannotVote, DiskStalled, Filling, Removed].into_iter().any(|kind| self.reports(kind))
    }

    pub(super) fn reports(&self, kind: ConditionKind) -> bool {
        self.conditions.iter().any(|condition| condition.code == kind.code())
    }

    /// The peers that it has no connection to, if the source names them.
    pub fn disconnected_from(&self) -> &[Name] {
        match &self.connections {
            Some(Connections::Missing(peers)) => peers,
            Some(Connections::Counts(_)) | None => &[],
        }
    }
}

/// The access to the `running` nodes, by their index in `topology`. Other nodes serve nothing.
pub fn access_by_index(
    topology: &Topology,
    running: &[&NodeHealth],
) -> impl Fn(NodeIndex) -> ReplicaAccess + use<> {
    let by_name = BTreeMap::from_iter(running.iter().map(|node| (&node.name, node.access())));
    let all: Vec<_> =
        topology.nodes().iter().map(|node| by_name.get(&node.name).copied()).collect();
    move |node| all.get(usize::from(node.0)).copied().flatten().unwrap_or(ReplicaAccess::None)
}
