//! One replica without faults, on which attempts run effect by effect.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cluster::unknown;
use super::*;
use crate::ids::{Incarnation, NodeIndex};
use crate::purge::PurgeFrontier;
use crate::quorum::Level;
use crate::record::{Claim, Holder, Record, Term};
use crate::redis::NoScripts;
use crate::serial::{
    Action, Addition, Change, Decision, Next, Outcome, Precondition, Proposal, Proposer, StepReply,
    Work,
};
use crate::time::WallTime;
use crate::version::Dot;
use crate::wire::Failure;

pub(super) const START: WallTime = WallTime::from_micros(1_000_000);
pub(super) const OWN: Incarnation = Incarnation(7);

/// The records of a single replica.
#[derive(Default)]
pub(super) struct Store {
    pub(super) records: BTreeMap<Address, Record>,
    /// Microseconds since [`START`].
    elapsed: u64,
    floor: Timestamp,
    pub(super) readers: Readers,
    /// The keyspaces that the drivers know to be erased, and those that do not answer.
    pub(super) erased: Vec<KeyspaceId>,
    pub(super) down: Vec<KeyspaceId>,
    copies: Copies,
    /// The bytes that drivers have fetched.
    pub(super) fetched: usize,
}

/// An attempt that runs effect by effect.
pub(super) struct Run {
    pub(super) driver: Driver,
    pub(super) holder: Holder,
    home: KeyspaceId,
    pub(super) proposal: Proposal,
    pub(super) answers: BTreeMap<usize, Answer>,
}

impl Run {
    /// That of a resolver.
    pub(super) fn of(driver: Driver, holder: Holder) -> Self {
        let proposal = Proposal::for_group(holder.lock.attempt);
        Self { driver, holder, home: SHOP, proposal, answers: BTreeMap::new() }
    }
}

impl Store {
    pub(super) fn tick(&mut self) -> WallTime {
        self.elapsed += 1;
        WallTime::from_micros(START.as_micros() + self.elapsed)
    }

    pub(super) fn propose(
        &mut self,
        key: &Address,
        proposal: &mut Proposal,
    ) -> Option<Vec<Decision>> {
        loop {
            let (now, floor) = (self.tick(), self.floor);
            let stored =
                self.records.entry(key.clone()).or_insert_with(|| Record::empty(Conflict::Lww));
            let dot = Dot { incarnation: OWN, counter: self.elapsed };
            if let Some(offer) = proposal.offer(Proposer { stored, now, dot, floor, purged: floor })
            {
                stored.join(&offer);
                proposal.on_majority();
            }
            match proposal.advance() {
                Next::Decided(decisions) => return Some(decisions),
                Next::GiveUp => return None,
                _ => {}
            }
        }
    }

    pub(super) fn begin(&mut self, form: Form, members: &[&Arc<Placed>]) -> Run {
        let now = self.tick();
        let term = Term { time: Timestamp(now.as_micros()), incarnation: OWN };
        let (id, proposal) = match form {
            Form::Lone => (members[0].id, Proposal::for_attempt(term)),
            Form::Group => (
                RequestId::from_parts(now, (1 << 40 | self.elapsed).into()),
                Proposal::for_group(term),
            ),
        };
        let holder = Holder::new(Lock::new(id, term), Some(NodeIndex(0)));
        let driver = Driver::new(
            holder,
            form,
            members.iter().copied().cloned().collect(),
            8,
            self.readers.clone(),
        );
        Run {
            driver,
            holder,
            home: members[0].first_keyspace(),
            proposal,
            answers: BTreeMap::new(),
        }
    }

    /// The cells of all records.
    pub(super) fn guesses(&self) -> Guesses {
        let cell = |(key, record): (&Address, &Record)| {
            Some((key.clone(), record.cells().next()?.1.clone()))
        };
        self.records.iter().filter_map(cell).collect()
    }

    pub(super) fn begin_staged(&mut self, members: &[&Arc<Placed>], guesses: Guesses) -> Run {
        let (run, members) = (self.begin(Form::Group, members), members.iter().copied().cloned());
        let driver =
            Driver::staged(run.holder, members.collect(), 8, self.readers.clone(), guesses);
        Run { driver, ..run }
    }

    /// Executes effects, and returns the first one for which `stops` holds instead.
    pub(super) fn run_until(
        &mut self,
        run: &mut Run,
        stops: fn(&Effect) -> bool,
    ) -> Option<Effect> {
        while let Some(effect) = run.driver.next_effect() {
            if stops(&effect) {
                return Some(effect);
            }
            self.execute(run, effect);
        }
        None
    }

    pub(super) fn execute(
        &mut self,
        Run { driver, holder, home, proposal, answers }: &mut Run,
        effect: Effect,
    ) {
        let (hidden, limits) = (Address::hidden(*home, holder.lock.id()), limits());
        match effect {
            Effect::Prepare => {
                self.propose(&hidden, proposal).unwrap();
                driver.on_prepared(proposal);
            }
            Effect::Send(ticket, key, ..) if self.erased.contains(&key.keyspace) => {
                driver.on_reply(ticket, Ok(StepReply::Erased))
            }
            Effect::Send(ticket, key, ..) if self.down.contains(&key.keyspace) => {
                driver.on_reply(ticket, Err(unknown()))
            }
            Effect::Store(keyspace, part) => {
                let mut proposal = Proposal::for_group(part.attempt);
                proposal.decide(Some(part));
                let stored =
                    self.propose(&Address::hidden(keyspace, holder.lock.id()), &mut proposal);
                driver.on_stored(stored.map(drop).ok_or_else(unknown));
            }
            Effect::ForgetLater(..) => {}
            Effect::Send(ticket, key, step, _) => {
                let mut proposal = Proposal::of(vec![Work::Step(step.clone().into())]);
                let reply = self.propose(&key, &mut proposal).map(|mut decisions| {
                    let decision = decisions.remove(0);
                    step.reply(decision.outcome, Some(&proposal.take_ending().record(decision)))
                        .unwrap()
                });
                driver.on_reply(ticket, reply.ok_or(Failure::locked(Level::Quorum)));
            }
            Effect::Fetch(keys, bytes) => {
                assert!(bytes <= BYTES_MAX);
                self.fetched += bytes;
                driver.on_fetched(
                    keys.iter()
                        .map(|(key, round)| {
                            Ok(self.records[key].locked_by(*round).unwrap().clone())
                        })
                        .collect(),
                );
            }
            Effect::Compute(job) => {
                driver.on_computed(job.run(&mut |_| Some(&limits), &NoScripts), &self.copies)
            }
            Effect::Decide(verdict) => {
                proposal.decide(verdict);
                match self.propose(&hidden, proposal) {
                    Some(_) => driver.on_decided(proposal.take_ending().found(holder.lock.attempt)),
                    None => driver.on_overtaken(unknown()),
                }
            }
            Effect::Stage(staged) => {
                proposal.stage(holder.lock.attempt, staged);
                driver.on_staged(self.propose(&hidden, proposal).map(drop).ok_or_else(unknown));
            }
            Effect::Answer(member, answer) => assert!(answers.insert(member, answer).is_none()),
        }
    }

    pub(super) fn end(&mut self, mut run: Run) -> Vec<Answer> {
        self.run_until(&mut run, |_| false);
        assert!(run.driver.is_complete());
        run.driver.shrink(&|_| true, &mut self.copies);
        run.answers.into_values().collect()
    }

    pub(super) fn run(&mut self, form: Form, members: &[&Arc<Placed>]) -> Vec<Answer> {
        let run = self.begin(form, members);
        self.end(run)
    }

    pub(super) fn resolve(&mut self, driver: Driver, holder: Holder) -> Vec<Answer> {
        self.end(Run::of(driver, holder))
    }

    /// Sends `transaction` again, and follows the claim that it must meet.
    pub(super) fn retry(&mut self, form: Form, transaction: &Arc<Placed>) -> Answer {
        let claim = self.claim_of(transaction);
        assert!(
            matches!(self.run(form, &[transaction])[..], [Answer::Claimed(_, met)] if met == claim)
        );
        self.resolve(Driver::following(SHOP, claim, transaction.clone()), claim.holder).remove(0)
    }

    pub(super) fn claim_of(&self, transaction: &Transaction) -> Claim {
        self.records[&Address::hidden(SHOP, transaction.id)]
            .claim()
            .expect("the request ID is claimed")
    }

    pub(super) fn purge_at(&mut self, time: WallTime) {
        (self.elapsed, self.floor) =
            (time.as_micros() - START.as_micros(), Timestamp(time.as_micros()));
        self.records.values_mut().for_each(|record| _ = PurgeFrontier::at(time).trim(record, None));
    }

    pub(super) fn put(&mut self, key: &'static str, value: Bytes) {
        let put = vec![(Change::always(Action::Put(None)), value)];
        self.propose(&at(key), &mut Proposal::new(put)).unwrap();
    }

    pub(super) fn cell(&self, key: &'static str) -> Cell {
        self.records[&at(key)].cells().next().unwrap().1.clone()
    }

    pub(super) fn text(&self, key: &'static str) -> Bytes {
        self.cell(key).body.value().cloned().unwrap_or_default()
    }
}

pub(super) fn transaction(number: u128, program: Program) -> Arc<Placed> {
    let transaction = Transaction::new(RequestId::from_parts(START, number), program).unwrap();
    Arc::new(Placed::new(transaction.into(), &[SHOP], &[SHOP]))
}

pub(super) fn add(key: &'static str) -> KeyWrite {
    KeyWrite::new(key.into(), Change::always(Action::Add(Addition::of(1))), Bytes::new())
}

pub(super) fn check(key: &'static str, condition: Precondition) -> KeyWrite {
    KeyWrite::new(key.into(), Change { condition, action: Action::Read }, Bytes::new())
}

pub(super) fn adding(number: u128, keys: &[&'static str]) -> Arc<Placed> {
    transaction(number, Program::Writes(keys.iter().copied().map(add).collect()))
}

pub(super) fn sum(answer: &Answer) -> Option<i64> {
    match answer {
        Answer::Decided(Results::Committed(outcomes)) => match outcomes[0] {
            Outcome::Sum(_, sum) => Some(sum),
            _ => None,
        },
        _ => None,
    }
}

pub(super) fn is_decide(effect: &Effect) -> bool {
    matches!(effect, Effect::Decide(_))
}
