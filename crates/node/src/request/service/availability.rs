//! The cluster as this node sees it: which nodes are up, and which consistency levels are available.

use std::time::Duration;

use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::report::{Availability, ClusterAvailability, IsCut, ReplicaAccess};
use atoll_protocol::wire::Condition;

use super::Service;

/// The cluster as one node sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct Overview {
    /// The cluster's name.
    pub cluster: Name,
    /// The observing node.
    pub node: Name,
    /// The reasons why it is not ready; empty if it is.
    pub obstacles: Vec<&'static str>,
    /// The availability by level. Each level lists the datacenters in the same order.
    pub availability: Vec<Availability>,
    /// All nodes.
    pub nodes: Vec<NodeOverview>,
    /// The conditions raised on the observing node.
    pub conditions: Vec<Condition>,
}

/// One node, as another one sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeOverview {
    /// Its name.
    pub name: Name,
    /// Its datacenter.
    pub dc: Name,
    /// Its rack.
    pub rack: Name,
    /// Whether it is reachable.
    pub is_up: bool,
    /// The round trip to it, while connected.
    pub round_trip: Option<Duration>,
}

impl Service {
    /// The cluster as this node sees it.
    pub fn overview(&self) -> Overview {
        let deps = &self.parts.deps;
        let view = deps.cluster.view();
        let nodes = view.topology.node_indices().filter_map(|index| {
            let node = view.topology.node(index)?;
            Some(NodeOverview {
                name: node.name.clone(),
                dc: view.dc_name(node.dc)?.clone(),
                rack: node.rack.clone(),
                is_up: self.parts.deps.lives(index),
                round_trip: deps.peers.state(index).rtt,
            })
        });
        Overview {
            cluster: view.topology.cluster().clone(),
            node: self.parts.facts.node.clone(),
            obstacles: self.obstacles(),
            availability: self.availability(&|node| self.known_access(node), &|_, _| false).levels,
            nodes: nodes.collect(),
            conditions: deps.conditions.list(),
        }
    }

    /// Computes the overview on a blocking thread, because it visits every partition.
    pub(crate) async fn compute_overview(&self) -> Overview {
        let service = self.clone();
        self.parts.deps.env.blocking(move || service.overview()).await
    }

    /// What this node knows of a running `node` without asking it. Peers announce a refill, but not a full disk.
    fn known_access(&self, node: NodeIndex) -> ReplicaAccess {
        if node == self.parts.deps.cluster.own() {
            ReplicaAccess::of(&self.parts.deps.conditions.list())
        } else if self.parts.directory.is_peer_filling(node) {
            ReplicaAccess::Write
        } else {
            ReplicaAccess::ReadWrite
        }
    }

    /// The availability of the cluster as this node sees it, given the `access` to the nodes that are up.
    pub(crate) fn availability(
        &self,
        access: &dyn Fn(NodeIndex) -> ReplicaAccess,
        is_cut: IsCut<'_>,
    ) -> ClusterAvailability {
        let deps = &self.parts.deps;
        let access = |node| if deps.lives(node) { access(node) } else { ReplicaAccess::None };
        deps.cluster.view().availability(&access, is_cut)
    }
}
