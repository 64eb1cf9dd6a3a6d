//! Runs a transaction (`protocol::transaction`): attempts at a replica of its decision key, or two reads of its keys.
//!
//! Invariants
//! - A failure that denies an effect covers all attempts of this sending, and nothing else.
//! - A second sending of a running transaction waits for the first, which it would otherwise outvote.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::forward::{Resend, is_of_one_node};
use atoll_protocol::ids::{Incarnation, KeyspaceId};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Cell, CellBody, Lock, Term};
use atoll_protocol::serial::Proposal;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Right;
use atoll_protocol::transaction::{
    self, Driver, Limits, Program, Results, RunTransaction, Transaction, decision_key, is_snapshot,
};
use atoll_protocol::types::{Reply, RequestHorizon, RequestId};
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::{Failure, Invalid, PeerReply};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::attempt::{Attempt, OwnAttempt, StepTimeout};
use crate::cluster::net::PeerMethod;
use crate::request::changes::KeyChanges;

use crate::request::coordinator::not_applied;
use crate::request::coordinator::{Answer, Get, Reached, Route, Source, Target, answer_of};
use crate::telemetry::Arrival;
use crate::telemetry::counters::Counter;

/// The pauses between attempts. The first follows at once, because a lost attempt has already waited for its finishes.
const RETRY: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(128));

/// A checked transaction of a serial keyspace.
pub(crate) struct TransactionRequest {
    pub(crate) keyspace: Arc<Keyspace>,
    pub(crate) transaction: Arc<Transaction>,
    pub(crate) limits: Limits,
    pub(crate) source: Source,
    pub(crate) deadline: MonoTime,
    pub(crate) arrival: Arrival,
    /// Admission control measures only the first prepare phase. It passes the same queues as the locks, but never waits for another
    /// transaction, so a hot key does not look like an overload.
    pub(crate) measurement: Mutex<Option<Measurement>>,
}

/// Gives admission control the outcome and the end time of a phase.
pub(crate) type Measurement = Box<dyn FnOnce(Option<&Failure>, MonoTime) + Send>;

/// Asks a replica of the decision key to drive the transaction in the payload.
#[derive(Serialize, Deserialize)]
pub(crate) struct DriveTransaction {
    pub(crate) call: RunTransaction,
    pub(crate) keyspace: KeyspaceId,
}

/// The transactions that this node drives.
#[derive(Default)]
pub(in crate::request::changes) struct Transactions {
    /// A sender is dropped when its transaction has ended.
    running: Mutex<BTreeMap<(KeyspaceId, RequestId), watch::Sender<()>>>,
}

/// The right to drive one transaction; returned on drop.
struct Running<'a>(&'a Transactions, (KeyspaceId, RequestId));

impl PeerMethod for DriveTransaction {
    const NAME: &'static str = "transaction.drive";
    type Reply = Result<Results, Failure>;

    fn encode_reply(reply: Self::Reply) -> (PeerReply, Bytes) {
        match encode_payload(&reply) {
            Ok(payload) => (PeerReply::Call("{}".to_owned()), payload),
            Err(error) => {
                (PeerReply::Failed(Failure::Internal { detail: error.to_string() }), Bytes::new())
            }
        }
    }

    fn decode_reply(_: PeerReply, payload: Bytes) -> Option<Self::Reply> {
        decode_payload(&payload).ok()
    }
}

impl Transactions {
    async fn enter(&self, name: (KeyspaceId, RequestId)) -> Running<'_> {
        loop {
            let mut first = {
                let mut running = self.running.lock();
                let Some(first) = running.get(&name) else {
                    running.insert(name, watch::Sender::new(()));
                    return Running(self, name);
                };
                first.subscribe()
            };
            // It never changes, so this returns when the sender is dropped.
            drop(first.changed().await);
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.running.lock().remove(&self.1);
    }
}

impl KeyChanges {
    /// Runs a transaction. Its keys are unlocked in the background, after the result.
    pub(crate) async fn transact(&self, request: TransactionRequest) -> Result<Results, Failure> {
        let (node, slot, is_read) = (
            self.clone(),
            self.coordinator.enter()?,
            request.transaction.program.right() == Right::Read,
        );
        let answered = answer_of(|answer| {
            self.tasks.spawn("transaction", async move {
                Box::pin(node.route_transaction(&request, answer)).await;
                drop(slot);
            });
        });
        let result = answered.await.unwrap_or(Err(Failure::nothing_acked(Level::Quorum)));
        if is_read { result.map_err(not_applied) } else { result }
    }

    async fn route_transaction(&self, request: &TransactionRequest, answer: Answer<Results>) {
        let TransactionRequest { keyspace, transaction, source, deadline, .. } = request;
        let Some(target) = self.locate_by_id(keyspace.id, decision_key(transaction.id)) else {
            return answer(Err(Invalid::UnknownKeyspace { name: keyspace.name.clone() }.into()));
        };
        if transaction.program.right() == Right::Read {
            request.measurement.lock().take();
            return match self.read_twice(request).await.transpose() {
                Some(result) => answer(result),
                None => self.run_attempts(request, &target, answer).await,
            };
        }
        if let Err(refusal) = self.check_driver(&target, *source) {
            request.measurement.lock().take();
            let is_final = *source == Source::Peer || !is_of_one_node(&refusal);
            return answer(if is_final {
                Err(refusal)
            } else {
                self.forward_transaction(request, &target, refusal).await
            });
        }
        let entering = self.transactions.enter((keyspace.id, transaction.id));
        match self.env.until(*deadline, entering).await {
            Some(_running) => self.run_attempts(request, &target, answer).await,
            None => answer(Err(self.coordinator.unknown_outcome(&target, Level::Quorum))),
        }
    }

    /// Checks that this node can propose for the decision key.
    fn check_driver(&self, target: &Target, source: Source) -> Result<(), Failure> {
        if !target.replicas.is_complete(self.cluster.own()) {
            return Err(self.coordinator.no_coordinator(target, Level::Quorum));
        }
        if self.replica.standing() != atoll_protocol::directory::ServingState::Serving {
            return Err(self.coordinator.not_serving("its replica is being filled"));
        }
        if self.replica.is_refusing() && source == Source::Client {
            return Err(Failure::Storage {
                detail: "the disk is full; see `atoll status`".to_owned(),
            });
        }
        self.coordinator.check_clock(target)?;
        self.coordinator.check_health(target, Level::Quorum, source)
    }

    /// Passes the transaction to the other replicas of its decision key, until one accepts it. `refusal` is this node's own.
    async fn forward_transaction(
        &self,
        request: &TransactionRequest,
        target: &Target,
        refusal: Failure,
    ) -> Result<Results, Failure> {
        let TransactionRequest { keyspace, transaction, deadline, arrival, .. } = request;
        let mut candidates = self.proposers(target, Level::Quorum, arrival.at).into_vec();
        candidates.retain(|node| *node != self.cluster.own());
        let drive = DriveTransaction {
            call: transaction.call(keyspace.name.clone()),
            keyspace: keyspace.id,
        };
        let resend = match transaction.program {
            Program::Reads(_) => Resend::Read,
            Program::Writes(_) => Resend::Idempotent,
            _ => Resend::Never,
        };
        let (route, payload) =
            (Route::new(candidates, resend, Some(refusal)), transaction.payload.clone());
        match self.coordinator.forward_call(&drive, payload, target, route, *deadline).await {
            Reached::Peer(_, results) => Ok(results),
            Reached::Failed(failure) => Err(failure),
            Reached::Own(_) => unreachable!("this node is no candidate"),
        }
    }

    /// Runs attempts until one has a result, or half of the time has passed.
    async fn run_attempts(
        &self,
        request: &TransactionRequest,
        target: &Target,
        answer: Answer<Results>,
    ) {
        let (env, counters) = (&self.env, &self.counters);
        let latest = request.arrival.at.after(request.deadline.since(request.arrival.at) / 2);
        let (mut answer, mut above, mut pause) =
            (Some(answer), Timestamp::default(), Duration::ZERO);
        loop {
            let (lost, refused_until) = self.run_attempt(request, target, above, &mut answer).await;
            let Some(answer) = answer.take_if(|_| {
                env.mono().after(pause) >= latest || lost.as_ref().is_some_and(is_lasting)
            }) else {
                if answer.is_none() {
                    return;
                }
                counters.increment(Counter::TransactionRetries);
                env.sleep(env.jitter(pause)).await;
                (above, pause) = (refused_until, RETRY.after(pause));
                continue;
            };
            return answer(Err(lost.map_or(Failure::locked(Level::Quorum), not_applied)));
        }
    }

    /// Runs one attempt under a term after `above`. It takes and calls `answer` unless it is lost. Returns the failure that has
    /// ended a lost attempt, and the time that the next term must exceed.
    async fn run_attempt(
        &self,
        request: &TransactionRequest,
        target: &Target,
        above: Timestamp,
        answer: &mut Option<Answer<Results>>,
    ) -> (Option<Failure>, Timestamp) {
        let TransactionRequest { keyspace, transaction, limits, deadline, arrival, .. } = request;
        let (term, is_expired) = self.next_attempt(transaction, target, above);
        let (proposal, reply) =
            (Arc::new(Mutex::new(Proposal::for_attempt(term))), Mutex::default());
        let own = OwnAttempt {
            transaction,
            limits,
            decision_key: target,
            proposal: proposal.clone(),
            // The last quarter is for the decision. Otherwise a long wait for a lock would end in an unknown outcome.
            deadline: arrival.at.after(deadline.since(arrival.at) * 3 / 4),
            arrival: *arrival,
            reply,
            measurement: &request.measurement,
        };
        let attempt = Attempt { node: self, keyspace, own: Some(own), timeout: StepTimeout::new() };
        let mut driver = if is_expired {
            Driver::resolving(Lock::new(transaction.id, term), None)
        } else {
            Driver::new(transaction, term)
        };
        let (mut lost, mut snapshot) = (None, None);
        let mut on_answer = |ended| {
            let result = match ended {
                transaction::Answer::Decided(verdict) => {
                    let reply = attempt
                        .own
                        .as_ref()
                        .and_then(|own| own.reply.lock().take())
                        .filter(|_| verdict.attempt == term);
                    transaction
                        .results_of(&verdict)
                        .map(|stored| reply.map_or(stored, Results::Replied))
                        .inspect(|results| self.count_results(results))
                }
                transaction::Answer::Snapshot(cells, now) => return snapshot = Some((cells, now)),
                transaction::Answer::Lost(_) if is_expired => Err(Failure::expired_transaction()),
                transaction::Answer::Lost(failure) => return lost = failure,
                transaction::Answer::Refused(failure) => Err(failure),
                _ => Err(self.coordinator.unknown_outcome(target, Level::Quorum)),
            };
            answer.take().expect("an attempt has one result")(result);
        };
        attempt.run(&mut driver, &mut on_answer, &mut Vec::new).await;
        if let Some((cells, now)) = snapshot
            && let Some(answer) = answer.take()
        {
            answer(Ok(self
                .compute_program(transaction, cells, now, limits, *deadline)
                .await
                .results));
        }
        (lost, proposal.lock().refused_until().max(term.time))
    }

    /// The term of the next attempt, and whether an earlier decision for the ID may have been purged by then. If an earlier sending
    /// has used that term, the attempt ends before it sends a lock.
    fn next_attempt(
        &self,
        transaction: &Transaction,
        target: &Target,
        above: Timestamp,
    ) -> (Term, bool) {
        let (env, replica) = (&self.env, &self.replica);
        let (frontier, age) =
            replica.frontiers().timestamp_and_age(&target.stored, replica.partitions(), env.mono());
        let unstored = self.coordinator.unstored_promise(transaction.id);
        let (now, used) = (env.wall(), above.max(frontier).max(unstored.unwrap_or_default()));
        let time = Timestamp(now.as_micros().max(used.0.saturating_add(1)));
        if transaction.program.right() == Right::Read {
            return (Term { time, incarnation: Incarnation(env.random_u64()) }, false);
        }
        let is_admitted =
            RequestHorizon::new(frontier, age).admits_attempt(transaction.id, time, now);
        (Term { time, incarnation: replica.incarnation() }, !is_admitted)
    }

    fn count_results(&self, results: &Results) {
        let is_aborted = matches!(
            results,
            Results::Aborted(..) | Results::Replied(Reply::NullArray | Reply::Error(_))
        );
        self.counters.increment(if is_aborted {
            Counter::TransactionsAborted
        } else {
            Counter::TransactionsCommitted
        });
    }

    /// Gets all keys twice. Returns `None` if one has changed meanwhile.
    async fn read_twice(&self, request: &TransactionRequest) -> Result<Option<Results>, Failure> {
        let first = self.read_all(request).await?;
        if first.len() > 1 && !is_snapshot(&first, &self.read_all(request).await?) {
            return Ok(None);
        }
        let missing = || Cell {
            timestamp: Timestamp::default(),
            expires_at: None,
            body: CellBody::Tombstone,
        };
        let cells = first.into_iter().map(|cell| cell.unwrap_or_else(missing)).collect();
        let TransactionRequest { transaction, limits, deadline, .. } = request;
        Ok(Some(
            self.compute_program(transaction, cells, self.env.wall(), limits, *deadline)
                .await
                .results,
        ))
    }

    async fn read_all(&self, request: &TransactionRequest) -> Result<Vec<Option<Cell>>, Failure> {
        let TransactionRequest { keyspace, transaction, deadline, arrival, .. } = request;
        let (local, mut gets) = (self.cluster.own_dc(), Vec::new());
        for (key, ..) in transaction.program.keys() {
            let target = self
                .locate_by_id(keyspace.id, key)
                .ok_or_else(|| Invalid::UnknownKeyspace { name: keyspace.name.clone() })?;
            gets.push(answer_of(|answer| {
                self.coordinator
                    .get(Get::plain(target, Level::Quorum, local, *deadline, *arrival), answer)
            }));
        }
        let mut cells = Vec::with_capacity(gets.len());
        for get in gets {
            let found = get.await.map_err(|_| self.coordinator.stopping())??;
            cells.push(found.record.cells().next().map(|(_, cell)| cell.clone()));
        }
        Ok(cells)
    }
}

/// Whether another attempt at this node would fail alike.
fn is_lasting(failure: &Failure) -> bool {
    !matches!(failure, Failure::Unknown { .. } | Failure::Deadline { .. })
}
