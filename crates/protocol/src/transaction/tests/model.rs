//! Clients run random transactions with the real driver, while nodes crash, pause and purge.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use super::cluster::{Cluster, LATE_MAX, unknown};
use super::history::{KEYS, Operation, is_serializable};
use super::{limits, missing};
use crate::ids::Incarnation;
use crate::record::{Lock, Record, Term};
use crate::redis::NoScripts;
use crate::serial::{Action, Addition, Change, Outcome, Precondition, Proposal, Work};
use crate::topology::Right;
use crate::transaction::*;
use crate::types::{RequestHorizon, RequestId};
use crate::version::Timestamp;

type History = Rc<RefCell<Vec<Operation>>>;
type Event = Box<dyn FnOnce(&mut Driver)>;

/// The result of an effect; `None` for the promise of the driver's replica, after which the prepare phase goes on.
type Message = Option<Event>;

/// Longer than a request ID lasts.
const LONG: u64 = 900_000;

/// The purge frontier that a clock has left behind which was a year ahead.
pub(super) const FUTURE: Timestamp = Timestamp(365 * 86_400_000_000);

impl Cluster {
    pub(super) fn resolve(self: &Rc<Self>, node: usize, lock: Lock, key: Option<Bytes>) {
        let this = self.clone();
        self.tasks.spawn(Some(node), async move {
            this.drive(node, Driver::resolving(lock, key), None, drop).await
        });
    }

    /// Executes the effects of `driver`, as a node does.
    async fn drive(
        self: &Rc<Self>,
        node: usize,
        mut driver: Driver,
        own: Option<(&Transaction, Term)>,
        mut answer: impl FnMut(Answer),
    ) {
        let (inbox, mut running) = (self.tasks.inbox::<Message>(), 0);
        let proposal = own.map(|(transaction, term)| {
            (decision_key(transaction.id), Rc::new(RefCell::new(Proposal::for_attempt(term))))
        });
        loop {
            while let Some(effect) = driver.next_effect() {
                match effect {
                    Effect::Answer(ended) => answer(ended),
                    Effect::Compute(cells, now) => driver.on_computed(
                        own.unwrap().0.program.compute(cells, now, &limits(), &NoScripts),
                    ),
                    effect => {
                        let (this, inbox, proposal) =
                            (self.clone(), inbox.clone(), proposal.clone());
                        running += 1;
                        self.tasks.spawn(Some(node), async move {
                            let on_offer = || this.tasks.deliver(&inbox, None);
                            let event = this.execute(node, effect, proposal, on_offer).await;
                            this.tasks.deliver(&inbox, Some(event));
                        });
                    }
                }
            }
            if running == 0 {
                return;
            }
            match self.tasks.receive(&inbox, 100 * LONG).await.unwrap() {
                Some(event) => {
                    running -= 1;
                    event(&mut driver);
                }
                None => driver.on_promised(),
            }
        }
    }

    async fn execute(
        self: &Rc<Self>,
        node: usize,
        effect: Effect,
        proposal: Option<(Bytes, Rc<RefCell<Proposal>>)>,
        on_offer: impl Fn(),
    ) -> Event {
        if let Effect::Send(ticket, key, step, _) = effect {
            let result = self.send(key, step).await;
            return Box::new(move |driver| driver.on_reply(ticket, result));
        }
        let (key, proposal) = proposal.unwrap();
        if let Effect::Decide(verdict) = &effect {
            proposal.borrow_mut().decide(verdict.clone());
        }
        let is_decided = self.propose(node, &key, &proposal, on_offer).await.is_some();
        Box::new(move |driver| match effect {
            _ if !is_decided => driver.on_overtaken(unknown()),
            Effect::Prepare => driver.on_prepared(&proposal.borrow()),
            _ => driver.on_decided(proposal.borrow_mut().take_ending().verdict()),
        })
    }

    /// One attempt at `node`. Its keys are unlocked in the background.
    async fn attempt(self: Rc<Self>, node: usize, transaction: Transaction) -> Option<Results> {
        let inbox = self.tasks.inbox();
        let (this, reply, now) = (self.clone(), inbox.clone(), self.clock(node));
        // The third node has lost its purge frontier.
        let frontier = if node == 2 { Timestamp(0) } else { self.floor.get() };
        let is_read = transaction.program.right() == Right::Read;
        let term = Term {
            time: Timestamp((now.as_micros() + self.unique()).max(frontier.0 + 1)),
            incarnation: if is_read { Incarnation(!self.unique()) } else { self.incarnation(node) },
        };
        // A frontier in the future is older than all request IDs.
        let age =
            Duration::from_millis(if frontier == FUTURE { self.tasks.now.get() + LONG } else { 0 });
        let is_admitted = is_read
            || RequestHorizon::new(frontier, age).admits_attempt(transaction.id, term.time, now);
        let driver = if is_admitted {
            Driver::new(&transaction, term)
        } else {
            Driver::resolving(Lock::new(transaction.id, term), None)
        };
        self.tasks.spawn(Some(node), async move {
            let answer = |ended| {
                let results = match ended {
                    Answer::Decided(verdict) => Some(transaction.results_of(&verdict).unwrap()),
                    Answer::Snapshot(cells, _) => Some(Results::Read(cells)),
                    _ => None,
                };
                this.tasks.deliver(&reply, results);
            };
            this.drive(node, driver, Some((&transaction, term)), answer).await;
        });
        self.tasks.receive(&inbox, LONG).await.flatten()
    }

    /// Reads `keys` twice, unless there is only one.
    async fn read_twice(self: Rc<Self>, node: usize, keys: Vec<Bytes>) -> Option<Results> {
        let (began, mut reads) = (self.tasks.now.get(), Vec::new());
        for key in keys.iter().chain(keys.iter().filter(|_| keys.len() > 1)) {
            reads.push(self.clone().get(node, key.clone()).await?);
        }
        let (first, second) = reads.split_at(keys.len());
        let is_valid = self.tasks.now.get() - began < LATE_MAX && is_snapshot(first, second);
        is_valid.then(|| {
            Results::Read(first.iter().map(|cell| cell.clone().unwrap_or_else(missing)).collect())
        })
    }

    async fn write_one(self: Rc<Self>, node: usize, write: KeyWrite) -> Option<Results> {
        let (decision, _) =
            self.decide(node, write.key, Work::Change(write.change, write.value)).await.ok()?;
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
            (Transaction::new(id, program.clone()).unwrap(), None::<(u64, Results)>);
        let is_read = program.right() == Right::Read;
        for sends in 0..6 {
            let (this, node) = (self.clone(), self.any_node());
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
                transaction.id = RequestId::from_parts(self.clock(0), self.unique().into());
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
    fn unfinished(&self) -> Vec<(Bytes, Record)> {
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
pub(super) fn run(seed: u64, frontier: Timestamp) -> usize {
    let (cluster, history, clients) = (Cluster::new(seed), History::default(), Rc::new(()));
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
        for (key, record) in cluster.unfinished() {
            match record.lock() {
                Some(lock) => cluster.resolve(0, lock, Some(key)),
                None => cluster.resolve(
                    0,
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
