//! The proposer's side of Paxos, for the changes that wait for one key.
//!
//! 1. [`Proposal::offer`] makes a promise, unless the own record shows that this incarnation still has its term.
//! 2. With a term, it applies all changes in order to the latest known cell, and offers the result as one round.
//! 3. After a round without a majority it starts again. If the latest cell lists one of its rounds, that round's outcomes stand
//!    once the cell is accepted. If the list shows that none took effect, the changes run again. Otherwise it gives up.
//! 4. A node that is no longer a replica cannot retry. [`Proposal::resolve`] determines the outcome from the record that the
//!    new replicas have committed.
//!
//! The driver of a transaction has a proposal whose term is [fixed](Proposal::for_attempt). It pauses after its prepare phase, and gives
//! up instead of taking another term.
//!
//! Invariants
//! - A node runs one proposal for a key at a time, so a cell needs to list only the last round of each proposer.
//! - No outcome is returned before a majority has accepted a cell, not even a failed condition.
//! - The cells of one term form a chain: each is made from the one before.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use super::batch::{Batch, Computation, Run, State, Work};
use super::change::tombstone;
use super::step::Admission;
use super::{Change, Found, Outcome, Step, Vote};
use crate::keyspace::Conflict;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Holder, Note, ROUNDS_MAX, Record, RoundId, Term, Verdict};
use crate::redis::NoScripts;
use crate::time::{MonoTime, WallTime};
use crate::types::{Reply, RequestHorizon};
use crate::version::{Dot, Timestamp};

/// The state of the proposer's own replica when it makes a prepare or accept request.
#[derive(Clone, Copy, Debug)]
pub struct Proposer<'a> {
    /// The local record of the key, including every prepare and accept that this incarnation has sent.
    pub stored: &'a Record,
    /// Its clock.
    pub now: WallTime,
    /// An unused dot.
    pub dot: Dot,
    /// A purge has ended all terms (Paxos ballots) up to this timestamp, so the proposer needs a later one.
    pub floor: Timestamp,
    /// The timestamp of the local replica's purge frontier.
    pub purged: Timestamp,
}

/// The result of one change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The change's outcome.
    pub outcome: Outcome,
    /// The cell after the change.
    pub cell: Cell,
    /// The round that applied it.
    pub round: RoundId,
    /// The replies of its Redis operations.
    pub replies: Vec<Reply>,
}

/// What a proposal has found out about transactions.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Ending {
    /// The indices of the changes that have met a lock or given way, in ascending order. They had no effect, and their decisions mean nothing.
    pub blocked: Vec<usize>,
    /// Whether another node's round had left the key locked.
    pub is_contended: bool,
    note: Option<Note>,
}

/// How far the proposal of a transaction's driver is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Locking,
    Deciding,
}

impl Ending {
    /// The lock that the key was left with.
    pub fn holder(&self) -> Option<Holder> {
        self.note.as_ref()?.holder()
    }

    /// What a hidden key was left with, by a proposal for `attempt`.
    pub fn found(&self, attempt: Term) -> Found {
        Found::of(self.note.as_ref(), attempt)
    }

    /// The record that answers a change or a step with this `decision`. A lock in the same round was taken after a get.
    pub fn record(&self, decision: Decision) -> Record {
        let hidden = self.note.clone().filter(|note| note.lock().is_none());
        Record::proposing(decision.round, decision.cell, []).with_note(hidden)
    }
}

/// What the driver does after counting the votes on a prepare or accept request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Send the next prepare or accept request.
    Offer,
    /// Send the next request after a pause: too few replicas have voted.
    Retry,
    /// Send the next request after a round trip, in which another proposer can finish.
    Yield,
    /// Stop.
    GiveUp,
    /// Answer each change.
    Decided(Vec<Decision>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Idle,
    Preparing(Term),
    Prepared(Term),
    /// An accept request is in flight, and its value includes the effects of the attempt with this index.
    Accepting(usize),
    Accepted(usize),
    Contended,
    Abandoned,
}

/// The result of applying all of the proposal's changes once. A retry may apply them again as a new attempt.
#[derive(Debug)]
struct Attempt {
    /// The attempt's round; `None` if the attempt changed nothing.
    round: Option<RoundId>,
    decisions: Vec<Decision>,
    ending: Ending,
}

/// The changes of one key that are decided together.
#[derive(Debug)]
pub struct Proposal {
    changes: Batch,
    wanted: Option<Box<Computation>>,
    computed: Option<Box<Run>>,
    attempts: SmallVec<Attempt, 1>,
    /// The join of the records that came with votes.
    learned: Record,
    /// A replica has refused Paxos ballots up to this timestamp, so the next ballot must be later.
    refused: Timestamp,
    /// The timestamp of the latest competing Paxos ballot for which this proposer has paused. It does not pause for it again.
    yielded_to: Timestamp,
    /// Writes get versions above this one.
    version_floor: Timestamp,
    /// Tells which request IDs may still be claimed.
    horizon: RequestHorizon,
    stage: Stage,
    /// The only term that it may use.
    fixed: Option<(Term, Phase)>,
    ending: Ending,
    /// Whether its changes can be forwarded to another proposer.
    is_movable: bool,
}

impl Proposal {
    /// A proposal of `changes`, each with its value, in this order.
    pub fn new(changes: Vec<(Change, Bytes)>) -> Self {
        Self::of(changes.into_iter().map(|(change, value)| Work::Change(change, value)).collect())
    }

    /// A proposal of changes and steps, in this order.
    pub fn of(work: Vec<Work>) -> Self {
        let (changes, never) = (Batch::new(work.into_iter()), Timestamp::default());
        let resolved =
            changes.resolved_attempt().filter(|_| !seeded_bug(Mutant::ResolverBelowAttempt));
        Self {
            changes,
            wanted: None,
            computed: None,
            attempts: SmallVec::new(),
            learned: Record::empty(Conflict::Lww),
            refused: resolved.map_or(never, |attempt| attempt.time),
            yielded_to: never,
            version_floor: never,
            horizon: RequestHorizon::default(),
            stage: Stage::Idle,
            fixed: None,
            ending: Ending::default(),
            is_movable: false,
        }
    }

    /// The proposal of a transaction's attempt for its decision key. After the prepare phase, [`advance`](Self::advance) returns no
    /// decisions, and the proposal waits for [`decide`](Self::decide).
    pub fn for_attempt(attempt: Term) -> Self {
        let unfixed = Self::of(vec![Work::Step(Arc::new(Step::Resolve(attempt)))]);
        Self { fixed: Some((attempt, Phase::Locking)), refused: Timestamp::default(), ..unfixed }
    }

    /// The proposal of a group for its new decision key, which begins with [`decide`](Self::decide). It needs no prepare phase, because
    /// all other proposers of that key use later terms.
    pub fn for_group(attempt: Term) -> Self {
        let (learned, stage) = (Record::promising(attempt), Stage::Prepared(attempt));
        Self { learned, stage, ..Self::for_attempt(attempt) }
    }

    /// Continues an attempt with its accept phase. It stores `verdict` unless an earlier attempt has stored one.
    pub fn decide(&mut self, verdict: Option<Arc<Verdict>>) {
        let (attempt, phase) = self.fixed.expect("it is the proposal of an attempt");
        if phase == Phase::Deciding {
            // It has staged a decision. Its term still needs no prepare phase.
            *self = Self { refused: self.refused, ..Self::for_group(attempt) };
        }
        self.fixed =
            (!seeded_bug(Mutant::DecideUnderNewTerm)).then_some((attempt, Phase::Deciding));
        if seeded_bug(Mutant::DecideForgetsVotes) {
            self.learned = Record::promising(attempt);
        }
        if let Some(verdict) = verdict {
            self.changes = Batch::new([Work::Step(Arc::new(Step::Decide(verdict)))].into_iter());
        }
    }

    /// Begins an accept phase of a group that stores a `staged` decision, or else removes it.
    pub fn stage(&mut self, attempt: Term, staged: Option<Arc<Verdict>>) {
        let step = staged.map_or(Step::Discard(attempt), Step::Decide);
        let (fixed, changes) = (
            Some((attempt, Phase::Deciding)),
            Batch::new([Work::Step(Arc::new(step))].into_iter()),
        );
        *self = Self { fixed, changes, refused: self.refused, ..Self::for_group(attempt) };
    }

    /// Whether the prepare phase has found the decision or the claim of an earlier sending.
    pub fn has_found_earlier(&self) -> bool {
        self.learned.note().is_some()
    }

    /// The time that the term of a further attempt must exceed.
    pub fn refused_until(&self) -> Timestamp {
        self.refused
    }

    /// Takes what the proposal has found out, once it has been decided or has given up.
    pub fn take_ending(&mut self) -> Ending {
        std::mem::take(&mut self.ending)
    }

    /// Gives writes versions above `floor`. A cell with a lower version gets `floor` itself, as if it had been written again.
    #[must_use]
    pub fn above(self, floor: Timestamp) -> Self {
        Self { version_floor: floor, ..self }
    }

    /// Allows [`give_way`](Self::give_way), because all changes can be forwarded.
    pub fn allow_moving(&mut self) {
        self.is_movable = true;
    }

    /// Stops in favour of another proposer, if no change can have taken effect. All changes then end as blocked, without a lock.
    /// Returns whether it has stopped.
    pub fn give_way(&mut self) -> bool {
        let stops = self.is_movable && !self.has_offered_change();
        if stops {
            let blocked = (0..self.changes.len()).collect();
            self.ending = Ending { blocked, is_contended: true, note: None };
            self.stage = Stage::Abandoned;
        }
        stops
    }

    /// Judges the request IDs of its claims by the `horizon` of the local replica.
    #[must_use]
    pub fn within(self, horizon: RequestHorizon) -> Self {
        Self { horizon, ..self }
    }

    /// Whether the proposal adds no data, so that it is accepted on a full disk.
    pub fn needs_no_space(&self) -> bool {
        self.changes.needs_no_space()
    }

    /// The time by which the next offer (a prepare or accept request) must be expected to complete, or else be refused. Before
    /// the prepare phase, half of the time is kept for the accept phase.
    ///
    /// Returns `None` if no estimate may refuse the offer: a wrong refusal would cost a lease, or leave an outcome unknown.
    /// Renewals are recognized by their content, because forwarded changes carry no priority.
    pub fn offer_deadline(&self, now: MonoTime, deadline: MonoTime) -> Option<MonoTime> {
        match self.stage {
            _ if self.has_offered_change()
                || self.changes.renews_lease()
                || self.changes.ends_transaction() =>
            {
                None
            }
            Stage::Prepared(_) => Some(deadline),
            _ => Some(now.after(deadline.since(now) / 2)),
        }
    }

    /// Builds the next prepare or accept request: a record to merge locally and to send to all replicas. Returns `None` if there
    /// is nothing to send now, and the driver should continue with [`advance`](Self::advance).
    pub fn offer(&mut self, own: Proposer<'_>) -> Option<Record> {
        if self.stage == Stage::Abandoned {
            return None;
        }
        let mut known = Cow::Borrowed(own.stored);
        if self.learned.is_serial() {
            known.to_mut().join(&self.learned);
        }
        if self.must_wait(&known, own) {
            return None;
        }
        if let Some(term) = self.own_term(&known, own) {
            return self.accept(RoundId { term, counter: own.dot.counter }, &known, own);
        }
        if let Some((attempt, phase)) = self.fixed {
            return self.prepare_attempt(attempt, phase, known.into_owned(), own);
        }
        let incarnation = own.dot.incarnation;
        if let Some(rival) = known
            .promise()
            .filter(|term| term.incarnation != incarnation && term.time > self.yielded_to)
        {
            (self.yielded_to, self.stage) = (rival.time, Stage::Contended);
            return None;
        }
        let seen = known
            .top_term()
            .map(|term| term.time)
            .unwrap_or_default()
            .max(own.floor)
            .max(self.refused);
        let term = Term {
            time: Timestamp(own.now.as_micros().max(seen.0.saturating_add(1))),
            incarnation,
        };
        self.stage = Stage::Preparing(term);
        Some(Record::promising(term))
    }

    /// Takes the computation, if any, that the driver must run before a value can be proposed.
    pub fn take_computation(&mut self) -> Option<Computation> {
        self.wanted.take().map(|computation| *computation)
    }

    /// Takes the result of a computation. It is proposed next if the key has not changed.
    pub fn on_computed(&mut self, run: Run) {
        assert_eq!(run.results.len(), self.changes.len(), "it is a run of these changes");
        self.computed = Some(Box::new(run));
    }

    /// Takes a vote on the latest prepare or accept request, and the replica's record if one came with it.
    pub fn on_vote(&mut self, vote: Vote, record: Option<&Record>) {
        if let Some(record) = record.filter(|record| record.is_serial()) {
            self.learned.join(record);
        }
        if let Vote::Outvoted(time) | Vote::Ended(time) = vote {
            self.refused = self.refused.max(time);
        }
        if let (Vote::Outvoted(time), Stage::Preparing(_) | Stage::Accepting(_)) =
            (vote, self.stage)
        {
            (self.yielded_to, self.stage) = (time, Stage::Contended);
        }
    }

    /// A majority has voted for the latest prepare or accept request.
    pub fn on_majority(&mut self) {
        self.stage = match self.stage {
            Stage::Preparing(term) => Stage::Prepared(term),
            Stage::Accepting(attempt) => Stage::Accepted(attempt),
            other => other,
        };
    }

    /// The next step after the latest prepare or accept request.
    pub fn advance(&mut self) -> Next {
        match self.stage {
            Stage::Prepared(_) if matches!(self.fixed, Some((_, Phase::Locking))) => {
                Next::Decided(Vec::new())
            }
            Stage::Prepared(_) => Next::Offer,
            Stage::Idle | Stage::Preparing(_) | Stage::Accepting(_) => Next::Retry,
            Stage::Contended => Next::Yield,
            Stage::Abandoned => Next::GiveUp,
            Stage::Accepted(attempt) => {
                self.stage = Stage::Abandoned;
                let Attempt { decisions, ending, .. } = self.attempts.swap_remove(attempt);
                self.ending = ending;
                assert_eq!(decisions.len(), self.changes.len(), "each change is answered");
                Next::Decided(decisions)
            }
        }
    }

    /// Stops proposing. Returns whether a change may have taken effect, or still may.
    pub fn abandon(&mut self) -> bool {
        self.stage = Stage::Abandoned;
        self.has_offered_change()
    }

    /// Determines the outcome of an abandoned proposal from `read`, the result of a linearizable get.
    ///
    /// Returns [`Next::Retry`] if a later read may tell. After [`Next::GiveUp`], [`abandon`](Self::abandon) says whether the
    /// outcome is still unknown.
    pub fn resolve(&mut self, read: &Record) -> Next {
        assert_eq!(self.stage, Stage::Abandoned, "no further round is offered");
        // A value behind a promise may not be decided, and a proposer's answer to a get lists no rounds.
        if read.promise().is_some() || read.rounds().is_empty() {
            return Next::Retry;
        }
        if let Some(found) = self.listed_attempt(read) {
            self.stage = Stage::Accepted(found);
            return self.advance();
        }
        // An unlisted round can still be accepted, until a value with a later term is decided.
        let last = self.attempts.iter().filter_map(|attempt| Some(attempt.round?.term)).max();
        if read.top_term() <= last && !seeded_bug(Mutant::UnlistedRoundIsLost) {
            return Next::Retry;
        }
        // The purge frontier of a former replica is out of date, so assume that the key may have been purged.
        if !self.may_be_forgotten(read, Timestamp(u64::MAX)) {
            self.attempts.clear();
        }
        Next::GiveUp
    }

    /// Gives up if this replica has a lock that all changes must wait for. A round would only take the term from the lock's proposer.
    fn must_wait(&mut self, known: &Record, own: Proposer<'_>) -> bool {
        let is_blocked = known.lock().is_some_and(|lock| own.stored.lock() == Some(lock))
            && !self.has_offered_change()
            && !self.changes.ends_transaction()
            && !seeded_bug(Mutant::WriteIgnoresLock)
            && !seeded_bug(Mutant::ExpiryDropsLock);
        if is_blocked {
            let (blocked, note) = ((0..self.changes.len()).collect(), known.note().cloned());
            self.ending = Ending { blocked, is_contended: is_locked_by_other(known, own), note };
            self.stage = Stage::Abandoned;
        }
        is_blocked
    }

    /// The prepare request of a transaction's attempt; `None` if another term has overtaken it.
    fn prepare_attempt(
        &mut self,
        attempt: Term,
        phase: Phase,
        known: Record,
        own: Proposer<'_>,
    ) -> Option<Record> {
        let is_repeat = self.stage == Stage::Preparing(attempt);
        let rival = known.top_term().filter(|top| !is_repeat || *top != attempt);
        self.refused =
            self.refused.max(own.floor).max(rival.map(|top| top.time).unwrap_or_default());
        self.learned = known;
        let may_prepare = phase == Phase::Locking
            && attempt.time > self.refused
            && attempt.incarnation == own.dot.incarnation;
        self.stage = if may_prepare { Stage::Preparing(attempt) } else { Stage::Abandoned };
        may_prepare.then(|| Record::promising(attempt))
    }

    /// The index of the attempt whose round has taken effect in `known`.
    fn listed_attempt(&self, known: &Record) -> Option<usize> {
        let is_listed = |round: RoundId| known.rounds().contains(&round);
        self.attempts.iter().position(|attempt| attempt.round.is_some_and(is_listed))
    }

    fn has_offered_change(&self) -> bool {
        self.attempts.iter().any(|attempt| attempt.round.is_some())
    }

    /// The Paxos ballot under which this node may propose a value, if it holds one.
    fn own_term(&self, known: &Record, own: Proposer<'_>) -> Option<Term> {
        let top = known.top_term()?;
        let is_prepared = |term| term == top || seeded_bug(Mutant::MintUnderLostPromise);
        let is_own = |term: Term| {
            term.incarnation == own.dot.incarnation || seeded_bug(Mutant::TermOutlivesIncarnation)
        };
        let holds = match self.stage {
            Stage::Prepared(term) => is_prepared(term) && is_own(term),
            _ => known.promise().is_none() && is_own(top),
        };
        let has_ended = top.time <= own.floor && !seeded_bug(Mutant::TermSurvivesCut);
        let is_allowed = self.fixed.is_none_or(|fixed| fixed == (top, Phase::Deciding));
        (holds && !has_ended && is_allowed && top.time > self.refused).then_some(top)
    }

    fn accept(&mut self, round: RoundId, known: &Record, own: Proposer<'_>) -> Option<Record> {
        let probed_until = self.probed_until(known, own);
        // Any version above the purge frontier will do for a key without a record, so it gets the one that a guess expects.
        let missing = || {
            let guessed = self.changes.guessing_attempt().filter(|term| term.time > probed_until);
            tombstone(guessed.unwrap_or(round.term).time)
        };
        let mut cell = known.cells().next().map_or_else(missing, |(_, cell)| cell.clone());
        let (history, note) = (known.rounds().iter().copied(), known.note().cloned());
        if let Some(found) = self.listed_attempt(known).filter(|_| !seeded_bug(Mutant::RetryIsNew))
        {
            if self.changes.len() > ROUNDS_MAX && seeded_bug(Mutant::LongRoundRunsAgain) {
                cell = self.changes.run((cell, None), own.now, &NoScripts).cell;
            }
            self.stage = if seeded_bug(Mutant::ResendAlwaysCounts) {
                Stage::Accepted(found)
            } else {
                Stage::Accepting(found)
            };
            return Some(Record::proposing(round, cell, history).with_note(note));
        }
        if self.may_be_forgotten(known, own.purged) && !seeded_bug(Mutant::ShortListMeansNo) {
            self.stage = Stage::Abandoned;
            return None;
        }
        cell.timestamp = cell.timestamp.max(self.version_floor);
        let Run { base, mut cell, note, blocked, has_changed, results, .. } =
            self.run_changes((cell, note), round.term, probed_until, own)?;
        if !has_changed && seeded_bug(Mutant::ExpiryUndecided) {
            cell = base.0;
        }
        let (listed, index) = (has_changed.then_some(round), self.attempts.len());
        // `collect` would allocate room for at least four decisions, and most rounds have one.
        let mut decisions: Vec<Decision> = Vec::with_capacity(results.len());
        for (outcome, cell, replies) in results {
            decisions.push(Decision { outcome, cell, round, replies });
        }
        let ending =
            Ending { blocked, is_contended: is_locked_by_other(known, own), note: note.clone() };
        self.attempts.push(Attempt { round: listed, decisions, ending });
        let is_resolver = self.fixed.is_none() && self.changes.resolved_attempt().is_some();
        let is_early = listed.is_none() && seeded_bug(Mutant::FailedConditionAnswersEarly)
            || is_resolver && seeded_bug(Mutant::ResolverOnlyPrepares);
        self.stage = if is_early { Stage::Accepted(index) } else { Stage::Accepting(index) };
        let others = history.filter(|earlier| {
            listed.is_none() || earlier.term.incarnation != round.term.incarnation
        });
        Some(Record::proposing(round, cell, listed.into_iter().chain(others)).with_note(note))
    }

    /// The time up to which attempts may have been probed: in the `known` record, in one that was purged, or in this round.
    fn probed_until(&self, known: &Record, own: Proposer<'_>) -> Timestamp {
        if self.changes.resolved_attempt().is_some() && !seeded_bug(Mutant::ProbingRoundConfirms) {
            return Timestamp(u64::MAX);
        }
        let accepted = known.accepted().map(|round| round.term.time).unwrap_or_default();
        if seeded_bug(Mutant::PurgeUndoesProbe) {
            accepted
        } else {
            accepted.max(own.floor).max(own.purged)
        }
    }

    /// Whether an earlier attempt may have taken effect although the recent rounds in `known` do not include it. That is possible
    /// if the list is full, or if the key may have been purged since.
    fn may_be_forgotten(&self, known: &Record, purged: Timestamp) -> bool {
        let Some(first) = self.attempts.iter().find_map(|attempt| attempt.round) else {
            return false;
        };
        let reaches_back = known.rounds().last().is_some_and(|oldest| *oldest < first);
        !reaches_back && (known.rounds().len() == ROUNDS_MAX || first.term.time <= purged)
    }

    /// Applies the changes to `base`. Returns `None` if that is too slow to do inline, so the driver must compute it first.
    fn run_changes(
        &mut self,
        base: State,
        term: Term,
        probed_until: Timestamp,
        own: Proposer<'_>,
    ) -> Option<Run> {
        // Run the changes at a time after the purge frontier, because other replicas may have purged values that expired by then.
        let earliest = WallTime::from_micros(own.purged.0.saturating_add(1));
        let now = own.now.max(earliest);
        if !self.changes.is_heavy(&base.0) {
            let horizon = self.horizon.raised_to(own.purged);
            let admits = |id| horizon.admits_attempt(id, term.time, own.now);
            let admission = Admission { admits: &admits, probed_until };
            return Some(self.changes.run_claiming(base, now, &NoScripts, admission));
        }
        let is_valid = |run: &Run| {
            (run.base == base && run.now >= earliest) || seeded_bug(Mutant::StaleComputationOffered)
        };
        let computed = self.computed.take().map(|run| *run).filter(is_valid);
        self.wanted = computed
            .is_none()
            .then(|| Box::new(Computation { batch: self.changes.clone(), base, now }));
        computed
    }
}

/// Whether `known` has a lock, and its last round was another node's.
fn is_locked_by_other(known: &Record, own: Proposer<'_>) -> bool {
    known.lock().is_some()
        && known.accepted().is_some_and(|round| round.term.incarnation != own.dot.incarnation)
}
