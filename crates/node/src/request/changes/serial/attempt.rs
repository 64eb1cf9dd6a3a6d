//! Executes the effects of a transaction's [`Driver`].
//!
//! Invariant: only locks, claims and the prepare phase have the clients' deadline. The later steps run even if no client waits for them.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::limits::Limit;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Cell, Lock, RoundId, Verdict};
use atoll_protocol::redis::ScriptEngine;
use atoll_protocol::serial::{Found, Proposal, Step, StepReply};
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::{
    Address, Answer, BYTES_MAX, Driver, Effect, Job, JobResults, Manner, Ticket, transaction_of,
};
use atoll_protocol::wire::{Failure, Invalid, QuorumKind};
use bytes::Bytes;
use futures_util::future::OptionFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::outcome::SharedDriver;
use super::sending::{Member, TransactionRequest};
use crate::request::changes::{Cost, KeyChanges};
use crate::request::coordinator::{Get, PutParams, Target, answer_of, not_applied, overloaded};
use crate::runtime::env::BoxFuture;
use crate::runtime::join::join_all;
use crate::telemetry::Arrival;
use crate::telemetry::counters::Counter;

/// The timeout of each step after the locks: many rounds between any two regions.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// Steps get more time for the values of their transaction, at this rate in bytes per second. A step that is repeated too early
/// queues its values again, and fills a slow link.
const RATE_MIN: u64 = 100_000;

/// A resolver cannot know the size of a decision before it has read it, so its timeout doubles up to this one.
const RESOLVE_TIMEOUT_MAX: Duration = Duration::from_secs(64);

/// The pauses before a step is sent again.
const RESEND: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// How long the programs of a group may run before the remaining ones leave for the next group: less than a round between regions.
const COMPUTE_SLICE: Duration = Duration::from_millis(50);

/// The time of a group's locks beside their network delay, above which some are stuck: many syncs of a busy disk.
const SLOW_LOCKS: Duration = Duration::from_millis(250);

/// How long a key that joins a resolver waits for that resolver's steps in other keyspaces.
const JOIN_PAUSE: Duration = Duration::from_millis(250);

/// The memory for the large values that groups have fetched: eight groups at their limit.
pub(super) struct FetchMemory(Arc<Semaphore>);

/// What the effects of one driver need.
pub(super) struct Attempt<'a> {
    pub(super) node: &'a KeyChanges,
    /// `None` for a resolver.
    pub(super) own: Option<&'a OwnAttempt>,
    pub(super) timeout: StepTimeout,
}

/// The timeout of the steps of one attempt or resolver.
pub(super) struct StepTimeout(Mutex<Duration>);

/// An attempt that this node drives.
pub(super) struct OwnAttempt {
    pub(super) lock: Lock,
    pub(super) members: Arc<[Arc<Member>]>,
    pub(super) decision_key: Target,
    pub(super) proposal: Arc<Mutex<Proposal>>,
    /// The deadline of its locks.
    pub(super) deadline: MonoTime,
    pub(super) memory: Mutex<Option<OwnedSemaphorePermit>>,
}

/// Follows an attempt.
pub(super) trait Observer: Send {
    /// A member has its answer.
    fn on_answer(&mut self, _member: usize, _answer: Answer) {}

    /// A lock or claim is about to be sent.
    fn on_locking(&mut self) {}

    /// A step or a phase of the proposal has ended.
    fn on_round(&mut self, _failure: Option<&Failure>) {}

    /// The attempt has been decided or given up, and its finishes have begun. Called again after each later event.
    fn on_decided(&mut self) {}

    /// Further keys to unlock.
    fn joined(&mut self) -> Vec<Bytes> {
        Vec::new()
    }
}

/// The result of an effect.
enum Event {
    Promised,
    /// The prepare phase has ended without a promise of the local replica.
    Unpromised,
    Prepared,
    Decided,
    Staged(Result<(), Failure>),
    Overtaken(Failure),
    SlowLocks,
    Silence(Failure),
    Stored(Result<(), Failure>),
    Fetched(Vec<Result<Cell, Failure>>),
    Computed(JobResults),
    Replied(Ticket, Result<StepReply, Failure>),
}

impl Default for FetchMemory {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(8 * BYTES_MAX)))
    }
}

impl OwnAttempt {
    /// The request of its first member. All members have the same keyspaces.
    pub(super) fn first(&self) -> &TransactionRequest {
        &self.members.first().expect("a group has a member").sending.request
    }
}

impl StepTimeout {
    pub(super) fn new() -> Self {
        Self(Mutex::new(STEP_TIMEOUT))
    }

    fn raise(&self, timeout: Duration) {
        let mut current = self.0.lock();
        *current = timeout.max(*current);
    }

    fn allow_for(&self, verdict: &Verdict) {
        self.raise(
            STEP_TIMEOUT + Duration::from_millis(verdict.value_bytes() as u64 * 1_000 / RATE_MIN),
        );
    }
}

impl Attempt<'_> {
    /// Runs the driver to its end.
    pub(super) async fn run(&self, shared: &SharedDriver, observer: &mut dyn Observer) {
        let mut running = FuturesUnordered::<BoxFuture<'_, Event>>::new();
        let (mut effects, mut event, mut slow) = (Vec::new(), None, None);
        let mut silence = self.own.and_then(|own| self.node.watch_later_keyspaces(own));
        loop {
            let is_decided = {
                let mut driver = shared.driver.lock();
                if let Some(event) = event.take() {
                    observer.joined().into_iter().for_each(|key| driver.also_unlock(key));
                    self.report(event, &mut driver);
                }
                effects.extend(std::iter::from_fn(|| driver.next_effect()));
                driver.is_decided()
            };
            shared.changed.notify_waiters();
            for effect in effects.drain(..) {
                self.begin(effect, &running, observer);
            }
            if is_decided {
                observer.on_decided();
            }
            let timer = slow.get_or_insert_with(|| self.slow_locks());
            event = Some(tokio::select! {
                biased;
                next = running.next() => {
                    let Some(next) = next else { return };
                    next
                }
                () = timer, if !is_decided || self.own.is_none() => {
                    slow = None;
                    Event::SlowLocks
                }
                Some(failure) = OptionFuture::from(silence.as_mut()), if !is_decided => {
                    silence = None;
                    Event::Silence(failure)
                }
            });
            match &event {
                Some(Event::Prepared | Event::Replied(_, Ok(_))) => observer.on_round(None),
                Some(Event::Overtaken(failure) | Event::Replied(_, Err(failure))) => {
                    observer.on_round(Some(failure))
                }
                _ => {}
            }
        }
    }

    /// Ends when the members that have their locks should go on without the others: after twice the time of a cold lock behind a finish.
    /// For a resolver, it ends when that should look for further keys.
    fn slow_locks(&self) -> BoxFuture<'static, ()> {
        match self.own {
            Some(own) if own.members.len() > 1 => {
                self.node.env.sleep(SLOW_LOCKS + self.node.round_trip(&own.decision_key) * 6)
            }
            Some(_) => Box::pin(std::future::pending()),
            None => self.node.env.sleep(JOIN_PAUSE),
        }
    }

    fn begin<'a>(
        &'a self,
        effect: Effect,
        running: &FuturesUnordered<BoxFuture<'a, Event>>,
        observer: &mut dyn Observer,
    ) {
        match effect {
            Effect::Answer(member, answer) => observer.on_answer(member, answer),
            Effect::Send(ticket, key, step, sends) => {
                if let Some(lock) = step.taken_lock() {
                    observer.on_locking();
                    self.node.env.note_lock(lock, &key);
                }
                // With one keyspace, a driver has only a staged decision to commit.
                let has_one_part = self.own.is_some_and(|own| own.first().keyspaces.len() == 1);
                if matches!(step, Step::Commit(_)) && sends == 0 && has_one_part {
                    self.node.counters.increment(Counter::TransactionsStaged);
                }
                running.push(Box::pin(
                    self.send(key, step, sends).map(move |result| Event::Replied(ticket, result)),
                ));
            }
            Effect::Prepare => {
                let (on_promise, promised) = oneshot::channel();
                let event =
                    |sent: Result<_, _>| sent.map_or(Event::Unpromised, |()| Event::Promised);
                running.push(Box::pin(self.propose(
                    self.own().deadline,
                    Event::Prepared,
                    Some(on_promise),
                )));
                running.push(Box::pin(promised.map(event)));
            }
            Effect::Decide(verdict) => {
                verdict.iter().for_each(|verdict| self.timeout.allow_for(verdict));
                self.own().proposal.lock().decide(verdict);
                running.push(Box::pin(self.propose(self.step_deadline(), Event::Decided, None)));
            }
            Effect::Stage(staged) => {
                staged.iter().for_each(|staged| self.timeout.allow_for(staged));
                self.own().proposal.lock().stage(self.own().lock.attempt, staged);
                let staging = self.propose(self.step_deadline(), Event::Staged(Ok(())), None);
                running.push(Box::pin(staging.map(|event| match event {
                    Event::Overtaken(failure) => Event::Staged(Err(failure)),
                    stored => stored,
                })));
            }
            Effect::Store(keyspace, part) => {
                self.timeout.allow_for(&part);
                let storing =
                    self.node.store_part(self.own(), keyspace, part, self.step_deadline());
                running.push(Box::pin(storing.map(Event::Stored)));
            }
            Effect::ForgetLater(keyspace, lock) => self.node.forget_later(keyspace, lock),
            Effect::Fetch(keys, bytes) => {
                running.push(Box::pin(self.fetch_all(keys, bytes).map(Event::Fetched)))
            }
            Effect::Compute(job) => running.push(Box::pin(self.compute(job).map(Event::Computed))),
            _ => unreachable!("these are all effects"),
        }
    }

    fn report(&self, event: Event, driver: &mut Driver) {
        match event {
            Event::Promised => driver.on_promised(),
            Event::Unpromised => {}
            Event::Prepared => driver.on_prepared(&self.own().proposal.lock()),
            Event::Decided => {
                let found = self.own().proposal.lock().take_ending().found(self.own().lock.attempt);
                if let Found::Verdict(verdict) = &found {
                    self.timeout.allow_for(verdict);
                }
                driver.on_decided(found);
            }
            Event::Staged(result) => driver.on_staged(result),
            Event::Overtaken(failure) => driver.on_overtaken(failure),
            Event::SlowLocks => driver.on_slow_locks(),
            Event::Fetched(cells) => driver.on_fetched(cells),
            Event::Silence(failure) => driver.on_silence(failure),
            Event::Stored(result) => driver.on_stored(result),
            Event::Computed(results) => {
                driver.on_computed(results, &self.node.transactions.copies.lock())
            }
            Event::Replied(ticket, result) => driver.on_reply(ticket, result),
        }
    }

    fn own(&self) -> &OwnAttempt {
        self.own.expect("a resolver only sends steps")
    }

    /// Runs the next phase of the attempt's proposal. It bypasses the key's queue, so that resolvers never wait for it.
    async fn propose(
        &self,
        deadline: MonoTime,
        success: Event,
        on_offer: Option<oneshot::Sender<()>>,
    ) -> Event {
        let OwnAttempt { proposal, decision_key, .. } = self.own();
        let (local, arrival) = (self.node.cluster.own_dc(), self.arrival());
        let params = PutParams {
            level: Level::Quorum,
            local,
            quorum: QuorumKind::Strict,
            deadline,
            arrival,
        };
        let proposed = self.node.run_proposal(proposal, decision_key, params, on_offer).await;
        proposed.map_or_else(Event::Overtaken, |_| success)
    }

    async fn send(
        &self,
        address: Address,
        step: Step,
        earlier_sends: u32,
    ) -> Result<StepReply, Failure> {
        let (env, step) = (&self.node.env, Arc::new(step));
        if let Some(repeats) = earlier_sends.checked_sub(1) {
            env.sleep(env.jitter(RESEND.delay(repeats))).await;
        }
        let (target, deadline) = if step.holder().is_some() {
            (self.locate_own(address)?, self.own().deadline)
        } else if self.node.cluster.view().topology.is_erased(address.keyspace) {
            return Ok(StepReply::Erased);
        } else {
            (self.node.locate_by_id(address.keyspace, address.key)?, self.step_deadline())
        };
        // No other node has the term of a new hidden key, so the driver proposes these steps itself if it is a replica.
        let hops = u8::from(
            self.own.is_some() && earlier_sends == 0 && transaction_of(&target.key).is_some(),
        );
        let (arrival, timeout) = (self.arrival(), *self.timeout.0.lock());
        let decided = answer_of(|answer| {
            self.node.send_step(target, step.clone(), hops, deadline, arrival, answer)
        });
        let decided = decided.await.unwrap_or(Err(Failure::nothing_acked(Level::Quorum)));
        let reply = decided.and_then(|decided| {
            step.reply(decided.reply.outcome, decided.record.as_ref()).ok_or_else(|| {
                Failure::Internal {
                    detail: "the proposer's reply to a step is malformed".to_owned(),
                }
            })
        });
        match (&reply, &*step) {
            (Ok(StepReply::Found(Found::Verdict(verdict))), _) => self.timeout.allow_for(verdict),
            (Err(_), Step::Resolve(_) | Step::Commit(_) | Step::Discard(_))
                if env.mono().since(arrival.at) >= timeout / 2 =>
            {
                self.timeout.raise(RESOLVE_TIMEOUT_MAX.min(timeout * 2))
            }
            _ => {}
        }
        reply
    }

    async fn fetch_all(
        &self,
        keys: Vec<(Address, RoundId)>,
        bytes: usize,
    ) -> Vec<Result<Cell, Failure>> {
        let OwnAttempt { deadline, memory, .. } = self.own();
        // Groups that kept their memory while they waited for more could all wait for each other.
        memory.lock().take();
        let wanted = u32::try_from(bytes).unwrap_or(u32::MAX);
        let reserving = self.node.transactions.memory.0.clone().acquire_many_owned(wanted);
        let Some(Ok(reserved)) = self.node.env.until(*deadline, reserving).await else {
            return vec![Err(overloaded(Limit::ReadMemory)); keys.len()];
        };
        *memory.lock() = Some(reserved);
        join_all(keys.into_iter().map(|(key, round)| self.fetch(key, round))).await
    }

    /// Reads the cell that `round` has locked. The nearest replica usually has it.
    async fn fetch(&self, address: Address, round: RoundId) -> Result<Cell, Failure> {
        let (deadline, local) = (&self.own().deadline, self.node.cluster.own_dc());
        let target = self.locate_own(address)?;
        for level in [Level::One, Level::Quorum] {
            let get = Get::plain(target.clone(), level, local, *deadline, self.arrival());
            if let Ok(found) = self.node.coordinator.read_unsettled(get).await
                && let Some(cell) = found.record.locked_by(round)
            {
                return Ok(cell.clone());
            }
        }
        Err(not_applied(Failure::nothing_acked(Level::Quorum)))
    }

    async fn compute(&self, job: Job) -> JobResults {
        let OwnAttempt { members, deadline, decision_key, .. } = self.own();
        let (members, env) = (members.clone(), self.node.env.clone());
        let scripts = Cost::Scripts(decision_key.keyspace.id, *deadline);
        let cost = if job.has_script() { scripts } else { Cost::of_bytes(job.bytes()) };
        let run = move |engine: &dyn ScriptEngine| {
            let mut first = None;
            let mut begin = |index: usize| {
                let now = env.mono();
                let is_in_time = now.since(*first.get_or_insert(now)) <= COMPUTE_SLICE;
                let member = members.get(index).filter(|member| is_in_time && member.bind())?;
                if member.manner == Manner::Waiting {
                    member.sending.request.note_waiting_until(now);
                }
                Some(&member.sending.request.limits)
            };
            job.run(&mut begin, engine)
        };
        self.node.compute(cost, run).await
    }

    /// Locates a key of the members, unless its keyspace has been dropped.
    fn locate_own(&self, Address { keyspace, key, .. }: Address) -> Result<Target, Failure> {
        self.node.locate_in(self.own().first().keyspace_by_id(keyspace), key)
    }

    fn arrival(&self) -> Arrival {
        let members = self.own.into_iter().flat_map(|own| own.members.iter());
        let trace = members.take(1).find_map(|first| first.sending.request.arrival.trace);
        Arrival { at: self.node.env.mono(), trace }
    }

    fn step_deadline(&self) -> MonoTime {
        self.node.env.mono().after(self.node.change_time_max.min(*self.timeout.0.lock()))
    }
}

impl KeyChanges {
    /// Locates `key` in the latest topology, unless its keyspace has been dropped.
    pub(super) fn locate_in(&self, keyspace: &Keyspace, key: Bytes) -> Result<Target, Failure> {
        let target = Target::locate(&self.cluster, &keyspace.name, key).ok();
        let dropped = || Invalid::UnknownKeyspace { name: keyspace.name.clone() }.into();
        target.filter(|target| target.keyspace.id == keyspace.id).ok_or_else(dropped)
    }
}
