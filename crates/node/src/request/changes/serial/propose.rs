//! Drives the proposals of one key: each offer (a Paxos prepare or accept) is sent and counted like a put, under the latest
//! topology.
//!
//! Invariants
//! - After a cell with a change was offered, the only failure is `Unknown`, unless a later decision rules it out (`moved.rs`).
//! - A key has one proposal at a time, so one that cannot meet a level above `QUORUM` fails early if weaker levels wait behind it.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::collections::sort;
use atoll_protocol::limits::Limit;
use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::{Level, Responder, Tally};
use atoll_protocol::record::Holder;
use atoll_protocol::serial::{Decision, Ending, Next, Outcome, Proposal, Step, Work, context_of};
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::{Reply, RequestHorizon};
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::{Acknowledged, Failure, QuorumKind, SerialReply};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::mutants::{Mutant, seeded_bug};
use crate::request::changes::{Blocked, Cost, Decided, Pending};
use crate::request::changes::{KeyChanges, Shared};
use crate::request::coordinator::PutParams;
use crate::request::coordinator::not_applied;
use crate::request::coordinator::{Answered, Target, overloaded, quorum_spec};
use crate::telemetry::Arrival;
use crate::telemetry::counters::Counter;

/// The initial backoff before a Paxos phase is retried: about one sync at each end. It doubles with each further backoff.
const SYNC_TIME: Duration = Duration::from_millis(2);

/// How often the backoff between Paxos attempts may double, which caps it at 128 ms.
const DOUBLINGS_MAX: u32 = 6;

/// The number of operations in flight from which this node counts as busy. Below it, a slow prepare phase is attributed to a
/// stall that has ended, so the accept phase is not expected to be slow too.
const BUSY_OPERATIONS: usize = 64;

/// The retries, 30 to 60 ms in total, after which a proposal that lacks votes gives way to changes at a weaker level.
const RETRIES_BEFORE_GIVING_WAY: u32 = 4;

/// How often a proposal above `QUORUM` checks whether it waits for an impaired replica: the usual limit of a healthy round.
const BLOCKED_POLL: Duration = Duration::from_millis(200);

impl KeyChanges {
    /// Decides the changes of one serial key in one proposal, and answers them. Returns those that have met a lock instead.
    pub(in crate::request::changes) async fn decide(
        &self,
        mut batch: Vec<Pending>,
        now: MonoTime,
    ) -> Option<Blocked> {
        if batch.iter().any(|pending| pending.step.is_some()) {
            // Finishes, then plain changes, and then locks in arrival order. Before cluster version 8, the oldest transaction is first.
            let rank = |holder: Holder| holder.driver.is_none().then_some(holder.lock);
            sort::by_key(&mut batch, |pending| {
                (!pending.ends_transaction(), pending.holder().map(rank))
            });
        }
        let (proposal, target, params) = self.plan(&batch, now)?;
        if batch.iter().all(Pending::may_move) {
            proposal.lock().allow_moving();
        }
        let decided = match self.run_proposal(&proposal, target, params, None).await {
            Err(failure) => {
                Box::pin(self.resolve_if_moved(&proposal, target, params, failure)).await
            }
            decided => decided,
        };
        let ending = proposal.lock().take_ending();
        let changes = match decided {
            Ok((decisions, acked)) => self.answer_all(batch, decisions, &ending, acked),
            Err(_) if !ending.blocked.is_empty() => batch,
            Err(failure) => {
                self.coordinator.report_refused(params.subject(target), &failure);
                let unknown = proposal
                    .lock()
                    .abandon()
                    .then(|| self.coordinator.unknown_outcome(target, params.level));
                self.fail_all(batch, &failure, unknown.as_ref());
                return None;
            }
        };
        let Some(holder) = ending.holder().filter(|_| !changes.is_empty()) else {
            changes.into_iter().for_each(|pending| self.hand_over(pending));
            return None;
        };
        Some(Blocked { holder, changes, is_contended: ending.is_contended })
    }

    /// Answers the changes that have run, and returns the others.
    fn answer_all(
        &self,
        batch: Vec<Pending>,
        decisions: Vec<Decision>,
        ending: &Ending,
        acked: u16,
    ) -> Vec<Pending> {
        self.counters.add(Counter::SerialChanges, (batch.len() - ending.blocked.len()) as u64);
        let mut blocked = Vec::new();
        for (index, (pending, decision)) in batch.into_iter().zip(decisions).enumerate() {
            if ending.blocked.binary_search(&index).is_ok() {
                blocked.push(pending);
            } else {
                answer(pending, decision, ending, acked);
            }
        }
        blocked
    }

    /// Ends the changes of a proposal that has failed. `unknown` is their failure if they may have taken effect.
    fn fail_all(&self, batch: Vec<Pending>, failure: &Failure, unknown: Option<&Failure>) {
        for pending in batch {
            let failure = match (unknown, failure) {
                (None, _) => {
                    self.pass_on(pending, not_applied(failure.clone()));
                    continue;
                }
                _ if pending.is_read() => not_applied(failure.clone()),
                (_, Failure::Unknown { .. }) => failure.clone(),
                (Some(unknown), _) => unknown.clone(),
            };
            (pending.answer)(Err(failure));
        }
    }

    /// Combines the changes in `batch` into one proposal, which runs until their latest deadline. Returns `None` if there are
    /// none.
    fn plan<'a>(
        &self,
        batch: &'a [Pending],
        now: MonoTime,
    ) -> Option<(Arc<Mutex<Proposal>>, &'a Target, PutParams)> {
        let requests = || batch.iter().map(|pending| &pending.request);
        let last = requests().max_by_key(|request| request.deadline)?;
        let params = PutParams {
            level: last.level,
            local: self.cluster.own_dc(),
            quorum: QuorumKind::Strict,
            deadline: last.deadline,
            arrival: Arrival {
                at: now,
                trace: requests().find_map(|request| request.arrival.trace),
            },
        };
        let work = |Pending { request, step, .. }: &Pending| {
            step.clone()
                .map_or_else(|| Work::Change(request.change, request.value.clone()), Work::Step)
        };
        let settings = last.target.view.topology.extended_settings(last.target.keyspace.id);
        let floor = settings.and_then(|settings| settings.version_floor).unwrap_or(0);
        let mut proposal = Proposal::of(batch.iter().map(work).collect()).above(Timestamp(floor));
        if batch.iter().any(|pending| pending.step.as_deref().is_some_and(Step::is_claim)) {
            proposal = proposal.within(self.horizon_of(&last.target));
        }
        Some((Arc::new(Mutex::new(proposal)), &last.target, params))
    }

    /// Tells which request IDs the local replica of the hidden key `target` may have forgotten.
    pub(super) fn horizon_of(&self, target: &Target) -> RequestHorizon {
        let (frontiers, partitions) = (self.replica.frontiers(), self.replica.partitions());
        let (frontier, age) =
            frontiers.timestamp_and_age(&target.stored, partitions, self.env.mono());
        RequestHorizon::new(frontier, age)
    }

    /// Sends Paxos prepares and accepts until the changes are decided. Returns the decisions and the number of votes.
    /// `on_offer` is told when the local replica has taken the first request.
    pub(super) async fn run_proposal(
        &self,
        proposal: &Arc<Mutex<Proposal>>,
        target: &Target,
        mut params: PutParams,
        mut on_offer: Option<oneshot::Sender<()>>,
    ) -> Result<(Vec<Decision>, u16), Failure> {
        let (env, mut pauses) = (&self.env, 0);
        loop {
            let offer = self.coordinator.begin_offer(proposal, target, params, on_offer.take())?;
            let Some(counted) = self.await_votes(offer, target, &params).await else {
                return Err(self.coordinator.unknown_outcome(target, params.level));
            };
            let computation = proposal.lock().take_computation();
            if let Some(computation) = computation {
                // A costly patch or a change of a large collection would delay the other writes of its stripe.
                let scripts = Cost::Scripts(target.keyspace.id, params.deadline);
                let cost = if computation.has_script() { scripts } else { Cost::Heavy };
                let run = self.compute(cost, |engine| computation.run(engine)).await;
                proposal.lock().on_computed(run);
                continue;
            }
            if counted.is_ok() {
                proposal.lock().on_majority();
            }
            let next = proposal.lock().advance();
            if let Next::Decided(decisions) = next {
                return Ok((decisions, counted.map_or(0, |votes| votes.acked)));
            }
            let began = std::mem::replace(&mut params.arrival.at, env.mono());
            let (failure, is_contended) = match (next, counted) {
                (Next::Offer, Ok(_)) if self.is_too_late(&proposal.lock(), began, &params) => {
                    self.counters.increment(Counter::WritesShed);
                    return Err(overloaded(Limit::OperationsInflight));
                }
                (_, Ok(_)) => continue,
                (
                    next @ (Next::Offer | Next::Retry | Next::Yield),
                    Err(failure @ Failure::Unknown { .. }),
                ) => (failure, next == Next::Yield),
                (_, Err(failure)) => return Err(failure),
            };
            let mut pause = env.jitter(Backoff::new(SYNC_TIME, Duration::MAX).delay(pauses));
            if is_contended {
                self.counters.increment(Counter::SerialContentions);
                self.queues.note_contended(target.stored.token(), params.arrival.at);
                if self.has_common_proposer(target, params.level) && proposal.lock().give_way() {
                    return Err(failure);
                }
                let round_trip = |(node, _): &(_, _)| self.peers.rtt(*node);
                pause +=
                    target.replicas.nodes.iter().filter_map(round_trip).max().unwrap_or_default();
            } else if pauses >= RETRIES_BEFORE_GIVING_WAY && self.blocks_others(target, &params) {
                return Err(failure);
            }
            (params.arrival.at, pauses) =
                (params.arrival.at.after(pause), DOUBLINGS_MAX.min(pauses + 1));
            if params.arrival.at >= params.deadline {
                return Err(failure);
            }
            env.sleep(pause).await;
        }
    }

    /// Waits for the result of a vote. Returns `None` if it depends on an impaired replica and blocks changes at a weaker level.
    async fn await_votes(
        &self,
        mut offer: Answered<Acknowledged>,
        target: &Target,
        params: &PutParams,
    ) -> Option<Result<Acknowledged, Failure>> {
        let env = &self.env;
        let counted = loop {
            if params.level == Level::Quorum {
                break offer.await;
            }
            if let Some(counted) = env.until(env.mono().after(BLOCKED_POLL), &mut offer).await {
                break counted;
            }
            if self.needs_impaired_peer(target, params) && self.blocks_others(target, params) {
                return None;
            }
        };
        Some(counted.unwrap_or_else(|_| Err(self.coordinator.stopping())))
    }

    fn blocks_others(&self, target: &Target, params: &PutParams) -> bool {
        self.queues.has_weaker_level(&target.stored, params.level)
            && !seeded_bug(Mutant::StrongLevelBlocksKey)
    }

    /// Whether this node and its healthy peers cannot meet the level.
    fn needs_impaired_peer(&self, target: &Target, params: &PutParams) -> bool {
        let Shared { env, cluster, peers, .. } = &**self;
        let Ok(spec) = quorum_spec(target, params.level, params.local) else { return false };
        let mut healthy = Tally::new(&spec);
        for (node, dc) in target.replicas.complete().filter(|(node, _)| *node != cluster.own()) {
            if peers.liveness(node) == Liveness::Down || peers.is_impaired(node, env.mono()) {
                healthy.fail(Responder { dc, membership: target.replicas.membership(node) });
            }
        }
        spec.impossibility(&healthy).is_some()
    }

    /// Whether this node is busy, and less time is left than the prepare phase has taken since it `began`. The accept phase would
    /// wait in the same queues, and then have an unknown outcome.
    fn is_too_late(&self, proposal: &Proposal, began: MonoTime, params: &PutParams) -> bool {
        let now = params.arrival.at;
        self.coordinator.operations_in_flight() >= BUSY_OPERATIONS
            && proposal
                .offer_deadline(now, params.deadline)
                .is_some_and(|deadline| deadline.since(now) < now.since(began))
    }
}

fn answer(
    Pending { request, answer, step, .. }: Pending,
    mut decision: Decision,
    ending: &Ending,
    acked: u16,
) {
    let (outcome, mut replies) = (decision.outcome, std::mem::take(&mut decision.replies));
    if request.change.action.is_patch() && matches!(outcome, Outcome::Applied(_)) {
        replies.extend(decision.cell.body.value().cloned().map(Reply::Bulk));
    }
    let context = context_of(request.target.stored.binding(), &decision.cell);
    let acknowledged = Acknowledged { context: context.encode(), siblings: 1, acked, held: 0 };
    let needs_record = step.as_deref().is_none_or(Step::needs_record);
    let record =
        (request.change.action.returns_cell() && needs_record).then(|| ending.record(decision));
    answer(Ok(Decided { reply: SerialReply { outcome, acknowledged }, record, replies }));
}
