//! Transfer plan: the partitions that this node takes over, and the source nodes of each.

use std::collections::BTreeSet;

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::directory::{CaughtUp, ServingState, Source};
use atoll_protocol::ids::{DcIndex, Epoch, NodeIndex};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::token::Partition;

use crate::cluster::state::{Cluster, View};
use crate::healing::repair::MerkleTreeId;

/// A partition that this node takes over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Incoming {
    pub(super) partition: Partition,
    /// The epoch in which it became joint, if it is.
    pub(super) joint: Option<Epoch>,
    /// The trees to copy; empty if the move affects no keyspace.
    pub(super) trees: Vec<IncomingTree>,
}

/// A tree that this node takes over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct IncomingTree {
    pub(super) tree: MerkleTreeId,
    pub(super) from: From,
}

/// The source of a tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum From {
    /// The owner that this node replaces.
    Owner(NodeIndex),
    /// The replaced owner is permanently lost.
    Others {
        /// The other owners in all datacenters.
        left: Vec<(NodeIndex, DcIndex)>,
        /// The datacenter of each other owner that is also lost.
        lost: Vec<DcIndex>,
    },
}

/// Trees with the nodes that they were copied from.
pub(super) type Copied = BTreeSet<(MerkleTreeId, NodeIndex)>;

impl IncomingTree {
    /// The nodes to copy it from.
    pub(super) fn nodes(&self) -> Vec<NodeIndex> {
        match &self.from {
            From::Owner(node) => vec![*node],
            From::Others { left, .. } => left.iter().map(|(node, _)| *node).collect(),
        }
    }

    /// Whether this node, which is in `dc`, has copied all recoverable data of the tree.
    pub(super) fn is_copied(&self, dc: DcIndex, copied: &Copied) -> bool {
        let is_copied_from = |node: NodeIndex| copied.contains(&(self.tree, node));
        match &self.from {
            From::Owner(node) => is_copied_from(*node),
            From::Others { left, lost } => {
                // Every write acknowledged by a quorum is on one of these sources.
                let source = |&(node, dc): &(NodeIndex, DcIndex)| Source {
                    dc,
                    standing: ServingState::Serving,
                    is_repaired: is_copied_from(node),
                };
                let sources = left.iter().map(source).chain(lost.iter().copied().map(Source::lost));
                CaughtUp::of(dc, &sources.collect::<Vec<_>>()) != CaughtUp::No
            }
        }
    }
}

/// The partitions that this node takes over in `view`.
pub(super) fn incoming(cluster: &Cluster, view: &View) -> Vec<Incoming> {
    let (own, dc) = (cluster.own(), cluster.own_dc());
    let representatives: Vec<_> = view.representatives().collect();
    let mut incoming = Vec::new();
    for (place, next) in view.topology.moves().filter(|((move_dc, _), _)| *move_dc == dc) {
        if !view.topology.newcomers(place).contains(&own) {
            continue;
        }
        let mut trees = Vec::new();
        for &(group, keyspace) in &representatives {
            let handovers = view.topology.handovers(place, factor_in(view, keyspace, dc));
            let Some(handover) = handovers.iter().find(|handover| handover.to == own) else {
                continue;
            };
            let from = if view.topology.is_lost(handover.from) {
                let replicas = view.replicas(keyspace, place.1);
                let others = replicas.complete().filter(|(node, _)| *node != handover.from);
                let (lost, left): (Vec<_>, _) =
                    others.partition(|(node, _)| view.topology.is_lost(*node));
                From::Others { left, lost: lost.into_iter().map(|(_, dc)| dc).collect() }
            } else {
                From::Owner(handover.from)
            };
            trees.push(IncomingTree {
                tree: MerkleTreeId { sets: group, partition: place.1 },
                from,
            });
        }
        incoming.push(Incoming { partition: place.1, joint: next.joint(), trees });
    }
    incoming
}

/// Whether other nodes are taking partitions over from this one.
pub(super) fn is_handing_over(cluster: &Cluster, view: &View) -> bool {
    let (own, dc) = (cluster.own(), cluster.own_dc());
    let hands_over = |keyspace: &Keyspace| {
        let factor = factor_in(view, keyspace, dc);
        let here = view.topology.moves().filter(|((move_dc, _), _)| *move_dc == dc);
        here.flat_map(|(place, _)| view.topology.handovers(place, factor))
            .any(|handover| handover.from == own)
    };
    !view.topology.is_paused() && view.representatives().any(|(_, keyspace)| hands_over(keyspace))
}

/// The replication factor of `keyspace` in `dc`.
pub(super) fn factor_in(view: &View, keyspace: &Keyspace, dc: DcIndex) -> u8 {
    keyspace
        .pairs(&view.topology)
        .find(|(table_dc, _)| *table_dc == dc)
        .map_or(0, |(_, factor)| factor)
}

/// Groups the trees not yet `copied` by source node. Each group is sorted.
pub(super) fn by_source<'a>(
    trees: impl IntoIterator<Item = &'a IncomingTree>,
    copied: &Copied,
) -> VecMap<NodeIndex, Vec<MerkleTreeId>> {
    let mut by_source = VecMap::<_, Vec<_>>::new();
    for incoming in trees {
        for node in incoming.nodes() {
            if !copied.contains(&(incoming.tree, node)) {
                by_source.entry(node).or_default().push(incoming.tree);
            }
        }
    }
    by_source.values_mut().for_each(|trees| sort::ascending(trees));
    by_source
}

/// Removes from the remote sources in `left` the trees still pending at a source that `is_near`. Copying locally first saves WAN
/// traffic.
pub(super) fn near_first(
    left: &mut VecMap<NodeIndex, Vec<MerkleTreeId>>,
    is_near: impl Fn(NodeIndex) -> bool,
) {
    let near = left.iter().filter(|(from, _)| is_near(**from));
    let near: BTreeSet<MerkleTreeId> = near.flat_map(|(_, trees)| trees).copied().collect();
    for (_, trees) in left.iter_mut().filter(|(from, _)| !is_near(**from)) {
        trees.retain(|tree| !near.contains(tree));
    }
}

/// The trees that `remote` sources are about to send, each under one source that `is_near`. Until a partition is joint, its new owner
/// gets no writes. Those since the nearby copy would otherwise cross the WAN again, and on a busy link the next copy would lack more.
pub(super) fn refreshes<'a>(
    trees: impl IntoIterator<Item = &'a IncomingTree>,
    remote: &BTreeSet<MerkleTreeId>,
    is_near: impl Fn(NodeIndex) -> bool,
) -> VecMap<NodeIndex, Vec<MerkleTreeId>> {
    let mut by_source = VecMap::<_, Vec<_>>::new();
    for incoming in trees.into_iter().filter(|incoming| remote.contains(&incoming.tree)) {
        if let Some(near) = incoming.nodes().into_iter().find(|node| is_near(*node)) {
            by_source.entry(near).or_default().push(incoming.tree);
        }
    }
    by_source.values_mut().for_each(|trees| sort::ascending(trees));
    by_source
}

/// Selects up to `at_once` trees to copy from each source in `left`. No partition is assigned to two live sources, because it is
/// repaired with one node at a time and the second copy would only wait. This matters when replacing a lost owner, whose
/// partitions have several sources.
pub(super) fn next_copies(
    mut left: VecMap<NodeIndex, Vec<MerkleTreeId>>,
    at_once: usize,
    lives: impl Fn(NodeIndex) -> bool,
) -> VecMap<NodeIndex, Vec<MerkleTreeId>> {
    let mut taken = BTreeSet::new();
    for (from, trees) in left.iter_mut() {
        trees.retain(|tree| !taken.contains(&tree.partition));
        trees.truncate(at_once);
        if lives(*from) {
            taken.extend(trees.iter().map(|tree| tree.partition));
        }
    }
    left
}
