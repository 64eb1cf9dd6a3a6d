//! Copy plan for a replication factor change: the partitions of a keyspace that this node will hold, and their source replicas.

use atoll_protocol::ids::{DcIndex, KeyspaceId, NodeIndex};
use atoll_protocol::token::Partition;

use crate::cluster::state::{Cluster, View};
use crate::healing::repair::MerkleTreeId;

/// A partition that this node will hold for a keyspace, and its current replicas. This node may already be one of them.
pub(in crate::control::rebalance) struct Share {
    pub(super) tree: MerkleTreeId,
    /// The current replicas, excluding this node and lost nodes.
    pub(super) others: Vec<(NodeIndex, DcIndex)>,
    pub(super) role: Role,
    /// The node that copies the partition over the WAN, if this datacenter has no replica yet.
    pub(super) first: Option<NodeIndex>,
}

impl Share {
    /// The replica to copy from: one in datacenter `own`, if there is any. Partitions are spread over them.
    pub(super) fn source(&self, own: DcIndex) -> Option<NodeIndex> {
        let (near, far): (Vec<_>, Vec<_>) = self.others.iter().partition(|(_, dc)| *dc == own);
        let among = if near.is_empty() { far } else { near };
        among.get(self.tree.partition.0 as usize % among.len().max(1)).map(|(node, _)| *node)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// This node is not yet a replica of the partition.
    Newcomer,
    /// This node is already a replica.
    Replica,
}

/// The partitions that this node will hold for `keyspace`; `None` if it does not know the keyspace yet.
pub(in crate::control::rebalance) fn shares(
    cluster: &Cluster,
    view: &View,
    keyspace: KeyspaceId,
) -> Option<Vec<Share>> {
    let (own, dc) = (cluster.own(), cluster.own_dc());
    let definition = view.keyspaces.by_id(keyspace)?;
    let share = |partition: Partition| {
        let next =
            view.next_replicas(definition, partition).filter(|(_, replica_dc)| *replica_dc == dc);
        let next: Vec<NodeIndex> = next.map(|(node, _)| node).collect();
        if !next.contains(&own) {
            return None;
        }
        let replicas = view.replicas(definition, partition);
        let is_replica = replicas.is_complete(own);
        let others = replicas.complete();
        let others: Vec<_> =
            others.filter(|(other, _)| *other != own && !view.topology.is_lost(*other)).collect();
        let tree = MerkleTreeId { sets: view.replica_sets(definition), partition };
        let role = if is_replica { Role::Replica } else { Role::Newcomer };
        let is_new_here = !is_replica && others.iter().all(|(_, replica_dc)| *replica_dc != dc);
        let first = next.get(partition.0 as usize % next.len()).filter(|_| is_new_here).copied();
        Some(Share { tree, others, role, first })
    };
    Some(view.topology.partitions().iter().filter_map(share).collect())
}
