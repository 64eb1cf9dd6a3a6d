//! Gathers the replication reports that the web console polls.

use std::collections::BTreeMap;

use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::methods::{GetReplication, ReplicationLink};

use super::Reports;
use crate::cluster::net::OnNode;
use crate::runtime::join::join_all;

impl Reports {
    /// The reports that arrive in time. Nodes that are marked down are not asked, and no node is asked if there is only one
    /// datacenter.
    pub(crate) async fn replication(
        &self,
        deadline: MonoTime,
    ) -> BTreeMap<Name, Vec<ReplicationLink>> {
        let view = self.cluster.view();
        if view.topology.dcs().len() < 2 {
            return BTreeMap::new();
        }
        let nodes = view.topology.node_indices();
        let reports = join_all(nodes.clone().map(|node| self.replication_of(node, deadline))).await;
        nodes
            .zip(reports)
            .filter_map(|(node, report)| view.node_name(node).cloned().zip(report))
            .collect()
    }

    async fn replication_of(
        &self,
        node: NodeIndex,
        deadline: MonoTime,
    ) -> Option<Vec<ReplicationLink>> {
        if node == self.cluster.own() {
            return Some(self.coordinator.replication_links());
        }
        if !self.parts.deps.lives(node) {
            return None;
        }
        self.peers.invoke(node, &OnNode(GetReplication::default()), deadline).await.ok()
    }
}
