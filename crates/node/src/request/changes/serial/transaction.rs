//! Routes a transaction to its driver, and repeats its attempts there until one has a result.
//!
//! 1. An atomic read first gets its keys twice (`snapshot.rs`).
//! 2. A transaction on a contended key goes to the common driver (`common_driver.rs`). Any other runs at a replica of its hidden key.
//! 3. There it joins a group (`groups.rs`). If it meets another driver's lock, it goes to the common driver, where it waits for locks.
//!
//! Invariant: a failure that denies an effect covers all attempts of this sending, and nothing else.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::forward::{Resend, is_of_one_node};
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Claim, Holder};
use atoll_protocol::topology::Right;
use atoll_protocol::transaction::{
    Address, Answer, Driver, Manner, Results, RunTransaction, common_key, decision_key,
};
use atoll_protocol::types::Reply;
use atoll_protocol::wire::{ErrorCode, Failure, PeerReply, from_json, to_json};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::attempt::{Attempt, Observer, StepTimeout};
use super::outcome::{Question, SharedDriver};
use super::sending::{Sending, TransactionRequest, spans_datacenters};
use crate::cluster::net::PeerMethod;
use crate::request::changes::KeyChanges;
use crate::request::coordinator::{Reached, Route, Source, Subject, Target, not_applied};
use crate::store::replica::ReadSource;
use crate::telemetry::counters::Counter;

/// The pauses between attempts. The first follows at once.
const RETRY: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(128));

/// The pause between two looks at the locks of a nearby driver: a small part of a round trip between regions.
const LOCK_POLL: Duration = Duration::from_millis(4);

/// Asks a peer to drive the transaction in the payload.
#[derive(Serialize, Deserialize)]
pub(crate) struct DriveTransaction {
    pub(crate) call: RunTransaction,
    pub(crate) keyspace: KeyspaceId,
    /// Set if it has further keyspaces than that of the call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) across: Option<Across>,
    /// The indices of the keys for which the peer is asked as the common driver. Without any, it replicates the transaction's hidden key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) contended: Vec<u16>,
}

/// The keyspaces of a transaction that has several.
#[derive(Serialize, Deserialize)]
pub(crate) struct Across {
    pub(crate) keyspaces: Vec<KeyspaceId>,
    /// For each operation, the index of its keyspace.
    pub(crate) places: Vec<u8>,
}

/// The end of a transaction at its driver.
#[derive(Serialize, Deserialize)]
pub(crate) struct Driven {
    pub(crate) results: Results,
    sharing: Sharing,
}

/// The parameters of the reply to [`DriveTransaction`]. The results are its payload.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Sharing {
    /// Whether a contended key of the transaction also has callers at other nodes.
    #[serde(default)]
    is_shared: bool,
    /// How long it has waited for locks, or for its group.
    #[serde(default)]
    waited: Duration,
}

/// Takes the answer of a resolver that follows a claim.
struct Follower(Option<oneshot::Sender<Answer>>);

impl PeerMethod for DriveTransaction {
    const NAME: &'static str = "transaction.drive";
    type Reply = Result<Driven, Failure>;

    fn encode_reply(reply: Self::Reply) -> (PeerReply, Bytes) {
        let sharing = reply.as_ref().map(|driven| driven.sharing).unwrap_or_default();
        match encode_payload(&reply.map(|driven| driven.results)) {
            Ok(payload) => (PeerReply::Call(to_json(&sharing)), payload),
            Err(error) => {
                (PeerReply::Failed(Failure::Internal { detail: error.to_string() }), Bytes::new())
            }
        }
    }

    fn decode_reply(reply: PeerReply, payload: Bytes) -> Option<Self::Reply> {
        let PeerReply::Call(json) = reply else { return None };
        let (sharing, results) =
            (from_json(&json).ok()?, decode_payload::<Result<_, _>>(&payload).ok()?);
        Some(results.map(|results| Driven { results, sharing }))
    }
}

impl Observer for Follower {
    fn on_answer(&mut self, _: usize, answer: Answer) {
        // Sending fails only if the deadline has passed.
        drop(self.0.take().map(|sender| sender.send(answer)));
    }
}

impl KeyChanges {
    /// Runs a transaction. Its keys are unlocked in the background, after the result.
    pub(crate) async fn transact(&self, request: TransactionRequest) -> Result<Driven, Failure> {
        let (slot, mut sharing) = (self.coordinator.enter()?, Sharing::default());
        let sending = Arc::new(Sending { request, above: AtomicU64::new(0), _slot: slot });
        let routed = Box::pin(self.route_transaction(&sending, &mut sharing)).await;
        sharing.waited = sending.request.waited.get();
        let result = match routed {
            Ok(results) => Ok(Driven { results, sharing }),
            Err(failure) if sending.request.transaction.program.right() == Right::Read => {
                Err(not_applied(failure))
            }
            Err(failure) => Err(failure),
        };
        if sending.request.forwarded.is_none() {
            self.report_transaction(&sending.request, result.as_ref().err());
        }
        result
    }

    /// Reports a client's transaction under its first key.
    fn report_transaction(&self, request: &TransactionRequest, failure: Option<&Failure>) {
        let (arrival, took) = (request.arrival, self.env.mono().since(request.arrival.at));
        let is_locked = failure.is_some_and(|failure| failure.code() == Some(ErrorCode::Locked));
        let waited = if is_locked { took } else { request.waited.get() };
        self.count_wait(waited);
        if failure.is_none() && !self.coordinator.is_reported(arrival, took) {
            return;
        }
        if let Some((Address { keyspace, key, .. }, _)) = request.transaction.keys.first()
            && let Ok(target) = &self.locate_in(request.keyspace_by_id(*keyspace), key.clone())
        {
            let (level, waited) = (Level::Quorum, Some(waited));
            let subject = Subject { operation: "transaction", target, level, arrival, waited };
            self.coordinator.report_request(subject, failure);
        }
    }

    async fn route_transaction(
        &self,
        sending: &Arc<Sending>,
        sharing: &mut Sharing,
    ) -> Result<Results, Failure> {
        let request = &sending.request;
        let (TransactionRequest { transaction, forwarded, .. }, keyspace) =
            (request, request.keyspace());
        if transaction.program.right() == Right::Read && forwarded.is_none() {
            request.measurement.lock().take();
            if let Some(results) = Box::pin(self.read_twice(request)).await? {
                return Ok(results);
            }
        }
        let hidden = self.locate_in(keyspace, decision_key(transaction.id))?;
        if let Some(claim) = self.staged_claim(request, &hidden) {
            request.measurement.lock().take();
            match Box::pin(self.follow_claim(request, keyspace.id, claim)).await {
                Answer::Decided(results) => {
                    self.count_results(&results);
                    return Ok(results);
                }
                Answer::Unknown => {
                    return Err(self.coordinator.unknown_outcome(&hidden, Level::Quorum));
                }
                // This replica's claim may be out of date, so only an attempt can tell more.
                _ => {}
            }
        }
        let check_common =
            || self.check_driver(&self.locate_in(keyspace, common_key())?, request.source());
        if is_at_common_driver(request) {
            check_common()?;
        } else {
            let contended = self.contended_keys(request, &hidden).await;
            let is_contended = !contended.is_empty();
            if let Some(result) = self.pass_to_common_driver(request, contended).await {
                return result;
            }
            if let Err(refusal) = self.check_driver(&hidden, request.source())
                && !(is_contended && check_common().is_ok())
            {
                request.measurement.lock().take();
                if forwarded.is_some() || !is_of_one_node(&refusal) {
                    return Err(refusal);
                }
                let mut drivers =
                    self.proposers(&hidden, Level::Quorum, request.arrival.at).into_vec();
                drivers.retain(|node| *node != self.cluster.own());
                return Ok(self
                    .forward_transaction(request, &hidden, drivers, Vec::new(), Some(refusal))
                    .await?
                    .results);
            }
        }
        sharing.is_shared = self.note_caller(request);
        self.run_attempts(sending, &hidden).await
    }

    /// The claim of an earlier sending of `request` that this replica has, if that may be staged. A new attempt would only wait for its locks.
    fn staged_claim(&self, request: &TransactionRequest, hidden: &Target) -> Option<Claim> {
        let may_stage =
            spans_datacenters(request.keyspace()) && request.transaction.is_deduplicated();
        let stored = may_stage.then(|| self.replica.read(&hidden.stored, ReadSource::Memory))?;
        stored.ok()??.claim().filter(|claim| claim.is_confirmed)
    }

    /// The locks of other drivers on the keys of `request`. It waits a round trip for those of this datacenter, because a staged commit
    /// keeps its locks that long after its reply. A client that uses several nodes would otherwise contend with itself.
    async fn lasting_locks(
        &self,
        request: &TransactionRequest,
        hidden: &Target,
    ) -> Vec<(u16, Holder)> {
        let end = self.env.mono().after(self.round_trip(hidden) * 5 / 4).min(request.last_retry());
        let is_near = |(_, holder): &(u16, Holder)| {
            let view = self.cluster.view();
            let driver = holder.driver.and_then(|driver| view.topology.node(driver));
            driver.is_some_and(|driver| driver.dc == self.cluster.own_dc())
        };
        loop {
            let locks = self.foreign_locks(request);
            if locks.is_empty() || !locks.iter().all(is_near) || self.env.mono() >= end {
                return locks;
            }
            request.measurement.lock().take();
            self.env.sleep(LOCK_POLL).await;
        }
    }

    /// The indices of the keys for which `request` should go to the common driver.
    async fn contended_keys(&self, request: &TransactionRequest, hidden: &Target) -> Vec<u16> {
        if !self.has_groups() {
            return Vec::new();
        }
        let marked = self.marked_keys(request);
        if !marked.is_empty() {
            return marked;
        }
        let locks = self.lasting_locks(request, hidden).await;
        // An earlier sending has these locks. A new attempt would take its term.
        if let Some((_, earlier)) =
            locks.iter().find(|(_, holder)| holder.lock.id() == request.transaction.id)
        {
            self.await_end(request, *earlier).await;
            return Vec::new();
        }
        let indices: Vec<_> = locks.into_iter().map(|(index, _)| index).collect();
        self.mark_keys(request, &indices);
        indices
    }

    /// Has the common driver run `request`, because of its `contended` keys. Returns `None` if it must run here.
    async fn pass_to_common_driver(
        &self,
        request: &TransactionRequest,
        contended: Vec<u16>,
    ) -> Option<Result<Results, Failure>> {
        if contended.is_empty() || is_at_common_driver(request) || !self.has_groups() {
            return None;
        }
        let common = self.locate_in(request.keyspace(), common_key()).ok()?;
        let drivers = Some(self.better_drivers(&common)).filter(|drivers| !drivers.is_empty())?;
        request.measurement.lock().take();
        let driven =
            self.forward_transaction(request, &common, drivers, contended.clone(), None).await;
        if driven.as_ref().is_ok_and(|driven| driven.sharing.is_shared) {
            self.mark_keys(request, &contended);
        }
        Some(driven.map(|driven| driven.results))
            .filter(|result| !result.as_ref().is_err_and(is_of_one_node))
    }

    /// Passes `request` to `drivers`, which are other replicas of `target`, until one accepts it. `refusal` is this node's own.
    async fn forward_transaction(
        &self,
        request: &TransactionRequest,
        target: &Target,
        drivers: Vec<NodeIndex>,
        contended: Vec<u16>,
        refusal: Option<Failure>,
    ) -> Result<Driven, Failure> {
        let (TransactionRequest { keyspaces, transaction, deadline, .. }, keyspace) =
            (request, request.keyspace());
        let across = || Across {
            keyspaces: keyspaces.iter().map(|keyspace| keyspace.id).collect(),
            places: transaction.places.clone(),
        };
        let drive = DriveTransaction {
            call: transaction.call(keyspace.name.clone()),
            keyspace: keyspace.id,
            across: (keyspaces.len() > 1).then(across),
            contended,
        };
        let resend = match transaction.program.right() {
            Right::Read => Resend::Read,
            _ if transaction.is_deduplicated() => Resend::Idempotent,
            _ => Resend::Never,
        };
        let (route, payload) = (Route::new(drivers, resend, refusal), transaction.payload.clone());
        request.note_waiting_until(self.env.mono());
        match self.coordinator.forward_call(&drive, payload, target, route, *deadline).await {
            Reached::Peer(_, driven) => {
                request.waited.set(request.waited.get().saturating_add(driven.sharing.waited));
                Ok(driven)
            }
            Reached::Failed(failure) => Err(failure),
            Reached::Own(_) => unreachable!("this node is no candidate"),
        }
    }

    /// Checks that this node can propose for `target`, and so for decision keys.
    pub(super) fn check_driver(&self, target: &Target, source: Source) -> Result<(), Failure> {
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

    /// Runs attempts until one has a result, or half of the time has passed.
    async fn run_attempts(
        &self,
        sending: &Arc<Sending>,
        hidden: &Target,
    ) -> Result<Results, Failure> {
        let (request, mut manner, mut pause) = (&sending.request, Manner::Quick, Duration::ZERO);
        loop {
            self.check_later_keyspaces(request)?;
            let mut answer = self.run_in_group(sending, manner).await;
            if let Answer::Claimed(keyspace, claim) = answer {
                answer = Box::pin(self.follow_claim(request, keyspace, claim)).await;
            }
            let failure = match answer {
                Answer::Decided(results) => {
                    self.count_results(&results);
                    return Ok(results);
                }
                Answer::Refused(failure) => return Err(failure),
                Answer::Lost(Some(failure)) if is_lasting(&failure) => return Err(failure),
                Answer::Lost(failure) => {
                    // It may have delayed its group, so it shares the next one only with transactions on its keys.
                    manner = if manner == Manner::Quick { Manner::Slow } else { manner };
                    failure
                }
                Answer::Blocked(key) if manner != Manner::Waiting => {
                    let keys = (0..).zip(&request.transaction.keys);
                    let blocked: Vec<_> =
                        keys.filter(|(_, (own, _))| *own == key).map(|(index, _)| index).collect();
                    self.mark_keys(request, &blocked);
                    if let Some(result) =
                        Box::pin(self.pass_to_common_driver(request, blocked)).await
                    {
                        return result;
                    }
                    manner = Manner::Waiting;
                    None
                }
                Answer::Blocked(_) => None,
                _ => return Err(self.coordinator.unknown_outcome(hidden, Level::Quorum)),
            };
            if self.env.mono().after(pause) >= request.last_retry() {
                return Err(failure.map_or(Failure::locked(Level::Quorum), not_applied));
            }
            self.counters.increment(Counter::TransactionRetries);
            self.env.sleep(self.env.jitter(pause)).await;
            pause = RETRY.after(pause);
        }
    }

    /// Waits for the group that has claimed the ID of `request`, and answers with its result. Without one, it releases the claim.
    async fn follow_claim(
        &self,
        request: &TransactionRequest,
        keyspace: KeyspaceId,
        claim: Claim,
    ) -> Answer {
        if !self.await_end(request, claim.holder).await {
            return Answer::Unknown;
        }
        let resolver =
            SharedDriver::new(Driver::following(keyspace, claim, request.transaction.clone()));
        let (node, (sender, answered)) = (self.clone(), oneshot::channel());
        self.tasks.spawn_until_stopped("follow-claim", async move {
            let attempt = Attempt { node: &node, own: None, timeout: StepTimeout::new() };
            attempt.run(&resolver, &mut Follower(Some(sender))).await;
        });
        self.env
            .until(request.deadline, answered)
            .await
            .and_then(Result::ok)
            .unwrap_or(Answer::Unknown)
    }

    /// Waits until the driver of an earlier sending is no longer working. Returns false if `request` has no time left for that.
    async fn await_end(&self, request: &TransactionRequest, holder: Holder) -> bool {
        let question = || Question::End(Vec::new());
        let asking = self.ask_driver(holder, self.env.mono(), &question);
        self.env.until(request.lock_deadline(), asking).await.is_some()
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
}

fn is_at_common_driver(request: &TransactionRequest) -> bool {
    request.forwarded.as_ref().is_some_and(|by| !by.contended.is_empty())
}

/// Whether another attempt at this node would fail alike.
fn is_lasting(failure: &Failure) -> bool {
    !matches!(failure, Failure::Unknown { .. } | Failure::Deadline { .. })
}
