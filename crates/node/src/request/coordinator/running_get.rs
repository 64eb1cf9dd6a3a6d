//! Executes the effects of gets in flight.
//!
//! ```text
//! `Start`, answer of a peer, timer ─▶ driver (`driver.rs`) ─effects─▶ own replica, peers ([`Peers::begin_read`]), answer
//!                                                ▲                        │
//!                                                └── tasks: reads from the disk, repairs
//! ```
//!
//! Invariant: pending reads are dropped when the machine closes, so that no callback keeps a closed get in memory.
//!
//! [`Peers::begin_read`]: crate::cluster::net::Peers::begin_read

use std::num::NonZeroU64;
use std::sync::Arc;

use atoll_protocol::collections::{VecMap, VecSet};
use atoll_protocol::get::{
    GetEffect, GetError, GetInput, GetMachine, GetOutcome, ReadReason, batch,
};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::{PIECE_BYTES_MIN, Record};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wan::Class;
use atoll_protocol::wire::Extensions;
use atoll_protocol::wire::{Failure, Known, PeerReply, PeerRequest};
use bytes::Bytes;
use smallvec::SmallVec;

use super::Coordinator;
use super::detached_get::FromBatch;
use super::driver::{Machine, Operation, Run, Running};
use super::failure::get_failure;
use super::get_holders::BesideHolders;
use super::replan::Attempt;
use super::report::Subject;
use super::request::{Get, GetAnswer};
use super::timeline::{CallKind, CallOutcome};
use crate::cluster::net::{Answered, CallError, ReadAnswer, ReadCall, SendFailure};
use crate::runtime::read_memory::{RecordCharge, SMALL_BYTES};
use crate::store::replica::{ReadSource, ReplicaError};
use crate::telemetry::counters::Counter;

/// The maximum number of incarnations and cells, about 30 bytes each, in the version sent with a read. Larger versions are
/// omitted, and the peer returns its whole record.
const KNOWN_ENTRIES_MAX: usize = 1_024;

/// One get.
pub(super) type RunningGet = Running<Get>;

/// A get's mutable state outside the machine.
#[derive(Default)]
pub(super) struct GetState {
    pub(super) reads: SmallVec<PeerRead, 1>,
    /// The pieces received so far of records larger than a frame, joined per peer.
    pieces: VecMap<NodeIndex, Record>,
    /// How many replacements of peers' data directories the state machine has been told about; `None` until a peer is queried.
    /// Replies from a directory that is replaced later must not count.
    pub(super) replacements: Option<u64>,
    /// The reads inherited from a batch, if the get was detached from one.
    pub(super) batch: Option<Box<FromBatch>>,
    /// Whether the local record was not in memory. Peers then compare digests before they read a value.
    is_cold: bool,
    /// The memory of the first large record that it has read. The other replicas usually have the same.
    memory: Option<RecordCharge>,
    /// The holders that replies have named.
    pub(super) named: VecSet<NodeIndex>,
    /// Set for a linearizable get in a keyspace with local reads.
    pub(super) local_reads: Option<Box<BesideHolders>>,
}

/// A read that was sent to a peer.
pub(super) struct PeerRead {
    pub(super) node: NodeIndex,
    pub(super) since: MonoTime,
    /// The call in flight; `None` once it has been cancelled.
    call: Option<ReadCall>,
}

impl Machine for GetMachine {
    type Input = GetInput;
    type Effect = GetEffect;

    const TICK: GetInput = GetInput::Tick;

    fn handle(&mut self, now: MonoTime, input: GetInput, effects: &mut Vec<GetEffect>) {
        self.handle(now, input, effects);
    }

    fn call_outcome(input: &GetInput) -> Option<(NodeIndex, CallOutcome)> {
        match input {
            GetInput::Record { from, .. }
            | GetInput::Same { from }
            | GetInput::Older { from, .. }
            | GetInput::Repaired { from } => Some((*from, CallOutcome::Done)),
            GetInput::Failed { from } | GetInput::Full { from } => {
                Some((*from, CallOutcome::Failed))
            }
            GetInput::Start | GetInput::Replaced { .. } | GetInput::Granted | GetInput::Tick => {
                None
            }
        }
    }

    fn is_closed(&self) -> bool {
        self.is_closed()
    }
}

impl Operation for Get {
    type Machine = GetMachine;
    type State = GetState;
    type Output = GetAnswer;

    fn subject(&self) -> Subject<'_> {
        self.subject()
    }

    fn execute(get: &Arc<RunningGet>, run: &mut Run<Self>, effect: GetEffect) {
        let coordinator = &get.coordinator;
        match effect {
            GetEffect::Read { to, .. } if to == coordinator.inner.cluster.own() => {
                run.timeline.ask(CallKind::Read, to, None);
                let own = run.state.batch.as_mut().and_then(|batch| batch.own.take());
                let input = own
                    .map(|record| GetInput::Record { from: to, record })
                    .or_else(|| get.read_own());
                run.state.is_cold |= input.is_none();
                let input = input.map(|input| get.within_memory(&mut run.state, input));
                run.push(input);
            }
            GetEffect::Read { to, known, reason } => {
                get.execute_read(run, to, known, reason);
            }
            GetEffect::Speculate { overdue, reads } => {
                run.push(coordinator.may_speculate(&overdue, &run.state.reads, reads));
            }
            GetEffect::Cancel { to } => {
                run.state.take_batched(to);
                let read = run.state.reads.iter_mut().rfind(|read| read.node == to);
                if let Some(call) = read.and_then(|read| read.call.take()) {
                    call.call_off();
                }
            }
            GetEffect::Repair { to } => {
                run.timeline.ask(CallKind::Repair, to, None);
                let before = run.machine.extended_before();
                if before.is_none() {
                    coordinator.inner.counters.increment(Counter::ReadRepairs);
                }
                let pieces = run.machine.joined().pieces();
                let pieces = pieces.iter().map(Record::encode).collect();
                get.repair(to, pieces, before, get.extension_delta(run, to));
            }
            GetEffect::WakeAt(at) => run.wake_at(at),
            GetEffect::Finish(Ok(GetOutcome { answered, won, .. })) => {
                let counters = &coordinator.inner.counters;
                counters.add(Counter::SpeculativeReadsWon, won.into());
                let record = run.machine.joined().clone();
                let touched_at = run.machine.touched_at();
                get.answer_after_holders(run, GetAnswer { record, answered, touched_at });
            }
            GetEffect::Finish(Err(error @ GetError::Unavailable(_))) => {
                get.retry_if_expiring(run);
                get.fail_or_replan(run, get_failure(error, &get.operation));
            }
            GetEffect::Finish(Err(error)) => run.answer(Err(get_failure(error, &get.operation))),
        }
    }

    fn on_closed(get: &RunningGet, run: &mut Run<Self>) {
        run.state.reads.clear();
        (run.state.batch, run.state.memory, run.state.local_reads) = (None, None, None);
        get.hint_missed_extension(&run.machine);
    }
}

impl RunningGet {
    fn fail_or_replan(&self, run: &mut Run<Get>, failure: Failure) {
        let get = self.operation.clone();
        let planned = (&self.operation.target, get.deadline);
        let again = move |coordinator: &Coordinator, Attempt { target, slot, answer }| {
            coordinator.begin_get(slot, Get { target, ..get }, answer);
        };
        self.coordinator.fail_or_replan(run, planned, failure, self.operation.access(), again);
    }

    /// Reads the local record. Returns the machine's input if the record is in memory; otherwise spawns a disk read.
    fn read_own(self: &Arc<Self>) -> Option<GetInput> {
        let stored = &self.operation.target.stored;
        match self.coordinator.inner.replica.read(stored, ReadSource::Memory) {
            Err(ReplicaError::NotInMemory) => {
                let this = self.clone();
                self.coordinator.inner.tasks.spawn("get-from-disk", async move {
                    let Get { target, deadline, .. } = &this.operation;
                    let replica = &this.coordinator.inner.replica;
                    let read = replica.read_anywhere(&target.stored, *deadline).await;
                    this.take_counted(&mut this.lock(), this.own_answer(read));
                });
                None
            }
            read => Some(self.own_answer(read)),
        }
    }

    fn own_answer(&self, read: Result<Option<Record>, ReplicaError>) -> GetInput {
        let from = self.coordinator.inner.cluster.own();
        if !self.coordinator.admits_own(&self.operation.target) {
            return GetInput::Failed { from };
        }
        let empty = || Record::empty(self.operation.target.keyspace.conflict);
        match read {
            Ok(record) => GetInput::Record { from, record: record.unwrap_or_else(empty) },
            // Do not log this for each read: the refill is already reported once, as a condition of the node.
            Err(ReplicaError::Filling) => GetInput::Failed { from },
            Err(ReplicaError::Overloaded(_)) => GetInput::Full { from },
            Err(error) => {
                tracing::error!(%error, "own replica cannot read");
                GetInput::Failed { from }
            }
        }
    }

    /// Executes [`GetEffect::Read`] for a peer.
    fn execute_read(
        self: &Arc<Self>,
        run: &mut Run<Get>,
        to: NodeIndex,
        known: Option<u128>,
        reason: ReadReason,
    ) {
        let joined = run.machine.joined();
        let is_small = joined.incarnation_count() + joined.sibling_count() <= KNOWN_ENTRIES_MAX;
        let known = known.filter(|_| is_small);
        if run.state.batch.as_mut().is_some_and(|batch| batch.has_asked(to, known.map(|_| joined)))
        {
            run.timeline.ask(CallKind::Read, to, None);
            return run.state.reads.push(PeerRead {
                node: to,
                since: run.timeline.now,
                call: None,
            });
        }
        let stored_digest = known.filter(|_| run.state.is_cold).and_then(|_| stored_digest(joined));
        let known = known.map(|digest| Known { digest, version: joined.version() });
        let what = match reason {
            ReadReason::Speculative => CallKind::Speculate,
            ReadReason::Late => {
                self.coordinator.inner.counters.increment(Counter::ReplacementReads);
                CallKind::Speculate
            }
            ReadReason::Needed | ReadReason::Session => CallKind::Read,
        };
        let input = self.read_peer(run, to, what, known, stored_digest);
        run.push(input);
    }

    /// Asks a peer for its record, which the peer omits if `known` covers it. Returns a failure input if the request cannot be
    /// sent.
    pub(super) fn read_peer(
        self: &Arc<Self>,
        run: &mut Run<Get>,
        to: NodeIndex,
        what: CallKind,
        known: Option<Known>,
        stored_digest: Option<NonZeroU64>,
    ) -> Option<GetInput> {
        let inner = &self.coordinator.inner;
        let Get { target, deadline, .. } = &self.operation;
        let (keyspace, key) = (target.keyspace.id, target.key.clone());
        let trace = run.timeline.ask(what, to, None);
        let request = PeerRequest::Read { keyspace, key, known };
        let mut extensions = Extensions::traced(trace);
        extensions.stored_digest = stored_digest;
        run.state.replacements.get_or_insert_with(|| inner.operations.replacements());
        let (this, since) = (self.clone(), run.timeline.now);
        let call = inner.peers.invoke(to, &request, *deadline);
        let call = call.planned(target.planned()).extensions(&extensions);
        let begun = inner
            .peers
            .begin_extended_read(call, move |reply, named| this.take_answer(to, reply, named));
        match begun {
            Ok(call) => {
                run.state.reads.push(PeerRead { node: to, since, call: Some(call) });
                None
            }
            Err(SendFailure::Full) => Some(GetInput::Full { from: to }),
            Err(SendFailure::TooLarge | SendFailure::Closed) => Some(GetInput::Failed { from: to }),
        }
    }

    /// Handles a peer's reply. If it is one piece of a large record, requests the remainder.
    fn take_answer(self: &Arc<Self>, from: NodeIndex, answer: ReadAnswer, named: &[NodeIndex]) {
        if matches!(answer, Err(CallError::Lost)) && self.retry_on_new_link(from) {
            return;
        }
        let is_long =
            matches!(&answer, Ok((PeerReply::Record, bytes)) if bytes.len() >= PIECE_BYTES_MIN);
        let answer = peer_answer(from, answer, self.operation.target.keyspace.conflict);
        let mut run = self.lock();
        run.state.named.extend(named.iter().copied());
        let before = run.state.pieces.remove(&from);
        let input = match (answer, before) {
            (GetInput::Record { record, .. }, before) if is_long || before.is_some() => {
                let mut joined = before.unwrap_or_else(|| Record::empty(record.conflict()));
                joined.join(&record);
                if is_long {
                    let known = Known { digest: joined.digest(), version: joined.version() };
                    run.state.pieces.insert(from, joined);
                    self.read_peer(&mut run, from, CallKind::Read, Some(known), None)
                } else {
                    Some(GetInput::Record { from, record: joined })
                }
            }
            (GetInput::Same { .. } | GetInput::Older { .. }, Some(record)) => {
                Some(GetInput::Record { from, record })
            }
            (answer, _) => Some(answer),
        };
        if let Some(input) = input {
            self.take_counted(&mut run, input);
        }
    }

    /// Feeds the machine a reply that may complete its quorum. First retracts the replies from data directories that have since
    /// been replaced.
    pub(super) fn take_counted(self: &Arc<Self>, run: &mut Run<Get>, input: GetInput) {
        let operations = &self.coordinator.inner.operations;
        let now = operations.replacements();
        if let Some(known) = run.state.replacements.filter(|known| *known != now) {
            run.state.replacements = Some(now);
            for from in operations.replaced_since(known) {
                self.handle(run, GetInput::Replaced { from });
            }
        }
        let input: GetInput = self.within_memory(&mut run.state, input);
        self.handle(run, input);
    }

    /// Drops the record in `input` if the gets in flight hold too much already. Its replica then counts as overloaded.
    fn within_memory(&self, state: &mut GetState, input: GetInput) -> GetInput {
        let GetInput::Record { from, record } = &input else { return input };
        if state.memory.is_some() || record.encoded_len() <= SMALL_BYTES {
            return input;
        }
        state.memory = self.coordinator.read_memory().hold_record(record.encoded_len());
        if state.memory.is_some() { input } else { GetInput::Full { from: *from } }
    }

    /// Retries a lost read once if `peer` has a new link, as after a restart. Returns whether it was sent.
    fn retry_on_new_link(self: &Arc<Self>, peer: NodeIndex) -> bool {
        let mut run = self.lock();
        let is_first = run.state.reads.iter().filter(|read| read.node == peer).count() == 1;
        is_first
            && self.coordinator.inner.peers.is_connected(peer)
            && self.read_peer(&mut run, peer, CallKind::Read, None, None).is_none()
    }

    fn repair(
        self: &Arc<Self>,
        to: NodeIndex,
        pieces: Vec<Bytes>,
        before: Option<WallTime>,
        delta: Option<(Bytes, Class)>,
    ) {
        let this = self.clone();
        self.coordinator.inner.tasks.spawn("read-repair", async move {
            let mut repaired = None;
            if let (Some((delta, class)), Some(before)) = (delta, before) {
                repaired = this.extend_by_delta(to, delta, class, before).await;
            }
            let repaired = match repaired {
                Some(repaired) => repaired,
                None => this.send_pieces(to, pieces, before).await,
            };
            this.take_counted(&mut this.lock(), repaired);
        });
    }

    /// Sends the joined record to a stale replica. Each piece is durable there before the next is sent (see pieces in
    /// `protocol::record`). A TTL extension counts only if it arrives `before` the values would have expired.
    async fn send_pieces(
        &self,
        to: NodeIndex,
        pieces: Vec<Bytes>,
        before: Option<WallTime>,
    ) -> GetInput {
        let inner = &self.coordinator.inner;
        let Get { target, deadline, .. } = &self.operation;
        let (keyspace, key) = (target.keyspace.id, target.key.clone());
        let request = match before {
            None => PeerRequest::Repair { keyspace, key },
            Some(before) => PeerRequest::Extend { keyspace, key, before },
        };
        for piece in pieces {
            if to == inner.cluster.own() {
                let stored = target.stored.clone();
                let applied = match before {
                    None if keyspace.is_serial() => inner.replica.confirm(stored, piece).await,
                    None => inner.replica.apply(stored, piece).await.map(drop),
                    Some(before) => inner.replica.extend(stored, piece, before).await.map(drop),
                };
                match applied {
                    Ok(_) if self.coordinator.admits_own(target) => continue,
                    Ok(_) => return GetInput::Failed { from: to },
                    Err(ReplicaError::Overloaded(_)) => return GetInput::Full { from: to },
                    Err(_) => return GetInput::Failed { from: to },
                }
            }
            let call = inner.peers.invoke(to, &request, *deadline);
            match call.planned(target.planned()).payload(piece).in_full().await {
                Ok(Answered { reply: PeerReply::Repaired, extensions, .. }) => {
                    self.lock().state.named.extend(extensions.holders.into_iter().flatten());
                }
                Err(CallError::NotSent) if inner.peers.is_full(to) => {
                    return GetInput::Full { from: to };
                }
                _ => return GetInput::Failed { from: to },
            }
        }
        GetInput::Repaired { from: to }
    }
}

pub(super) fn stored_digest(record: &Record) -> Option<NonZeroU64> {
    NonZeroU64::new(batch::digest(&record.encode()))
}

/// Converts the reply of `from` to an input for the machine.
fn peer_answer(from: NodeIndex, answer: ReadAnswer, conflict: Conflict) -> GetInput {
    match answer {
        Ok((PeerReply::Same, _)) => GetInput::Same { from },
        Ok((PeerReply::Older { digest }, _)) => GetInput::Older { from, digest },
        Ok((PeerReply::Absent, _)) => GetInput::Record { from, record: Record::empty(conflict) },
        Ok((PeerReply::Record, payload)) => match Record::decode(payload) {
            Ok(record) if record.conflict() == conflict => GetInput::Record { from, record },
            Ok(_) | Err(_) => GetInput::Failed { from },
        },
        Ok((PeerReply::Failed(Failure::Overloaded { .. }), _)) => GetInput::Full { from },
        Ok(_) | Err(_) => GetInput::Failed { from },
    }
}
