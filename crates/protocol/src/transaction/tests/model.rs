//! Clients run random transactions with the real driver, while nodes crash, pause and purge.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::cluster::{Cluster, LATE_MAX, unknown};
use super::executor::Inbox;
use super::history::{KEYS, Operation, is_serializable};
use super::{limits, missing};
use crate::ids::{KeyspaceId, NodeIndex};
use crate::record::{Holder, Lock, Record, Term, Verdict};
use crate::redis::NoScripts;
use crate::serial::{Action, Addition, Change, Outcome, Precondition, Proposal, Work};
use crate::topology::Right;
use crate::transaction::*;
use crate::types::{RequestHorizon, RequestId};
use crate::version::Timestamp;
use crate::wire::Failure;

type History = Rc<RefCell<Vec<Operation>>>;
type Event = Box<dyn FnOnce(&mut Driver)>;

/// A transaction that waits at a driver, and the inbox for its answer.
pub(super) type Queued = (Arc<Placed>, Manner, Rc<Inbox<Answer>>);

enum Progress {
    Answer(usize, Answer),
    Decided,
}

/// The lock of an attempt, its first keyspace, and its proposal.
type Own = (Lock, KeyspaceId, Rc<RefCell<Proposal>>);

/// The result of an effect; `None` for the promise of the driver's replica, after which the prepare phase goes on.
type Message = Option<Event>;

/// Longer than a request ID lasts.
const LONG: u64 = 900_000;

/// The purge frontier that a clock has left behind which was a year ahead.
pub(super) const FUTURE: Timestamp = Timestamp(365 * 86_400_000_000);

fn silent() -> Failure {
    Failure::Storage { detail: "a later keyspace is silent".to_owned() }
}

impl Cluster {
    pub(super) fn resolve(
        self: &Rc<Self>,
        node: usize,
        keyspace: KeyspaceId,
        lock: Lock,
        key: Option<Bytes>,
    ) {
        let this = self.clone();
        self.tasks.spawn(Some(node), async move {
            this.drive(node, &RefCell::new(Driver::resolving(keyspace, lock, key)), None, drop)
                .await
        });
    }

    pub(super) fn horizon(&self, node: usize) -> RequestHorizon {
        let frontier = self.frontier(node);
        // A frontier in the future is older than all request IDs.
        let age = if frontier == FUTURE { self.tasks.now.get() + LONG } else { 0 };
        RequestHorizon::new(frontier, Duration::from_millis(age))
    }

    /// The third node has lost its purge frontier.
    fn frontier(&self, node: usize) -> Timestamp {
        if node == 2 { Timestamp(0) } else { self.floor.get() }
    }

    /// Executes the effects of `driver`, as a node does.
    async fn drive(
        self: &Rc<Self>,
        node: usize,
        driver: &RefCell<Driver>,
        own: Option<Own>,
        mut report: impl FnMut(Progress),
    ) {
        let (inbox, mut running, limits) = (self.tasks.inbox::<Message>(), 0, limits());
        loop {
            while let Some(effect) = { driver.borrow_mut().next_effect() } {
                match effect {
                    Effect::Answer(member, ended) => report(Progress::Answer(member, ended)),
                    // Some members have withdrawn.
                    Effect::Compute(job) => driver.borrow_mut().on_computed(
                        job.run(&mut |_| (self.below(16) > 0).then_some(&limits), &NoScripts),
                        &Copies::default(),
                    ),
                    effect => {
                        let (this, inbox, own) = (self.clone(), inbox.clone(), own.clone());
                        running += 1;
                        self.tasks.spawn(Some(node), async move {
                            let on_offer = || this.tasks.deliver(&inbox, None);
                            let event = this.execute(node, effect, own, on_offer).await;
                            this.tasks.deliver(&inbox, Some(event));
                        });
                    }
                }
            }
            if driver.borrow().is_decided() {
                report(Progress::Decided);
            }
            if running == 0 {
                return assert!(driver.borrow().has_ended(), "{driver:#?} is stuck");
            }
            match self.tasks.receive(&inbox, 4_000).await {
                Some(Some(event)) => {
                    running -= 1;
                    event(&mut driver.borrow_mut());
                }
                Some(None) => driver.borrow_mut().on_promised(),
                None if self.layout != [0; 3] && self.below(8) == 0 => {
                    driver.borrow_mut().on_silence(silent())
                }
                None => driver.borrow_mut().on_slow_locks(),
            }
        }
    }

    async fn execute(
        self: &Rc<Self>,
        node: usize,
        effect: Effect,
        own: Option<Own>,
        on_offer: impl Fn(),
    ) -> Event {
        if let Effect::Send(ticket, key, step, _) = effect {
            let result = self.send(key, step).await;
            return Box::new(move |driver| driver.on_reply(ticket, result));
        }
        let (lock, home, proposal) = own.unwrap();
        if let Effect::Store(keyspace, part) = effect {
            let result = self.store(Address::hidden(keyspace, lock.id()), part).await;
            return Box::new(move |driver| driver.on_stored(result));
        }
        if let Effect::Fetch(keys, _) = effect {
            self.tasks.wait_ticks(self.below(600)).await;
            let fetch = |(key, round): &(_, _)| {
                (0..3)
                    .find_map(|replica| self.record(replica, key).locked_by(*round).cloned())
                    .ok_or_else(unknown)
            };
            let cells = keys.iter().map(fetch).collect();
            return Box::new(move |driver| driver.on_fetched(cells));
        }
        match &effect {
            Effect::Decide(verdict) => proposal.borrow_mut().decide(verdict.clone()),
            Effect::Stage(staged) => proposal.borrow_mut().stage(lock.attempt, staged.clone()),
            _ => {}
        }
        let is_decided = self
            .propose(node, &Address::hidden(home, lock.id()), &proposal, on_offer)
            .await
            .is_some();
        Box::new(move |driver| match effect {
            Effect::Stage(_) => driver.on_staged(is_decided.then_some(()).ok_or_else(unknown)),
            _ if !is_decided => driver.on_overtaken(unknown()),
            Effect::Prepare => driver.on_prepared(&proposal.borrow()),
            _ => driver.on_decided(proposal.borrow_mut().take_ending().found(lock.attempt)),
        })
    }

    /// Has any node propose a prepared part.
    async fn store(self: &Rc<Self>, key: Address, part: Arc<Verdict>) -> Result<(), Failure> {
        let (this, node) = (self.clone(), self.any_node());
        let work = async move {
            let mut proposal =
                Proposal::for_group(Term { incarnation: this.incarnation(node), ..part.attempt });
            proposal.decide(Some(part));
            this.propose(node, &key, &proposal.into(), || {}).await
        };
        self.call(node, 15_000, work).await.flatten().map(drop).ok_or_else(unknown)
    }

    fn address(&self, key: Bytes) -> Address {
        Address::new(KeyspaceId(1 + u64::from(self.layout[usize::from(key[0] - b'a')])), key)
    }

    fn place(&self, id: RequestId, program: Program) -> Arc<Placed> {
        let keys = program.keys().into_iter().map(|(key, ..)| self.address(key).keyspace);
        let all: Vec<_> = keys.collect();
        let mut named = all.clone();
        named.sort();
        named.dedup();
        let place = |keyspace| u8::try_from(named.binary_search(keyspace).unwrap()).unwrap();
        let transaction = Transaction::across(id, program, all.iter().map(place).collect());
        Arc::new(Placed::new(transaction.unwrap().into(), &named, &named))
    }

    /// Applies `change` to the schedule of `node`, and starts its groups a little later.
    fn schedule(self: &Rc<Self>, node: usize, change: impl FnOnce(&mut Schedule<Queued>)) {
        let (this, incarnation) = (self.clone(), self.incarnation(node));
        change(self.schedules.borrow_mut().entry(incarnation).or_default());
        self.tasks.spawn(Some(node), async move {
            this.tasks.wait_ticks(this.below(1_000)).await;
            while let Some((members, reserved)) = {
                let mut schedules = this.schedules.borrow_mut();
                let schedule = schedules.get_mut(&incarnation).unwrap();
                let first = schedule.ready_keyspaces().next();
                first.and_then(|keyspace| schedule.next_group(keyspace))
            } {
                this.tasks.spawn(Some(node), this.clone().run_group(node, members, reserved));
            }
        });
    }

    /// The cells that the replica at `node` has, or that the attempts of their locks have committed.
    fn guesses(&self, node: usize) -> Guesses {
        let guess = |(key, record): (&Address, &Record)| {
            let driver = record.lock().and_then(|lock| self.drivers.borrow().get(&lock).cloned());
            match driver.map(|driver| driver.borrow().status_of(key, ReadAt::Once)) {
                Some(KeyStatus::Written(cell)) => Some((key.clone(), cell)),
                _ => Some((key.clone(), record.cells().next()?.1.clone())),
            }
        };
        self.stored[node].borrow().iter().filter_map(guess).collect()
    }

    async fn run_group(self: Rc<Self>, node: usize, members: Vec<Queued>, reserved: Reserved) {
        let ((first, manner, _), now) = (&members[0], self.clock(node));
        let has_groups = self.tasks.now.get() >= self.finalized_at;
        let is_lone = members.len() == 1
            && first.keyspaces.len() == 1
            && first.is_deduplicated()
            && (!has_groups || self.below(2) == 0);
        let time = Timestamp((now.as_micros() + self.unique()).max(self.frontier(node).0 + 1));
        let term = Term { time, incarnation: self.incarnation(node) };
        let (form, id, proposal) = if is_lone {
            (Form::Lone, first.id, Proposal::for_attempt(term))
        } else {
            (
                Form::Group,
                RequestId::from_parts(now, self.unique().into()),
                Proposal::for_group(term),
            )
        };
        let driver = has_groups.then(|| NodeIndex(node.try_into().unwrap()));
        let holder = Holder {
            lock: Lock::new(id, term),
            driver,
            waits: has_groups && *manner == Manner::Waiting,
        };
        let driver = Rc::new(RefCell::new(
            if is_lone && !self.horizon(node).admits_attempt(id, time, now) {
                Driver::looking_up(first.clone(), term)
            } else {
                let transactions =
                    members.iter().map(|(transaction, ..)| transaction.clone()).collect();
                let inline_bytes = [0, 64][self.any_node() % 2];
                let may_stage = has_groups && !is_lone && first.keyspaces.len() == 1;
                if self.stages && may_stage && self.frontier(node) != FUTURE && self.below(4) > 0 {
                    Driver::staged(
                        holder,
                        transactions,
                        inline_bytes,
                        Readers::new(),
                        self.guesses(node),
                    )
                } else {
                    Driver::new(holder, form, transactions, inline_bytes, Readers::new())
                }
            },
        ));
        self.drivers.borrow_mut().entry(holder.lock).or_insert(driver.clone());
        let mut reserved = Some(reserved);
        let report = |progress| match progress {
            Progress::Answer(member, answer) => self.tasks.deliver(&members[member].2, answer),
            Progress::Decided => reserved
                .take()
                .into_iter()
                .for_each(|keys| self.schedule(node, |schedule| schedule.release(keys))),
        };
        let own = (holder.lock, first.first_keyspace(), Rc::new(proposal.into()));
        self.drive(node, &driver, Some(own), report).await;
    }

    /// One sending at `node`, with up to three attempts. Its keys are unlocked in the background.
    async fn attempt(self: Rc<Self>, node: usize, transaction: Arc<Placed>) -> Option<Results> {
        let inbox = self.tasks.inbox();
        for manner in [Manner::Quick, Manner::Waiting, Manner::Waiting] {
            let manner =
                if self.tasks.now.get() < self.finalized_at { Manner::Alone } else { manner };
            let queued = (transaction.clone(), manner, inbox.clone());
            self.schedule(node, |schedule| schedule.push(transaction.clone(), manner, queued));
            let mut answer = self.tasks.receive(&inbox, LONG).await?;
            if let Answer::Claimed(keyspace, claim) = answer {
                let (this, reply, follower) = (
                    self.clone(),
                    inbox.clone(),
                    Driver::following(keyspace, claim, transaction.clone()),
                );
                self.tasks.spawn(Some(node), async move {
                    let report = |progress| {
                        if let Progress::Answer(_, answer) = progress {
                            this.tasks.deliver(&reply, answer);
                        }
                    };
                    this.drive(node, &follower.into(), None, report).await;
                });
                answer = self.tasks.receive(&inbox, LONG).await?;
            }
            match answer {
                Answer::Decided(results) => return Some(results),
                Answer::Blocked(_) | Answer::Lost(_) => {}
                Answer::Refused(failure) if failure == silent() => {}
                Answer::Refused(failure) => {
                    return Some(failure)
                        .filter(|failure| *failure != Failure::expired_transaction())
                        .map(|failure| panic!("{failure}"));
                }
                _ => break,
            }
        }
        None
    }

    /// Reads `keys` twice, unless there is only one.
    async fn read_twice(self: Rc<Self>, node: usize, keys: Vec<Bytes>) -> Option<Results> {
        let (began, mut reads) = (self.tasks.now.get(), Vec::new());
        for key in keys.iter().chain(keys.iter().filter(|_| keys.len() > 1)) {
            reads.push(self.clone().get(node, self.address(key.clone())).await?);
        }
        let (first, second) = reads.split_at(keys.len());
        let is_valid = self.tasks.now.get() - began < LATE_MAX && is_snapshot(first, second);
        is_valid.then(|| {
            Results::Read(first.iter().map(|cell| cell.clone().unwrap_or_else(missing)).collect())
        })
    }

    async fn write_one(self: Rc<Self>, node: usize, write: KeyWrite) -> Option<Results> {
        let key = self.address(write.key);
        let (decision, _) =
            self.decide(node, key, Work::Change(write.change, write.value)).await.ok()?;
        Some(match decision.outcome {
            outcome @ Outcome::ConditionFailed(_) => Results::Aborted(0, Cause::Outcome(outcome)),
            outcome => Results::Committed(vec![outcome]),
        })
    }

    fn random_program(&self) -> Program {
        let mut keys: Vec<_> = KEYS.map(Bytes::from).into();
        keys.rotate_left(self.any_node());
        keys.truncate([1, 2, 2, 3][self.prng.borrow_mut().index(4)]);
        if self.below(3) == 0 {
            return Program::Reads(keys);
        }
        let write = |key| {
            let number = 1 + self.below(1 << 30).cast_signed();
            let action = match self.below(10) {
                0 => Action::Put(None),
                1 => Action::Put(Some(Duration::from_secs(1 + self.below(20)))),
                2 | 3 => Action::Delete,
                4 => Action::Read,
                _ => Action::Add(Addition::of(number)),
            };
            let condition = match self.below(if action == Action::Read { 2 } else { 12 }) {
                0 => Precondition::Absent,
                1 => Precondition::Present,
                _ => Precondition::Always,
            };
            KeyWrite::new(key, Change { condition, action }, number.to_string().into())
        };
        Program::Writes(keys.into_iter().map(write).collect())
    }

    /// Sends `program` until it has a result. Sometimes it sends it once more, as if the reply had been lost.
    async fn request(self: &Rc<Self>, program: Program, history: &History) {
        let (began, id) =
            (self.tasks.now.get(), RequestId::from_parts(self.clock(0), self.unique().into()));
        let (mut transaction, mut ended) =
            (self.place(id, program.clone()), None::<(u64, Results)>);
        let is_read = program.right() == Right::Read;
        for sends in 0..6 {
            // Most first sendings meet at one driver.
            let (this, node) =
                (self.clone(), if sends == 0 && self.below(3) > 0 { 0 } else { self.any_node() });
            let (results, may_repeat) = match &program {
                Program::Writes(writes) if writes.len() == 1 => {
                    (self.call(node, 20_000, this.write_one(node, writes[0].clone())).await, false)
                }
                Program::Reads(keys) if keys.len() == 1 || (sends + id.0) % 2 == 0 => {
                    (self.call(node, 20_000, this.read_twice(node, keys.clone())).await, true)
                }
                _ => (self.call(node, 20_000, this.attempt(node, transaction.clone())).await, true),
            };
            if let Some(results) = results.flatten() {
                let (_, first) = ended.get_or_insert((self.tasks.now.get(), results.clone()));
                assert_eq!(*first, results, "a request ID has two results");
            }
            if !may_repeat || ended.is_some() && (is_read || self.below(3) > 0) {
                break;
            }
            if is_read {
                transaction = self.place(
                    RequestId::from_parts(self.clock(0), self.unique().into()),
                    program.clone(),
                );
            }
            let pause = [0, 0, 0, 0, 0, 0, LONG / 4, LONG][self.prng.borrow_mut().index(8)];
            self.tasks.wait_ticks(pause).await;
        }
        history.borrow_mut().push(Operation { program, began, ended });
    }

    /// Crashes and pauses nodes, and purges, while `clients` has other owners.
    async fn disturb(self: Rc<Self>, clients: Rc<()>) {
        let (mut calm, gap) = (0, [6_000, 20_000, 100_000][self.any_node()]);
        while Rc::strong_count(&clients) > 1 {
            self.tasks.wait_ticks(self.below(gap + calm)).await;
            let (node, now) = (self.any_node(), self.tasks.now.get());
            match self.below(4) {
                0 => self.tasks.crashes[node].set(self.tasks.crashes[node].get() + 1),
                1 => self.tasks.paused_until[node].set(now + self.below(8_000)),
                _ => self.purge(),
            }
            calm += 500;
        }
    }

    /// The records that a transaction has left unfinished.
    fn unfinished(&self) -> Vec<(Address, Record)> {
        self.purge();
        self.stored[0]
            .borrow()
            .clone()
            .into_iter()
            .filter(|(_, record)| record.is_in_transaction())
            .collect()
    }
}

/// Runs one history from the purge `frontier`, and returns the number of transactions of several keys that it has committed.
pub(super) fn run(seed: u64, frontier: Timestamp, layout: [u8; 3]) -> usize {
    let (cluster, history, clients) = (Cluster::new(seed, layout), History::default(), Rc::new(()));
    cluster.floor.set(frontier);
    for _ in 0..2 + cluster.below(3) {
        let (this, history, client) = (cluster.clone(), history.clone(), clients.clone());
        cluster.tasks.spawn(None, async move {
            for _ in 0..5 {
                this.tasks.wait_ticks(this.below(2_000)).await;
                this.request(this.random_program(), &history).await;
            }
            drop(client);
        });
    }
    cluster.tasks.spawn(None, cluster.clone().disturb(clients));
    cluster.tasks.run();

    // The census, long after the last fault.
    cluster.faults.set(0);
    cluster.tasks.now.set(cluster.tasks.now.get() + LONG);
    for _ in 0..4 {
        for (Address { keyspace, key }, record) in cluster.unfinished() {
            match record.holder_or_claimer() {
                Some(holder) => cluster.resolve(0, keyspace, holder.lock, Some(key)),
                None => cluster.resolve(
                    0,
                    keyspace,
                    Lock::new(transaction_of(&key).unwrap(), record.verdict().unwrap().attempt),
                    None,
                ),
            }
            cluster.tasks.run();
        }
    }
    assert_eq!(cluster.unfinished(), [], "seed {seed}");
    let (this, all) = (cluster.clone(), history.clone());
    cluster.tasks.spawn(None, async move {
        this.request(Program::Reads(KEYS.map(Bytes::from).into()), &all).await
    });
    cluster.tasks.run();

    let history = history.borrow();
    assert!(
        history.last().unwrap().ended.is_some(),
        "seed {seed}: the keys cannot be read at the end"
    );
    assert!(is_serializable(&history), "seed {seed} is not strictly serializable: {history:#?}");
    history.iter().filter(|operation| matches!(&operation.ended, Some((_, Results::Committed(outcomes))) if outcomes.len() > 1)).count()
}
