//! Coordinates one client get: ask as many replicas as the level needs, join, repair what is stale, answer.
//!
//! Driven by `crates/node/src/request/coordinator`, in the node and in the simulator alike; performs no I/O.
//!
//! 1. Query the nearest replicas that satisfy the level. If the coordinator is one of them, it reads locally first and sends its
//!    version with the other reads. Replicas with an equal or older version reply without a value.
//! 2. Join every reply. If a replica fails, or the queue to it is full, read the next nearest one that helps the level; if
//!    there is none, `full.rs` chooses the error. Replicas that are overdue are backed up by further reads, again and again, until
//!    the level is met or the deadline passes (`speculate.rs`).
//! 3. Once enough replicas have answered, reply. At ONE and LOCAL_ONE, read repair follows the reply. At every other level, first
//!    write the joined record back to the stale replicas until a quorum holds it, so that a later quorum get never returns older
//!    data (promise P3). A local level never reads or repairs another datacenter, except for the reads of step 4.
//! 4. With a session, the result must cover the session's context (promise P4), even at ONE. If it does not, read the remaining
//!    local replicas, and then all others, at any level. If it still does not, fail with `Behind` rather than return stale data.
//! 5. A touch is a get that gives the values a later expiry before it answers (`extend.rs`).
//! 6. On replying, cancel the reads in flight. After a success, continue read repair until the deadline.
//!
//! Invariants
//! - `Finish` is emitted exactly once.
//! - At a level that requires write-back, enough replicas to satisfy the level hold the result.
//! - In the first third of its time, no more reads go out than the level needs, plus one for each failure, one for each replica that
//!   was overdue when speculation was granted, and those for a session. No replica is read after the answer.
//! - A get does not reach its deadline while a replica that would help its level has not been asked.
//! - The result of a get with a session covers the session's context.
//! - A finished machine is closed at its deadline at the latest.
//!
//! Units: instants are [`MonoTime`].
//! Source: DeCandia et al., "Dynamo", SOSP 2007, §4.5; Cassandra's blocking read repair; version-conditional reads in
//! place of digests are Atoll's.

pub mod batch;
mod count;
mod full;
mod extend;
mod interface;
mod session;
mod speculate;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};
use crate::put::{Liveness, Replica, down};
use crate::quorum::Tally;
use crate::record::Record;
use crate::time::{MonoTime, WallTime};

use speculate::Hedge;

pub use speculate::nearness_to_overdue;

pub use interface::{
    Extension, GetEffect, GetError, GetInput, GetOutcome, GetPlan, ReadReason, enough, first_asked,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplicaState {
    /// Not asked.
    Idle,
    /// A read is in flight. `known` is the digest of the version sent with it.
    Reading { known: Option<u128> },
    /// The replica holds the record with this digest.
    Holds { digest: u128 },
    /// Read repair is sending the replica the record with the digest `target`.
    Repairing { target: u128 },
    /// Down, failed, cancelled, or not repairable.
    Failed,
    /// Not asked or not repaired, because the queue to it was full.
    Full,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The client still waits.
    Pending,
    /// The client has its answer; stale replicas are still repaired.
    Answered,
    /// An error was returned to the client. This state is final.
    GaveUp,
}

impl ReplicaState {
    fn has_answered(&self) -> bool {
        matches!(self, Self::Holds { .. } | Self::Repairing { .. })
    }

    fn is_in_flight(&self) -> bool {
        matches!(self, Self::Reading { .. } | Self::Repairing { .. })
    }
}

/// The state of one get.
#[derive(Debug)]
pub struct GetMachine {
    plan: GetPlan,
    states: Vec<ReplicaState>,
    joined: Record,
    digest: u128,
    hedge: Hedge,
    /// From this time on, the get reads every replica that could help meet its consistency level.
    read_all_at: MonoTime,
    /// Whether all replicas have a queue of reads.
    is_congested: bool,
    /// Replicas that were found stale, each once however often it was repaired.
    stale: BTreeSet<NodeIndex>,
    /// Replicas that are read because others are overdue.
    speculative: BTreeSet<NodeIndex>,
    /// When to stop searching for the session's version and fail with `Behind`.
    seek_until: MonoTime,
    /// The earliest original expiry among the values whose TTL this get has extended.
    extended_before: Option<WallTime>,
    /// The joined record before the TTL extension.
    unextended: Option<Box<Record>>,
    stage: Stage,
}

impl GetMachine {
    /// Admits a get if the live replicas can satisfy its level.
    ///
    /// # Errors
    /// [`GetError::Unavailable`] otherwise.
    pub fn admit(plan: GetPlan) -> Result<Self, GetError> {
        debug_assert!(plan.is_consistent(), "the spec counts these replicas");
        assert!(plan.empty.is_empty(), "`empty` is the record of a key that was never written");
        let mut alive = Tally::new(&plan.spec);
        down(&plan.replicas).for_each(|(_, replica)| alive.fail(replica));
        if let Some(shortfall) = plan.spec.impossibility(&alive) {
            return Err(GetError::Unavailable(shortfall));
        }
        let initial = |replica: &Replica| match replica.liveness {
            Liveness::Alive => ReplicaState::Idle,
            Liveness::Down => ReplicaState::Failed,
        };
        let states = plan.replicas.iter().map(initial).collect();
        let (joined, digest) = (plan.empty.clone(), plan.empty.digest());
        Ok(Self {
            plan,
            states,
            joined,
            digest,
            hedge: Hedge::default(),
            read_all_at: MonoTime::ZERO,
            is_congested: false,
            stale: BTreeSet::new(),
            speculative: BTreeSet::new(),
            seek_until: MonoTime::ZERO,
            extended_before: None,
            unextended: None,
            stage: Stage::Pending,
        })
    }

    /// Handles one input, and appends the resulting effects to `out`.
    pub fn handle(&mut self, now: MonoTime, input: GetInput, out: &mut Vec<GetEffect>) {
        match input {
            GetInput::Start => self.on_start(now, out),
            GetInput::Record { from, record } => self.on_record(from, &record),
            GetInput::Same { from } => self.on_covered(from, None),
            GetInput::Older { from, digest } => self.on_covered(from, Some(digest)),
            GetInput::Repaired { from } => self.on_repaired(from),
            GetInput::Failed { from } => self.on_failed(from),
            GetInput::Full { from } => self.on_full(from),
            GetInput::Replaced { from } => self.on_replaced(from),
            GetInput::Granted if self.stage == Stage::Pending => self.speculate(now, out),
            GetInput::Granted | GetInput::Tick => {}
        }
        match self.stage {
            Stage::Pending => {
                self.hedge_if_due(now, out);
                self.advance(now, out);
            }
            Stage::Answered if now < self.plan.deadline => self.repair_stale(out),
            Stage::Answered | Stage::GaveUp => self.abandon_unfinished(),
        }
        debug_assert_eq!(self.digest, self.joined.digest());
    }

    /// The join of all replies so far. It is the result once `Finish` is emitted.
    pub fn joined(&self) -> &Record {
        &self.joined
    }

    /// True once the client has its reply and no read or repair is pending.
    pub fn is_closed(&self) -> bool {
        match self.stage {
            Stage::Pending => false,
            Stage::Answered => !self.states.iter().any(|state| state.is_in_flight()),
            Stage::GaveUp => true,
        }
    }

    fn on_start(&mut self, now: MonoTime, out: &mut Vec<GetEffect>) {
        self.begin_hedging(now, out);
        out.push(GetEffect::WakeAt(self.plan.deadline));
        if self.plan.at_least.is_some() {
            self.seek_until = now.after(self.plan.deadline.since(now) * 3 / 4);
            out.push(GetEffect::WakeAt(self.seek_until));
        }
    }

    fn on_record(&mut self, from: NodeIndex, record: &Record) {
        let Some(index) = self.position(from) else {
            return;
        };
        if !matches!(self.states.get(index), Some(ReplicaState::Reading { .. })) {
            return;
        }
        // Count the replica as failed if it disagrees on the keyspace's conflict mode, because its record cannot be merged.
        if record.conflict() != self.joined.conflict() {
            self.set_state(from, ReplicaState::Failed);
            return;
        }
        let digest = record.digest();
        self.set_state(from, ReplicaState::Holds { digest });
        let is_first = self.joined.is_empty();
        self.joined.join(record);
        self.digest = if is_first { digest } else { self.joined.digest() };
        debug_assert!(self.has_answer(), "a record is an answer");
    }

    /// Handles a reply without a value: `from` has the version sent with the read, or an older one with the digest `older`.
    fn on_covered(&mut self, from: NodeIndex, older: Option<u128>) {
        let Some(index) = self.position(from) else {
            return;
        };
        if let Some(ReplicaState::Reading { known: Some(known) }) = self.states.get(index).copied()
        {
            let older = older.filter(|_| !seeded_bug(Mutant::OlderCountsAsSame));
            self.set_state(from, ReplicaState::Holds { digest: older.unwrap_or(known) });
        }
    }

    fn on_repaired(&mut self, from: NodeIndex) {
        let Some(index) = self.position(from) else {
            return;
        };
        if let Some(ReplicaState::Repairing { target }) = self.states.get(index).copied() {
            self.set_state(from, ReplicaState::Holds { digest: target });
        }
    }

    fn on_failed(&mut self, from: NodeIndex) {
        let Some(index) = self.position(from) else {
            return;
        };
        let reads = matches!(self.states.get(index), Some(ReplicaState::Reading { .. }));
        if reads && seeded_bug(Mutant::ReadFailureIsNotFound) {
            return self.on_record(from, &self.plan.empty.clone());
        }
        // A reply still counts if the replica fails afterwards.
        if !matches!(self.states.get(index), Some(ReplicaState::Holds { .. })) {
            self.set_state(from, ReplicaState::Failed);
        }
    }

    /// The data directory of `from` was replaced. Its reply stays in the joined record, but no longer counts toward the level.
    fn on_replaced(&mut self, from: NodeIndex) {
        let state = self.position(from).and_then(|index| self.states.get(index));
        if state.is_some_and(ReplicaState::has_answered)
            && !seeded_bug(Mutant::ReplacedAnswerCounts)
        {
            self.set_state(from, ReplicaState::Failed);
        }
    }

    /// Finishes the get if the level is met, and otherwise issues the repairs and reads that it needs.
    fn advance(&mut self, now: MonoTime, out: &mut Vec<GetEffect>) {
        let answered = self.tally(ReplicaState::has_answered);
        let has_answers = self.plan.spec.shortfall(&answered).is_none();
        if has_answers {
            self.extend();
            self.repair_stale(out);
        }
        if has_answers && self.is_behind() {
            return self.seek(now, answered.acked_total(), out);
        }
        let counted = self.counted_replicas();
        match self.plan.spec.shortfall(&counted) {
            None => self.finish(Ok(self.outcome(&answered)), out),
            Some(short) if now >= self.plan.deadline => {
                self.finish(Err(GetError::Deadline(short)), out);
            }
            Some(_) => {
                self.read_all_if_late(now, &counted, out);
                self.ask_more(out);
            }
        }
    }

    fn repair_stale(&mut self, out: &mut Vec<GetEffect>) {
        let target = self.digest;
        let spec = &self.plan.spec;
        for (replica, state) in self.plan.replicas.iter().zip(&mut self.states) {
            // A local level may have read remote replicas for a session. Leave their repair to anti-entropy.
            let is_near = !spec.level().is_local() || replica.dc == spec.local();
            let is_stale = matches!(state, ReplicaState::Holds { digest } if *digest != target);
            if is_near && is_stale {
                *state = ReplicaState::Repairing { target };
                self.stale.insert(replica.node);
                out.push(GetEffect::Repair { to: replica.node });
            }
        }
    }

    /// Queries more replicas until the received and pending replies could satisfy the level.
    fn ask_more(&mut self, out: &mut Vec<GetEffect>) {
        loop {
            let optimistic = self.tally(|state| state.has_answered() || state.is_in_flight());
            let Some(short) = self.plan.spec.shortfall(&optimistic) else {
                return;
            };
            // Wait for the local read unless it is overdue: its digest lets the other replicas omit their values.
            let coordinator_reads = self.position(self.plan.coordinator).is_some_and(|index| {
                matches!(self.states.get(index), Some(ReplicaState::Reading { .. }))
            });
            if coordinator_reads && !self.hedge.has_fired {
                return;
            }
            let Some(next) = self.next_to_ask(&optimistic) else {
                return self.finish(Err(self.exhausted_error(short)), out);
            };
            self.read(next, ReadReason::Needed, out);
        }
    }

    /// The index of the nearest idle replica that helps meet the level. The old and the new owner in a partition move count only
    /// together, so if one of them was queried, the other is preferred.
    fn next_to_ask(&self, optimistic: &Tally) -> Option<usize> {
        let is_asked = |node| {
            let state = self.position(node).and_then(|index| self.states.get(index));
            state.is_some_and(|state| state.has_answered() || state.is_in_flight())
        };
        let slots = self.plan.replicas.iter().zip(&self.states).enumerate();
        let helpful = slots.filter(|(_, (replica, state))| {
            **state == ReplicaState::Idle && self.plan.spec.wants(optimistic, *replica)
        });
        let next = helpful.min_by_key(|(_, (replica, _))| !replica.partner.is_some_and(is_asked));
        next.map(|(index, _)| index)
    }

    /// Asks the idle replica at `index`.
    fn read(&mut self, index: usize, reason: ReadReason, out: &mut Vec<GetEffect>) {
        let known = (!self.joined.is_empty() || self.has_answer()).then_some(self.digest);
        let slots = (self.plan.replicas.get(index), self.states.get_mut(index));
        let (Some(replica), Some(state)) = slots else { return };
        let spec = &self.plan.spec;
        let is_near = !spec.level().is_local() || replica.dc == spec.local();
        let is_allowed = is_near || reason == ReadReason::Session;
        assert!(is_allowed, "a local level asks its own datacenter only");
        *state = ReplicaState::Reading { known };
        if matches!(reason, ReadReason::Speculative | ReadReason::Late) {
            self.speculative.insert(replica.node);
        }
        out.push(GetEffect::Read { to: replica.node, known, reason });
    }

    fn has_answer(&self) -> bool {
        self.states.iter().any(|state| matches!(state, ReplicaState::Holds { .. }))
    }

    fn finish(&mut self, answer: Result<GetOutcome, GetError>, out: &mut Vec<GetEffect>) {
        assert_eq!(self.stage, Stage::Pending, "a get answers once");
        debug_assert!(answer.is_err() || self.is_level_met(), "the answer stands on its level");
        debug_assert!(answer.is_err() || !self.is_behind(), "the session goes forward");
        self.stage = if answer.is_ok() { Stage::Answered } else { Stage::GaveUp };
        out.push(GetEffect::Finish(answer));
        for (replica, state) in self.plan.replicas.iter().zip(&mut self.states) {
            if matches!(state, ReplicaState::Reading { .. }) {
                *state = ReplicaState::Failed;
                out.push(GetEffect::Cancel { to: replica.node });
            }
        }
        self.spread_extension(out);
    }

    fn outcome(&self, answered: &Tally) -> GetOutcome {
        let stale = u16::try_from(self.stale.len()).unwrap_or(u16::MAX);
        GetOutcome { answered: answered.acked_total(), stale, won: self.won() }
    }

    /// Marks all reads and repairs in flight as failed, so that an answered get stops waiting for them at its deadline.
    fn abandon_unfinished(&mut self) {
        for state in self.states.iter_mut().filter(|state| state.is_in_flight()) {
            *state = ReplicaState::Failed;
        }
    }

    fn set_state(&mut self, node: NodeIndex, state: ReplicaState) {
        if let Some(index) = self.position(node)
            && let Some(slot) = self.states.get_mut(index)
        {
            *slot = state;
        }
    }

    fn position(&self, node: NodeIndex) -> Option<usize> {
        self.plan.replicas.iter().position(|replica| replica.node == node)
    }
}
