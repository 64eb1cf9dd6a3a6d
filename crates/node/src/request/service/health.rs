//! The answers of `/readyz` and `/trafficz`.
//!
//! They describe only this node. If they reflected the whole cluster, losing one datacenter would make every load balancer remove
//! all its nodes.

use std::sync::atomic::Ordering;

use atoll_protocol::directory::ServingState;
use atoll_protocol::report::ConditionKind;

use super::Service;
use crate::cluster::state::Impairment;

impl Service {
    /// Why this node is not a complete, writable replica; empty if it is.
    pub fn obstacles(&self) -> Vec<&'static str> {
        let replica = &self.parts.deps.replica;
        let is_filling = replica.standing() == ServingState::Filling;
        let filling =
            is_filling.then_some("the data directory is being filled from other replicas");
        let is_failing = self.parts.deps.conditions.has(ConditionKind::WritesFail);
        let disk =
            (replica.is_refusing() || is_failing).then_some("the data directory takes no writes");
        self.lifecycle_obstacles().chain(filling).chain(disk).collect()
    }

    /// Why clients should be sent to other nodes; empty if this one can serve them. A full or refilling node can.
    pub fn traffic_obstacles(&self) -> Vec<&'static str> {
        let health = &self.parts.deps.cluster.health;
        let isolated =
            health.has(Impairment::Isolated).then_some("the node is isolated from its peers");
        let is_stalled = health.has(Impairment::DiskHung) && !self.are_all_neighbours_impaired();
        let disk = is_stalled.then_some("the disk is stalled");
        self.lifecycle_obstacles().chain(isolated).chain(disk).collect()
    }

    /// Whether all other responsive nodes of this datacenter are impaired. Disks that stall together are probably overloaded, and
    /// a load balancer then has no better node to choose.
    fn are_all_neighbours_impaired(&self) -> bool {
        let deps = &self.parts.deps;
        let now = deps.env.mono();
        let view = deps.cluster.view();
        let neighbours = view.topology.holders_in(deps.cluster.own_dc());
        let mut heard = neighbours
            .filter(|node| *node != deps.cluster.own() && !deps.peers.is_quiet(*node, now))
            .peekable();
        heard.peek().is_some() && heard.all(|node| deps.peers.is_impaired(node, now))
    }

    fn lifecycle_obstacles(&self) -> impl Iterator<Item = &'static str> {
        let deps = &self.parts.deps;
        let starting = match deps.replica.standing() {
            ServingState::Serving | ServingState::Filling => None,
            ServingState::Undecided => {
                Some("the other nodes have not confirmed the data directory yet")
            }
            ServingState::Unconfirmed => {
                Some("the data directory is new, and no other node has been reached yet")
            }
        };
        let stopping = self.clients.is_draining().then_some("the node is stopping");
        let removed = deps.cluster.is_removed().then_some("the node was removed from the cluster");
        let too_old =
            deps.cluster.is_release_too_old().then_some("the release is too old for the cluster");
        let duplicate = deps
            .cluster
            .is_duplicate
            .load(Ordering::Relaxed)
            .then_some("the node has founded a second cluster");
        [stopping, removed, too_old, duplicate, starting].into_iter().flatten()
    }
}
