//! The replicas of a key, and how they count toward quorums during ownership changes.

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Membership;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::Handover;
use smallvec::SmallVec;

use super::View;

/// One value for each replica of a key. Three datacenters with three replicas need no allocation.
pub type PerReplica<T> = SmallVec<T, 9>;

/// The replicas of a key.
#[derive(Clone, Debug)]
pub struct Replicas {
    /// Replicas per datacenter, by `DcIndex`.
    pub counts: SmallVec<u8, 8>,
    /// The nodes with their datacenters, in preference order within each datacenter. Both nodes of each handover are among them.
    pub nodes: PerReplica<(NodeIndex, DcIndex)>,
    /// The pairs of old and new owner during a move. Each pair counts as one replica.
    pub handovers: Vec<Handover>,
    /// The new replica set during a replication factor change. A consistency level must be met in both the current set (`counts`)
    /// and this one.
    pub next: Option<Box<NextReplicas>>,
}

/// A key's new replica set, during the joint phase of a replication factor change.
#[derive(Clone, Debug)]
pub struct NextReplicas {
    /// The number of replicas per datacenter, by `DcIndex`.
    pub counts: Vec<u8>,
    /// The size of the union of the current and new sets, per datacenter.
    pub all: Vec<u8>,
    /// Nodes that are only in the new set. They may lack records.
    pub coming: Vec<NodeIndex>,
    /// Nodes that are only in the current set.
    pub leaving: Vec<NodeIndex>,
}

impl Replicas {
    /// If the partition is moving from or to `node`, returns the node at the other end of that move.
    pub fn partner(&self, node: NodeIndex) -> Option<NodeIndex> {
        self.handovers.iter().find_map(|&Handover { from, to }| match node {
            _ if node == from => Some(to),
            _ if node == to => Some(from),
            _ => None,
        })
    }

    /// The replica sets that `node` belongs to during a factor change.
    pub fn membership(&self, node: NodeIndex) -> Membership {
        match &self.next {
            Some(next) if next.coming.contains(&node) => Membership::Joining,
            Some(next) if next.leaving.contains(&node) => Membership::Leaving,
            _ => Membership::Staying,
        }
    }

    /// Whether `node` is a replica with all records. An incoming owner may lack some.
    pub fn is_complete(&self, node: NodeIndex) -> bool {
        self.nodes.iter().any(|(replica, _)| *replica == node)
            && self.handovers.iter().all(|handover| handover.to != node)
            && self.membership(node) != Membership::Joining
    }

    /// Whether `node` is a replica that is not joining, leaving or part of a handover.
    pub fn is_settled(&self, node: NodeIndex) -> bool {
        self.partner(node).is_none()
            && self.is_complete(node)
            && self.membership(node) != Membership::Leaving
    }

    /// The holders for local reads: the first replica in each datacenter. There are none while the replicas change.
    pub fn holders(&self) -> impl Iterator<Item = (NodeIndex, DcIndex)> {
        let is_stable = self.handovers.is_empty() && self.next.is_none();
        let by_dc = self.nodes.chunk_by(|one, other| one.1 == other.1);
        by_dc.filter_map(move |in_dc| in_dc.first().copied().filter(|_| is_stable))
    }

    /// The replicas that have all records.
    pub fn complete(&self) -> impl Iterator<Item = (NodeIndex, DcIndex)> {
        self.nodes.iter().copied().filter(|(node, _)| self.is_complete(*node))
    }
}

impl View {
    /// The replicas of `partition` in `keyspace`.
    pub fn replicas(&self, keyspace: &Keyspace, partition: Partition) -> Replicas {
        let mut counts: SmallVec<_, _> =
            std::iter::repeat_n(0, self.topology.dcs().len()).collect();
        let (mut nodes, mut handovers) = (PerReplica::new(), Vec::new());
        for &(dc, factor) in &*self.tables_of(keyspace) {
            let row = self.placement.replicas(partition, dc, factor).unwrap_or(&[]);
            if let Some(count) = counts.get_mut(usize::from(dc.0)) {
                *count = u8::try_from(row.len()).unwrap_or(u8::MAX);
            }
            nodes.extend(row.iter().map(|&node| (node, dc)));
            let joint = self.topology.joint_handovers((dc, partition), factor);
            nodes.extend(joint.iter().map(|handover| (handover.to, dc)));
            handovers.extend(joint);
        }
        let mut replicas = Replicas { counts, nodes, handovers, next: None };
        let next = self.topology.next_factors(keyspace.id).filter(|next| next.joint.is_some());
        if next.is_some() {
            self.add_next(keyspace, partition, &mut replicas);
        }
        replicas
    }

    /// The replicas of `partition` after the pending replication factor change of `keyspace`, if any.
    pub fn next_replicas(
        &self,
        keyspace: &Keyspace,
        partition: Partition,
    ) -> impl Iterator<Item = (NodeIndex, DcIndex)> {
        keyspace.next_pairs(&self.topology).flat_map(move |(dc, factor)| {
            let row = self.placement.replicas(partition, dc, factor).unwrap_or(&[]);
            row.iter().map(move |node| (*node, dc))
        })
    }

    /// Adds to `replicas` the nodes that will store `partition` after the pending replication factor change.
    fn add_next(&self, keyspace: &Keyspace, partition: Partition, replicas: &mut Replicas) {
        assert!(replicas.handovers.is_empty(), "two sets of replicas count at most");
        let next: Vec<_> = self.next_replicas(keyspace, partition).collect();
        let present = &replicas.nodes;
        let coming: Vec<_> = next.iter().copied().filter(|node| !present.contains(node)).collect();
        let leaving = present.iter().filter(|node| !next.contains(node));
        let leaving = leaving.map(|(node, _)| *node).collect();
        let count = |counts: &mut Vec<u8>, nodes: &[(NodeIndex, DcIndex)]| {
            for (_, dc) in nodes {
                counts.get_mut(usize::from(dc.0)).into_iter().for_each(|count| *count += 1);
            }
        };
        let (mut counts, mut all) = (vec![0; replicas.counts.len()], replicas.counts.to_vec());
        count(&mut counts, &next);
        count(&mut all, &coming);
        replicas.nodes.extend_from_slice_copy(&coming);
        let coming = coming.into_iter().map(|(node, _)| node).collect();
        replicas.next = Some(Box::new(NextReplicas { counts, all, coming, leaving }));
    }
}
