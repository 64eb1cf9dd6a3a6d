//! The middle steps of an attempt: it stores its parts, or finds those of another driver, and answers its members.

use std::sync::Arc;

use super::{Driver, Effect, Fate, Sent, Stage};
use crate::ids::KeyspaceId;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Checked, PartState, Verdict};
use crate::serial::Found;
use crate::transaction::chain::{Chain, Seen};
use crate::transaction::{Address, Answer, Copies, JobResults};
use crate::version::Timestamp;
use crate::wire::Failure;

impl Driver {
    /// Takes the effects of the programs. `copies` are those of this node.
    pub fn on_computed(&mut self, results: JobResults, copies: &Copies) {
        let is_guessed = self.stage == Stage::Guessing;
        if self.stage != Stage::Computing && !is_guessed {
            return;
        }
        self.group.take_results(results);
        if is_guessed {
            self.group.list_all();
        }
        let (keys, bytes) = self.group.plan_copies(&self.readers, copies);
        if is_guessed {
            self.send_staged();
        } else if keys.is_empty() {
            self.store_parts();
        } else {
            self.fetch(&keys, bytes);
            self.stage = Stage::Copying(keys);
        }
        self.advance();
    }

    /// Takes the result of [storing](Effect::Store) a later part.
    pub fn on_stored(&mut self, result: Result<(), Failure>) {
        let Stage::Storing(left) = self.stage else { return };
        match result {
            Err(failure) if !seeded_bug(Mutant::CommitIgnoresFailedPart) => {
                self.group.leave_if(&Answer::Lost(Some(failure)), &|_, _| true);
                self.unlock_all(Fate::Aborted);
            }
            _ if left > 1 => self.stage = Stage::Storing(left - 1),
            _ => self.offer_decision(),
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

    /// A majority has accepted a round of the decision key, under the attempt's term or a later one.
    pub fn on_decided(&mut self, found: Found) {
        let (home, attempt) = (self.home, self.holder.lock.attempt);
        if let Found::Verdict(staged) = &found
            && staged.state == PartState::Staged
            && !seeded_bug(Mutant::StagedIsCommitted)
        {
            return self.on_found_staged(staged);
        }
        self.staging.forget();
        match found {
            Found::Verdict(part) if !part.keyspaces.is_empty() => {
                self.begin_chain(Chain::new(&part.keyspaces));
                if seeded_bug(Mutant::AnswerBeforeMarks) {
                    self.answer_from(&[(home, &part)], Fate::Committed);
                }
                self.on_part(home, Seen::of(Found::Verdict(part), attempt));
            }
            Found::Verdict(verdict) => {
                let fate = if verdict.attempt == attempt { Fate::Committed } else { Fate::Aborted };
                self.answer_from(&[(home, &verdict)], fate);
                self.write_cells(home, &verdict);
                self.unlock_all(fate);
            }
            Found::Claim(claim) => {
                self.answer_all(&Answer::Claimed(home, claim));
                self.unlock_all(Fate::Aborted);
            }
            Found::Nothing(time) => self.on_empty(time),
        }
        self.advance();
    }

    /// Begins to store the decision for the results and writes of the remaining members.
    pub(super) fn store_parts(&mut self) {
        if self.group.is_empty() {
            return self.unlock_all(Fate::Aborted);
        }
        self.prepared = self.group.keyspaces().iter().skip(1).copied().collect();
        self.stage = Stage::Storing(self.prepared.len());
        for keyspace in &self.prepared {
            self.effects.push_back(Effect::Store(*keyspace, self.part(*keyspace)));
        }
        if self.prepared.is_empty() || seeded_bug(Mutant::CommitBesidePrepare) {
            self.offer_decision();
        }
    }

    pub(super) fn decide(&mut self, verdict: Option<Arc<Verdict>>) {
        let writes = verdict.is_some() && self.group.has_writes();
        self.stage = if writes { Stage::Deciding } else { Stage::Confirming };
        self.group.unused.extend((0..self.group.keys.len()).filter(|_| !writes));
        self.effects.push_back(Effect::Decide(verdict));
    }

    pub(super) fn resolve(&mut self, sends: u32) {
        let step = self.resolution.clone();
        self.send(Sent::Resolve(sends), self.hidden(self.home), step, sends);
    }

    /// Its own keyspace has been erased. A resolver that does not know that yet may still commit the parts that it has prepared.
    pub(super) fn on_erased(&mut self) {
        if self.prepared.is_empty() {
            return self.on_lost_decision();
        }
        self.begin_chain(Chain::new(self.group.keyspaces()));
        self.on_part(self.home, Seen::Erased);
    }

    /// The key of the part in `keyspace` has had a round.
    pub(super) fn on_part(&mut self, keyspace: KeyspaceId, seen: Seen) {
        if let Seen::Committed(part) = &seen {
            self.write_cells(keyspace, part);
        }
        self.chain.set(keyspace, seen);
        self.group.unused.extend(0..self.group.keys.len());
        self.follow_chain(0);
    }

    /// Sends the next step of the chain, or ends it.
    pub(super) fn follow_chain(&mut self, sends: u32) {
        let next = self.chain.next(self.holder.lock.attempt, self.home, self.reach);
        if let Some((keyspace, step)) = next {
            return self.send(Sent::Part(keyspace, sends), self.hidden(keyspace), step, sends);
        }
        match self.chain.get(self.home) {
            Some(Seen::Committed(_)) => {
                let chain = std::mem::take(&mut self.chain);
                // Only the stored results show that a group with an empty part had committed there.
                let fate = if chain.has_empty() { Fate::Unknown } else { Fate::Committed };
                self.answer_from(&chain.committed().collect::<Vec<_>>(), fate);
                self.chain = chain;
                self.unlock_all(fate);
            }
            Some(Seen::Empty(time)) => self.on_empty(*time),
            _ => self.on_lost_decision(),
        }
    }

    /// The decision may have been purged, or its keyspace erased. Its cells have been written then, so the keys can still be unlocked.
    fn on_lost_decision(&mut self) {
        self.answer_all(&Answer::Refused(Failure::expired_transaction()));
        self.unlock_all(Fate::Unknown);
    }

    /// The decision key was empty under a term with this `time`.
    fn on_empty(&mut self, time: Timestamp) {
        if time.0 > self.proof_ends.as_micros() && !seeded_bug(Mutant::PurgedDecisionIsAbort) {
            return self.on_lost_decision();
        }
        self.unlock_all(Fate::Aborted);
    }

    fn begin_chain(&mut self, chain: Chain) {
        (self.chain, self.stage) = (chain, Stage::Marking);
        self.prepared.clear();
    }

    fn part(&self, keyspace: KeyspaceId) -> Arc<Verdict> {
        Arc::new(self.group.part(keyspace, self.holder, self.form, &self.readers))
    }

    /// Offers the part in the first keyspace, whose acceptance is the commit point.
    fn offer_decision(&mut self) {
        let verdict = self.part(self.home);
        if !self.group.has_writes() && seeded_bug(Mutant::FailureNotDecided) {
            return self.on_decided(Found::Verdict(verdict));
        }
        if seeded_bug(Mutant::FinishBeforeDecide) {
            self.write_cells(self.home, &verdict);
        }
        for Checked { key, .. } in
            verdict.checked.iter().filter(|_| seeded_bug(Mutant::CheckTakesNoLock))
        {
            self.finish(Address::new(self.home, key.clone()), self.holder.lock, None);
        }
        self.decide(Some(verdict));
    }

    /// Answers the members that the committed `parts` include.
    pub(super) fn answer_from(&mut self, parts: &[(KeyspaceId, &Verdict)], fate: Fate) {
        for index in 0..self.group.members.len() {
            let Some(member) =
                self.group.members.get_mut(index).filter(|member| member.is_active())
            else {
                continue;
            };
            let computed = member.results.take().filter(|_| fate == Fate::Committed);
            match computed.map(Ok).or_else(|| member.transaction.results_in(parts)) {
                Some(Ok(results)) => self.group.answer(index, Answer::Decided(results)),
                Some(Err(failure)) => self.group.answer(index, Answer::Refused(failure)),
                None => {}
            }
        }
    }
}
