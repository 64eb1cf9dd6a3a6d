//! One attempt of a group of transactions, as a state machine. The node executes its [effects](Effect), and reports their results.
//!
//! The same machine resolves the attempt of another driver, and finds out what became of a claim.
//!
//! Invariants
//! - No two attempts have the same lock. A group has a new random ID. The locks of a lone transaction wait until the driver's own
//!   replica has promised the attempt's term, which it does only once.
//! - Each lock is sent once, and its finish only after its reply.
//! - Once cells have been offered, only a decision or a resolution unlocks. Without one, the answer is [`Answer::Unknown`].
//! - The cells of a decision are forgotten only after all their keys have acknowledged a finish.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;

use super::group::{Group, Hold, Key, Role};
use super::{Answer, Job, JobResults, KeyStatus, ReadAt, Transaction, decision_key};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{
    Cell, Checked, CheckedCell, Claim, Holder, Lock, PartState, RoundId, StoredResult, Term,
    Verdict,
};
use crate::serial::{Found, Needs, Precondition, Proposal, Step, StepReply};
use crate::time::WallTime;
use crate::wire::{ErrorCode, Failure};

/// How often a finish or a resolution is sent. After that, a node that meets a lock takes over.
const SENDS_MAX: u32 = 4;

/// Where an attempt stores its decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Form {
    /// In the hidden key of its one member's request ID, after a prepare phase beside the locks.
    Lone,
    /// In a new key, without a prepare phase. Request IDs are claimed beside the locks.
    Group,
}

/// What the node must do for an attempt.
#[derive(Debug)]
#[non_exhaustive]
pub enum Effect {
    /// Run the prepare phase of the attempt's [proposal](Proposal::for_attempt). Call [`Driver::on_promised`] as soon as the local
    /// replica has the promise, and [`Driver::on_prepared`] or [`Driver::on_overtaken`] at the end.
    Prepare,
    /// Have a proposer of the key decide the step, and call [`Driver::on_reply`]. The number counts the earlier sendings.
    Send(Ticket, Bytes, Step, u32),
    /// Reserve this many bytes, read the cells that these rounds have [locked](crate::record::Record::locked_by), and call
    /// [`Driver::on_fetched`].
    Fetch(Vec<(Bytes, RoundId)>, usize),
    /// Run the job, and call [`Driver::on_computed`].
    Compute(Job),
    /// Run the accept phase of the proposal, and call [`Driver::on_decided`] or [`Driver::on_overtaken`].
    Decide(Option<Arc<Verdict>>),
    /// The attempt has ended for the member with this index. Other effects may follow.
    Answer(usize, Answer),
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
    holder: Holder,
    form: Form,
    /// The largest value that a lock returns.
    inline_bytes: u32,
    /// An empty decision key proves an abort under a term up to this time.
    proof_ends: WallTime,
    stage: Stage,
    group: Group,
    finishes: Vec<Finish>,
    /// The number of locks and finishes that have not ended.
    open: usize,
    effects: VecDeque<Effect>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    /// The locks of a lone transaction wait for the promise.
    Promising,
    Preparing,
    Locking,
    Fetching(Vec<usize>),
    Computing,
    /// It has offered a decision that writes, or resolves one that may.
    Deciding,
    /// It has offered a decision that writes nothing, and unlocks its keys meanwhile.
    Confirming,
    Finishing(Fate),
    Done(Fate),
    /// It could not find out whether it has committed, and leaves its keys locked.
    Abandoned,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Committed,
    Aborted,
    /// Its decision may have been purged.
    Unknown,
}

#[derive(Debug)]
struct Finish {
    key: Bytes,
    /// The key's index in the group, if the lock is that of this attempt.
    own: Option<usize>,
    lock: Lock,
    cell: Option<Cell>,
    sends: u32,
    is_acknowledged: bool,
}

impl Driver {
    /// Begins an attempt of `members`. A holder without a driver has one member, and uses the formats of cluster version 7.
    /// Values above `inline_bytes` are [fetched](Effect::Fetch) after the locks.
    pub fn new(
        holder: Holder,
        form: Form,
        members: Vec<Arc<Transaction>>,
        inline_bytes: u32,
    ) -> Self {
        let with_claim = |member: &_| [Group::data_of(member), Group::claim_of(member)].concat();
        let group =
            Group::new(members, if form == Form::Lone { Group::data_of } else { with_claim });
        let mut driver = Self { inline_bytes, ..Self::at(Stage::Promising, holder, form, group) };
        if form == Form::Lone {
            driver.effects.push_back(Effect::Prepare);
        }
        if form == Form::Group || seeded_bug(Mutant::LocksBeforePromise) {
            driver.on_promised();
        }
        driver
    }

    /// Resolves the attempt of `lock`, and removes that lock from `keys`.
    pub fn resolving(lock: Lock, keys: impl IntoIterator<Item = Bytes>) -> Self {
        let mut driver = Self::resolver(lock, Form::Group, Group::default());
        keys.into_iter().for_each(|key| driver.also_unlock(key));
        driver
    }

    /// Resolves the group that has the `claim` on the ID of `transaction`. It answers with that group's result, or releases the claim.
    pub fn following(claim: Claim, transaction: Arc<Transaction>) -> Self {
        let mut group = Group::new(vec![transaction], Group::claim_of);
        group.keys.iter_mut().for_each(|key| key.hold = Hold::Taken);
        Self {
            proof_ends: claim.kept_until,
            ..Self::resolver(claim.holder.lock, Form::Group, group)
        }
    }

    /// Only looks for the result of a `transaction` whose ID is too old for another attempt, under a term after `above`.
    pub fn looking_up(transaction: Arc<Transaction>, above: Term) -> Self {
        let lock = Lock::new(transaction.id, above);
        let group = Group::new(vec![transaction], |_| Vec::new());
        Self { proof_ends: WallTime::default(), ..Self::resolver(lock, Form::Lone, group) }
    }

    /// Makes a resolver remove its lock from `key` too. Call it before reporting the result of an effect.
    pub fn also_unlock(&mut self, key: Bytes) {
        // A second finish, without the cell, could overtake the one that writes it.
        if !self.finishes.iter().any(|finish| finish.key == key && finish.lock == self.holder.lock)
        {
            self.group.unused.push(self.group.keys.len());
            self.group
                .keys
                .push(Key { users: 1, ..Key::new(key, Role::Data(Needs::Version), Hold::Taken) });
        }
    }

    /// The next thing to do. The attempt has ended when there is none, and all effects have reported their results.
    pub fn next_effect(&mut self) -> Option<Effect> {
        let answer = self.group.answers.pop_front();
        answer
            .map(|(member, answer)| Effect::Answer(member, answer))
            .or_else(|| self.effects.pop_front())
    }

    /// Whether the attempt has been decided or given up, so that the next group can lock its keys.
    pub fn is_decided(&self) -> bool {
        matches!(self.stage, Stage::Finishing(_) | Stage::Done(_) | Stage::Abandoned)
    }

    /// Whether it has sent all its locks and finishes, and they have ended.
    pub fn has_ended(&self) -> bool {
        matches!(self.stage, Stage::Done(_) | Stage::Abandoned)
    }

    /// Whether the attempt has ended, and all its finishes were acknowledged.
    pub fn is_complete(&self) -> bool {
        matches!(self.stage, Stage::Done(_))
            && self.finishes.iter().all(|finish| finish.is_acknowledged)
    }

    /// What a get returns whose quorum read has found this attempt's lock on `key`.
    pub fn status_of(&self, key: &[u8], read_at: ReadAt) -> KeyStatus {
        let Some(key) = self.group.position(key).and_then(|index| self.group.keys.get(index))
        else {
            return KeyStatus::Unknown;
        };
        let Some(locked) = &key.locked else {
            return if key.hold == Hold::Asked { KeyStatus::Working } else { KeyStatus::Unknown };
        };
        match (&self.stage, &key.write) {
            (Stage::Finishing(Fate::Committed) | Stage::Done(Fate::Committed), Some(cell)) => {
                KeyStatus::Written(cell.clone())
            }
            (
                Stage::Finishing(Fate::Unknown) | Stage::Done(Fate::Unknown) | Stage::Abandoned,
                Some(_),
            ) => KeyStatus::Unknown,
            (Stage::Deciding, Some(cell)) if seeded_bug(Mutant::GetSeesOfferedCell) => {
                KeyStatus::Written(cell.clone())
            }
            (Stage::Deciding, Some(_)) if !seeded_bug(Mutant::GetOvertakesDecision) => {
                KeyStatus::Working
            }
            (Stage::Preparing | Stage::Locking | Stage::Fetching(_) | Stage::Computing, _)
                if key.users > 0 && read_at == ReadAt::Outcome =>
            {
                KeyStatus::Working
            }
            _ => KeyStatus::Kept(locked.round),
        }
    }

    /// Drops what an attempt that has ended does not need for [`status_of`](Self::status_of). Returns the bytes that remain.
    pub fn shrink(&mut self) -> usize {
        self.group.members = Vec::new();
        self.finishes.retain(|finish| !finish.is_acknowledged);
        self.finishes.shrink_to_fit();
        self.effects.shrink_to_fit();
        let bytes = |key: &mut Key| {
            key.locked.iter_mut().for_each(|locked| locked.cell = locked.cell.without_value());
            size_of::<Key>() + key.name.len() + key.write.as_ref().map_or(0, Cell::value_bytes)
        };
        size_of::<Self>() + self.group.keys.iter_mut().map(bytes).sum::<usize>()
    }

    /// The local replica has promised the attempt's term, so no other attempt gets it. Sends the locks, unless that was done.
    pub fn on_promised(&mut self) {
        if self.stage != Stage::Promising {
            return;
        }
        self.stage = if self.form == Form::Lone { Stage::Preparing } else { Stage::Locking };
        for index in 0..self.group.keys.len() {
            self.send_lock(index, 0);
        }
    }

    /// A majority has promised the attempt's term, in `proposal`.
    pub fn on_prepared(&mut self, proposal: &Proposal) {
        self.on_promised();
        if self.stage == Stage::Preparing {
            self.stage = Stage::Locking;
            if proposal.has_found_earlier() {
                self.decide(None);
            }
        }
        self.advance();
    }

    /// The attempt's proposal has not reached a majority, because of `failure`.
    pub fn on_overtaken(&mut self, failure: Failure) {
        match self.stage {
            Stage::Deciding if seeded_bug(Mutant::UnknownDecideIsAbort) => {
                self.answer_all(&Answer::Unknown);
                self.unlock_all(Fate::Aborted);
            }
            Stage::Deciding | Stage::Confirming => self.resolve(0),
            _ => self.group.leave_if(&Answer::Lost(Some(failure)), &|_, _| true),
        }
        self.advance();
    }

    /// The locks have taken too long. Members that have theirs go on without the others.
    pub fn on_slow_locks(&mut self) {
        if self.stage == Stage::Locking {
            self.group.drop_stragglers();
            self.advance();
        }
    }

    /// Takes the cells that were [fetched](Effect::Fetch), in the order of their keys.
    pub fn on_fetched(&mut self, cells: Vec<Result<Cell, Failure>>) {
        let Stage::Fetching(keys) = mem::replace(&mut self.stage, Stage::Computing) else {
            unreachable!("only this ends the stage")
        };
        assert_eq!(keys.len(), cells.len(), "each key has a result");
        for (index, cell) in keys.into_iter().zip(cells) {
            match (cell, &mut self.group.key(index).locked) {
                (Ok(cell), Some(locked)) => locked.cell.body = cell.body,
                (cell, _) => self.group.fail(index, &Answer::Lost(cell.err())),
            }
        }
        self.compute();
        self.advance();
    }

    /// Takes the effects of the programs.
    pub fn on_computed(&mut self, JobResults { results, writes }: JobResults) {
        for (index, results) in results {
            self.group.members.get_mut(index).expect("it is a member").results = Some(results);
        }
        self.group.leave_if(&Answer::Lost(None), &|_, member| member.results.is_none());
        self.group.keys.iter_mut().zip(writes).for_each(|(key, write)| key.write = write);
        let verdict = Arc::new(self.verdict());
        if verdict.cells.is_empty() && seeded_bug(Mutant::FailureNotDecided) {
            return self.on_decided(Found::Verdict(verdict));
        }
        if seeded_bug(Mutant::FinishBeforeDecide) {
            self.write_cells(&verdict);
        }
        for Checked { key, .. } in
            verdict.checked.iter().filter(|_| seeded_bug(Mutant::CheckTakesNoLock))
        {
            self.finish(key.clone(), self.holder.lock, None);
        }
        if self.group.is_empty() {
            self.unlock_all(Fate::Aborted);
        } else {
            self.decide(Some(verdict));
        }
        self.advance();
    }

    /// A majority has accepted a round of the decision key, under the attempt's term or a later one.
    pub fn on_decided(&mut self, found: Found) {
        let mut fate = Fate::Aborted;
        match found {
            Found::Verdict(verdict) => {
                if verdict.attempt == self.holder.lock.attempt {
                    fate = Fate::Committed;
                }
                self.answer_from(&verdict, fate);
                if seeded_bug(Mutant::ForgetBeforeFinish) {
                    self.forget(verdict.attempt);
                }
                self.write_cells(&verdict);
            }
            Found::Claim(claim) => self.answer_all(&Answer::Claimed(claim)),
            // The decision may have been purged. Its cells have been written then, so the keys can still be unlocked.
            Found::Nothing(time)
                if time.0 > self.proof_ends.as_micros()
                    && !seeded_bug(Mutant::PurgedDecisionIsAbort) =>
            {
                fate = Fate::Unknown;
                self.answer_all(&Answer::Refused(Failure::expired_transaction()));
            }
            Found::Nothing(_) => {}
        }
        self.unlock_all(fate);
        self.advance();
    }

    /// Takes the result of a step.
    pub fn on_reply(&mut self, Ticket(sent): Ticket, result: Result<StepReply, Failure>) {
        match (sent, result) {
            (Sent::Lock(index), result) => self.on_lock(index, result),
            (Sent::Finish(index), result) => self.on_finish(index, result.ok()),
            (Sent::Resolve(_), Ok(StepReply::Found(found))) => self.on_decided(found),
            (Sent::Resolve(sends), _) if sends + 1 < SENDS_MAX => self.resolve(sends + 1),
            (Sent::Resolve(_), _) => {
                self.stage = Stage::Abandoned;
                self.answer_all(&Answer::Unknown);
            }
            (Sent::Forget, _) => {}
        }
        self.advance();
    }

    fn at(stage: Stage, holder: Holder, form: Form, group: Group) -> Self {
        // The next attempt of a lone transaction checks the age of its ID itself.
        let proof_ends = if form == Form::Lone { WallTime::MAX } else { holder.lock.proof_ends() };
        let (inline_bytes, finishes, open, effects) = Default::default();
        Self { holder, form, inline_bytes, proof_ends, stage, group, finishes, open, effects }
    }

    fn resolver(lock: Lock, form: Form, group: Group) -> Self {
        let mut driver = Self::at(Stage::Deciding, Holder::new(lock, None), form, group);
        driver.resolve(0);
        driver
    }

    fn send_lock(&mut self, index: usize, sends: u32) {
        let (holder, key) = (self.holder, self.group.key(index));
        let step = match key.role {
            Role::Claim(id) => Step::Claim(holder, id),
            Role::Data(needs) if holder.driver.is_none() => {
                Step::Lock(holder.lock, Precondition::Always, needs)
            }
            Role::Data(Needs::Value) => Step::Hold(holder, self.inline_bytes),
            Role::Data(Needs::Version) => Step::Hold(holder, 0),
        };
        key.hold = Hold::Asked;
        self.open += 1;
        self.effects.push_back(Effect::Send(
            Ticket(Sent::Lock(index)),
            key.name.clone(),
            step,
            sends,
        ));
    }

    fn on_lock(&mut self, index: usize, result: Result<StepReply, Failure>) {
        self.open -= 1;
        if result.as_ref().is_err_and(Failure::may_have_applied) && seeded_bug(Mutant::LockResent) {
            return self.send_lock(index, 1);
        }
        let key = self.group.key(index);
        let (hold, answer) = match result {
            Ok(StepReply::Locked(locked)) => {
                key.locked = Some(locked);
                (Hold::Taken, None)
            }
            Ok(StepReply::Found(Found::Claim(claim))) if claim.holder == self.holder => {
                (Hold::Taken, None)
            }
            Ok(StepReply::Found(found)) => (Hold::Free, Some(self.answer_to_earlier(index, found))),
            Err(failure) if failure.code() == Some(ErrorCode::Locked) => {
                (Hold::Free, Some(Answer::Blocked(key.name.clone())))
            }
            Err(failure) if !failure.may_have_applied() => {
                (Hold::Free, Some(Answer::Lost(Some(failure))))
            }
            unsure => (Hold::Taken, Some(Answer::Lost(unsure.err()))),
        };
        self.group.key(index).hold = hold;
        self.group.unused.push(index);
        // A lone transaction that has found an earlier sending needs no locks.
        if let Some(answer) =
            answer.filter(|_| matches!(self.stage, Stage::Preparing | Stage::Locking))
        {
            self.group.fail(index, &answer);
        }
        if hold == Hold::Free {
            self.group.free(index);
        }
    }

    /// The answer for the member whose claim on `key` has `found` something else.
    fn answer_to_earlier(&mut self, key: usize, found: Found) -> Answer {
        let role = self.group.key(key).role;
        let mut members = self.group.members.iter().map(|member| &member.transaction);
        let results = match (found, members.find(|member| role == Role::Claim(member.id))) {
            (Found::Claim(claim), _) => return Answer::Claimed(claim),
            (Found::Verdict(verdict), Some(member)) => member.results_in(&verdict),
            _ => None,
        };
        results
            .unwrap_or(Err(Failure::expired_transaction()))
            .map_or_else(Answer::Refused, Answer::Decided)
    }

    fn on_finish(&mut self, index: usize, reply: Option<StepReply>) {
        let finish = self.finishes.get_mut(index).expect("a ticket names a finish");
        if reply.is_none() && finish.sends < SENDS_MAX {
            return self.send_finish(index);
        }
        finish.is_acknowledged = reply.is_some();
        self.open -= 1;
        if let Some(key) = finish.own {
            self.group.free(key);
        }
    }

    fn advance(&mut self) {
        let is_early = matches!(self.stage, Stage::Promising | Stage::Preparing | Stage::Locking);
        if is_early && self.group.is_empty() {
            self.unlock_all(Fate::Aborted);
        } else if self.stage == Stage::Locking && self.group.is_locked() {
            self.read_values();
        }
        let may_unlock =
            matches!(self.stage, Stage::Confirming | Stage::Finishing(_) | Stage::Done(_));
        for index in mem::take(&mut self.group.unused) {
            let key = self.group.key(index);
            let is_due = match key.role {
                Role::Data(_) => key.users == 0 || may_unlock,
                Role::Claim(_) if may_unlock && seeded_bug(Mutant::CommitReleasesClaim) => true,
                Role::Claim(_) => key.users == 0,
            };
            if is_due && key.hold == Hold::Taken {
                let name = key.name.clone();
                self.finish_own(name, Some(index), None);
            }
        }
        if let Stage::Finishing(fate) = self.stage
            && self.open == 0
        {
            self.end(fate);
        }
    }

    fn read_values(&mut self) {
        let (keys, bytes) = self.group.plan_reads();
        if keys.is_empty() {
            return self.compute();
        }
        let name = |index: &usize| {
            let key = self.group.keys.get(*index)?;
            Some((key.name.clone(), key.locked.as_ref()?.round))
        };
        let names = keys.iter().filter_map(name).collect();
        self.stage = Stage::Fetching(keys);
        self.effects.push_back(Effect::Fetch(names, bytes));
    }

    fn compute(&mut self) {
        if self.group.is_empty() {
            return self.unlock_all(Fate::Aborted);
        }
        self.stage = Stage::Computing;
        self.effects.push_back(Effect::Compute(self.group.job()));
    }

    /// The decision for the results and writes of the remaining members.
    fn verdict(&self) -> Verdict {
        let (Holder { lock, driver, .. }, keys) = (self.holder, &self.group.keys);
        let (mut results, mut kept_until) = (Vec::new(), lock.proof_ends());
        for member in
            self.group.members.iter().filter(|member| member.transaction.is_deduplicated())
        {
            results.extend(member.results.as_ref().map(|own| member.transaction.to_stored(own)));
            kept_until = kept_until.max(member.transaction.id.deadline());
        }
        if self.form == Form::Lone {
            kept_until = lock.id().deadline();
        }
        let cells: Vec<_> =
            keys.iter().filter_map(|key| Some((key.name.clone(), key.write.clone()?))).collect();
        let checked =
            keys.iter().filter(|key| key.users > 0 && key.write.is_none() && !cells.is_empty());
        let version = |key: &Key| {
            Some(Checked::new(
                key.name.clone(),
                key.locked.as_ref()?.cell.timestamp,
                CheckedCell::Omitted,
            ))
        };
        let mut checked: Vec<_> = checked.filter_map(version).collect();
        if driver.is_none() {
            results = vec![StoredResult { id: 0, ..results.pop().unwrap_or_default() }];
            checked.clear();
        }
        Verdict {
            attempt: lock.attempt,
            is_v4: driver.is_none(),
            kept_until,
            state: if cells.is_empty() { PartState::Done } else { PartState::Committed },
            keyspaces: Vec::new(),
            readers: Some(Vec::new()),
            results,
            cells,
            checked,
        }
    }

    fn decide(&mut self, verdict: Option<Arc<Verdict>>) {
        let writes = verdict.as_ref().is_some_and(|verdict| !verdict.cells.is_empty());
        self.stage = if writes { Stage::Deciding } else { Stage::Confirming };
        self.group.unused.extend((0..self.group.keys.len()).filter(|_| !writes));
        self.effects.push_back(Effect::Decide(verdict));
    }

    /// Answers the members that `verdict` includes.
    fn answer_from(&mut self, verdict: &Verdict, fate: Fate) {
        for index in 0..self.group.members.len() {
            let Some(member) =
                self.group.members.get_mut(index).filter(|member| member.is_active())
            else {
                continue;
            };
            let computed = member.results.take().filter(|_| fate == Fate::Committed);
            match computed.map(Ok).or_else(|| member.transaction.results_in(verdict)) {
                Some(Ok(results)) => self.group.answer(index, Answer::Decided(results)),
                Some(Err(failure)) => self.group.answer(index, Answer::Refused(failure)),
                None => {}
            }
        }
    }

    /// Answers the remaining members, and leaves their claims.
    fn answer_all(&mut self, answer: &Answer) {
        for index in 0..self.group.members.len() {
            if self.group.members.get(index).is_some_and(|member| member.is_active()) {
                self.group.answer(index, answer.clone());
            }
        }
    }

    /// Ends an attempt that can no longer commit any cells that `finishes` lacks. Members without an answer have had no effect.
    fn unlock_all(&mut self, fate: Fate) {
        self.stage = Stage::Finishing(fate);
        self.group.leave_if(&Answer::Lost(None), &|_, _| true);
        self.group.unused.extend(0..self.group.keys.len());
    }

    fn resolve(&mut self, sends: u32) {
        let lock = self.holder.lock;
        self.send(
            Sent::Resolve(sends),
            decision_key(lock.id()),
            Step::Resolve(lock.attempt),
            sends,
        );
    }

    /// Finishes the keys of the winner of `verdict`.
    fn write_cells(&mut self, verdict: &Verdict) {
        let own = self.holder.lock;
        let is_own = verdict.attempt == own.attempt || seeded_bug(Mutant::OtherAttemptApplied);
        let winner = if is_own { own } else { Lock { attempt: verdict.attempt, ..own } };
        let written = verdict.cells.iter().map(|(key, cell)| (key, Some(cell.clone())));
        for (key, cell) in written.chain(verdict.checked.iter().map(|checked| (&checked.key, None)))
        {
            self.finish(key.clone(), winner, cell);
        }
    }

    fn finish(&mut self, key: Bytes, lock: Lock, cell: Option<Cell>) {
        if lock != self.holder.lock {
            return self.begin_finish(Finish {
                key,
                own: None,
                lock,
                cell,
                sends: 0,
                is_acknowledged: false,
            });
        }
        // The keys of a resolver are not in order.
        let unsorted = || self.group.keys.iter().position(|own| own.name == key);
        let own = self.group.position(&key).or_else(unsorted);
        self.finish_own(key, own, cell);
    }

    fn finish_own(&mut self, key: Bytes, own: Option<usize>, cell: Option<Cell>) {
        own.into_iter().for_each(|index| self.group.key(index).hold = Hold::Finishing);
        self.begin_finish(Finish {
            key,
            own,
            lock: self.holder.lock,
            cell,
            sends: 0,
            is_acknowledged: false,
        });
    }

    fn begin_finish(&mut self, finish: Finish) {
        self.open += 1;
        self.finishes.push(finish);
        self.send_finish(self.finishes.len() - 1);
    }

    fn send_finish(&mut self, index: usize) {
        let finish = self.finishes.get_mut(index).expect("it was added");
        let (key, step, sends) =
            (finish.key.clone(), Step::Finish(finish.lock, finish.cell.clone()), finish.sends);
        finish.sends += 1;
        self.send(Sent::Finish(index), key, step, sends);
    }

    fn end(&mut self, fate: Fate) {
        self.stage = Stage::Done(fate);
        let writes = || self.finishes.iter().filter(|finish| finish.cell.is_some());
        let are_written = writes().all(|finish| finish.is_acknowledged);
        let winner = writes().next().map(|finish| finish.lock.attempt);
        if let Some(winner) = winner.filter(|_| are_written) {
            self.forget(winner);
        }
    }

    fn forget(&mut self, winner: Term) {
        self.send(Sent::Forget, decision_key(self.holder.lock.id()), Step::Forget(winner), 0);
    }

    fn send(&mut self, sent: Sent, key: Bytes, step: Step, sends: u32) {
        self.effects.push_back(Effect::Send(Ticket(sent), key, step, sends));
    }
}
