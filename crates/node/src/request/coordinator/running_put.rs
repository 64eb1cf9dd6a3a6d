//! Executes the effects of puts in flight.
//!
//! ```text
//! begin ─▶ stripe of the own replica ─ minted ─▶ Minted ─▶ driver (`driver.rs`) ─effects─▶ peers, answer
//!                      └─ settled ─▶ Acked | Failed ──────────▲
//! `Applied` notice of a peer, its lost connection ────────────┤
//! timer ──────────────────────────────────────────────────────┘
//! ```
//!
//! Invariants
//! - The local replica mints the record first. Until then nothing is sent to peers, and the machine gets no input.
//! - Replicas that missed the record get a hint or an anti-entropy comparison, once the machine is closed and the outcome of the
//!   local write is known.

use std::cell::OnceCell;
use std::sync::{Arc, OnceLock};

use atoll_protocol::directory::ServingState;
use atoll_protocol::dispatch::Access;
use atoll_protocol::ids::{DcIndex, NodeIndex, OperationId};
use atoll_protocol::limits::Limit;
use atoll_protocol::put::{Miss, PutEffect, PutInput, PutMachine, PutOutcome};
use atoll_protocol::record::{CellBody, Record};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::types::Kind;
use atoll_protocol::version::Context;
use atoll_protocol::wan::Class;
use atoll_protocol::wire::{Acknowledged, Extended, Failure, PeerNotice};
use bytes::Bytes;

use super::Target;
use super::driver::{Machine, Operation, Run, Running};
use super::failure::{overloaded, put_failure};
use super::replan::Attempt;
use super::report::Subject;
use super::request::PutParams;
use super::timeline::{CallKind, CallOutcome};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::delta::Chain;
use crate::store::replica::{MintError, MintRequest, Minted, Minter, WriteOutcome};
use crate::telemetry::counters::Counter;

/// One put.
pub(super) type RunningPut = Running<PutOperation>;

/// The state of a put that is immutable once its record is minted.
pub(super) struct PutOperation {
    pub(super) id: OperationId,
    pub(super) target: Target,
    params: PutParams,
    kind: Kind,
    /// The versions that the client had seen.
    context: Context,
    is_deletion: bool,
    /// The datacenter whose replicas [check](super::Put::is_checked) it.
    pub(super) checked_in: Option<DcIndex>,
    /// The record, once there is one. Set with the [`Run`] locked.
    minted: OnceLock<Minted>,
}

/// A put's mutable state outside the machine.
#[derive(Default)]
pub(super) struct PutState {
    /// The outcome of the local write, once known.
    pub(super) own: Option<WriteOutcome>,
    /// Whether a replica that has acknowledged the put may have a write that the put has not seen.
    may_be_outdated: bool,
    /// Replicas that lack the record.
    missed: Vec<(NodeIndex, Miss)>,
    /// The put's write time, assigned when it is minted. It is strictly increasing, and so also orders this node's writes.
    stamp: WallTime,
    /// The cached encoding of the new record as a delta to the one that it replaced; `None` if a delta saves too little.
    pub(super) delta_to_replaced: OnceCell<Option<Bytes>>,
    /// A cached delta to a record that was sent to a relay earlier, with the digest of that record. Usually all relays were sent
    /// the same record, so the delta is computed only once.
    pub(super) delta_to_sent: Option<(u128, Option<Bytes>)>,
    /// The relays that were sent a delta. Each entry has the notice to resend, and the next attempt, in case the relay rejects
    /// it.
    pub(super) sent_as_delta: Vec<(NodeIndex, Extended<PeerNotice>, CopyAttempt)>,
}

/// An attempt to send the record to one relay.
#[derive(Clone, Copy)]
pub(super) enum CopyAttempt {
    /// The first attempt, which may send a delta to any earlier record.
    First,
    /// The relay has rejected a delta in this series of deltas, so the next one must be based on a record outside the series.
    Second(Chain),
    /// The record is sent whole.
    Last,
}

impl PutOperation {
    pub(super) fn new(
        id: OperationId,
        target: Target,
        params: PutParams,
        context: Context,
        body: &CellBody,
        checked_in: Option<DcIndex>,
    ) -> Self {
        let (kind, is_deletion, minted) = (target.kind, body.is_deletion(), OnceLock::new());
        Self { id, target, params, kind, context, is_deletion, checked_in, minted }
    }

    /// Copies this put for a retry with a new `id` and new owners.
    fn again(&self, id: OperationId, target: Target) -> Self {
        Self { id, target, context: self.context.clone(), minted: OnceLock::new(), ..*self }
    }
}

impl Machine for PutMachine {
    type Input = PutInput;
    type Effect = PutEffect;

    const TICK: PutInput = PutInput::Tick;

    fn handle(&mut self, now: MonoTime, input: PutInput, effects: &mut Vec<PutEffect>) {
        self.handle(now, input, effects);
    }

    fn call_outcome(input: &PutInput) -> Option<(NodeIndex, CallOutcome)> {
        match *input {
            PutInput::Acked { from } => Some((from, CallOutcome::Done)),
            PutInput::Failed { from } | PutInput::Refused { from } => {
                Some((from, CallOutcome::Failed))
            }
            PutInput::Minted | PutInput::Replaced { .. } | PutInput::Tick => None,
        }
    }

    fn is_closed(&self) -> bool {
        self.is_closed()
    }
}

impl Operation for PutOperation {
    type Machine = PutMachine;
    type State = PutState;
    type Output = Acknowledged;

    fn subject(&self) -> Subject<'_> {
        self.params.subject(&self.target)
    }

    fn execute(put: &Arc<RunningPut>, run: &mut Run<Self>, effect: PutEffect) {
        let coordinator = put.coordinator.inner.cluster.own();
        let Self { id: operation, target, .. } = &put.operation;
        let (operation, keyspace) = (*operation, target.keyspace.id);
        match effect {
            PutEffect::Send { to, relay_to } => {
                let trace = run.timeline.ask_with_relay(to, &relay_to);
                put.send_copy(run, to, relay_to, trace);
            }
            PutEffect::Hold { to, owner } => {
                run.timeline.ask(CallKind::Hold, to, None);
                let key = target.key.clone();
                let notice = PeerNotice::Hold { operation, coordinator, owner, keyspace, key };
                put.send(run, to, &notice.into(), put.own_mint().bytes.clone(), Class::Request);
            }
            PutEffect::Missed { owner, miss } => {
                put.coordinator.inner.counters.increment(Counter::ReplicasMissed);
                run.state.missed.push((owner, miss));
                tracing::debug!(%owner, partition = target.partition.0, "replica missed a put");
            }
            PutEffect::WakeAt(at) => run.wake_at(at),
            PutEffect::Finish(Ok(mut outcome)) => {
                if put.operation.checked_in.is_some() && run.state.may_be_outdated {
                    outcome.acked = 0;
                }
                run.answer(Ok(put.acknowledged(outcome)));
            }
            PutEffect::Finish(Err(error)) => {
                let PutParams { level, deadline, .. } = put.operation.params;
                let (failure, first) = (put_failure(error, target, level), put.clone());
                let unknown = failure.clone();
                let again = move |_: &_, attempt| first.resend(attempt, unknown);
                put.coordinator.fail_or_replan(
                    run,
                    (target, deadline),
                    failure,
                    Access::Write,
                    again,
                );
            }
        }
    }

    fn on_closed(put: &RunningPut, run: &mut Run<Self>) {
        put.hint_missed_replicas(run);
        if run.state.missed.is_empty() {
            put.coordinator.inner.operations.unregister(put.operation.id);
        }
    }

    fn on_timer(put: &Arc<RunningPut>, run: &mut Run<Self>) {
        if put.operation.minted.get().is_some() {
            put.coordinator.observe_copies(&mut run.machine);
            return put.handle(run, PutInput::Tick);
        }
        // If the record is minted later, hints deliver it.
        let failure = if seeded_bug(Mutant::ExpiredPutApplied) {
            overloaded(Limit::StripeQueue)
        } else {
            put.nothing_acked()
        };
        put.fail_unminted(run, failure);
    }
}

impl RunningPut {
    /// Starts the put by asking the local replica to mint its record.
    pub(super) fn begin(self: &Arc<Self>, request: MintRequest) {
        let mut run = self.lock();
        run.wake_at(self.operation.params.deadline);
        self.set_timer(&mut run);
        drop(run);
        let stored = self.operation.target.stored.clone();
        if let Err(limit) = self.coordinator.inner.replica.mint(stored, request, self.clone()) {
            self.fail_unminted(&mut self.lock(), overloaded(limit));
        }
    }

    /// Handles the answer of a replica that has not confirmed that the put has seen all its writes.
    pub(super) fn take_unchecked(self: &Arc<Self>, input: PutInput) {
        let mut run = self.lock();
        if let (Some(dc), PutInput::Acked { from }) = (self.operation.checked_in, input) {
            run.state.may_be_outdated |= self.operation.target.replicas.nodes.contains(&(from, dc));
        }
        self.handle(&mut run, input);
    }

    /// Retries the put under a newer topology, by sending the already minted record to the current owners, including this node.
    /// If the retry fails too, the client gets the original `failure`.
    fn resend(&self, Attempt { target, slot, answer }: Attempt<Acknowledged>, failure: Failure) {
        let (coordinator, stored) = (&self.coordinator, target.stored.clone());
        let is_replica = target.replicas.is_complete(coordinator.inner.cluster.own());
        let admitted = is_replica.then(|| coordinator.admit_put(&target, &self.operation.params));
        let Some(Ok(machine)) = admitted else { return answer(Err(failure)) };
        let operation = self.operation.again(coordinator.inner.operations.next_id(), target);
        let answer = Box::new(|result: Result<_, _>| answer(result.map_err(|_| failure)));
        let put = Self::new(coordinator.clone(), slot, operation, machine, answer);
        put.lock().state.may_be_outdated = true;
        put.clone().minted(Ok(self.own_mint().clone()));
        coordinator.inner.replica.apply_then(stored, self.own_mint().bytes.clone(), |applied| {
            put.settled(applied.map_or(WriteOutcome::Refused, |_| WriteOutcome::Durable));
        });
    }

    fn fail_unminted(&self, run: &mut Run<PutOperation>, failure: Failure) {
        debug_assert!(self.operation.minted.get().is_none(), "a put that was sent is waited for");
        self.fail(run, failure);
    }

    pub(super) fn own_mint(&self) -> &Minted {
        self.operation.minted.get().expect("the machine gets no input before the mint")
    }

    /// The put's write time, and the datacenters that are not known to store its record.
    pub(super) fn unstored(&self) -> (WallTime, Vec<DcIndex>) {
        let run = self.lock();
        (run.state.stamp, run.machine.lacking().into_iter().map(|(dc, _)| dc).collect())
    }

    /// The replicas that have not acknowledged, each with the put's write time.
    pub(super) fn unacknowledged(&self) -> Vec<(NodeIndex, WallTime)> {
        let run = self.lock();
        run.machine.unacknowledged().map(|node| (node, run.state.stamp)).collect()
    }

    /// Schedules delivery to the replicas that missed the record, once the local write has an outcome.
    fn hint_missed_replicas(&self, run: &mut Run<PutOperation>) {
        let (Some(own), target) = (run.state.own, &self.operation.target) else { return };
        let (key, planned, stamp) = (&target.stored, target.planned(), run.state.stamp);
        for (owner, miss) in run.state.missed.drain(..) {
            self.coordinator.deliver_later(owner, key, planned, stamp, own, miss);
        }
    }

    fn acknowledged(&self, PutOutcome { acked, held }: PutOutcome) -> Acknowledged {
        let record = &self.own_mint().record;
        let cells = record.sibling_count();
        Acknowledged {
            context: self.seen(record, cells).encode(),
            siblings: self.siblings(record, cells),
            acked,
            held,
        }
    }

    /// The number of distinct siblings, including this write.
    fn siblings(&self, record: &Record, cells: usize) -> u16 {
        if cells <= 1 || record.is_mergeable() {
            return 1;
        }
        let values = record.distinct_values(self.coordinator.inner.env.wall()).len();
        let own = usize::from(self.operation.is_deletion);
        u16::try_from((values + own).max(1)).unwrap_or(u16::MAX)
    }

    /// The context for the acknowledgement: the versions that the client has now seen.
    fn seen(&self, record: &Record, cells: usize) -> Context {
        let context = &self.operation.context;
        // In a merged keyspace, a put also replaces the cells that the client has not read.
        let has_replaced_all = cells == 1 && record.is_mergeable();
        if has_replaced_all || cells > 1 && seeded_bug(Mutant::AckCoversRecord) {
            return record.context(context.token());
        }
        record.context_of_put(context)
    }

    /// The failure of a put that timed out waiting for the local replica.
    fn nothing_acked(&self) -> Failure {
        Failure::nothing_acked(self.operation.params.level)
    }
}

impl Minter for RunningPut {
    fn is_merged(&self) -> bool {
        self.operation.kind == Kind::Merged
    }

    fn cluster_version(&self) -> ClusterVersion {
        self.operation.target.view.topology.cluster_version()
    }

    fn minted(self: Arc<Self>, minted: Result<Minted, MintError>) {
        let mut run = self.lock();
        let minted = match minted {
            Ok(minted) => minted,
            Err(error) => {
                let failure = self.coordinator.not_minted(error, self.operation.params.level);
                return self.fail_unminted(&mut run, failure);
            }
        };
        // The put has timed out, and the client has been answered.
        if run.is_answered() {
            return;
        }
        if !self.coordinator.admits_own(&self.operation.target) {
            return self.fail_unminted(&mut run, self.nothing_acked());
        }
        // A move needs a get of both sets of owners.
        run.state.may_be_outdated |= self.operation.checked_in.is_some()
            && (minted.record.sibling_count() > 1
                || self.operation.target.replicas.next.is_some()
                || self.coordinator.inner.replica.standing() != ServingState::Serving);
        self.operation.minted.get_or_init(|| minted);
        run.state.stamp = self.coordinator.inner.handoff.stamp();
        self.coordinator.inner.operations.register(self.operation.id, self.clone());
        self.handle(&mut run, PutInput::Minted);
        run.timeline.ask(CallKind::Apply, self.coordinator.inner.cluster.own(), None);
        if seeded_bug(Mutant::CoordinatorAcksAtMint) {
            let from = self.coordinator.inner.cluster.own();
            self.handle(&mut run, PutInput::Acked { from });
        }
    }

    fn settled(self: Arc<Self>, outcome: WriteOutcome) {
        let mut run = self.lock();
        run.state.own = Some(outcome);
        let from = self.coordinator.inner.cluster.own();
        if let Some(span) = run.timeline.open_own(from) {
            self.coordinator.inner.tracer.record_sync(&span);
        }
        let is_admitted = self.coordinator.admits_own(&self.operation.target);
        let input = match outcome {
            WriteOutcome::Durable if is_admitted => PutInput::Acked { from },
            WriteOutcome::Durable | WriteOutcome::Refused => PutInput::Failed { from },
        };
        if self.operation.minted.get().is_some() {
            self.handle(&mut run, input);
        } else if !seeded_bug(Mutant::LateMintLeavesNoHint) {
            self.coordinator.deliver_unsent(&self.operation.target, outcome);
        }
    }
}
