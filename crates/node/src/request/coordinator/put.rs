//! Admits puts. They continue in `running_put.rs`.

use std::time::Duration;

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::put::{Liveness, PutMachine, PutPlan, Replica as ReplicaSlot};
use atoll_protocol::record::CellBody;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::types::Kind;
use atoll_protocol::wire::{Acknowledged, Failure, QuorumKind};

use super::failure::put_failure;
use super::replan::Attempt;
use super::request::{Put, PutParams};
use super::running_put::{PutOperation, RunningPut};
use super::session::with_session;
use super::slots::OperationSlot;
use super::{Answer, Coordinator, Target, quorum_spec};
use crate::store::replica::{CLOCK_AHEAD_MAX, MintRequest};
use crate::telemetry::counters::Counter;

/// A sloppy put has one live fallback for each replica, and up to this many more in each datacenter to replace those that fail.
const SPARE_FALLBACKS: usize = 16;

impl Coordinator {
    /// Starts a put without blocking. It continues once the local replica's stripe has minted its record ([`RunningPut`]).
    ///
    /// # Panics
    /// If this node is not a replica of the key: the service forwards such puts.
    pub fn put(&self, put: Put, answer: Answer<Acknowledged>) {
        let slot = match self.enter() {
            Ok(slot) => slot,
            Err(failure) => return answer(Err(failure)),
        };
        self.inner.counters.increment(Counter::Puts);
        self.attempt_put(slot, put, answer);
    }

    fn attempt_put(&self, slot: OperationSlot, mut put: Put, answer: Answer<Acknowledged>) {
        let machine = match self.admit_put(&put.target, &put.params()) {
            Ok(machine) => machine,
            Err(failure) => {
                let Some(basis) = self.basis_to_replan(&put.target, &failure, put.deadline) else {
                    self.report_refused(put.params().subject(&put.target), &failure);
                    return answer(Err(failure));
                };
                let attempt = Attempt { target: put.target.clone(), slot, answer };
                return self.replan(
                    attempt,
                    basis,
                    put.deadline,
                    failure,
                    move |this, Attempt { target, slot, answer }| {
                        if !target.replicas.is_complete(this.inner.cluster.own()) {
                            return answer(
                                Err(this.not_serving("it no longer replicates the key")),
                            );
                        }
                        this.attempt_put(slot, Put { target, ..put }, answer);
                    },
                );
            }
        };
        let kind: Kind = put.target.kind();
        if put.is_replacement(kind) {
            put.at_least = Some(with_session(&put.context, put.at_least.as_ref()));
        } else if put.at_least.is_none()
            && (self.is_ahead(&put) || self.may_replace_collection(&put))
        {
            put.at_least = Some(put.context.clone());
        }
        if put.at_least.is_none() {
            return self.begin_put(put, kind, machine, slot, answer);
        }
        let coordinator = self.clone();
        self.inner.tasks.spawn("session-put", async move {
            match coordinator.catch_up(&put, kind).await {
                Ok(()) => coordinator.begin_put(put, kind, machine, slot, answer),
                Err(failure) => answer(Err(failure)),
            }
        });
    }

    /// Whether a put to an `lww` keyspace has a context with a future timestamp. Either a node's clock was wrong or the client
    /// forged the context, so this replica must first see the write that the context refers to.
    fn is_ahead(&self, put: &Put) -> bool {
        let latest = || self.inner.env.wall().after(CLOCK_AHEAD_MAX).as_micros();
        put.target.keyspace.conflict == Conflict::Lww && put.context.timestamp().0 > latest()
    }

    fn begin_put(
        &self,
        put: Put,
        kind: Kind,
        machine: PutMachine,
        slot: OperationSlot,
        answer: Answer<Acknowledged>,
    ) {
        let params = put.params();
        let Put { target, body, context, expiry, deadline, .. } = put;
        let conflict = target.keyspace.conflict;
        // A deletion keeps its context even outside Redis databases: the keyspace may become a database before all replicas have
        // the deletion.
        let keeps_context = body == CellBody::Tombstone
            && conflict == Conflict::Siblings
            && target.view.topology.cluster_version() >= ClusterVersion::V3;
        let body = if keeps_context { CellBody::deletion_of(&context) } else { body };
        let id = self.inner.operations.next_id();
        let operation = PutOperation::new(id, (target, params), kind, context.clone(), &body);
        let request = MintRequest { conflict, body, context, expiry, deadline };
        RunningPut::new(self.clone(), slot, operation, machine, answer).begin(request);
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
            let count = replicas.nodes.iter().filter(|(_, of)| *of == dc).count();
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

    /// Whether this put from a non-Redis client may overwrite a collection in an available (non-serial) Redis database. If so,
    /// the local replica must first have the versions in the put's context: the new cell keeps that context only if the replica
    /// has the typed cell that it replaces.
    fn may_replace_collection(&self, Put { target, body, context, .. }: &Put) -> bool {
        target.keyspace.conflict == Conflict::Siblings
            && !matches!(body, CellBody::Typed(_))
            && context.entries().next().is_some()
            && self.inner.lookups.is_database(&target.view.topology, target.keyspace.id)
    }
}
