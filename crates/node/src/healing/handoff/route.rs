//! Chooses the node that a hinted record is sent to.
//!
//! Within a datacenter, the record goes directly to the hint's target. For another datacenter the candidates follow, best first.
//! A *neighbour* is another replica of the key in the target's datacenter.
//!
//! 1. a neighbour of the target that has no hint for the key, and so probably has the record;
//! 2. the target;
//! 3. any other neighbour;
//! 4. a detour, through this datacenter or a third one.
//!
//! Invariant: every candidate is a replica of the key, so a record never passes a datacenter that does not store it.

use atoll_protocol::collections::sort;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::put::Liveness;

use super::Handoff;
use crate::store::replica::StoredKey;

impl Handoff {
    /// The nodes that can deliver `key` to `target`, best first. The nodes in `hinted` also lack the record.
    pub(super) fn relays(
        &self,
        target: NodeIndex,
        key: &StoredKey,
        hinted: &[NodeIndex],
    ) -> Vec<NodeIndex> {
        if !self.is_remote(target) {
            return if self.is_alive(target) { vec![target] } else { Vec::new() };
        }
        let mut relays = self.owners(key);
        relays.retain(|node| {
            self.inner.peers.reaches_through(*node, target)
                || *node == target && self.is_alive(target)
        });
        let there = self.dc_of(target);
        if relays.iter().any(|node| self.dc_of(*node) == there) {
            relays.retain(|node| self.dc_of(*node) == there);
        }
        sort::by_key(&mut relays, |node| {
            (self.is_remote(*node), *node == target || hinted.contains(node), *node != target)
        });
        relays
    }

    /// The other replicas of `key` in the datacenter of `target`, if one delivery can serve them all.
    pub(super) fn neighbours(&self, target: NodeIndex, key: &StoredKey) -> Vec<NodeIndex> {
        if !self.is_remote(target) {
            return Vec::new();
        }
        let there = self.dc_of(target);
        self.owners(key)
            .into_iter()
            .filter(|node| *node != target && self.dc_of(*node) == there)
            .collect()
    }

    /// Whether `target` is reachable, directly or through a relay.
    pub(super) fn is_reachable(&self, target: NodeIndex) -> bool {
        let view = self.inner.cluster.view();
        self.is_alive(target)
            || self.is_remote(target)
                && self.inner.peers.has_relay(target, |relay| {
                    view.topology.has(relay) && view.topology.holds_data(relay)
                })
    }

    pub(super) fn is_alive(&self, node: NodeIndex) -> bool {
        self.inner.peers.liveness(node) == Liveness::Alive
    }

    pub(super) fn is_remote(&self, node: NodeIndex) -> bool {
        self.dc_of(node).is_some_and(|dc| dc != self.inner.cluster.own_dc())
    }

    pub(super) fn dc_of(&self, node: NodeIndex) -> Option<DcIndex> {
        Some(self.inner.cluster.view().topology.node(node)?.dc)
    }
}
