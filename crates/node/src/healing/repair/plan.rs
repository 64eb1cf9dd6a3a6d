//! Which nodes compare which trees.
//!
//! 1. Within a datacenter, every pair of replicas compares a partition.
//! 2. Between two datacenters, only the first live replica of each does.
//! 3. In each pair, the node with the lower index initiates for even partitions, and the other for odd ones.
//!
//! Two nodes may see liveness differently; then a partition is compared twice, or by another pair, or a cycle later.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::token::Partition;

use super::owned::{MerkleTreeId, OwnedTrees, Owners};
use crate::cluster::state::View;

/// The trees that `own` compares with `peer` on its own initiative.
pub(super) fn trees(
    owned: &OwnedTrees,
    own: NodeIndex,
    peer: NodeIndex,
    is_alive: impl Fn(NodeIndex) -> bool,
) -> Vec<MerkleTreeId> {
    let compared = owned.shared_with(peer).filter(|(tree, owners)| {
        let asks = if tree.partition.0 % 2 == 0 { own < peer } else { own > peer };
        asks && are_paired(owners, own, peer, &is_alive)
    });
    compared.map(|(tree, _)| *tree).collect()
}

/// The trees that this node and `peer` both keep, also those that other nodes compare.
pub(super) fn shared(owned: &OwnedTrees, peer: NodeIndex) -> Vec<MerkleTreeId> {
    owned.shared_with(peer).map(|(tree, _)| *tree).collect()
}

/// The partitions of `trees` that both `nodes` still own; owners can change while a comparison is queued. All trees must be in
/// one placement group.
pub(super) fn still_shared(
    view: &View,
    nodes: [NodeIndex; 2],
    trees: &[MerkleTreeId],
) -> Vec<Partition> {
    let group = trees.first().map(|tree| tree.sets);
    let Some(keyspace) =
        view.keyspaces.iter().find(|keyspace| Some(view.replica_sets(keyspace)) == group)
    else {
        return Vec::new();
    };
    let is_shared = |partition: &Partition| {
        let replicas = view.replicas(keyspace, *partition).nodes;
        nodes.iter().all(|node| replicas.iter().any(|(replica, _)| replica == node))
    };
    trees.iter().map(|tree| tree.partition).filter(is_shared).collect()
}

fn are_paired(
    owners: &Owners,
    own: NodeIndex,
    peer: NodeIndex,
    is_alive: &impl Fn(NodeIndex) -> bool,
) -> bool {
    let dc_of = |node| owners.iter().find(|(owner, _)| *owner == node).map(|(_, dc)| *dc);
    let (Some(own_dc), Some(peer_dc)) = (dc_of(own), dc_of(peer)) else { return false };
    let leads = |node, dc| {
        let alive = owners.iter().find(|(owner, in_dc)| *in_dc == dc && is_alive(*owner));
        alive.is_some_and(|(first, _)| *first == node)
    };
    own_dc == peer_dc || (leads(own, own_dc) && leads(peer, peer_dc))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use atoll_protocol::collections::VecMap;
    use atoll_protocol::ids::DcIndex;
    use atoll_protocol::keyspace::KeyspaceMap;
    use atoll_protocol::topology::{Addresses, TopologyFile};

    use super::*;

    fn view() -> View {
        let text = include_str!("../../../../../topology/three-dcs.toml");
        let topology = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
        let keyspaces = KeyspaceMap::new(&topology);
        View::new(Arc::new(topology), keyspaces)
    }

    /// The (initiator, responder) pairs for each partition, when all nodes agree that `down` are down.
    fn asked(view: &View, down: &[NodeIndex]) -> BTreeMap<Partition, Vec<(NodeIndex, NodeIndex)>> {
        let mut asked = BTreeMap::<_, Vec<_>>::new();
        let up: Vec<_> = view.topology.node_indices().filter(|node| !down.contains(node)).collect();
        for &own in &up {
            let owned = OwnedTrees::new(view, own);
            for &peer in up.iter().filter(|&&peer| peer != own) {
                for tree in trees(&owned, own, peer, |node| !down.contains(&node)) {
                    asked.entry(tree.partition).or_default().push((own, peer));
                }
            }
        }
        asked
    }

    fn check(view: &View, down: &[NodeIndex]) {
        let keyspace = view.keyspaces.iter().next().unwrap();
        let asked = asked(view, down);
        for partition in view.topology.partitions().iter() {
            let replicas = view.replicas(keyspace, partition).nodes;
            let mut up: VecMap<DcIndex, Vec<NodeIndex>> = VecMap::new();
            for (node, dc) in replicas.into_iter().filter(|(node, _)| !down.contains(node)) {
                up.entry(dc).or_default().push(node);
            }
            // Expect each pair once: all live replicas within a datacenter, and the first replicas between datacenters.
            let mut wanted = Vec::new();
            let mut pair = |a: NodeIndex, b: NodeIndex| wanted.push((a.min(b), a.max(b)));
            let dcs: Vec<&Vec<NodeIndex>> = up.values().collect();
            for (at, nodes) in dcs.iter().enumerate() {
                for (position, a) in nodes.iter().enumerate() {
                    nodes[position + 1..].iter().for_each(|b| pair(*a, *b));
                }
                dcs[at + 1..].iter().for_each(|others| pair(nodes[0], others[0]));
            }
            wanted.sort_unstable();
            let found = asked.get(&partition).cloned().unwrap_or_default();
            let mut found: Vec<_> = found.into_iter().map(|(a, b)| (a.min(b), a.max(b))).collect();
            found.sort_unstable();
            assert_eq!(found, wanted, "{partition} without {down:?}");
        }
    }

    #[test]
    fn a_waiting_comparison_is_only_made_between_owners() {
        let text = include_str!("../../../../../topology/single-dc.toml");
        let text = text.replace("replication_factor = 3", "replication_factor = 2");
        let topology = TopologyFile::parse(&text).unwrap().check(Addresses::Optional).unwrap();
        let view = View::new(Arc::new(topology.clone()), KeyspaceMap::new(&topology));
        let [a, b, c] = [0, 1, 2].map(NodeIndex);
        let trees = shared(&OwnedTrees::new(&view, a), b);
        assert!(!trees.is_empty());
        let kept = [[a, b], [a, c], [c, b]].map(|nodes| still_shared(&view, nodes, &trees).len());
        assert_eq!(kept, [trees.len(), 0, 0]);
    }

    #[test]
    fn live_replicas_of_a_datacenter_compare_and_one_pair_of_two_datacenters() {
        let view = view();
        for down in [&[][..], &[0], &[3, 4], &[0, 1, 2], &[1, 4, 8]] {
            let down: Vec<NodeIndex> = down.iter().copied().map(NodeIndex).collect();
            check(&view, &down);
        }
    }

    #[test]
    fn both_nodes_of_a_pair_ask_about_half() {
        let view = view();
        let all = |_| true;
        let (a, b) = (NodeIndex(0), NodeIndex(1));
        let count = |own, peer| trees(&OwnedTrees::new(&view, own), own, peer, all).len();
        let (asked, answered) = (count(a, b), count(b, a));
        assert!(asked.abs_diff(answered) <= 1 && asked > 0, "{asked} {answered}");
    }
}
