//! Forms groups of the transactions that wait at this driver (`protocol::transaction::Schedule`), and runs an attempt for each.
//!
//! Invariant: a group never waits to fill. Within one datacenter, transactions wait briefly while another group of their keyspace is locking,
//! so that groups grow with the load.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Holder, Lock, Term};
use atoll_protocol::serial::Proposal;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::transaction::{
    Address, Answer, Driver, Form, Guesses, Manner, Placed, Readers, Reserved, Schedule,
    decision_key,
};
use atoll_protocol::types::RequestId;
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::{ErrorCode, Failure};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::attempt::{Attempt, Observer, OwnAttempt, StepTimeout};
use super::outcome::SharedDriver;
use super::sending::{Member, Sending, TransactionRequest, spans_datacenters};
use crate::request::changes::KeyChanges;
use crate::request::coordinator::Target;
use crate::telemetry::counters::Counter;

/// A group that takes longer than this is not waiting for the processor, and delays no other: a few syncs.
const LOCKING_TIME: Duration = Duration::from_millis(5);

/// The random IDs that a driver tries for a decision key in one of its partitions. It needs about as many as the cluster has nodes.
const ID_TRIES_MAX: usize = 1 << 14;

/// The tries in which that partition, and those in the other keyspaces, must also have a live majority, and no doubts.
const HEALTHY_ID_TRIES: usize = 256;

/// The transactions that wait at this driver.
#[derive(Default)]
pub(super) struct Groups(Mutex<Lanes>);

#[derive(Default)]
struct Lanes {
    schedule: Schedule<Queued>,
    /// When the group began that delays the next one, by their first keyspace.
    locking: BTreeMap<KeyspaceId, MonoTime>,
    has_timer: bool,
}

type Queued = (Arc<Member>, oneshot::Sender<Answer>);

/// A running group. It returns its keys to the schedule once it is decided.
struct Running {
    node: KeyChanges,
    keyspace: Arc<Keyspace>,
    began: MonoTime,
    reserved: Option<Reserved>,
}

/// Passes the progress of an attempt to its members, and to the gets that ask about it.
struct Progress<'a> {
    running: Running,
    own: &'a OwnAttempt,
    driver: &'a Arc<SharedDriver>,
    answers: Vec<Option<oneshot::Sender<Answer>>>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Begun,
    Locking,
    Measured,
}

impl Lanes {
    fn end_timer(&mut self) {
        self.has_timer = false;
    }

    /// The groups that can begin `now`, and when to look again for those that cannot.
    fn next_groups(&mut self, now: MonoTime) -> (Vec<(Vec<Queued>, Reserved)>, Option<MonoTime>) {
        let (mut groups, ready): (_, Vec<_>) =
            (Vec::new(), self.schedule.ready_keyspaces().collect());
        self.locking.retain(|_, began| now.since(*began) < LOCKING_TIME);
        for keyspace in ready {
            while !self.locking.contains_key(&keyspace)
                && let Some((members, reserved)) = self.schedule.next_group(keyspace)
            {
                let mut keyspaces =
                    members.iter().take(1).flat_map(|(first, _)| &first.sending.request.keyspaces);
                if !keyspaces.any(|keyspace| spans_datacenters(keyspace)) {
                    self.locking.insert(keyspace, now);
                }
                groups.push((members, reserved));
            }
        }
        let is_held = self.schedule.ready_keyspaces().next().is_some()
            && !std::mem::replace(&mut self.has_timer, true);
        let first = self.locking.values().take_while(|_| is_held).min();
        (groups, first.map(|began| began.after(LOCKING_TIME)))
    }
}

impl Groups {
    /// Whether a transaction of this driver has `key`, or waits for it.
    pub(super) fn is_busy(&self, key: &Address) -> bool {
        self.0.lock().schedule.is_busy(key)
    }
}

impl Running {
    fn release(&mut self) {
        let Some(reserved) = self.reserved.take() else { return };
        self.node.start_groups(|lanes| {
            lanes.schedule.release(reserved);
            if lanes.locking.get(&self.keyspace.id) == Some(&self.began) {
                lanes.locking.remove(&self.keyspace.id);
            }
        });
    }
}

impl Observer for Progress<'_> {
    fn on_answer(&mut self, member: usize, answer: Answer) {
        let above = self.own.proposal.lock().refused_until().max(self.own.lock.attempt.time);
        if let Some((member, sender)) =
            self.own.members.get(member).zip(self.answers.get_mut(member).and_then(Option::take))
        {
            member.sending.above.fetch_max(above.0, Ordering::Relaxed);
            // Sending fails only if the member has withdrawn, or its deadline has passed.
            drop(sender.send(answer));
        }
    }

    fn on_locking(&mut self) {
        if self.stage == Stage::Begun {
            self.stage = Stage::Locking;
            self.running.node.transactions.attempts.add(self.own.lock, self.driver.clone());
        }
    }

    fn on_round(&mut self, failure: Option<&Failure>) {
        if self.stage != Stage::Locking {
            return;
        }
        self.stage = Stage::Measured;
        let now = self.running.node.env.mono();
        let failure = failure.filter(|failure| failure.code() != Some(ErrorCode::Locked));
        for request in self.own.members.iter().map(|member| &member.sending.request) {
            let has_waited = self.running.began.since(request.arrival.at) > 2 * LOCKING_TIME;
            if let Some(measure) = request.measurement.lock().take().filter(|_| !has_waited) {
                measure(failure, now);
            }
        }
    }

    fn on_decided(&mut self) {
        self.running.release();
    }
}

impl KeyChanges {
    /// Runs one attempt of `sending`, in the next group that can take it.
    pub(super) async fn run_in_group(&self, sending: &Arc<Sending>, manner: Manner) -> Answer {
        let request = &sending.request;
        let manner = if self.has_groups() { manner } else { Manner::Alone };
        let (member, (sender, mut answered)) =
            (Arc::new(Member::new(sending.clone(), manner)), oneshot::channel());
        self.start_groups(|lanes| {
            lanes.schedule.push(request.transaction.clone(), manner, (member.clone(), sender));
        });
        let answer = match self.env.until(request.withdrawal(), &mut answered).await {
            None if member.withdraw() => return Answer::Refused(Failure::locked(Level::Quorum)),
            None => self.env.until(request.deadline, answered).await,
            answer => answer,
        };
        answer.and_then(Result::ok).unwrap_or(Answer::Unknown)
    }

    /// Whether all nodes know claims, and locks that name their drivers.
    pub(super) fn has_groups(&self) -> bool {
        self.cluster.view().topology.cluster_version() >= ClusterVersion::V8
    }

    /// Applies `change` to the waiting transactions, and starts the groups that can run.
    fn start_groups(&self, change: impl FnOnce(&mut Lanes)) {
        let (now, mut lanes) = (self.env.mono(), self.transactions.groups.0.lock());
        change(&mut lanes);
        let (groups, due) = lanes.next_groups(now);
        drop(lanes);
        for (members, reserved) in groups {
            let (first, _) = members.first().expect("a group has a member");
            let running = Running {
                node: self.clone(),
                keyspace: first.sending.request.keyspace().clone(),
                began: now,
                reserved: Some(reserved),
            };
            self.tasks.spawn("transaction-group", Box::pin(running.run(members)));
        }
        if let Some(due) = due {
            let node = self.clone();
            self.tasks.spawn("transaction-pacing", async move {
                node.env.sleep_until(due).await;
                node.start_groups(Lanes::end_timer);
            });
        }
    }

    /// The backup programs of the keyspaces of `transaction`.
    fn readers_of(&self, transaction: &Placed) -> Readers {
        let of = |id: &KeyspaceId| (*id, self.readers.of(*id, self.env.mono()));
        transaction.keyspaces.iter().map(of).filter(|(_, readers)| !readers.is_empty()).collect()
    }

    /// The attempt of `members`, which are not empty, with its driver.
    fn plan_attempt(
        &self,
        keyspace: &Keyspace,
        members: Vec<Arc<Member>>,
        guesses: Option<Guesses>,
    ) -> Result<(OwnAttempt, Driver), Failure> {
        let requests = || members.iter().map(|member| &member.sending.request);
        let first = members.first().expect("a group has a member");
        let (own, transaction) = (self.cluster.own(), &first.sending.request.transaction);
        let has_groups = members.len() > 1 || self.has_groups();
        // The order of waiting groups must not depend on the time in a client's request ID.
        let is_lone = members.len() == 1
            && guesses.is_none()
            && transaction.keyspaces.len() == 1
            && transaction.is_deduplicated()
            && first.manner != Manner::Waiting;
        let hidden =
            is_lone.then(|| self.locate_in(keyspace, decision_key(transaction.id))).transpose()?;
        let (form, (id, target)) =
            match hidden.filter(|hidden| hidden.replicas.is_complete(own) || !has_groups) {
                Some(hidden) => (Form::Lone, (transaction.id, hidden)),
                None => (Form::Group, self.new_decision_key(&first.sending.request)?),
            };
        let above = members.iter().map(|member| member.sending.above.load(Ordering::Relaxed)).max();
        let used = Timestamp(above.unwrap_or(0))
            .max(self.replica.frontiers().term_floor(&target.stored, self.replica.partitions()).0)
            .max(self.coordinator.unstored_promise(id).unwrap_or_default());
        let now = self.env.wall();
        let time = Timestamp(now.as_micros().max(used.0.saturating_add(1)));
        let term = Term { time, incarnation: self.replica.incarnation() };
        let mut holder = Holder::new(Lock::new(id, term), has_groups.then_some(own));
        holder.waits = first.manner == Manner::Waiting;
        let driver =
            if form == Form::Lone && !self.horizon_of(&target).admits_attempt(id, time, now) {
                Driver::looking_up(transaction.clone(), term)
            } else {
                let transactions = requests().map(|request| request.transaction.clone()).collect();
                let inline_bytes = self.env.thresholds().inline_value_bytes;
                let readers = self.readers_of(transaction);
                match guesses.filter(|_| time.0 == now.as_micros()) {
                    Some(guesses) => {
                        Driver::staged(holder, transactions, inline_bytes, readers, guesses)
                    }
                    None => Driver::new(holder, form, transactions, inline_bytes, readers),
                }
            };
        let proposal = if form == Form::Lone {
            Proposal::for_attempt(term)
        } else {
            Proposal::for_group(term)
        };
        let own = OwnAttempt {
            lock: holder.lock,
            deadline: requests().map(|request| request.lock_deadline()).max().unwrap_or_default(),
            members: members.into(),
            decision_key: target,
            proposal: Arc::new(Mutex::new(proposal)),
            memory: Mutex::default(),
        };
        Ok((own, driver))
    }

    /// A new ID whose decision key this node replicates. Its time is the arrival of `request`, which orders the groups that wait for each other.
    fn new_decision_key(
        &self,
        request: &TransactionRequest,
    ) -> Result<(RequestId, Target), Failure> {
        let (env, own, arrival) = (&self.env, self.cluster.own(), request.arrival.at);
        let waited = u64::try_from(env.mono().since(arrival).as_micros()).unwrap_or(u64::MAX);
        let created = WallTime::from_micros(env.wall().as_micros().saturating_sub(waited));
        for tries in 0..ID_TRIES_MAX {
            let id = RequestId::from_parts(
                created,
                u128::from(env.random_u64()) << 64 | u128::from(env.random_u64()),
            );
            let target = self.locate_in(request.keyspace(), decision_key(id))?;
            let is_healthy = |keyspace: &Arc<Keyspace>| {
                let Ok(target) = self.locate_in(keyspace, decision_key(id)) else { return false };
                let is_alive = |(node, _): &(_, _)| {
                    *node == own || self.peers.liveness(*node) == Liveness::Alive
                };
                target.replicas.complete().filter(is_alive).count() * 2
                    > target.replicas.complete().count()
                    && !self.cluster.is_in_doubt(keyspace.id, Some(target.partition))
            };
            if target.replicas.is_complete(own)
                && (tries >= HEALTHY_ID_TRIES || request.keyspaces.iter().all(is_healthy))
            {
                return Ok((id, target));
            }
        }
        Err(self.coordinator.not_serving("its partitions have moved to other nodes"))
    }
}

impl Running {
    async fn run(mut self, mut queued: Vec<Queued>) {
        let (node, keyspace) = (self.node.clone(), self.keyspace.clone());
        for (member, _) in &queued {
            member.sending.request.note_waiting_until(self.began);
        }
        let is_late =
            |(member, _): &mut Queued| member.sending.request.lock_deadline() <= self.began;
        for (_, sender) in queued.extract_if(.., is_late) {
            drop(sender.send(Answer::Refused(Failure::locked(Level::Quorum))));
        }
        if queued.is_empty() {
            return self.release();
        }
        let (members, senders): (Vec<_>, Vec<_>) = queued.into_iter().unzip();
        let guesses = node.guess(&members).await;
        let (own, driver) = match node.plan_attempt(&keyspace, members, guesses) {
            Ok((own, driver)) => (own, SharedDriver::new(driver)),
            Err(failure) => {
                senders
                    .into_iter()
                    .for_each(|sender| drop(sender.send(Answer::Refused(failure.clone()))));
                return self.release();
            }
        };
        node.counters.increment(Counter::TransactionGroups);
        let answers = senders.into_iter().map(Some).collect();
        let mut progress =
            Progress { running: self, own: &own, driver: &driver, answers, stage: Stage::Begun };
        let attempt = Attempt { node: &node, own: Some(&own), timeout: StepTimeout::new() };
        attempt.run(&driver, &mut progress).await;
        if progress.stage != Stage::Begun {
            node.end_attempt(own.lock, &driver);
        }
    }
}
