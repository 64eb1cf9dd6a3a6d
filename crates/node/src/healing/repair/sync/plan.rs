//! Which trees a sync covers, which node leads each, and what counts as a majority.

use std::collections::BTreeSet;
use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, NodeIndex};

use crate::cluster::state::{Replicas, View};
use crate::healing::repair::MerkleTreeId;
use crate::mutants::{Mutant, seeded_bug};

/// Nodes, each with a *run*: a number that changes when the node restarts or loses records.
pub(super) type Runs = VecMap<NodeIndex, u64>;

/// Nodes that block a sync, with the reasons.
pub(super) type Obstacles = VecMap<NodeIndex, String>;

/// The inputs for syncing one target datacenter: the cluster view and the nodes that were ready at the client's latest poll.
pub(super) struct Plan {
    pub(super) view: Arc<View>,
    pub(super) source: DcIndex,
    pub(super) target: DcIndex,
    pub(super) ready: Runs,
}

/// A tree with its owners.
pub(super) struct PlacedTree {
    pub(super) id: MerkleTreeId,
    pub(super) replicas: Replicas,
}

impl Plan {
    /// The trees with replicas in both datacenters, ordered by placement group.
    pub(super) fn trees(&self) -> impl Iterator<Item = PlacedTree> {
        let view: &View = &self.view;
        let shared = view.representatives().filter(move |(_, keyspace)| {
            [self.source, self.target]
                .iter()
                .all(|dc| keyspace.replicas_in(&view.topology, *dc) > 0)
        });
        shared.flat_map(move |(sets, keyspace)| {
            view.topology.partitions().iter().map(move |partition| PlacedTree {
                id: MerkleTreeId { sets, partition },
                replicas: view.replicas(keyspace, partition),
            })
        })
    }

    /// The number of trees, and the nodes that any of them [awaits](Self::awaited).
    pub(super) fn summary(&self) -> (u64, BTreeSet<NodeIndex>) {
        let (mut trees, mut awaited) = (0, BTreeSet::new());
        for tree in self.trees() {
            trees += 1;
            awaited.extend(self.awaited(&tree));
        }
        (trees, awaited)
    }

    /// The node that leads the sync of `tree`: its first ready owner in the target datacenter. The order rotates with the
    /// partition, which spreads the work.
    pub(super) fn leader(&self, tree: &PlacedTree) -> Option<NodeIndex> {
        let mut owners: Vec<NodeIndex> = tree.complete_in(self.target).collect();
        let first = (tree.id.partition.0 as usize).checked_rem(owners.len())?;
        owners.rotate_left(first);
        owners.into_iter().find(|node| self.ready.contains_key(node))
    }

    /// Whether `nodes` are a majority of the tree's owners in `dc`. A node counts only if it is still ready and has not restarted
    /// or lost records. As in a get, the old and new owner of a moving replica count as one, and only if both are included.
    pub(super) fn is_majority(&self, tree: &PlacedTree, dc: DcIndex, nodes: &Runs) -> bool {
        let has = |node: NodeIndex| {
            nodes.get(&node).is_some_and(|run| self.ready.get(&node) == Some(run))
        };
        let count = tree
            .complete_in(dc)
            .filter(|node| has(*node) && tree.replicas.partner(*node).is_none_or(has))
            .count();
        2 * count > tree.complete_in(dc).count()
            || dc == self.source && count > 0 && seeded_bug(Mutant::SyncAsksOneSource)
    }

    /// The nodes that must become ready, or complete a change of replication factors, before `tree` can be copied.
    pub(super) fn awaited(&self, tree: &PlacedTree) -> Vec<NodeIndex> {
        let lacks_majority = |dc: DcIndex| {
            [self.source, self.target].contains(&dc) && !self.is_majority(tree, dc, &self.ready)
        };
        let owners = tree.replicas.nodes.iter();
        let missing = owners.filter(|(node, dc)| {
            !self.ready.contains_key(node) && (tree.replicas.next.is_some() || lacks_majority(*dc))
        });
        let changing =
            tree.replicas.next.iter().flat_map(|next| next.coming.iter().chain(&next.leaving));
        missing.map(|(node, _)| node).chain(changing).copied().collect()
    }
}

impl PlacedTree {
    fn complete_in(&self, dc: DcIndex) -> impl Iterator<Item = NodeIndex> {
        self.replicas.complete().filter(move |(_, its)| *its == dc).map(|(node, _)| node)
    }
}
