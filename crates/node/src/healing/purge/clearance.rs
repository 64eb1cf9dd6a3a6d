//! Clearance: a leader's knowledge that a node has hints only for the partitions of which it is an owner or a fallback. The
//! purges of other partitions continue while such a node is down (decision 0080).
//!
//! 1. The node confirms that it has the leader's topology. From then on, it refuses hints for other partitions.
//! 2. It delivers all earlier hints, which it may have stored as a former owner or fallback.
//!
//! Invariant: a clearance ends when the placement changes, or when the leader skips an epoch, which may have had another placement.

use std::collections::BTreeSet;

use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::wire::{PurgeReply, PurgeRequest};

use super::{CALL_DEADLINE, Purge};
use crate::cluster::state::View;
use crate::runtime::join::join_all;

#[derive(Default)]
pub(super) struct Clearances {
    /// The [`View::stable_since`] for which `nodes` are known to have hints only for partitions of which they are owners or
    /// fallbacks.
    since: Epoch,
    nodes: BTreeSet<NodeIndex>,
}

impl Purge {
    pub(super) fn is_cleared(&self, view: &View, node: NodeIndex) -> bool {
        let clearances = self.inner.clearances.lock();
        view.topology.holds_data(node)
            && clearances.since == view.stable_since()
            && clearances.nodes.contains(&node)
    }

    /// Tries to establish that the remaining nodes have hints only for their own partitions. This is done ahead of any purge
    /// round, because a node may be down by the time that a round needs it.
    pub(super) async fn clear_nodes(&self, view: &View) {
        let (topology, cluster) = (&view.topology, &self.deps().cluster);
        let is_changing =
            topology.moves().next().is_some() || topology.factor_changes().next().is_some();
        if is_changing || !topology.holds_data(cluster.own()) {
            return;
        }
        let left: Vec<NodeIndex> = topology
            .dc_indices()
            .filter(|dc| topology.limits_fallbacks(*dc))
            .flat_map(|dc| topology.holders_in(dc))
            .filter(|node| *node != cluster.own() && !self.is_cleared(view, *node))
            .collect();
        // Give up if one of these nodes is down: it blocks every round anyway, and the others may have undeliverable hints for
        // it.
        if left.is_empty() || !left.iter().all(|node| self.deps().lives(*node)) {
            return;
        }
        let cleared = join_all(left.into_iter().map(|node| self.clear_node(node))).await;
        // Discard the results if the placement has changed: the requests carried the latest epoch, not that of `view`.
        let since = view.stable_since();
        if cluster.view().stable_since() != since {
            return;
        }
        let mut clearances = self.inner.clearances.lock();
        if clearances.since != since {
            *clearances = Clearances { since, nodes: BTreeSet::new() };
        }
        clearances.nodes.extend(cleared.into_iter().flatten());
    }

    /// Returns `node` if it has this node's topology and has delivered all its earlier hints.
    async fn clear_node(&self, node: NodeIndex) -> Option<NodeIndex> {
        // An empty `Cut` request serves as an epoch check, because a node with another epoch rejects it.
        let reply = self.ask(node, PurgeRequest::Cut { partitions: Vec::new() }).await;
        if !matches!(reply, Ok(PurgeReply::Cut(_))) {
            return None;
        }
        let waiting = self.inner.handoff.barrier(node, CALL_DEADLINE).await.ok()?;
        waiting.is_empty().then_some(node)
    }
}
