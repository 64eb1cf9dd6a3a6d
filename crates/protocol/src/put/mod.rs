//! Coordinates one client put (or delete): from preference list to quorum.
//!
//! Driven by `crates/node/src/request/coordinator`, in both the node and the simulator. Performs no I/O and holds no record: the
//! driver keeps the bytes, and this state machine chooses their recipients.
//!
//! 1. Admission ([`PutMachine::admit`]): if the live replicas cannot satisfy the level, fail before anything is
//!    written.
//! 2. The driver lets the coordinator's own replica mint the dot; `Minted` releases the sends: one copy to each other
//!    live local replica and one to a relay per other datacenter, which forwards to its neighbours.
//! 3. Every replica acknowledges straight to the coordinator. The machine tallies them per datacenter and finishes as
//!    soon as the spec is met, or cannot be met any more, or the deadline passes.
//! 4. A remote datacenter gets the record again only if its relay has failed (`relays.rs`).
//! 5. In a sloppy quorum a fallback of the same datacenter stands in for a replica that is down, fails or does not
//!    answer (`fallbacks.rs`): it keeps the record for it, and its acknowledgement counts.
//! 6. After the answer the machine keeps counting: a replica without an acknowledgement by the deadline is `Missed`,
//!    unless its copy is still in transit.
//! 7. During a joint move, an old owner and its successor count as one replica ([`Replica::partner`]), and get no fallback.
//!
//! Invariants
//! - `Finish` is emitted exactly once.
//! - Every replica except the coordinator ends as either acknowledged or missed. The first report counts, so an acknowledgement
//!   after a failure is ignored. An acknowledged replica becomes missed if its data directory is replaced before the reply.
//! - After `Minted` the only failure is `Unknown`: it never claims that nothing was written.
//!
//! Units: instants are [`MonoTime`].
//! Source: DeCandia et al., "Dynamo", SOSP 2007, §4.5–4.6; one copy per remote datacenter with direct acks follows
//! Cassandra; the split of core and process follows Riak.

mod batch;
mod decision;
mod relays;
mod fallbacks;
mod interface;

#[cfg(test)]
pub(crate) mod tests;

use smallvec::SmallVec;

use crate::collections::sort;
use crate::ids::{DcIndex, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::quorum::{Tally, Verdict};
use crate::time::MonoTime;

use fallbacks::Fallbacks;
use relays::Relay;

pub use batch::{BatchMachine, Members};
pub use decision::{Fitness, Origin, PutDecision, PutFacts, ReadFirst, decide};
pub use interface::{Liveness, Miss, PutEffect, PutError, PutInput, PutOutcome, PutPlan, Replica};
pub(crate) use interface::{count_replicas, down};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplicaState {
    Waiting,
    Acked,
    /// Refused or unreachable, already reported as missed.
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The client still waits.
    Pending,
    /// The client has its answer; replicas are still being counted.
    Answered,
    /// Every replica's outcome is known.
    Closed,
}

/// The state of one put.
#[derive(Clone, Debug)]
pub struct PutMachine {
    plan: PutPlan,
    states: SmallVec<ReplicaState, 16>,
    fallbacks: Fallbacks,
    tally: Tally,
    rerelay_at: Option<MonoTime>,
    /// When fallbacks stand in for replicas that have not answered.
    fallback_at: Option<MonoTime>,
    relays: Vec<Relay>,
    stage: Stage,
    minted: bool,
}

impl PutMachine {
    /// Admits a put if the live replicas can satisfy its level.
    ///
    /// # Errors
    /// [`PutError::Unavailable`] otherwise; nothing was written.
    ///
    /// # Panics
    /// If the coordinator is not one of the live replicas: the service forwards such requests.
    pub fn admit(plan: PutPlan) -> Result<Self, PutError> {
        let coordinator = plan.replicas.iter().find(|r| r.node == plan.coordinator);
        assert!(coordinator.is_some(), "the coordinator of a put is a replica of its key");
        let is_alive = coordinator.is_some_and(|r| r.liveness == Liveness::Alive);
        assert!(is_alive, "a coordinator can reach its own replica");
        debug_assert!(plan.is_consistent(), "the spec was made from these replicas");
        if down(&plan.replicas).next().is_some() {
            Self::check_available(&plan)?;
        }
        let tally = Tally::new(&plan.spec);
        let states = std::iter::repeat_n(ReplicaState::Waiting, plan.replicas.len()).collect();
        Ok(Self {
            fallbacks: Fallbacks::new(&plan),
            plan,
            states,
            tally,
            rerelay_at: None,
            fallback_at: None,
            relays: Vec::new(),
            stage: Stage::Pending,
            minted: false,
        })
    }

    /// Checks that the live replicas and the fallbacks can satisfy the level.
    fn check_available(plan: &PutPlan) -> Result<(), PutError> {
        let mut alive = Tally::new(&plan.spec);
        let mut fallbacks = Fallbacks::new(plan);
        for (slot, replica) in down(&plan.replicas) {
            if fallbacks.assign(slot).is_none() {
                alive.fail(replica);
            }
        }
        plan.spec.impossibility(&alive).map(PutError::Unavailable).map_or(Ok(()), Err)
    }

    /// Handles one input, and appends the resulting effects to `out`.
    pub fn handle(&mut self, now: MonoTime, input: PutInput, out: &mut Vec<PutEffect>) {
        if self.is_closed() {
            return;
        }
        match input {
            PutInput::Minted => self.on_minted(now, out),
            PutInput::Acked { from } => {
                self.on_relay_acked(now, from);
                self.on_acked(from);
            }
            PutInput::Failed { from } if seeded_bug(Mutant::LostReplicaCountsAsAck) => {
                self.on_acked(from)
            }
            PutInput::Failed { from } | PutInput::Refused { from }
                if self.fallbacks.slot_of(from).is_some() =>
            {
                self.on_fallback_failed(from, out)
            }
            PutInput::Failed { from } => self.on_failed(from, Miss::Unheard, out),
            PutInput::Refused { from } => self.on_failed(from, Miss::Refused, out),
            PutInput::Replaced { from } => self.on_replaced(from, out),
            PutInput::Tick => {}
        }
        self.decide(now, out);
        self.check_relays(now, out);
        self.fall_back_if_due(now, out);
        self.close_if_over(now, out);
    }

    /// True once the client has its reply and every replica's outcome is known.
    pub fn is_closed(&self) -> bool {
        self.stage == Stage::Closed
    }

    /// The remote datacenters in which no replica has acknowledged, each with its replicas.
    pub fn lacking(&self) -> Vec<(DcIndex, Vec<NodeIndex>)> {
        assert_eq!(self.states.len(), self.plan.replicas.len(), "every replica has a state");
        let dcs = self.plan.spec.dcs().filter(|dc| Some(*dc) != self.coordinator_dc());
        let replicas = |dc| {
            let slots = self.plan.replicas.iter().zip(&self.states);
            let in_dc = slots.filter(move |(replica, _)| replica.dc == dc);
            let mut nodes = Vec::new();
            for (replica, state) in in_dc {
                if *state == ReplicaState::Acked {
                    return None;
                }
                nodes.push(replica.node);
            }
            sort::ascending(&mut nodes);
            Some((dc, nodes)).filter(|(_, nodes)| !nodes.is_empty())
        };
        dcs.filter_map(replicas).collect()
    }

    fn on_minted(&mut self, now: MonoTime, out: &mut Vec<PutEffect>) {
        assert!(!self.minted, "a put mints one dot");
        self.minted = true;
        self.send_local_copies(out);
        let here = self.coordinator_dc();
        let remote: SmallVec<DcIndex, 8> =
            self.plan.spec.dcs().filter(|dc| Some(*dc) != here).collect();
        for dc in remote {
            self.send_through_relay(dc, out);
        }
        for index in 0..self.plan.replicas.len() {
            self.miss_if_down(index, out);
        }
        let overdue_at = now.after(self.plan.rerelay_after);
        let is_sloppy = !self.plan.fallbacks.is_empty();
        if (!self.relays.is_empty() || is_sloppy) && overdue_at < self.plan.deadline {
            self.rerelay_at = Some(overdue_at);
            self.fallback_at = is_sloppy.then_some(overdue_at);
            out.push(PutEffect::WakeAt(overdue_at));
        }
        out.push(PutEffect::WakeAt(self.plan.deadline));
    }

    fn send_local_copies(&self, out: &mut Vec<PutEffect>) {
        let here = self.coordinator_dc();
        for (replica, state) in self.plan.replicas.iter().zip(&self.states) {
            let is_peer = Some(replica.dc) == here && replica.node != self.plan.coordinator;
            // Skip a peer that was reported as failed after the put was admitted, but before its record was ready.
            let is_waiting = *state == ReplicaState::Waiting;
            if is_peer && is_waiting && replica.liveness == Liveness::Alive {
                out.push(PutEffect::Send { to: replica.node, relay_to: Vec::new() });
            }
        }
    }

    fn miss_if_down(&mut self, index: usize, out: &mut Vec<PutEffect>) {
        let Some(replica) = self.plan.replicas.get(index).copied() else {
            return;
        };
        if replica.liveness == Liveness::Down {
            self.on_failed(replica.node, Miss::Unheard, out);
        }
    }

    fn on_acked(&mut self, from: NodeIndex) {
        let Some(index) = self.position(from) else {
            let slot = self.fallbacks.ack(from, &self.states);
            if let Some(replica) = slot.and_then(|slot| self.plan.replicas.get(slot)) {
                self.tally.ack(replica);
            }
            return;
        };
        let Some(state) = self.states.get_mut(index) else {
            return;
        };
        // Ignore an ack after a failure: the replica was already reported as missed.
        let again = *state == ReplicaState::Acked && seeded_bug(Mutant::AckCountedTwice);
        if *state == ReplicaState::Waiting || again {
            *state = ReplicaState::Acked;
            let replica = self.plan.replicas.get(index);
            // Count either the replica's ack or its fallback's, not both.
            let counts = !self.fallbacks.has_acked(index) && self.completes_pair(index);
            if let Some(replica) = replica.filter(|_| counts) {
                self.tally.ack(replica);
            }
        }
    }

    fn on_failed(&mut self, from: NodeIndex, miss: Miss, out: &mut Vec<PutEffect>) {
        let Some(index) = self.position(from) else {
            return;
        };
        let Some(state) = self.states.get_mut(index) else {
            return;
        };
        if *state == ReplicaState::Waiting {
            *state = ReplicaState::Failed;
            if from != self.plan.coordinator {
                out.push(PutEffect::Missed { owner: from, miss });
            }
            self.fall_back_or_fail(index, out);
            self.on_relay_failed(from, out);
        }
    }

    /// Revokes the acknowledgement of a replica whose data directory was replaced. After the client's reply this is unnecessary:
    /// refilling the new directory fetches the record from the other replicas.
    fn on_replaced(&mut self, from: NodeIndex, out: &mut Vec<PutEffect>) {
        let Some(index) = self.position(from) else { return };
        let Some(state) = self.states.get_mut(index) else { return };
        let is_counted = *state == ReplicaState::Acked
            && self.stage == Stage::Pending
            && !self.fallbacks.has_acked(index);
        if is_counted && !seeded_bug(Mutant::ReplacedAckCounts) {
            *state = ReplicaState::Failed;
            let partner = self.state_of_partner(index);
            if let Some(replica) = self.plan.replicas.get(index) {
                match partner {
                    None | Some(ReplicaState::Acked) => self.tally.lose(replica),
                    Some(ReplicaState::Waiting) => self.tally.fail(replica),
                    Some(ReplicaState::Failed) => {}
                }
            }
            out.push(PutEffect::Missed { owner: from, miss: Miss::Unheard });
        }
    }

    fn decide(&mut self, now: MonoTime, out: &mut Vec<PutEffect>) {
        if self.stage != Stage::Pending {
            return;
        }
        let spec = &self.plan.spec;
        let verdict = self.tally.verdict(spec);
        if verdict == Verdict::Pending && now < self.plan.deadline {
            return;
        }
        let failed = if verdict == Verdict::Met { None } else { spec.failed_clause(&self.tally) };
        let answer = match failed {
            None => {
                let held = self.fallbacks.acked();
                debug_assert!(held <= self.tally.acked_total(), "fallbacks count among all");
                Ok(PutOutcome { acked: self.tally.acked_total() - held, held })
            }
            Some(shortfall) => Err(PutError::Unknown(shortfall)),
        };
        assert_eq!(answer.is_ok(), verdict == Verdict::Met, "only a met level is acknowledged");
        self.stage = Stage::Answered;
        out.push(PutEffect::Finish(answer));
    }

    fn close_if_over(&mut self, now: MonoTime, out: &mut Vec<PutEffect>) {
        let any_waiting = self.states.contains(&ReplicaState::Waiting);
        if self.stage == Stage::Pending || (any_waiting && now < self.plan.deadline) {
            return;
        }
        if any_waiting && self.awaits_relays(now, out) {
            return;
        }
        self.stage = Stage::Closed;
        debug_assert!(
            self.plan.replicas.iter().any(|replica| replica.partner.is_some())
                || self.tally.acked_total() >= self.count(ReplicaState::Acked)
        );
        for (replica, state) in self.plan.replicas.iter().zip(&self.states) {
            if *state == ReplicaState::Waiting && replica.node != self.plan.coordinator {
                out.push(PutEffect::Missed { owner: replica.node, miss: Miss::Unheard });
            }
        }
    }

    fn count(&self, wanted: ReplicaState) -> u16 {
        let count = self.states.iter().filter(|state| **state == wanted).count();
        u16::try_from(count).unwrap_or(u16::MAX)
    }

    /// Whether the acknowledgement of the replica at `index` counts. The old and the new owner in a partition move count once,
    /// when the second of them acknowledges.
    fn completes_pair(&self, index: usize) -> bool {
        let replica = self.plan.replicas.get(index);
        match replica.and_then(|replica| Some((replica.node, replica.partner?))) {
            None => true,
            Some((node, partner)) if seeded_bug(Mutant::JointPutCountsOne) => node < partner,
            Some(_) => self.state_of_partner(index) == Some(ReplicaState::Acked),
        }
    }

    /// If the replica at `index` is the old or the new owner in a partition move, the state of the other one.
    fn state_of_partner(&self, index: usize) -> Option<ReplicaState> {
        let partner = self.plan.replicas.get(index)?.partner?;
        self.states.get(self.position(partner)?).copied()
    }

    fn position(&self, node: NodeIndex) -> Option<usize> {
        self.plan.replicas.iter().position(|replica| replica.node == node)
    }

    fn coordinator_dc(&self) -> Option<DcIndex> {
        let index = self.position(self.plan.coordinator)?;
        self.plan.replicas.get(index).map(|replica| replica.dc)
    }
}
