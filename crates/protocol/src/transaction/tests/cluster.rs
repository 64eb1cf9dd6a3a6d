//! Three replicas of all keys, with the real proposals and acceptors. Messages are lost or late, and clocks differ.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use atoll_prng::Prng;
use bytes::Bytes;

use super::executor::Executor;
use super::model::Queued;
use crate::directory::ServingState;
use crate::ids::Incarnation;
use crate::keyspace::Conflict;
use crate::purge::PurgeFrontier;
use crate::quorum::Level;
use crate::record::{self, Lock, Record};
use crate::serial::{
    Acceptor, Action, Change, Decision, Ending, Next, Outcome, Proposal, Proposer, Step, StepReply,
    Vote, Work, is_settled,
};
use crate::time::WallTime;
use crate::transaction::{Address, Driver, KeyStatus, ReadAt, Schedule};
use crate::version::{Dot, Timestamp};
use crate::wire::Failure;

/// No message is later, and no atomic read takes longer.
pub(super) const LATE_MAX: u64 = 60_000;
const SKEW_MAX: u64 = 30_000;
const EPOCH: u64 = 10_000_000;

pub(super) struct Cluster {
    pub(super) tasks: Executor,
    pub(super) prng: RefCell<Prng>,
    /// How many of a thousand messages are lost, and how many are late.
    pub(super) faults: Cell<u32>,
    pub(super) floor: Cell<Timestamp>,
    pub(super) stored: [RefCell<BTreeMap<Address, Record>>; 3],
    /// The keys that have a proposal, by node and incarnation.
    busy: RefCell<BTreeSet<(Incarnation, Address)>>,
    /// The writes of transactions that are known to have taken effect.
    written: RefCell<BTreeSet<(u128, Address)>>,
    /// The locks that were sent, with their keys.
    locks: RefCell<BTreeSet<(Lock, Address)>>,
    /// What each incarnation has in memory.
    pub(super) schedules: RefCell<BTreeMap<Incarnation, Schedule<Queued>>>,
    pub(super) drivers: RefCell<BTreeMap<Lock, Rc<RefCell<Driver>>>>,
    /// The time at which cluster version 8 is finalized.
    pub(super) finalized_at: u64,
    /// Whether groups may stage their decisions, as between datacenters.
    pub(super) stages: bool,
    /// The keyspace of each of the three keys.
    pub(super) layout: [u8; 3],
    clocks: [u64; 3],
    counter: Cell<u64>,
}

pub(super) fn unknown() -> Failure {
    Failure::nothing_acked(Level::Quorum)
}

impl Cluster {
    pub(super) fn new(seed: u64, layout: [u8; 3]) -> Rc<Self> {
        let mut prng = Prng::stream(seed, "transactions");
        let clocks = [(); 3].map(|()| EPOCH - SKEW_MAX + SKEW_MAX * [1, 1, 0, 2][prng.index(4)]);
        let faults = Cell::new([0, 20, 60, 150][prng.index(4)]);
        let finalized_at = [0, 0, 0, 20_000, u64::MAX][prng.index(5)];
        let finalized_at = if layout == [0; 3] { finalized_at } else { 0 };
        let (tasks, floor, stored, busy, written, locks, schedules, drivers, counter) =
            Default::default();
        Rc::new(Self {
            schedules,
            drivers,
            finalized_at,
            stages: seed.is_multiple_of(2),
            layout,
            tasks,
            prng: RefCell::new(prng),
            faults,
            floor,
            stored,
            busy,
            written,
            locks,
            clocks,
            counter,
        })
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.prng.borrow_mut().below(bound)
    }

    pub(super) fn any_node(&self) -> usize {
        self.prng.borrow_mut().index(3)
    }

    pub(super) fn unique(&self) -> u64 {
        self.counter.replace(self.counter.get() + 1) + 1
    }

    pub(super) fn clock(&self, node: usize) -> WallTime {
        WallTime::from_micros((self.clocks[node] + self.tasks.now.get()) * 1_000)
    }

    pub(super) fn incarnation(&self, node: usize) -> Incarnation {
        Incarnation(self.tasks.crashes[node].get() * 3 + node as u64 + 1)
    }

    pub(super) fn record(&self, node: usize, key: &Address) -> Record {
        self.stored[node].borrow().get(key).cloned().unwrap_or_else(|| Record::empty(Conflict::Lww))
    }

    fn join(&self, node: usize, key: &Address, record: &Record) {
        self.stored[node]
            .borrow_mut()
            .entry(key.clone())
            .or_insert_with(|| Record::empty(Conflict::Lww))
            .join(record);
    }

    /// Ends the old terms, repairs all keys, and removes what is dead.
    pub(super) fn purge(&self) {
        let cut =
            WallTime::from_micros((EPOCH + self.tasks.now.get() - LATE_MAX - 2 * SKEW_MAX) * 1_000);
        self.floor.set(self.floor.get().max(Timestamp(cut.as_micros())));
        let keys: BTreeSet<_> =
            self.stored.iter().flat_map(|stored| stored.borrow().clone().into_keys()).collect();
        for key in keys {
            let mut record = self.record(0, &key);
            (1..3).for_each(|node| record.join(&self.record(node, &key)));
            PurgeFrontier::at(cut).trim(&mut record, None);
            assert_eq!(Record::decode(record.encode()).as_ref(), Ok(&record));
            self.stored
                .iter()
                .for_each(|stored| _ = stored.borrow_mut().insert(key.clone(), record.clone()));
        }
    }

    /// The way of one message. Returns whether it arrives.
    async fn travel(&self) -> bool {
        let is_unlucky = || self.prng.borrow_mut().per_mille(self.faults.get());
        self.tasks
            .wait_ticks(10 + self.below(if is_unlucky() { LATE_MAX - 10 } else { 300 }))
            .await;
        !is_unlucky()
    }

    /// Runs `work` at `node`, and returns its result if that comes back in time.
    pub(super) async fn call<T: 'static>(
        self: &Rc<Self>,
        node: usize,
        timeout: u64,
        work: impl Future<Output = T> + 'static,
    ) -> Option<T> {
        let inbox = self.tasks.inbox();
        let (this, reply) = (self.clone(), inbox.clone());
        self.tasks.spawn(Some(node), async move {
            if this.travel().await {
                let result = work.await;
                if this.travel().await {
                    this.tasks.deliver(&reply, result);
                }
            }
        });
        self.tasks.receive(&inbox, timeout).await
    }

    /// Sends the offers of `proposal` until it is decided, or gives up.
    pub(super) async fn propose(
        self: &Rc<Self>,
        node: usize,
        key: &Address,
        proposal: &RefCell<Proposal>,
        on_offer: impl Fn(),
    ) -> Option<Vec<Decision>> {
        for _ in 0..8 {
            let (floor, dot) = (
                self.floor.get(),
                Dot { incarnation: self.incarnation(node), counter: self.unique() },
            );
            let own = Proposer {
                stored: &self.record(node, key),
                now: self.clock(node),
                dot,
                floor,
                purged: floor,
            };
            let offer = proposal.borrow_mut().offer(own);
            if let Some(offer) = offer {
                self.join(node, key, &offer);
                on_offer();
                self.collect_votes(node, key, offer, proposal).await;
            }
            let next = proposal.borrow_mut().advance();
            match next {
                Next::Decided(decisions) => return Some(decisions),
                Next::GiveUp => return None,
                Next::Offer => {}
                Next::Retry | Next::Yield => self.tasks.wait_ticks(self.below(1_500)).await,
            }
        }
        None
    }

    async fn collect_votes(
        self: &Rc<Self>,
        node: usize,
        key: &Address,
        offer: Record,
        proposal: &RefCell<Proposal>,
    ) {
        let inbox = self.tasks.inbox();
        for replica in (0..3).filter(|replica| *replica != node) {
            let (this, key, offer, reply) =
                (self.clone(), key.clone(), offer.clone(), inbox.clone());
            self.tasks.spawn(Some(replica), async move {
                if !this.travel().await {
                    return;
                }
                let stored = this.record(replica, &key);
                let vote = Acceptor {
                    stored: Some(&stored),
                    standing: ServingState::Serving,
                    floor: this.floor.get(),
                }
                .vote(&offer);
                if !matches!(vote, Vote::Ended(_)) {
                    this.join(replica, &key, &offer);
                }
                let record = offer.promise().map(|_| this.record(replica, &key));
                if this.travel().await {
                    this.tasks.deliver(&reply, (vote, record));
                }
            });
        }
        for _ in 0..2 {
            let Some((vote, record)) = self.tasks.receive(&inbox, 1_500).await else { return };
            proposal.borrow_mut().on_vote(vote, record.as_ref());
            if vote == Vote::Granted {
                return proposal.borrow_mut().on_majority();
            }
        }
    }

    /// Decides one change or step at `node`. It waits for locks, and resolves those that stay.
    pub(super) async fn decide(
        self: Rc<Self>,
        node: usize,
        key: Address,
        work: Work,
    ) -> Result<(Decision, Ending), Failure> {
        let turn = (self.incarnation(node), key.clone());
        for _ in 0..24 {
            if !self.busy.borrow_mut().insert(turn.clone()) {
                self.tasks.wait_ticks(500).await;
                continue;
            }
            let proposal =
                RefCell::new(Proposal::of(vec![work.clone()]).within(self.horizon(node)));
            let decisions = self.propose(node, &key, &proposal, || {}).await;
            self.busy.borrow_mut().remove(&turn);
            let mut proposal = proposal.into_inner();
            let ending = proposal.take_ending();
            if ending.blocked.is_empty() {
                let failure =
                    if proposal.abandon() { unknown() } else { Failure::locked(Level::Quorum) };
                return decisions.map(|mut decisions| (decisions.remove(0), ending)).ok_or(failure);
            }
            let held = ending.holder().unwrap();
            if self.below(6) == 0 {
                self.resolve(node, key.keyspace, held.lock, Some(key.key.clone()));
            }
            if matches!(&work, Work::Step(step) if step.holder().is_some_and(|own| !own.waits_for(held)))
            {
                break;
            }
            self.tasks.wait_ticks(500).await;
        }
        Err(Failure::locked(Level::Quorum))
    }

    /// Has any node decide `step`.
    pub(super) async fn send(
        self: &Rc<Self>,
        key: Address,
        step: Step,
    ) -> Result<StepReply, Failure> {
        if let Some(lock) = step.taken_lock() {
            let is_new = self.locks.borrow_mut().insert((lock, key.clone()));
            assert!(is_new, "a lock is sent twice, or two attempts have the same");
        }
        let (this, node) = (self.clone(), self.any_node());
        let work = async move {
            let (decision, ending) =
                this.clone().decide(node, key.clone(), Work::Step(step.clone().into())).await?;
            let outcome = decision.outcome;
            let reply = step.reply(outcome, Some(&ending.record(decision))).unwrap();
            if let (Step::Finish(lock, Some(_)), Outcome::Applied(_)) = (step, outcome) {
                assert!(
                    this.written.borrow_mut().insert((lock.id, key)),
                    "a write has taken effect twice"
                );
            }
            Ok(reply)
        };
        self.call(node, 15_000, work).await.unwrap_or_else(|| Err(unknown()))
    }

    /// The cell that the driver of the lock in `record` allows a get to return.
    async fn ask_driver(self: &Rc<Self>, key: &Address, record: &Record) -> Option<record::Cell> {
        let holder = record.holder()?;
        let node = usize::from(holder.driver?.0);
        for _ in 0..4 {
            let (this, key) = (self.clone(), key.clone());
            let status = async move {
                let is_running = this.incarnation(node) == holder.lock.attempt.incarnation;
                let driver =
                    this.drivers.borrow().get(&holder.lock).cloned().filter(|_| is_running);
                driver.map(|driver| driver.borrow().status_of(&key, ReadAt::Once))
            };
            match self.call(node, 3_000, status).await?? {
                KeyStatus::Written(cell) => return Some(cell),
                KeyStatus::Kept(round) => return record.locked_by(round).cloned(),
                KeyStatus::Working => {}
                KeyStatus::Unknown => break,
            }
        }
        None
    }

    /// A linearizable get at `node`. The outer `None` is a failure.
    pub(super) async fn get(
        self: Rc<Self>,
        node: usize,
        key: Address,
    ) -> Option<Option<record::Cell>> {
        let (own, other) = (self.record(node, &key), (node + 1 + self.any_node() % 2) % 3);
        let (this, asked) = (self.clone(), key.clone());
        let theirs = self.call(other, 3_000, async move { this.record(other, &asked) }).await?;
        if own == theirs && is_settled(&own, self.clock(node)) {
            return Some(own.cells().next().map(|(_, cell)| cell.clone()));
        }
        let newest = if own.accepted() > theirs.accepted() { own } else { theirs };
        if let Some(cell) =
            self.ask_driver(&key, &newest).await.filter(|cell| cell.expires_at.is_none())
        {
            return Some(Some(cell));
        }
        let read = Work::Change(Change::always(Action::Read), Bytes::new());
        Some(Some(self.decide(node, key, read).await.ok()?.0.cell))
    }
}
