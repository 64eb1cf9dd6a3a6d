//! Sloppy quorums: fallback nodes that store a put on behalf of unreachable replicas.
//!
//! 1. Each replica has at most one fallback at a time, from its own datacenter. No fallback is used twice.
//! 2. A failed fallback is replaced by the next. If none is left, the replica counts as failed.
//! 3. A replica and its fallback together contribute at most one acknowledgement.
//!
//! Source: DeCandia et al., "Dynamo", SOSP 2007, §4.6.

use super::{PutEffect, PutMachine, PutPlan, ReplicaState, Stage};
use crate::collections::VecSet;
use crate::ids::{DcIndex, NodeIndex};
use crate::time::MonoTime;

/// The fallbacks of one put, indexed by the replica's position (slot) in the plan.
#[derive(Clone, Debug, Default)]
pub(super) struct Fallbacks {
    slots: Vec<Option<Fallback>>,
    /// Fallbacks that have not been used, with their datacenters.
    left: Vec<(NodeIndex, DcIndex)>,
    dcs: Vec<DcIndex>,
    /// Whether each replica is the old or the new owner in a partition move. Such replicas get no fallback.
    paired: Vec<bool>,
}

#[derive(Clone, Copy, Debug)]
struct Fallback {
    node: NodeIndex,
    state: FallbackState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FallbackState {
    Waiting,
    Acked,
    Failed,
}

impl Fallbacks {
    /// Starts with no fallback assigned. Allocates nothing if the plan has no fallbacks.
    pub(super) fn new(plan: &PutPlan) -> Self {
        if plan.fallbacks.is_empty() {
            return Self::default();
        }
        Self {
            slots: vec![None; plan.replicas.len()],
            left: plan.fallbacks.iter().map(|fallback| (fallback.node, fallback.dc)).collect(),
            dcs: plan.replicas.iter().map(|replica| replica.dc).collect(),
            paired: plan.replicas.iter().map(|replica| replica.partner.is_some()).collect(),
        }
    }

    /// Assigns the next available fallback to the replica in `slot`, and returns it.
    pub(super) fn assign(&mut self, slot: usize) -> Option<NodeIndex> {
        let dc = *self.dcs.get(slot).filter(|_| self.paired.get(slot) == Some(&false))?;
        let next = self.left.iter().position(|(_, node_dc)| *node_dc == dc)?;
        let (node, _) = self.left.remove(next);
        *self.slots.get_mut(slot)? = Some(Fallback { node, state: FallbackState::Waiting });
        debug_assert!(self.are_distinct(), "no node stands in twice");
        Some(node)
    }

    /// The index of the replica for which `node` is the fallback.
    pub(super) fn slot_of(&self, node: NodeIndex) -> Option<usize> {
        self.slots
            .iter()
            .position(|fallback| fallback.is_some_and(|fallback| fallback.node == node))
    }

    /// Records an acknowledgement from the fallback `from`. Returns the slot that it counts for, unless that replica has already
    /// acknowledged.
    pub(super) fn ack(&mut self, from: NodeIndex, replicas: &[ReplicaState]) -> Option<usize> {
        let slot = self.slot_of(from)?;
        let fallback = self.slots.get_mut(slot)?.as_mut()?;
        if fallback.state != FallbackState::Waiting {
            return None;
        }
        if replicas.get(slot) == Some(&ReplicaState::Acked) {
            // Too late to count. The fallback still keeps the record; handoff will find that the replica has it.
            fallback.state = FallbackState::Failed;
            return None;
        }
        fallback.state = FallbackState::Acked;
        debug_assert!(self.has_acked(slot), "it counts once, here");
        Some(slot)
    }

    fn state(&self, slot: usize) -> Option<FallbackState> {
        Some(self.slots.get(slot)?.as_ref()?.state)
    }

    /// Whether the fallback of `slot` has acknowledged.
    pub(super) fn has_acked(&self, slot: usize) -> bool {
        self.state(slot) == Some(FallbackState::Acked)
    }

    /// The number of fallbacks that have acknowledged.
    pub(super) fn acked(&self) -> u16 {
        debug_assert_eq!(self.slots.len(), self.dcs.len(), "a slot for each replica");
        let acked = (0..self.slots.len()).filter(|&slot| self.has_acked(slot)).count();
        u16::try_from(acked).unwrap_or(u16::MAX)
    }

    fn are_distinct(&self) -> bool {
        let nodes: Vec<NodeIndex> =
            self.slots.iter().flatten().map(|fallback| fallback.node).collect();
        nodes.iter().collect::<VecSet<_>>().len() == nodes.len()
    }
}

impl PutMachine {
    /// Handles the failure of the replica in `slot`: uses a fallback if possible, and otherwise counts the failure.
    pub(super) fn fall_back_or_fail(&mut self, slot: usize, out: &mut Vec<PutEffect>) {
        let is_covered = matches!(
            self.fallbacks.state(slot),
            Some(FallbackState::Waiting | FallbackState::Acked)
        );
        if is_covered || self.stage != Stage::Pending || self.send_to_fallback(slot, out) {
            return;
        }
        // The old and the new owner in a partition move count as one replica, so count only their first failure.
        let is_counted = self.state_of_partner(slot) == Some(ReplicaState::Failed);
        if let Some(replica) = self.plan.replicas.get(slot).filter(|_| !is_counted) {
            self.tally.fail(replica);
        }
    }

    pub(super) fn on_fallback_failed(&mut self, from: NodeIndex, out: &mut Vec<PutEffect>) {
        let Some(slot) = self.fallbacks.slot_of(from) else { return };
        if self.fallbacks.state(slot) != Some(FallbackState::Waiting) {
            return;
        }
        if let Some(Some(fallback)) = self.fallbacks.slots.get_mut(slot) {
            fallback.state = FallbackState::Failed;
        }
        if self.states.get(slot) == Some(&ReplicaState::Failed) {
            self.fall_back_or_fail(slot, out);
        }
    }

    /// Assigns fallbacks to overdue replicas, once per put.
    pub(super) fn fall_back_if_due(&mut self, now: MonoTime, out: &mut Vec<PutEffect>) {
        if self.stage != Stage::Pending || self.fallback_at.is_none_or(|at| now < at) {
            return;
        }
        self.fallback_at = None;
        for slot in 0..self.states.len() {
            let is_other =
                self.plan.replicas.get(slot).is_some_and(|r| r.node != self.plan.coordinator);
            let is_waiting = self.states.get(slot) == Some(&ReplicaState::Waiting);
            if is_other && is_waiting && self.fallbacks.state(slot).is_none() {
                self.send_to_fallback(slot, out);
            }
        }
    }

    /// Sends the record to the next fallback for `slot`. Returns false if there is none.
    fn send_to_fallback(&mut self, slot: usize, out: &mut Vec<PutEffect>) -> bool {
        let owner = self.plan.replicas.get(slot).map(|replica| replica.node);
        let (Some(owner), Some(to)) = (owner, self.fallbacks.assign(slot)) else { return false };
        assert!(owner != to, "a node does not stand in for itself");
        debug_assert!(self.position(to).is_none(), "a fallback is no replica of the key");
        out.push(PutEffect::Hold { to, owner });
        true
    }
}
