//! Admits puts. They continue in `running_put.rs`.

use std::time::Duration;

use atoll_protocol::dispatch::Access;
use atoll_protocol::put::{
    Fitness, Liveness, Origin, PutDecision, PutFacts, PutMachine, PutPlan, Replica as ReplicaSlot,
    decide,
};
use atoll_protocol::record::CellBody;
use atoll_protocol::wire::{Acknowledged, Failure, QuorumKind};

use super::failure::put_failure;
use super::replan::Attempt;
use super::request::{Put, PutParams};
use super::running_put::{PutOperation, RunningPut};
use super::slots::OperationSlot;
use super::{Answer, Coordinator, Target, quorum_spec};
use crate::store::replica::{CLOCK_AHEAD_MAX, MintRequest};
use crate::telemetry::counters::Counter;

/// A sloppy put has one live fallback for each replica, and up to this many more in each datacenter to replace those that fail.
const SPARE_FALLBACKS: usize = 16;

impl Coordinator {
    /// Starts a put without blocking. It continues once the local replica's stripe has minted its record ([`RunningPut`]).
    /// It fails if this node is not a replica of the key: the service forwards such puts.
    pub fn put(&self, put: Put, answer: Answer<Acknowledged>) {
        self.put_as(self.decide_put(&put, Origin::Client, Fitness::Fit), put, answer);
    }

    /// Gathers the facts for [`decide`]. `health` is this node's fitness if it replicates the key.
    pub(crate) fn decide_put(&self, put: &Put, origin: Origin, health: Fitness) -> PutDecision {
        let Target { view, keyspace, replicas, .. } = &put.target;
        let fitness = match health {
            Fitness::Impaired(_) => health,
            _ if replicas.is_complete(self.inner.cluster.own()) => health,
            _ => Fitness::NoReplica(put.target.planned()),
        };
        let facts = PutFacts {
            body: &put.body,
            context: &put.context,
            has_session: put.at_least.is_some(),
            kind: put.target.kind,
            version: view.topology.cluster_version(),
            is_database: &|| self.inner.lookups.is_database(&view.topology, keyspace.id),
            latest: &|| self.inner.env.wall().after(CLOCK_AHEAD_MAX),
        };
        decide(&facts, origin, fitness)
    }

    /// Like [`Self::put`], for a put that is already decided.
    pub(crate) fn put_as(&self, decision: PutDecision, put: Put, answer: Answer<Acknowledged>) {
        let slot = match self.enter() {
            Ok(slot) => slot,
            Err(failure) => return answer(Err(failure)),
        };
        self.inner.counters.increment(Counter::Puts);
        self.attempt_put(slot, decision, put, answer);
    }

    fn attempt_put(
        &self,
        slot: OperationSlot,
        decision: PutDecision,
        put: Put,
        answer: Answer<Acknowledged>,
    ) {
        let PutDecision::Write { read, keeps_context } = decision else {
            return answer(Err(self.not_serving("it no longer replicates the key")));
        };
        let params = put.params();
        let machine = match self.admit_put(&put.target, &params) {
            Ok(machine) => machine,
            Err(failure) => {
                let Some(basis) = self.basis_to_replan(&put.target, &failure, put.deadline) else {
                    self.report_refused(params.subject(&put.target), &failure);
                    return answer(Err(failure));
                };
                let attempt = Attempt { target: put.target.clone(), slot, answer };
                return self.replan(
                    attempt,
                    basis,
                    put.deadline,
                    failure,
                    Access::Write,
                    move |this, next| {
                        let put = Put { target: next.target, ..put };
                        let decision = this.decide_put(&put, Origin::Client, Fitness::Fit);
                        this.attempt_put(next.slot, decision, put, next.answer);
                    },
                );
            }
        };
        let begin = move |this: Self, put: Put, answer| {
            let Put { target, body, context, expiry, deadline, is_checked, .. } = put;
            let conflict = target.keyspace.conflict;
            let body = if keeps_context { CellBody::deletion_of(&context) } else { body };
            let id = this.inner.operations.next_id();
            let checked_in = is_checked.then_some(params.local);
            let operation =
                PutOperation::new(id, target, params, context.clone(), &body, checked_in);
            let request = MintRequest { conflict, body, context, expiry, deadline };
            RunningPut::new(this, slot, operation, machine, answer).begin(request);
        };
        let this = self.clone();
        let Some(read) = read else { return begin(this, put, answer) };
        self.inner.tasks.spawn("session-put", async move {
            match this.catch_up(&put, read).await {
                Ok(()) => begin(this, put, answer),
                Err(failure) => answer(Err(failure)),
            }
        });
    }

    pub(super) fn admit_put(
        &self,
        target: &Target,
        put: &PutParams,
    ) -> Result<PutMachine, Failure> {
        let spec = quorum_spec(target, put.level, put.local)?;
        let nodes = &target.replicas.nodes;
        let mut plan = PutPlan {
            spec,
            coordinator: self.inner.cluster.own(),
            rerelay_after: Duration::ZERO,
            replicas: nodes.iter().map(|&node| self.replica_slot(target, node)).collect(),
            fallbacks: self.fallbacks(target, put.quorum),
            deadline: put.deadline,
        };
        // Without relays and fallbacks, every replica gets its copy at once, so their order and distance do not matter.
        let here = self.inner.cluster.own_dc();
        if !plan.fallbacks.is_empty() || nodes.iter().any(|(_, dc)| *dc != here) {
            let now = self.inner.env.mono();
            let slow = self.sort_by_preference(&mut plan.replicas, target, put.level, now);
            plan.rerelay_after = self.patience(&plan.replicas, &slow, put.deadline.since(now));
        }
        PutMachine::admit(plan).map_err(|error| put_failure(error, target, put.level))
    }

    /// The nodes that may stand in for replicas of a sloppy put, in the partition's own order.
    fn fallbacks(&self, target: &Target, quorum: QuorumKind) -> Vec<ReplicaSlot> {
        if quorum == QuorumKind::Strict {
            return Vec::new();
        }
        let Target { view, replicas, partition, .. } = target;
        let mut fallbacks = Vec::new();
        for dc in view.topology.dc_indices() {
            let count = replicas.nodes.iter().filter(|(_, replica_dc)| *replica_dc == dc).count();
            if count == 0 {
                continue;
            }
            let order = self.inner.lookups.fallback_order(&view.topology, dc, *partition);
            let others = order.iter().filter(|node| !replicas.nodes.contains(&(**node, dc)));
            let limit = view.topology.fallbacks_max(order.len(), count).unwrap_or(usize::MAX);
            let slots = others.take(limit).map(|node| self.slot(*node, dc));
            let live = slots.filter(|slot| slot.liveness == Liveness::Alive);
            fallbacks.extend(live.take(count + SPARE_FALLBACKS));
        }
        fallbacks
    }
}
