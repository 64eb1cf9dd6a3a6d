//! The copies of a put that cross to other datacenters.
//!
//! One copy goes to a relay in each. Another follows only on evidence that the relay has failed:
//!
//! - its connection broke, or it refused the record;
//! - it has stalled while a neighbour makes progress;
//! - it has received the record, but replicas that the client waits for do not acknowledge.
//!
//! A copy in transit keeps the put open beyond its deadline. For a copy without receipts, a timeout is the evidence.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Liveness, PutEffect, PutMachine, Replica, ReplicaState, Stage};
use crate::ids::{DcIndex, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::quorum::Tally;
use crate::time::MonoTime;
use crate::wan::{Class, PROBE_INTERVAL, PeerProgress};

/// How often a put checks on the copies that it sent to other datacenters, once the client has its reply.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// While the client is waiting, how long the remote replicas have to acknowledge after their relay has received the record.
const FORWARD_TIMEOUT: Duration = Duration::from_millis(50);

/// How long a replica has to acknowledge a copy that has arrived, before a hint is stored for it.
const ACK_TIMEOUT: Duration = Duration::from_secs(1);

/// A copy that was sent to another datacenter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Relay {
    pub(super) dc: DcIndex,
    pub(super) node: NodeIndex,
    transit: Transit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transit {
    /// No connection has confirmed that it queued the copy, so the copy's progress is unknown.
    Untracked,
    Moving {
        queued: MonoTime,
        class: Class,
    },
    Arrived(MonoTime),
    Failed,
}

impl PutMachine {
    /// The priority of the copies for other datacenters.
    pub fn remote_class(&self) -> Class {
        let here = self.coordinator_dc();
        let mut local = Tally::new(&self.plan.spec);
        for (replica, state) in self.plan.replicas.iter().zip(&self.states) {
            let counts = replica.partner.is_none_or(|partner| replica.node < partner);
            if Some(replica.dc) == here && *state != ReplicaState::Failed && counts {
                local.ack(replica);
            }
        }
        let spec = &self.plan.spec;
        let is_local = spec.level().is_local() && Some(spec.local()) == here;
        if self.stage == Stage::Pending && !is_local && spec.shortfall(&local).is_some() {
            Class::Request
        } else {
            Class::Replication
        }
    }

    /// Records that the copy for `node` was queued by the time `queued`, on a connection that confirms each delivery.
    pub fn track(&mut self, node: NodeIndex, class: Class, queued: MonoTime) {
        assert!(self.minted, "nothing is sent before the mint");
        for relay in self.relays.iter_mut().filter(|relay| relay.node == node) {
            relay.transit = Transit::Moving { queued, class };
        }
    }

    /// Updates the copies in transit. The driver calls this before each tick.
    pub fn observe(&mut self, now: MonoTime, progress: impl Fn(NodeIndex, Class) -> PeerProgress) {
        for relay in &mut self.relays {
            let Transit::Moving { queued, class } = relay.transit else { continue };
            let own = progress(relay.node, class);
            let mut neighbours = self
                .plan
                .replicas
                .iter()
                .filter(|replica| replica.dc == relay.dc && replica.node != relay.node);
            let timeout = self.plan.rerelay_after;
            if own.has_received(queued) {
                relay.transit = Transit::Arrived(now);
            } else if neighbours
                .any(|replica| own.is_stalled_beside(&progress(replica.node, class), now, timeout))
                || seeded_bug(Mutant::SlowLinkResends)
            {
                relay.transit = Transit::Failed;
            }
        }
    }

    /// The replicas to probe for liveness: those of datacenters where the client waits for an overdue copy. If the deadline is
    /// too short to wait until the copy is overdue, they are probed from the start.
    pub fn to_probe(&self, now: MonoTime) -> Vec<NodeIndex> {
        let timeout = self.plan.rerelay_after;
        let is_overdue = |relay: &&Relay| match relay.transit {
            Transit::Moving { queued, class } => {
                now.since(queued) >= timeout / 2
                    || class == Class::Request && self.plan.deadline.since(queued) < timeout * 4
            }
            _ => false,
        };
        let overdue =
            self.relays.iter().filter(is_overdue).filter(|relay| self.client_waits_for(relay.dc));
        let replicas = overdue
            .map(|relay| self.waiting_in(relay.dc).map(|replica| replica.node).collect::<Vec<_>>());
        replicas.filter(|nodes| nodes.len() > 1).flatten().collect()
    }

    /// Whether `node` is a replica that has acknowledged.
    pub fn is_acknowledged_by(&self, node: NodeIndex) -> bool {
        let mut all = self.plan.replicas.iter().zip(&self.states);
        all.any(|(replica, state)| replica.node == node && *state == ReplicaState::Acked)
    }

    /// The replicas that have not acknowledged.
    pub fn unacknowledged(&self) -> impl Iterator<Item = NodeIndex> {
        let all = self.plan.replicas.iter().zip(&self.states);
        all.filter(|(_, state)| **state != ReplicaState::Acked).map(|(replica, _)| replica.node)
    }

    /// Sends a copy to the first replica of `dc` that has not relayed yet.
    pub(super) fn send_through_relay(&mut self, dc: DcIndex, out: &mut Vec<PutEffect>) {
        debug_assert!(self.coordinator_dc() != Some(dc), "only other datacenters have a relay");
        let mut relay_to: Vec<NodeIndex> =
            self.waiting_in(dc).map(|replica| replica.node).collect();
        let Some(first) = relay_to.iter().position(|node| !self.has_relayed(*node)) else { return };
        let node = relay_to.remove(first);
        self.relays.push(Relay { dc, node, transit: Transit::Untracked });
        out.push(PutEffect::Send { to: node, relay_to });
    }

    pub(super) fn on_relay_acked(&mut self, now: MonoTime, from: NodeIndex) {
        for relay in self.relays.iter_mut().filter(|relay| relay.node == from) {
            if matches!(relay.transit, Transit::Moving { .. }) {
                relay.transit = Transit::Arrived(now);
            }
        }
    }

    /// Replaces `from` immediately if it was a relay.
    pub(super) fn on_relay_failed(&mut self, from: NodeIndex, out: &mut Vec<PutEffect>) {
        let Some(relay) = self.relays.iter_mut().find(|relay| relay.node == from) else { return };
        if relay.transit != Transit::Untracked {
            relay.transit = Transit::Failed;
        }
        let dc = relay.dc;
        if !self
            .relays
            .iter()
            .any(|relay| relay.dc == dc && matches!(relay.transit, Transit::Moving { .. }))
        {
            self.send_through_relay(dc, out);
        }
    }

    /// Resends the record to each datacenter whose relays have all failed, and schedules the next check.
    pub(super) fn check_relays(&mut self, now: MonoTime, out: &mut Vec<PutEffect>) {
        if self.rerelay_at.is_none_or(|at| now < at) {
            return;
        }
        self.rerelay_at = None;
        let mut failed: BTreeSet<DcIndex> = self.relays.iter().map(|relay| relay.dc).collect();
        failed.retain(|dc| {
            self.relays
                .iter()
                .filter(|relay| relay.dc == *dc)
                .all(|relay| self.has_failed(relay, now))
        });
        for dc in &failed {
            self.send_through_relay(*dc, out);
        }
        if self.stage == Stage::Pending && !seeded_bug(Mutant::PutTrustsSecondRelay) {
            self.send_direct_copies(&failed, out);
        }
        if self.relays.iter().any(|relay| relay.transit != Transit::Untracked) {
            let next = now.after(if self.stage == Stage::Pending {
                PROBE_INTERVAL
            } else {
                CHECK_INTERVAL
            });
            self.rerelay_at = Some(next);
            out.push(PutEffect::WakeAt(next));
        }
    }

    /// Whether an acknowledgement from another datacenter can still be expected. Sets a timer if so.
    pub(super) fn awaits_relays(&mut self, now: MonoTime, out: &mut Vec<PutEffect>) -> bool {
        let is_sending = out.iter().any(|effect| matches!(effect, PutEffect::Send { .. }));
        let is_pending = |relay: &Relay| match relay.transit {
            Transit::Moving { .. } => true,
            Transit::Arrived(at) => now.since(at) < ACK_TIMEOUT,
            Transit::Failed => is_sending,
            Transit::Untracked => false,
        };
        let awaits = self
            .relays
            .iter()
            .any(|relay| is_pending(relay) && self.waiting_in(relay.dc).next().is_some())
            && !seeded_bug(Mutant::ReplicationEndsAtDeadline);
        if awaits && self.rerelay_at.is_none() {
            self.rerelay_at = Some(now.after(CHECK_INTERVAL));
            out.push(PutEffect::WakeAt(now.after(CHECK_INTERVAL)));
        }
        awaits
    }

    fn has_failed(&self, relay: &Relay, now: MonoTime) -> bool {
        match relay.transit {
            Transit::Untracked => now < self.plan.deadline,
            Transit::Moving { .. } => false,
            Transit::Arrived(at) => {
                now.since(at) >= FORWARD_TIMEOUT && self.client_waits_for(relay.dc)
            }
            Transit::Failed => true,
        }
    }

    /// Sends the record to each replica in `dcs` that the level needs and that still depends on a relay, which may fail too.
    fn send_direct_copies(&mut self, dcs: &BTreeSet<DcIndex>, out: &mut Vec<PutEffect>) {
        let waiting = dcs.iter().flat_map(|dc| self.waiting_in(*dc));
        let needed =
            waiting.filter(|replica| self.is_needed(replica) && !self.has_relayed(replica.node));
        for Replica { dc, node, .. } in needed.copied().collect::<Vec<_>>() {
            debug_assert!(
                self.coordinator_dc() != Some(dc),
                "local copies were direct from the start"
            );
            self.relays.push(Relay { dc, node, transit: Transit::Untracked });
            out.push(PutEffect::Send { to: node, relay_to: Vec::new() });
        }
    }

    fn client_waits_for(&self, dc: DcIndex) -> bool {
        self.stage == Stage::Pending && self.waiting_in(dc).any(|replica| self.is_needed(replica))
    }

    fn is_needed(&self, replica: &Replica) -> bool {
        let spec = &self.plan.spec;
        (!spec.level().is_local() || replica.dc == spec.local()) && spec.wants(&self.tally, replica)
    }

    fn waiting_in(&self, dc: DcIndex) -> impl Iterator<Item = &Replica> {
        let all = self.plan.replicas.iter().zip(&self.states);
        let waiting =
            all.filter(|(_, state)| **state == ReplicaState::Waiting).map(|(replica, _)| replica);
        waiting.filter(move |replica| replica.dc == dc && replica.liveness == Liveness::Alive)
    }

    fn has_relayed(&self, node: NodeIndex) -> bool {
        self.relays.iter().any(|relay| relay.node == node)
    }
}
