//! The first steps of an attempt: its locks and claims, and the values that its programs need.

use std::mem;

use super::{Driver, Effect, Fate, Form, Sent, Stage};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::Cell;
use crate::serial::{Found, Needs, Precondition, Proposal, Step, StepReply};
use crate::transaction::Answer;
use crate::transaction::group::{Hold, Role};
use crate::wire::{ErrorCode, Failure};

impl Driver {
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

    /// The locks have taken too long. Members that have theirs go on without the others. A resolver unlocks the keys that have joined it.
    pub fn on_slow_locks(&mut self) {
        match self.stage {
            Stage::Locking => self.group.drop_stragglers(),
            Stage::Staged => self.doubt_stragglers(),
            _ => {}
        }
        self.advance();
    }

    /// A later keyspace has been silent for too long. Unless it has offered its decision, the attempt frees the keys of the others.
    pub fn on_silence(&mut self, failure: Failure) {
        if self.may_abort() {
            self.group.dismiss(&Answer::Refused(failure));
            self.unlock_all(Fate::Aborted);
            self.advance();
        }
    }

    /// Takes the cells that were [fetched](Effect::Fetch), in the order of their keys.
    pub fn on_fetched(&mut self, cells: Vec<Result<Cell, Failure>>) {
        let is_for_programs = matches!(self.stage, Stage::Fetching(_));
        let (Stage::Fetching(keys) | Stage::Copying(keys)) = &mut self.stage else { return };
        assert_eq!(keys.len(), cells.len(), "each key has a result");
        for (index, cell) in mem::take(keys).into_iter().zip(cells) {
            match (cell, &mut self.group.key(index).locked) {
                (Ok(cell), Some(locked)) => locked.cell.body = cell.body,
                (cell, _) if is_for_programs => self.group.fail(index, &Answer::Lost(cell.err())),
                _ => {}
            }
        }
        if is_for_programs {
            self.compute()
        } else {
            self.store_parts()
        }
        self.advance();
    }

    fn send_lock(&mut self, index: usize, sends: u32) {
        let (holder, key) = (self.holder, self.group.key(index));
        let step = match key.role {
            Role::Claim(id) => Step::Claim(holder, id),
            Role::Data(needs) if holder.driver.is_none() => {
                Step::Lock(holder.lock, Precondition::Always, needs)
            }
            Role::Data(Needs::Version) if self.readers.is_empty() => Step::Hold(holder, 0),
            Role::Data(_) => Step::Hold(holder, self.inline_bytes),
        };
        self.ask_for_lock(index, step, sends);
    }

    pub(super) fn ask_for_lock(&mut self, index: usize, step: Step, sends: u32) {
        let key = self.group.key(index);
        key.hold = Hold::Asked;
        let name = key.name.clone();
        self.open += 1;
        self.send(Sent::Lock(index), name, step, sends);
    }

    pub(super) fn on_lock(&mut self, index: usize, result: Result<StepReply, Failure>) {
        self.open -= 1;
        if result.as_ref().is_err_and(Failure::may_have_applied) && seeded_bug(Mutant::LockResent) {
            return self.send_lock(index, 1);
        }
        let is_confirmed = match &result {
            Ok(StepReply::Found(Found::Claim(claim))) => {
                claim.holder == self.holder && claim.is_confirmed
            }
            reply => matches!(reply, Ok(StepReply::Confirmed(..))),
        };
        let key = self.group.key(index);
        let (hold, answer) = match result {
            Ok(StepReply::Confirmed(round, at)) => {
                self.group.key(index).locked = self.confirmed(index, round, at);
                (Hold::Taken, None)
            }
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
        if !is_confirmed && (hold == Hold::Free || answer.is_none()) {
            self.leave_fast_path();
        }
        match (answer, &self.stage) {
            (Some(answer), Stage::Staged) => self.on_unsure_lock(index, answer),
            (Some(answer), Stage::Preparing | Stage::Locking) => self.group.fail(index, &answer),
            // A lone transaction that has found an earlier sending needs no locks.
            _ => {}
        }
        if hold == Hold::Free {
            self.group.free(index);
        }
    }

    /// The answer for the member whose claim on `key` has `found` something else.
    fn answer_to_earlier(&mut self, key: usize, found: Found) -> Answer {
        let (role, keyspace) = (self.group.key(key).role, self.group.key(key).name.keyspace);
        let mut members = self.group.members.iter().map(|member| &member.transaction);
        let results = match (found, members.find(|member| role == Role::Claim(member.id))) {
            (Found::Claim(claim), _) => return Answer::Claimed(keyspace, claim),
            (Found::Verdict(verdict), Some(member)) => member.results_in(&[(keyspace, &verdict)]),
            _ => None,
        };
        results
            .unwrap_or(Err(Failure::expired_transaction()))
            .map_or_else(Answer::Refused, Answer::Decided)
    }

    pub(super) fn read_values(&mut self) {
        let (keys, bytes) = self.group.plan_reads();
        if keys.is_empty() {
            return self.compute();
        }
        self.fetch(&keys, bytes);
        self.stage = Stage::Fetching(keys);
    }

    pub(super) fn fetch(&mut self, keys: &[usize], bytes: usize) {
        let name = |index: &usize| {
            let key = self.group.keys.get(*index)?;
            Some((key.name.clone(), key.locked.as_ref()?.round))
        };
        let names = keys.iter().filter_map(name).collect();
        self.effects.push_back(Effect::Fetch(names, bytes));
    }

    fn compute(&mut self) {
        if self.group.is_empty() {
            return self.unlock_all(Fate::Aborted);
        }
        self.stage = Stage::Computing;
        let kept = if self.readers.is_empty() { Needs::Version } else { Needs::Value };
        self.effects.push_back(Effect::Compute(self.group.job(kept)));
    }
}
