//! Bounds the lists in which one node reports on all others.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::collections::sort;
use crate::ids::Name;
use crate::topology::Topology;
use crate::wire::methods::ReplicationLink;
use crate::wire::{HintsStatus, HintsWaiting, NodeStatus};

/// The maximum number of hint targets that one node reports. At 84 bytes per target, 1,024 nodes fill a third of a frame's
/// payload.
pub const HINT_TARGETS_MAX: usize = 64;

/// The target of the entry that sums up the hints for unlisted nodes.
const OTHER_TARGETS: &str = "other-nodes";

/// The maximum number of peers, besides the coordinator, in a shortened node status. They take about 2 KiB.
const PEERS_MAX: usize = 16;

/// The maximum number of suspected nodes in a shortened node status. They take about 2 KiB.
const SUSPICIONS_MAX: usize = 4;

/// The most unreachable nodes that one node names, over all its links: four for each of 32 datacenters.
const UNREACHABLE_MAX: usize = 128;

/// Shortens a node's status to what the coordinator does not already know. It keeps the connection to `coordinator`, and the
/// peers and suspicions that disagree with `down`, the set of nodes that the coordinator cannot reach.
pub fn shorten_status(status: &mut NodeStatus, coordinator: &Name, down: &BTreeSet<Name>) {
    let peers = &mut status.peers;
    peers.retain(|peer| {
        peer.node == *coordinator || peer.rtt.is_some() == down.contains(&peer.node)
    });
    sort::by_key(peers, |peer| (peer.node != *coordinator, peer.rtt.is_some()));
    peers.truncate(1 + PEERS_MAX);
    peers.shrink_to_fit();
    status.suspicions.retain(|suspicion| !down.contains(&suspicion.node));
    status.suspicions.truncate(SUSPICIONS_MAX);
    status.suspicions.shrink_to_fit();
}

/// Limits the targets to `targets_max`. The last entry sums up the smallest backlogs, so totals stay correct.
pub fn shorten_hints(status: &mut HintsStatus, targets_max: usize) {
    let waiting = &mut status.waiting;
    if waiting.len() <= targets_max {
        return;
    }
    sort::by_key(waiting, |waiting| {
        (waiting.target.as_str() == OTHER_TARGETS, Reverse(waiting.bytes))
    });
    let rest = waiting.split_off(targets_max.saturating_sub(1));
    waiting.push(HintsWaiting {
        target: Name::new(OTHER_TARGETS).expect("it is a valid name"),
        hints: rest.iter().map(|waiting| waiting.hints).fold(0, u64::saturating_add),
        bytes: rest.iter().map(|waiting| waiting.bytes).fold(0, u64::saturating_add),
        oldest: rest.iter().map(|waiting| waiting.oldest).max().unwrap_or_default(),
    });
}

/// Records the number of reachable nodes of each link, and then truncates the list of unreachable ones. `reachable_elsewhere` is
/// cleared, because only the coordinator's list is needed.
pub fn shorten_links(links: &mut [ReplicationLink], topology: &Topology) {
    for link in links {
        if link.reachable_nodes.is_none() {
            let dc = topology.dc_by_name(&link.peer_dc);
            let nodes = dc.map(|(dc, _)| topology.nodes_in(dc).count());
            link.reachable_nodes = nodes.map(|nodes| nodes.saturating_sub(link.unreachable.len()));
        }
        link.unreachable.truncate(UNREACHABLE_MAX / topology.dcs().len().max(1));
        link.reachable_elsewhere.clear();
    }
}
