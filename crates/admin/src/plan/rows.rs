//! Which nodes hold each partition before and after changes, and who copies from whom.

use std::collections::BTreeSet;

use atoll_client::KeyspaceDefinition;
use atoll_client::admin::{ClusterView, Topology};
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{Factors, Placement};

/// The replicas of a partition in one datacenter.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) dc: DcIndex,
    pub(super) before: Vec<NodeIndex>,
    pub(super) after: Vec<NodeIndex>,
    /// From whom each new replica copies.
    pub(super) copies: Vec<(NodeIndex, NodeIndex)>,
}

/// Visits the rows of all partitions and keyspaces; those of keyspaces with equal replicas are the same, and counted once.
pub(super) fn visit_rows(
    topology: &Topology,
    next: &Topology,
    view: &ClusterView,
    mut visit: impl FnMut(Row),
) {
    let mut groups = BTreeSet::<(Factors, Factors)>::new();
    for keyspace in view.keyspaces.iter() {
        let before: Factors = keyspace.pairs(topology).collect();
        groups.insert((before, target_factors(keyspace, next)));
    }
    let pairs = |factors: &Factors| factors.clone().into_iter().collect::<Vec<_>>();
    let now = Placement::compute(topology, groups.iter().flat_map(|(before, _)| pairs(before)));
    let then = Placement::compute(next, groups.iter().flat_map(|(_, after)| pairs(after)));
    for (before, after) in &groups {
        for partition in topology.partitions().iter() {
            let old = |dc| present(&now, partition, (dc, before));
            let far: Vec<NodeIndex> = before.keys().flat_map(|dc| old(*dc)).collect();
            for dc in next.dc_indices() {
                let mut after_row = present(&then, partition, (dc, after));
                let factor = after.get(&dc).copied().unwrap_or(0);
                let handovers = next.handovers((dc, partition), factor);
                for node in &mut after_row {
                    let follower = handovers.iter().find(|handover| handover.from == *node);
                    *node = follower.map_or(*node, |handover| handover.to);
                }
                let before_row = old(dc);
                let near = if before_row.is_empty() { &far } else { &before_row };
                // Where there is no replica yet, one node copies from afar, and the others from that one.
                let first = after_row.get(partition.0 as usize % after_row.len().max(1)).copied();
                let first = first.filter(|_| before_row.is_empty());
                let source = |node: NodeIndex| {
                    if let Some(first) = first.filter(|first| *first != node) {
                        return Some((first, node));
                    }
                    let replaced = handovers
                        .iter()
                        .find(|handover| handover.to == node)
                        .map(|handover| handover.from);
                    let spread = near.get(partition.0 as usize % near.len().max(1)).copied();
                    Some((
                        replaced.filter(|previous| before_row.contains(previous)).or(spread)?,
                        node,
                    ))
                };
                let new = after_row.iter().filter(|node| !before_row.contains(node));
                let copies = new.filter_map(|node| source(*node)).collect();
                visit(Row { dc, before: before_row, after: after_row, copies });
            }
        }
    }
}

/// The replication factors of `keyspace` once any change in progress is complete.
pub(crate) fn target_factors(keyspace: &KeyspaceDefinition, topology: &Topology) -> Factors {
    let pending: Factors = keyspace.next_pairs(topology).collect();
    if pending.is_empty() { keyspace.pairs(topology).collect() } else { pending }
}

fn present(
    placement: &Placement,
    partition: Partition,
    (dc, factors): (DcIndex, &Factors),
) -> Vec<NodeIndex> {
    let factor = factors.get(&dc).copied().unwrap_or(0);
    placement.replicas(partition, dc, factor).map_or_else(Vec::new, <[NodeIndex]>::to_vec)
}

/// Lowers `worst` to the numbers of nodes and racks that can be lost while `row` keeps a majority.
pub(super) fn include_row(worst: &mut Option<Survives>, topology: &Topology, row: &[NodeIndex]) {
    let Some(others) = row.len().checked_sub(1) else { return };
    let spare = others / 2;
    let mut racks: Vec<_> =
        row.iter().filter_map(|node| Some(&topology.node(*node)?.rack)).collect();
    racks.sort_unstable();
    let mut sizes: Vec<_> = racks.chunk_by(|one, next| one == next).map(<[_]>::len).collect();
    sizes.sort_unstable();
    let mut lost = 0;
    let racks = sizes.into_iter().rev().take_while(|count| {
        lost += count;
        lost <= spare
    });
    let racks = racks.count();
    let known = worst.unwrap_or(Survives { nodes: spare, racks });
    *worst = Some(Survives { nodes: known.nodes.min(spare), racks: known.racks.min(racks) });
}

/// What `LOCAL_QUORUM` survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, schemars::JsonSchema)]
pub(super) struct Survives {
    pub(super) nodes: usize,
    pub(super) racks: usize,
}
