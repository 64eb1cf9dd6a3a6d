//! A *staged* attempt runs its programs on guessed cells, and sends their decision together with its locks.
//!
//! It has committed once the staged decision and all locks are chosen, and every lock is *confirmed*: its key had the guessed cell.
//! The driver then answers, commits the decision, and only then finishes. A resolver that finds a staged decision *probes* its keys.
//!
//! Invariants
//! - Until the staged decision is replaced, or one lock is known to be unconfirmed, no member leaves and no key is unlocked.
//! - After that, the attempt goes on as if it had never staged, and nothing of the first computation counts.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use super::{Driver, Effect, Fate, Form, SENDS_MAX, Sent, Stage};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Holder, PartState, RoundId, Verdict};
use crate::serial::{Locked, Needs, Step, StepReply, tombstone};
use crate::time::WallTime;
use crate::transaction::group::{Hold, Role};
use crate::transaction::{Address, Answer, Placed, Readers};
use crate::types::RequestId;
use crate::wire::Failure;

/// The most bytes of programs, and of guessed values, with which a group is staged. Its cells cross each link once more.
pub const STAGED_BYTES_MAX: usize = 64 << 10;

/// The cells that a driver expects its locks to find. A key without a record has none.
pub type Guesses = BTreeMap<Address, Cell>;

/// What a driver knows about its staged decision, or a resolver about another's.
#[derive(Debug, Default)]
pub(super) struct Staging {
    offer: Offer,
    /// The guess for each key, until its lock is confirmed.
    guesses: Vec<Option<Locked>>,
    /// The keys whose locks may or may not be confirmed, with the answers for their members.
    unsure: Vec<(usize, Answer)>,
    /// The keys that a resolver probes.
    probed: Vec<Address>,
    /// The probes that have not found a confirmed lock yet, and those of them that have been given up.
    left: usize,
    failed: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Offer {
    /// There is no staged decision, or no longer.
    #[default]
    None,
    Storing,
    Stored,
    Withdrawing,
    /// The last accept phase has not reached a majority.
    Failed,
}

impl Staging {
    /// Whether the attempt's proposal is in use, so that it cannot offer the final decision yet.
    pub(super) fn is_offering(&self) -> bool {
        matches!(self.offer, Offer::Storing | Offer::Withdrawing)
    }

    /// Forgets the staged decision. Returns whether the decision key may still have it.
    pub(super) fn forget(&mut self) -> bool {
        mem::take(&mut self.offer) != Offer::None
    }
}

impl Driver {
    /// Begins a staged attempt of `members`, which have one keyspace. The time of its term must be that of the driver's clock.
    pub fn staged(
        holder: Holder,
        members: Vec<Arc<Placed>>,
        inline_bytes: u32,
        readers: Readers,
        mut guesses: Guesses,
    ) -> Self {
        let mut driver = Self::with_members(holder, Form::Group, members, inline_bytes, readers);
        assert_eq!(driver.group.keyspaces().len(), 1, "a staged decision has one part");
        let term = holder.lock.attempt;
        let (at, round) = (WallTime::from_micros(term.time.0), RoundId { term, counter: 0 });
        for key in driver.group.keys.iter_mut().filter(|key| matches!(key.role, Role::Data(_))) {
            let cell = match guesses.remove(&key.name) {
                Some(cell) if cell.is_visible(at) => cell,
                gone => tombstone(gone.map_or(term.time, |cell| cell.timestamp)),
            };
            key.locked = Some(Locked { bytes: cell.value_bytes(), cell, round, at });
        }
        driver.stage = Stage::Guessing;
        driver.effects.push_back(Effect::Compute(driver.group.job(Needs::Value)));
        driver
    }

    /// Takes the result of an [`Effect::Stage`].
    pub fn on_staged(&mut self, result: Result<(), Failure>) {
        let offer = &mut self.staging.offer;
        match (*offer, result) {
            (Offer::Storing, Ok(())) => *offer = Offer::Stored,
            (Offer::Withdrawing, Ok(())) => {
                *offer = Offer::None;
                self.leave_fast_path();
            }
            (Offer::Storing | Offer::Withdrawing, Err(failure)) => {
                *offer = Offer::Failed;
                if self.stage == Stage::Locking {
                    self.group.leave_if(&Answer::Lost(Some(failure)), &|_, _| true);
                }
            }
            _ => {}
        }
        self.advance();
    }

    /// Sends the decision that was computed from the guesses, and the locks of the members that it includes.
    pub(super) fn send_staged(&mut self) {
        if self.group.is_empty() {
            return self.unlock_all(Fate::Aborted);
        }
        let part = self.group.part(self.home, self.holder, self.form, &self.readers);
        let verdict = Verdict { state: PartState::Staged, ..part };
        self.effects.push_back(Effect::Stage(Some(Arc::new(verdict))));
        (self.stage, self.staging.offer) = (Stage::Staged, Offer::Storing);
        self.staging.guesses = self.group.keys.iter_mut().map(|key| key.locked.take()).collect();
        for index in 0..self.group.keys.len() {
            let (holder, key) = (self.holder, self.group.key(index));
            let step = match (key.role, self.staging.guesses.get(index)) {
                _ if key.users == 0 => continue,
                (Role::Claim(id), _) => Step::StagedClaim(holder, id),
                (_, Some(Some(guess))) => {
                    Step::Guess(holder, self.inline_bytes, guess.cell.identity())
                }
                _ => unreachable!("each key of a program has a guess"),
            };
            key.is_evidence = true;
            self.ask_for_lock(index, step, 0);
        }
    }

    /// The cell under the confirmed lock of the key with this `index`.
    pub(super) fn confirmed(
        &mut self,
        index: usize,
        round: RoundId,
        at: WallTime,
    ) -> Option<Locked> {
        Some(Locked { round, at, ..self.staging.guesses.get_mut(index)?.take()? })
    }

    /// The lock of the key with this `index` may be confirmed, so its members must stay for now.
    pub(super) fn on_unsure_lock(&mut self, index: usize, answer: Answer) {
        self.staging.unsure.push((index, answer));
        if seeded_bug(Mutant::UnknownLockIsUnconfirmed) {
            self.leave_fast_path();
        }
    }

    /// Gives up the locks that are still on their way, if a member has all of its own.
    pub(super) fn doubt_stragglers(&mut self) {
        if self.group.has_locked_member() {
            let asked =
                self.group.keys.iter().enumerate().filter(|(_, key)| key.hold == Hold::Asked);
            self.staging.unsure.extend(asked.map(|(index, _)| (index, Answer::Lost(None))));
        }
    }

    /// Goes on without the staged decision, which can no longer commit.
    pub(super) fn leave_fast_path(&mut self) {
        if self.stage == Stage::Staged {
            self.stage = Stage::Locking;
            self.group.forget_results();
            self.fail_unsure();
        }
    }

    /// Takes out the members whose locks have had no reply.
    pub(super) fn fail_unsure(&mut self) {
        for (index, answer) in mem::take(&mut self.staging.unsure) {
            self.group.fail(index, &answer);
        }
    }

    /// Commits, withdraws or discards the staged decision, once enough is known.
    pub(super) fn advance_staged(&mut self) {
        let (attempt, is_sure) = (self.holder.lock.attempt, self.staging.unsure.is_empty());
        let is_early =
            self.staging.offer == Offer::Storing && seeded_bug(Mutant::AnswerBeforeStaged);
        match self.staging.offer {
            Offer::Stored if !is_sure => {
                self.staging.offer = Offer::Withdrawing;
                self.effects.push_back(Effect::Stage(None));
            }
            offer if (offer == Offer::Stored || is_early) && is_sure && self.group.is_locked() => {
                self.answer_from(&[], Fate::Committed);
                if seeded_bug(Mutant::FinishRemovesEvidence) {
                    let part = self.group.part(self.home, self.holder, self.form, &self.readers);
                    self.write_cells(self.home, &part);
                }
                self.settle(Stage::Committing, Step::Commit(attempt));
            }
            // No member has an answer, so it may abort unless a resolver has committed.
            Offer::Failed if self.group.is_locked() => {
                self.settle(Stage::Deciding, Step::Discard(attempt))
            }
            _ => {}
        }
    }

    /// A round of the decision key has found the `staged` decision.
    pub(super) fn on_found_staged(&mut self, staged: &Verdict) {
        let (home, attempt) = (self.home, self.holder.lock.attempt);
        if self.staging.offer != Offer::None || seeded_bug(Mutant::StagedIsAborted) {
            return self.settle(Stage::Deciding, Step::Discard(attempt));
        }
        let read = staged.checked.iter().filter(|_| !seeded_bug(Mutant::ProbesOmitReadKeys));
        let data = staged.cells.iter().map(|(key, _)| key).chain(read.map(|read| &read.key));
        let claims = staged.results.iter().filter(|_| !seeded_bug(Mutant::ProbesOmitClaims));
        self.staging.probed = data
            .map(|key| Address::new(home, key.clone()))
            .chain(claims.map(|result| Address::hidden(home, RequestId(result.id))))
            .collect();
        (self.stage, self.staging.left) = (Stage::Probing, self.staging.probed.len());
        (0..self.staging.left).for_each(|index| self.probe(index, 0));
        self.count_probes();
    }

    pub(super) fn on_probed(&mut self, index: usize, sends: u32, reply: Option<StepReply>) {
        if self.stage != Stage::Probing {
            return;
        }
        match reply {
            Some(StepReply::Probed(true)) => self.staging.left -= 1,
            Some(StepReply::Probed(false)) => {
                return self.settle(Stage::Deciding, Step::Discard(self.holder.lock.attempt));
            }
            Some(StepReply::Erased) => return self.on_erased(),
            _ if sends + 1 < SENDS_MAX => self.probe(index, sends + 1),
            _ => self.staging.failed += 1,
        }
        self.count_probes();
    }

    fn count_probes(&mut self) {
        if self.staging.left == 0 {
            self.settle(Stage::Deciding, Step::Commit(self.holder.lock.attempt));
        } else if self.staging.left == self.staging.failed {
            self.abandon();
        }
    }

    fn probe(&mut self, index: usize, sends: u32) {
        let key = self.staging.probed.get(index).expect("the index names a key").clone();
        self.send(Sent::Probe(index, sends), key, Step::Probe(self.holder.lock), sends);
    }

    /// Sends `step` to the decision key. Its reply is the outcome, whatever the step has asked for.
    fn settle(&mut self, stage: Stage, step: Step) {
        (self.stage, self.resolution) = (stage, step);
        self.resolve(0);
    }
}
