//! Limits the node lists in gossip. With a rack down, sending the full list to every peer would take quadratic traffic.
//!
//! A long silence report goes to a few peers, its *witnesses*, and the others get its digest. Nodes that miss the same peers
//! have the same report, so a receiver usually knows the list from another sender (`net/wan/announcements`).
//!
//! Invariant: if the live nodes agree on which are silent, each is a witness of about as many nodes as it has witnesses.

use atoll_protocol::collections::sort;
use atoll_protocol::ids::NodeIndex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Chooses up to `count` peers (witnesses) that get this node's full silence report. `heard` lists the nodes that it hears, in order and
/// including `own`. The witnesses are evenly spaced in that list, which spreads them over the datacenters. Each `turn` selects
/// different ones, so that even a report that no other node shares eventually reaches all nodes.
pub(super) fn witnesses(
    own: NodeIndex,
    heard: &[NodeIndex],
    count: usize,
    turn: usize,
) -> Vec<NodeIndex> {
    let stride = heard.len().div_ceil(count).max(1);
    let next = heard.partition_point(|node| *node <= own) + turn % stride;
    heard.iter().cycle().skip(next).take(heard.len()).step_by(stride).copied().collect()
}

/// Truncates the list of nodes for which this node announces a hint backlog. One announcement is enough to defer repair with a
/// target, and each node keeps a different sample.
pub(super) fn sample(own: NodeIndex, targets: &mut Vec<NodeIndex>, count: usize) {
    sort::by_cached_key(targets, |node| xxh3_64_with_seed(&node.0.to_le_bytes(), own.0.into()));
    targets.truncate(count);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_live_node_gets_several_reports_and_sends_few() {
        for nodes in [5, 24, 26, 64, 256, 1_024] {
            let live: Vec<_> = (0..nodes).filter(|node| node % 3 != 0).map(NodeIndex).collect();
            let mut received = vec![0; usize::from(nodes)];
            for own in &live {
                let mut chosen = witnesses(*own, &live, 16, 7);
                chosen.retain(|node| node != own);
                assert!(chosen.len() <= 16);
                chosen.iter().for_each(|node| received[usize::from(node.0)] += 1);
            }
            let fewest = live.iter().map(|node| received[usize::from(node.0)]).min();
            assert!(fewest >= Some((live.len() - 1).min(8)), "{nodes}: {fewest:?}");
        }
    }
}
