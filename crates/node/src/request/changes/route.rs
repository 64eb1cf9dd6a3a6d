//! Chooses the proposer of a change: the first live replica of the key in this datacenter, so that it can skip the Paxos prepare
//! phase next time. For a key that several datacenters contend for, it is the first live replica of all.

use std::num::NonZeroU16;
use std::sync::Arc;

use atoll_protocol::codec::decode_payload;
use atoll_protocol::collections::sort;
use atoll_protocol::directory::ServingState;
use atoll_protocol::forward::is_of_one_node;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::serial::{Action, Change, Step, write_level};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Token;
use atoll_protocol::transaction::transaction_of;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{Failure, Invalid};
use bytes::Bytes;

use super::{Blocked, Decided, KeyChange, KeyChanges, Pending, Preparation, Shared};
use crate::cluster::state::PerReplica;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{Answer, Coordinator, OperationSlot, Source, Target};
use crate::telemetry::Arrival;

/// A change is forwarded at most twice: to its datacenter's proposer, and on to the global proposer if the key is contended.
pub(super) const HOPS_MAX: u8 = 2;

impl KeyChanges {
    /// Begins a change, here or at another replica. Returns at once.
    pub(crate) fn route(
        &self,
        request: KeyChange,
        preparation: Option<Preparation>,
        answer: Answer<Decided>,
    ) {
        match step_of(&request, preparation.as_ref()) {
            Ok(step) => self.admit(request, preparation, step, answer),
            Err(invalid) => answer(Err(invalid.into())),
        }
    }

    /// Begins a step of a transaction on the serial key `target`. It is encoded only if it is forwarded. With `hops` above zero,
    /// this replica proposes it unless the key is contended. Returns at once.
    pub(super) fn send_step(
        &self,
        target: Target,
        step: Arc<Step>,
        hops: u8,
        deadline: MonoTime,
        arrival: Arrival,
        answer: Answer<Decided>,
    ) {
        let (level, change, value) = (Level::Quorum, Change::always(Action::Read), Bytes::new());
        let request = KeyChange { target, level, change, value, hops, deadline, arrival };
        self.admit(request, Some(Preparation::Step), Some(step), answer);
    }

    /// Takes an operation slot. A step that ends a transaction may use the reserved ones.
    pub(super) fn enter(&self, step: Option<&Step>) -> Result<OperationSlot, Failure> {
        if step.is_some_and(|step| step.taken_lock().is_none()) {
            self.coordinator.enter_reserved()
        } else {
            self.coordinator.enter()
        }
    }

    fn admit(
        &self,
        mut request: KeyChange,
        mut preparation: Option<Preparation>,
        step: Option<Arc<Step>>,
        answer: Answer<Decided>,
    ) {
        if let Err(failure) =
            self.coordinator.check_doubts(&request.target.keyspace, Some(request.target.partition))
        {
            return answer(Err(failure));
        }
        if request.target.keyspace.id.is_serial() {
            request.level = write_level(request.level);
            preparation = preparation.filter(|_| step.is_some());
            if request.hops == 0 {
                self.note_writer(
                    request.target.stored.token(),
                    self.cluster.own_dc(),
                    request.arrival.at,
                );
            }
        }
        let Target { keyspace, key, .. } = &request.target;
        request.change.action = request.change.action.or_ttl(keyspace.ttl).within(keyspace, key);
        let pending = match self.enter(step.as_deref()) {
            Ok(slot) => Pending::new(request, preparation, step, answer, slot),
            Err(failure) => return answer(Err(failure)),
        };
        if pending.request.hops >= HOPS_MAX || self.is_chosen(&pending.request) {
            return self.propose(pending);
        }
        let proposers = self.proposers_of(&pending.request);
        if proposers.first() == Some(&self.cluster.own()) {
            return self.propose(pending);
        }
        self.forward(pending, proposers.into_vec(), None);
    }

    /// Forwards a client's change that this node could not propose, if another replica may do better. The change has had no
    /// effect.
    pub(super) fn pass_on(&self, pending: Pending, failure: Failure) {
        if pending.request.hops > 0 || !is_of_one_node(&failure) {
            return (pending.answer)(Err(failure));
        }
        let mut others = self.proposers_of(&pending.request).into_vec();
        others.retain(|node| *node != self.cluster.own());
        self.forward(pending, others, Some(failure));
    }

    /// Proposes a change at this node, behind those that wait for its key.
    pub(super) fn propose(&self, pending: Pending) {
        if let Err(failure) = self.check_proposer(&pending) {
            return self.pass_on(pending, failure);
        }
        let Some(preparation) = pending.preparation.clone().filter(|_| pending.step.is_none())
        else {
            return self.enqueue(pending);
        };
        let node = self.clone();
        self.tasks.spawn_until_stopped("prepare-change", async move {
            Box::pin(node.prepare(pending, preparation)).await;
        });
    }

    async fn prepare(&self, mut pending: Pending, preparation: Preparation) {
        match preparation {
            Preparation::Step => self.enqueue(pending),
            Preparation::Session(_) if seeded_bug(Mutant::EditIgnoresSession) => {
                self.enqueue(pending)
            }
            Preparation::Session(context) => {
                match self.fetch_session(&pending.request, &context).await {
                    Ok(record) => {
                        pending.fetched = Some(Box::new(record));
                        self.enqueue(pending);
                    }
                    Err(failure) => self.pass_on(pending, failure),
                }
            }
            Preparation::Rename(to) => match self.run_rename(&pending.request, to.into()).await {
                Ok(decided) => (pending.answer)(Ok(decided)),
                Err(failure) => self.pass_on(pending, failure),
            },
        }
    }

    async fn fetch_session(&self, request: &KeyChange, context: &[u8]) -> Result<Record, Failure> {
        let session = Context::decode(context, request.target.stored.binding())
            .map_err(|error| Invalid::Context { detail: error.to_string() })?;
        self.coordinator.fetch(self.get_for(request)?, &session).await
    }

    fn enqueue(&self, pending: Pending) {
        let Some(mut turn) = self.queues.push(pending, self.cluster.own_dc()) else { return };
        let node = self.clone();
        self.tasks.spawn_until_stopped("propose", async move {
            let mut seen = None;
            while let Some(batch) = turn.next_batch(&node.replica) {
                if let Some(blocked) = node.run_batch(batch).await {
                    Box::pin(node.wait_for_unlock(&mut turn, blocked, &mut seen)).await;
                }
            }
        });
    }

    fn check_proposer(&self, pending: &Pending) -> Result<(), Failure> {
        let request = &pending.request;
        if !pending.is_read() && !pending.ends_transaction() {
            self.coordinator.check_clock(&request.target)?;
        }
        let source = if request.hops == 0 { Source::Client } else { Source::Peer };
        self.coordinator.check_health(&request.target, request.level, source)
    }

    /// Returns the changes that have met a lock.
    async fn run_batch(&self, mut batch: Vec<Pending>) -> Option<Blocked> {
        let now = self.env.mono();
        for late in batch.extract_if(.., |pending| pending.request.deadline <= now) {
            let level = late.request.level;
            (late.answer)(Err(Failure::Deadline { level, dc: None, needed: 1, answered: 0 }));
        }
        if batch.first().is_some_and(|first| !first.request.target.keyspace.id.is_serial()) {
            let action = batch.first()?.request.change.action;
            if let Action::Patch(options) = action {
                debug_assert_eq!(batch.len(), 1, "a patch of siblings has a round of its own");
                Box::pin(self.patch_and_write(batch.pop()?, options)).await;
            } else {
                Box::pin(self.merge_and_write(batch)).await;
            }
            return None;
        }
        self.refuse_if_dropped(&mut batch);
        let KeyChange { target, level, .. } = &batch.first()?.request;
        if self.has_common_proposer(target, *level) {
            batch
                .extract_if(.., |pending| pending.may_move())
                .for_each(|pending| self.hand_over(pending));
        }
        self.decide(batch, now).await
    }

    /// Whether the key is contended, and changes that wait here should go to another proposer. That one must just have been heard,
    /// because a dead proposer's promise looks like contention too.
    pub(super) fn has_common_proposer(&self, target: &Target, level: Level) -> bool {
        let (peers, now) = (&self.peers, self.env.mono());
        self.queues.is_contended(target.stored.token(), now)
            && self.proposers(target, level, now).first().is_some_and(|&best| {
                best != self.cluster.own()
                    && now.since(peers.last_heard(best))
                        <= Coordinator::patience_with(peers.rtt(best))
            })
    }

    /// Forwards a change that has had no effect here to the best proposer.
    pub(super) fn hand_over(&self, pending: Pending) {
        let KeyChange { target, level, .. } = &pending.request;
        let proposers = self.proposers(target, *level, self.env.mono()).into_vec();
        self.forward(pending, proposers, None);
    }

    /// Notes that a change of a serial key comes from the datacenter `dc`.
    pub(crate) fn note_writer(&self, key: Token, dc: DcIndex, now: MonoTime) {
        self.queues.contention(key).on_change(key, dc, now);
    }

    /// Tracks the writers of a key that a peer has marked as contended.
    pub(crate) fn track_writers(&self, key: Token, now: MonoTime) {
        self.queues.contention(key).track(key, now);
    }

    /// For how many more milliseconds the key is marked as contended.
    pub(crate) fn contended_ms(&self, key: Token) -> Option<NonZeroU16> {
        let now = self.env.mono();
        let left = self.queues.contention(key).left(key, now);
        NonZeroU16::new(left.as_millis().try_into().unwrap_or(u16::MAX))
    }

    /// Whether a peer has chosen this replica as the proposer. The peer has already skipped the more preferred replicas, so its
    /// choice stands unless the key is contended.
    fn is_chosen(&self, request: &KeyChange) -> bool {
        let KeyChange { target, hops, arrival, .. } = request;
        *hops > 0
            && target.replicas.is_complete(self.cluster.own())
            && !self.queues.is_contended(target.stored.token(), arrival.at)
    }

    pub(super) fn proposers_of(&self, request: &KeyChange) -> PerReplica<NodeIndex> {
        self.proposers(&request.target, request.level, request.arrival.at)
    }

    /// The live replicas, the best proposer first.
    pub(super) fn proposers(
        &self,
        target: &Target,
        level: Level,
        now: MonoTime,
    ) -> PerReplica<NodeIndex> {
        let Shared { cluster, peers, replica, queues, .. } = &**self;
        let (own, own_dc) = (cluster.own(), cluster.own_dc());
        let is_contended = queues.is_contended(target.stored.token(), now);
        let is_impaired = |node| {
            if node == own {
                cluster.health.is_impaired()
                    || replica.is_refusing()
                    || replica.standing() != ServingState::Serving
            } else {
                peers.is_avoided(node, now)
            }
        };
        let live = target
            .replicas
            .complete()
            .filter(|(node, _)| *node == own || peers.liveness(*node) == Liveness::Alive);
        // A local level needs a local proposer, because a remote one would count the replicas of its own datacenter.
        let mut ranked: PerReplica<_> = live
            .filter(|(_, dc)| !level.is_local() || *dc == own_dc)
            .map(|(node, dc)| ((is_impaired(node), !is_contended && dc != own_dc, dc), node))
            .collect();
        sort::by_key(&mut ranked, |(rank, _)| *rank);
        ranked.iter().map(|(_, node)| *node).collect()
    }
}

/// Decodes the step of a transaction, if `request` is one. Only steps may use a decision key.
fn step_of(
    request: &KeyChange,
    preparation: Option<&Preparation>,
) -> Result<Option<Arc<Step>>, Invalid> {
    let (target, invalid) =
        (&request.target, |detail: &str| Invalid::Message { detail: detail.to_owned() });
    match preparation {
        Some(Preparation::Step) => {
            let step =
                decode_payload(&request.value).ok().filter(|_| target.keyspace.id.is_serial());
            step.map(|step| Some(Arc::new(step)))
                .ok_or_else(|| invalid("the step of a transaction is malformed"))
        }
        _ if target.keyspace.id.is_serial() && transaction_of(&target.key).is_some() => Err(
            invalid("the key is reserved for the decisions of transactions; choose another one"),
        ),
        _ => Ok(None),
    }
}
