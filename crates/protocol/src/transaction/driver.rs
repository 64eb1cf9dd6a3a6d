//! One attempt of a transaction, as a state machine. The node sends its [effects](Effect), and reports their results.
//!
//! The same machine resolves the attempt of another driver, and takes the locks of an atomic read.
//!
//! Invariants
//! - No two attempts have the same lock. The locks of a write wait until the driver's own replica has promised the attempt's term,
//!   which it does only once. A read has a term that belongs to no proposer.
//! - Each lock is sent once, and its finish only after its reply.
//! - Once cells have been offered, only a decision or a resolution unlocks. Without one, the answer is [`Answer::Unknown`].
//! - The cells of a decision are forgotten only after all their keys have acknowledged a finish.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;

use super::{Cause, Computed, Results, Transaction, decision_key};
use crate::codec::encode_payload;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Lock, Term, Verdict};
use crate::serial::{Needs, Outcome, Precondition, Proposal, Step, StepReply, Version};
use crate::time::WallTime;
use crate::topology::Right;
use crate::types::Reply;
use crate::wire::Failure;

/// How often a finish or a resolution is sent. After that, a node that meets a lock takes over.
const SENDS_MAX: u32 = 4;

/// What the node must do for an attempt.
#[derive(Debug)]
#[non_exhaustive]
pub enum Effect {
    /// Run the prepare phase of the attempt's [proposal](Proposal::for_attempt). Call [`Driver::on_promised`] as soon as the local
    /// replica has the promise, and [`Driver::on_prepared`] or [`Driver::on_overtaken`] at the end.
    Prepare,
    /// Have a proposer of the key decide the step, and call [`Driver::on_reply`]. The number counts the earlier sendings.
    Send(Ticket, Bytes, Step, u32),
    /// Run the program on these cells at this time, and call [`Driver::on_computed`].
    Compute(Vec<Cell>, WallTime),
    /// Run the accept phase of the proposal, and call [`Driver::on_decided`] or [`Driver::on_overtaken`].
    Decide(Option<Arc<Verdict>>),
    /// The attempt has a result. Other effects may follow.
    Answer(Answer),
}

/// How an attempt has ended.
#[derive(Debug)]
#[non_exhaustive]
pub enum Answer {
    /// The transaction has this decision, which may be that of another attempt.
    Decided(Arc<Verdict>),
    /// The keys of a read had these cells at this time.
    Snapshot(Vec<Cell>, WallTime),
    /// This attempt has no effect, and another one would not help.
    Refused(Failure),
    /// This attempt has no effect. Its locks are removed, so another can begin.
    Lost(Option<Failure>),
    /// The attempt may have committed.
    Unknown,
}

/// Names a step that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ticket(Sent);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sent {
    Lock(usize),
    Finish(usize),
    Resolve(u32),
    Forget,
}

/// One attempt.
#[derive(Debug)]
#[non_exhaustive]
pub struct Driver {
    lock: Lock,
    digest: u128,
    stage: Stage,
    /// The locks that wait for the promise.
    unsent: Vec<(Bytes, Precondition, Needs)>,
    keys: Vec<(Bytes, Hold)>,
    /// Whether the attempt can no longer commit any cells that `finishes` lacks.
    may_unlock: bool,
    finishes: Vec<Finish>,
    /// The answer that waits until the keys are unlocked.
    last_answer: Option<Answer>,
    effects: VecDeque<Effect>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Preparing,
    Locking,
    /// It takes locks for a read, and stores no decision.
    Reading,
    Computing,
    Deciding,
    Finishing,
    Done,
}

#[derive(Debug)]
enum Hold {
    Asked,
    Held(Cell, WallTime),
    ConditionFailed(Option<Version>),
    Refused(Failure),
    /// The key may have the lock.
    Unsure(Option<Failure>),
    /// A finish has been sent, or none is needed.
    Left,
}

#[derive(Debug)]
struct Finish {
    key: Bytes,
    lock: Lock,
    cell: Option<Cell>,
    sends: u32,
    /// `Some(None)` if no sending was answered.
    reply: Option<Option<StepReply>>,
}

impl Driver {
    /// Begins an attempt of `transaction`. For a read, `attempt` must have a random incarnation.
    pub fn new(transaction: &Transaction, attempt: Term) -> Self {
        let lock = Lock::new(transaction.id, attempt);
        let is_read = transaction.program.right() == Right::Read;
        let mut driver = Self::at(if is_read { Stage::Reading } else { Stage::Preparing }, lock);
        (driver.digest, driver.unsent) = (transaction.digest, transaction.program.keys());
        driver.effects.extend((!is_read).then_some(Effect::Prepare));
        if is_read || seeded_bug(Mutant::LocksBeforePromise) {
            driver.on_promised();
        }
        driver
    }

    /// Resolves the attempt of `lock`, and removes that lock from `keys`. It answers with the transaction's decision, if there is one.
    pub fn resolving(lock: Lock, keys: impl IntoIterator<Item = Bytes>) -> Self {
        let mut driver = Self::at(Stage::Deciding, lock);
        keys.into_iter().for_each(|key| driver.also_unlock(key));
        driver.resolve(0);
        driver
    }

    /// Makes a resolver remove its lock from `key` too. Call it before reporting the result of an effect.
    pub fn also_unlock(&mut self, key: Bytes) {
        // A second finish, without the cell, could overtake the one that writes it.
        if !self.finishes.iter().any(|finish| finish.key == key && finish.lock == self.lock) {
            self.keys.push((key, Hold::Unsure(None)));
        }
    }

    /// The next thing to do. The attempt has ended when there is none, and all effects have reported their results.
    pub fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Whether the attempt has been decided or given up, and all its finishes were acknowledged.
    pub fn is_complete(&self) -> bool {
        self.may_unlock && self.finishes.iter().all(|finish| matches!(finish.reply, Some(Some(_))))
    }

    /// The local replica has promised the attempt's term, so no other attempt gets it. Sends the locks, unless that was done.
    pub fn on_promised(&mut self) {
        for (index, (key, condition, needs)) in mem::take(&mut self.unsent).into_iter().enumerate()
        {
            self.send(Sent::Lock(index), key.clone(), Step::Lock(self.lock, condition, needs), 0);
            self.keys.push((key, Hold::Asked));
        }
    }

    /// A majority has promised the attempt's term, in `proposal`.
    pub fn on_prepared(&mut self, proposal: &Proposal) {
        self.on_promised();
        self.stage = Stage::Locking;
        if proposal.has_found_verdict() {
            self.decide(None);
        }
        self.advance();
    }

    /// The attempt's proposal has not reached a majority, because of `failure`.
    pub fn on_overtaken(&mut self, failure: Failure) {
        self.unsent.clear();
        match self.stage {
            Stage::Preparing => self.abort(Answer::Lost(Some(failure))),
            _ if seeded_bug(Mutant::UnknownDecideIsAbort) => self.abort(Answer::Unknown),
            _ => self.resolve(0),
        }
        self.advance();
    }

    /// Takes the effects of the program.
    pub fn on_computed(&mut self, Computed { results, cells }: Computed) {
        // The replies of Redis commands can be large, and their transactions are never sent twice.
        let stored =
            if let Results::Replied(_) = results { Results::Replied(Reply::Null) } else { results };
        let result = encode_payload(&stored).expect("a result without values is small");
        let (attempt, kept_until) = (self.lock.attempt, self.lock.id().deadline());
        let verdict = Arc::new(Verdict { attempt, digest: self.digest, kept_until, result, cells });
        if verdict.cells.is_empty() && seeded_bug(Mutant::FailureNotDecided) {
            return self.on_decided(Some(verdict));
        }
        if seeded_bug(Mutant::FinishBeforeDecide) {
            self.write_cells(&verdict);
        }
        if seeded_bug(Mutant::CheckTakesNoLock) {
            let checked = self.keys.iter().map(|(key, _)| key.clone());
            let checked: Vec<_> = checked
                .filter(|key| verdict.cells.iter().all(|(written, _)| written != key))
                .collect();
            checked.into_iter().for_each(|key| self.finish(key, self.lock, None));
        }
        self.decide(Some(verdict));
        self.advance();
    }

    /// A majority has accepted a round of the decision key, with this decision or none, under the attempt's term or a later one.
    pub fn on_decided(&mut self, verdict: Option<Arc<Verdict>>) {
        (self.stage, self.may_unlock) = (Stage::Finishing, true);
        match verdict {
            Some(verdict) => {
                self.effects.push_back(Effect::Answer(Answer::Decided(verdict.clone())));
                if seeded_bug(Mutant::ForgetBeforeFinish) {
                    self.forget(verdict.attempt);
                }
                self.write_cells(&verdict);
            }
            None => self.last_answer = Some(Answer::Lost(None)),
        }
        self.advance();
    }

    /// Takes the result of a step.
    pub fn on_reply(&mut self, Ticket(sent): Ticket, result: Result<StepReply, Failure>) {
        match (sent, result) {
            (Sent::Lock(index), result) => self.on_lock(index, result),
            (Sent::Finish(index), result) => self.on_finish(index, result.ok()),
            (Sent::Resolve(_), Ok(StepReply::Resolved(verdict))) => self.on_decided(verdict),
            (Sent::Resolve(sends), _) if sends + 1 < SENDS_MAX => self.resolve(sends + 1),
            (Sent::Resolve(_), _) => {
                self.stage = Stage::Done;
                self.effects.push_back(Effect::Answer(Answer::Unknown));
            }
            (Sent::Forget, _) => {}
        }
        self.advance();
    }

    fn at(stage: Stage, lock: Lock) -> Self {
        let (unsent, keys, finishes, effects) = Default::default();
        Self {
            lock,
            digest: 0,
            stage,
            unsent,
            keys,
            may_unlock: false,
            finishes,
            last_answer: None,
            effects,
        }
    }

    fn on_lock(&mut self, index: usize, result: Result<StepReply, Failure>) {
        if result.as_ref().is_err_and(Failure::may_have_applied)
            && seeded_bug(Mutant::LockResent)
            && let Some((key, _)) = self.keys.get(index)
        {
            let again = Step::Lock(self.lock, Precondition::Always, Needs::Value);
            return self.send(Sent::Lock(index), key.clone(), again, 1);
        }
        let (_, hold) = self.keys.get_mut(index).expect("a ticket names a key");
        *hold = match result {
            Ok(StepReply::Locked(cell, time)) => Hold::Held(cell, time),
            Ok(StepReply::ConditionFailed(version)) => Hold::ConditionFailed(version),
            Err(failure) if !failure.may_have_applied() => Hold::Refused(failure),
            other => Hold::Unsure(other.err()),
        };
    }

    fn on_finish(&mut self, index: usize, reply: Option<StepReply>) {
        let finish = self.finishes.get_mut(index).expect("a ticket names a finish");
        if reply.is_some() || finish.sends >= SENDS_MAX {
            finish.reply = Some(reply);
        } else {
            self.send_finish(index);
        }
    }

    fn advance(&mut self) {
        if matches!(self.stage, Stage::Locking | Stage::Reading) {
            self.judge_locks();
        }
        if self.may_unlock {
            let is_taken = |hold: &Hold| matches!(hold, Hold::Held(..) | Hold::Unsure(_));
            while let Some((key, hold)) = self.keys.iter_mut().find(|(_, hold)| is_taken(hold)) {
                *hold = Hold::Left;
                let key = key.clone();
                self.finish(key, self.lock, None);
            }
        }
        let is_locking = self.keys.iter().any(|(_, hold)| matches!(hold, Hold::Asked));
        let is_finished = self.finishes.iter().all(|finish| finish.reply.is_some());
        if self.stage == Stage::Finishing && is_finished && !is_locking {
            self.end();
        }
    }

    /// Goes on once all keys are locked, or one cannot be.
    fn judge_locks(&mut self) {
        let holds = || self.keys.iter().map(|(_, hold)| hold);
        let failed = holds().enumerate().find_map(|(index, hold)| match hold {
            Hold::ConditionFailed(version) => Some((index, Outcome::ConditionFailed(*version))),
            _ => None,
        });
        let trouble = holds().find_map(|hold| match hold {
            Hold::Refused(failure) => Some(Answer::Refused(failure.clone())),
            Hold::Unsure(failure) => Some(Answer::Lost(failure.clone())),
            _ => None,
        });
        if let Some((index, outcome)) = failed {
            return self.on_computed(Computed::aborted(index, Cause::Outcome(outcome)));
        }
        if let Some(answer) = trouble {
            return self.abort(answer);
        }
        let held = holds().map(|hold| match hold {
            Hold::Held(cell, time) => Some((cell.clone(), *time)),
            _ => None,
        });
        if holds().any(|hold| matches!(hold, Hold::Asked)) {
            return;
        }
        let (cells, times): (Vec<_>, Vec<_>) = held.flatten().unzip();
        let now = times.into_iter().max().unwrap_or_default();
        if self.stage == Stage::Reading {
            return self.abort(Answer::Snapshot(cells, now));
        }
        self.stage = Stage::Computing;
        self.effects.push_back(Effect::Compute(cells, now));
    }

    /// Unlocks the keys of an attempt that has offered no cells.
    fn abort(&mut self, answer: Answer) {
        (self.stage, self.may_unlock) = (Stage::Finishing, true);
        match answer {
            Answer::Lost(_) | Answer::Snapshot(..) => self.last_answer = Some(answer),
            _ => self.effects.push_back(Effect::Answer(answer)),
        }
    }

    fn decide(&mut self, verdict: Option<Arc<Verdict>>) {
        self.stage = Stage::Deciding;
        self.may_unlock = verdict.as_ref().is_none_or(|verdict| verdict.cells.is_empty());
        self.effects.push_back(Effect::Decide(verdict));
    }

    fn resolve(&mut self, sends: u32) {
        let key = decision_key(self.lock.id());
        self.send(Sent::Resolve(sends), key, Step::Resolve(self.lock.attempt), sends);
    }

    /// Finishes the keys that the winner of `verdict` writes.
    fn write_cells(&mut self, verdict: &Verdict) {
        let is_own =
            verdict.attempt == self.lock.attempt || seeded_bug(Mutant::OtherAttemptApplied);
        let winner =
            if is_own { self.lock } else { Lock { attempt: verdict.attempt, ..self.lock } };
        for (key, cell) in &verdict.cells {
            let own = self.keys.iter_mut().filter(|(own, _)| is_own && own == key);
            own.for_each(|(_, hold)| *hold = Hold::Left);
            self.finish(key.clone(), winner, Some(cell.clone()));
        }
    }

    fn finish(&mut self, key: Bytes, lock: Lock, cell: Option<Cell>) {
        self.finishes.push(Finish { key, lock, cell, sends: 0, reply: None });
        self.send_finish(self.finishes.len() - 1);
    }

    fn send_finish(&mut self, index: usize) {
        let finish = self.finishes.get_mut(index).expect("it was added");
        let (key, step, sends) =
            (finish.key.clone(), Step::Finish(finish.lock, finish.cell.clone()), finish.sends);
        finish.sends += 1;
        self.send(Sent::Finish(index), key, step, sends);
    }

    fn end(&mut self) {
        self.stage = Stage::Done;
        let writes = || self.finishes.iter().filter(|finish| finish.cell.is_some());
        let are_written = writes().all(|finish| matches!(finish.reply, Some(Some(_))));
        let winner = writes().next().map(|finish| finish.lock.attempt);
        let were_held =
            self.finishes.iter().all(|finish| finish.reply == Some(Some(StepReply::Released)));
        if let Some(winner) = winner.filter(|_| are_written) {
            self.forget(winner);
        }
        let answer = match self.last_answer.take() {
            // A resolver may have removed one lock before another was taken.
            Some(Answer::Snapshot(..)) if !were_held && !seeded_bug(Mutant::ReadNotVerified) => {
                Some(Answer::Lost(None))
            }
            answer => answer,
        };
        self.effects.extend(answer.map(Effect::Answer));
    }

    fn forget(&mut self, winner: Term) {
        self.send(Sent::Forget, decision_key(self.lock.id()), Step::Forget(winner), 0);
    }

    fn send(&mut self, sent: Sent, key: Bytes, step: Step, sends: u32) {
        self.effects.push_back(Effect::Send(Ticket(sent), key, step, sends));
    }
}
