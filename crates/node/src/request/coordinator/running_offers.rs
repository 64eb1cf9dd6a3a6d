//! A batch of offers (Paxos prepares and accepts) in flight: one operation, timer and stripe job for keys with the same replicas.
//!
//! ```text
//! `offer.rs` adds members ─▶ stripe closes the batch ─ minted ─▶ BatchMachine ─effects─▶ peers (`offer_copies.rs`), answers
//!                                      └─ settled, votes, lost connections, timer ─▲
//! ```
//!
//! Invariants
//! - The ID of an offer is that of its batch plus its number, and a vote counts only for the offers that it names.
//! - As for a put, nothing is sent before the local replica has made the offer, and replicas that miss it get a hint.
//! - A failed offer is not replanned here, because its proposal decides how to retry it.

use std::cell::OnceCell;
use std::sync::Arc;

use atoll_protocol::ids::{DcIndex, NodeIndex, OperationId};
use atoll_protocol::put::{
    BatchMachine, Members, Miss, PutEffect, PutInput, PutMachine, PutOutcome,
};
use atoll_protocol::record::Record;
use atoll_protocol::serial::{Proposal, Vote};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::{Acknowledged, Failure};
use bytes::Bytes;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::oneshot;

use super::Target;
use super::driver::{Machine, Operation, Run, Running};
use super::failure::put_failure;
use super::offer_holders::OfferHolders;
use super::report::Subject;
use super::request::PutParams;
use super::slots::OperationSlot;
use super::timeline::{CallKind, CallOutcome};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{OfferResults, Offered, Offers, Proposing, StoredKey, WriteOutcome};
use crate::telemetry::counters::Counter;

/// One batch of offers.
pub(super) type RunningOffers = Running<OfferBatch>;

/// What the offers of a batch have in common.
pub(super) struct OfferBatch {
    /// The ID of the first offer, a multiple of [`Members::MAX`].
    pub(super) id: OperationId,
    /// The first key. All keys have its keyspace, topology and replicas.
    pub(super) target: Target,
    pub(super) params: PutParams,
}

/// A batch's mutable state outside the machine.
#[derive(Default)]
pub(super) struct BatchState {
    pub(super) members: SmallVec<Member, 1>,
    /// Whether the stripe has taken the members, so that no further one may join.
    pub(super) is_taken: bool,
    answered: Members,
    /// Replicas that lack the offers of some members.
    missed: Vec<(Members, NodeIndex, Miss)>,
    /// The last payload with several offers. Usually every peer gets the same one.
    pub(super) packed: Option<(Members, Bytes)>,
    /// The offers that a relay was sent as a delta, with the replicas that it forwards them to.
    pub(super) sent_as_delta: Vec<(usize, NodeIndex, Vec<NodeIndex>)>,
    pub(super) holders: OfferHolders,
}

/// The offer of one key.
pub(super) struct Member {
    pub(super) key: Bytes,
    pub(super) stored: StoredKey,
    pub(super) partition: Partition,
    pub(super) proposal: Arc<Mutex<Proposal>>,
    pub(super) deadline: MonoTime,
    pub(super) answer: Option<oneshot::Sender<Result<Acknowledged, Failure>>>,
    /// Told when the local replica has made the offer.
    pub(super) on_offer: Option<oneshot::Sender<()>>,
    /// The offer and its write time, once it is sent.
    pub(super) sent: Option<(Offered, WallTime)>,
    /// The offer as a delta to the record that it replaces; `None` if that saves too little.
    pub(super) delta: OnceCell<Option<Bytes>>,
    /// The outcome of the local write, once known.
    pub(super) own: Option<WriteOutcome>,
    /// `None` for the first member, whose slot the batch holds.
    pub(super) slot: Option<OperationSlot>,
}

impl BatchState {
    pub(super) fn member(&self, index: usize) -> &Member {
        self.members.get(index).expect("the machine has only members of the batch")
    }

    pub(super) fn member_mut(&mut self, index: usize) -> &mut Member {
        self.members.get_mut(index).expect("the machine has only members of the batch")
    }

    /// The earliest write time of `members`.
    fn stamp(&self, members: Members) -> WallTime {
        let stamps =
            members.indices().filter_map(|index| Some(self.member(index).sent.as_ref()?.1));
        stamps.min().unwrap_or_default()
    }
}

impl Machine for BatchMachine {
    type Input = (Members, PutInput);
    type Effect = (Members, PutEffect);

    const TICK: Self::Input = (Members::ALL, PutInput::Tick);

    fn handle(&mut self, now: MonoTime, input: Self::Input, effects: &mut Vec<Self::Effect>) {
        self.handle(now, input, effects);
    }

    fn call_outcome((_, input): &Self::Input) -> Option<(NodeIndex, CallOutcome)> {
        PutMachine::call_outcome(input)
    }

    fn is_closed(&self) -> bool {
        self.is_closed()
    }
}

impl Operation for OfferBatch {
    type Machine = BatchMachine;
    type State = BatchState;
    type Output = ();

    fn subject(&self) -> Subject<'_> {
        self.params.subject(&self.target)
    }

    fn execute(batch: &Arc<RunningOffers>, run: &mut Run<Self>, effect: (Members, PutEffect)) {
        let (Self { target, params, .. }, (members, effect)) = (&batch.operation, effect);
        match effect {
            PutEffect::Send { to, relay_to } => {
                let trace = run.timeline.ask_with_relay(to, &relay_to);
                batch.send_offers(run, members, to, &relay_to, trace);
            }
            PutEffect::Hold { .. } => unreachable!("the quorum of an offer is strict"),
            PutEffect::Missed { owner, miss } => {
                batch.coordinator.inner.counters.add(Counter::ReplicasMissed, members.len() as u64);
                run.state.missed.push((members, owner, miss));
            }
            PutEffect::WakeAt(at) => run.wake_at(at),
            PutEffect::Finish(result) => {
                let result = result.map_err(|error| put_failure(error, target, params.level));
                let result = result.map(counted);
                if let Ok(acknowledged) = &result {
                    batch.await_holders(run, members, acknowledged);
                }
                answer(run, members, result);
            }
        }
    }

    /// Schedules delivery to the replicas that missed an offer, once its local write has an outcome.
    fn on_closed(batch: &RunningOffers, run: &mut Run<Self>) {
        let planned = batch.operation.target.planned();
        for (members, owner, miss) in std::mem::take(&mut run.state.missed) {
            let mut unsettled = Members::default();
            for index in members.indices() {
                if let Member { stored, sent: Some((_, stamp)), own: Some(own), .. } =
                    run.state.member(index)
                {
                    batch.coordinator.deliver_later(owner, stored, planned, *stamp, *own, miss);
                } else {
                    unsettled = unsettled | Members::one(index);
                }
            }
            run.state.missed.extend((!unsettled.is_empty()).then_some((unsettled, owner, miss)));
        }
        if run.state.missed.is_empty() {
            batch.coordinator.inner.operations.unregister_offers(batch.operation.id);
        }
    }

    fn on_timer(batch: &Arc<RunningOffers>, run: &mut Run<Self>) {
        let now = batch.coordinator.inner.env.mono();
        if let Some((members, _)) = run.machine.unminted().filter(|(_, at)| *at <= now) {
            batch.fail_unminted(run, members, batch.nothing_acked());
        }
        for (_, machine) in run.machine.machines(Members::ALL) {
            batch.coordinator.observe_copies(machine);
        }
        batch.handle_at(run, BatchMachine::TICK, || now);
    }
}

impl RunningOffers {
    /// Counts the votes of a replica. A round fails as soon as one replica reports a later term (Paxos ballot), because waiting for
    /// the other replicas would only delay the next prepare.
    pub(super) fn take_votes(
        self: &Arc<Self>,
        from: NodeIndex,
        members: Members,
        vote: Vote,
        record: Option<&Record>,
        named: &[NodeIndex],
    ) {
        let mut run = self.lock();
        let is_sent =
            |index: &usize| run.state.members.get(*index).is_some_and(|it| it.sent.is_some());
        let members = members.indices().filter(is_sent).collect::<Members>();
        run.state.holders.note_named(members, named);
        for receipt in run.state.holders.take_receipts(members, from) {
            if matches!(vote, Vote::Granted | Vote::Outvoted(_)) {
                _ = receipt.send(());
            }
        }
        if vote != Vote::Granted || record.is_some() {
            for member in members.indices().map(|index| run.state.member(index)) {
                if let Vote::Ended(time) = vote {
                    // End the terms locally too. Otherwise a majority could continue in a term that the voter will never accept.
                    self.coordinator.inner.replica.frontiers().end_terms(member.partition, time);
                }
                if member.answer.is_some() {
                    member.proposal.lock().on_vote(vote, record);
                }
            }
        }
        if matches!(vote, Vote::Outvoted(_) | Vote::Ended(_)) {
            answer(&mut run, members, Err(self.nothing_acked()));
        }
        // A replica that answers `Outvoted` has still stored the record. Count that as an acknowledgement, so it gets no hint.
        let input = match vote {
            Vote::Granted | Vote::Outvoted(_) => PutInput::Acked { from },
            Vote::Abstained if seeded_bug(Mutant::AbstentionLeavesNoHint) => {
                PutInput::Refused { from }
            }
            Vote::Ended(_) | Vote::Abstained => PutInput::Failed { from },
        };
        self.handle(&mut run, (members, input));
    }

    /// Ends offers that were not sent. The machine must get an input afterwards, because it may have closed.
    pub(super) fn fail_unminted(
        &self,
        run: &mut Run<OfferBatch>,
        members: Members,
        failure: Failure,
    ) {
        run.machine.remove(members);
        run.timeline.now = self.coordinator.inner.env.mono();
        answer(run, members, Err(failure));
    }

    /// The write times of the offers, each with the datacenters that are not known to store them.
    pub(super) fn unstored(&self) -> Vec<(WallTime, Vec<DcIndex>)> {
        let Run { machine, state, .. } = &mut *self.lock();
        let machines = machine.machines(Members::ALL);
        let dcs = |lacking: Vec<(DcIndex, _)>| lacking.into_iter().map(|(dc, _)| dc).collect();
        machines.map(|(members, machine)| (state.stamp(members), dcs(machine.lacking()))).collect()
    }

    /// The replicas that have not acknowledged an offer, each with its write time.
    pub(super) fn unacknowledged(&self) -> Vec<(NodeIndex, WallTime)> {
        let Run { machine, state, .. } = &mut *self.lock();
        let mut replicas = Vec::new();
        for (members, machine) in machine.machines(Members::ALL) {
            replicas.extend(machine.unacknowledged().map(|node| (node, state.stamp(members))));
        }
        replicas
    }

    fn admits_own(&self, member: &Member) -> bool {
        let Target { keyspace, view, .. } = &self.operation.target;
        self.coordinator.inner.cluster.admits(keyspace.id, member.partition, view.topology.epoch())
    }

    fn nothing_acked(&self) -> Failure {
        Failure::nothing_acked(self.operation.params.level)
    }
}

impl Offers for RunningOffers {
    fn close(&self) -> SmallVec<Proposing, 1> {
        self.coordinator.close_batch(&self.operation);
        let mut run = self.lock();
        run.state.is_taken = true;
        let Some((members, deadline)) = run.machine.unminted() else { return SmallVec::new() };
        let proposing = |member| {
            let Member { stored, proposal, .. } = run.state.member(member);
            Proposing { member, key: stored.clone(), proposal: proposal.clone(), deadline }
        };
        members.indices().map(proposing).collect()
    }

    fn cluster_version(&self) -> ClusterVersion {
        self.operation.target.view.topology.cluster_version()
    }

    fn minted(self: Arc<Self>, offers: OfferResults) {
        let (inner, mut run) = (&self.coordinator.inner, self.lock());
        let mut sent = Members::default();
        for (index, offered) in offers {
            let member = run.state.member_mut(index);
            let failure = match offered {
                // The offer has timed out.
                _ if member.answer.is_none() => continue,
                Ok(offered) if self.admits_own(member) => {
                    let phase = offered.promise.map(|_| Counter::SerialPrepares);
                    inner.counters.increment(phase.unwrap_or(Counter::SerialAccepts));
                    if let Some(on_offer) = member.on_offer.take() {
                        _ = on_offer.send(());
                    }
                    member.sent = Some((offered, inner.handoff.stamp()));
                    sent = sent | Members::one(index);
                    continue;
                }
                Ok(_) => self.nothing_acked(),
                Err(error) => self.coordinator.not_minted(error, self.operation.params.level),
            };
            self.fail_unminted(&mut run, Members::one(index), failure);
        }
        if sent.is_empty() {
            return self.handle(&mut run, (sent, PutInput::Tick));
        }
        inner.operations.register_offers(self.clone());
        self.handle(&mut run, (sent, PutInput::Minted));
        run.timeline.ask(CallKind::Apply, inner.cluster.own(), None);
    }

    fn settled(self: Arc<Self>, members: Members, outcome: WriteOutcome) {
        let (inner, mut run) = (&self.coordinator.inner, self.lock());
        let from = inner.cluster.own();
        if let Some(span) = run.timeline.open_own(from) {
            inner.tracer.record_sync(&span);
        }
        let mut acked = Members::default();
        for index in members.indices() {
            let member = run.state.member_mut(index);
            member.own = Some(outcome);
            match (&member.sent, outcome) {
                (None, _) => {
                    let Target { view, keyspace, .. } = &self.operation.target;
                    let place = (view.clone(), keyspace.clone());
                    let target = Target::at(place, member.key.clone(), member.stored.clone());
                    self.coordinator.deliver_unsent(&target, outcome);
                }
                (Some((Offered { promise: Some(term), .. }, _)), WriteOutcome::Refused) => {
                    inner.unstored.note(&member.key, *term);
                }
                (_, WriteOutcome::Durable) if self.admits_own(member) => {
                    acked = acked | Members::one(index);
                }
                _ => {}
            }
        }
        if !acked.is_empty() {
            self.handle(&mut run, (acked, PutInput::Acked { from }));
        }
        if acked != members {
            self.handle(&mut run, (members - acked, PutInput::Failed { from }));
        }
    }
}

/// A proposer needs only the number of votes. It builds the context for each of its changes itself.
fn counted(PutOutcome { acked, held }: PutOutcome) -> Acknowledged {
    Acknowledged { context: Bytes::new(), siblings: 1, acked, held }
}

/// Gives `result` to those of `members` that still wait.
fn answer(run: &mut Run<OfferBatch>, members: Members, result: Result<Acknowledged, Failure>) {
    for index in members.indices() {
        if let Some(answer) = run.state.member_mut(index).answer.take() {
            drop(answer.send(result.clone()));
        }
    }
    run.state.answered = run.state.answered | members;
    if run.state.answered.len() == run.state.members.len() {
        run.answer(result.map(drop));
    }
}
