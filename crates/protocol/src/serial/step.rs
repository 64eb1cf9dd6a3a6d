//! The steps of transactions (`transaction`): changes of the note beside a serial key's cell.
//!
//! Invariants
//! - A locked cell changes only through the finish of its lock. It does not even expire.
//! - A decision is stored once. Afterwards it only changes its state, and loses its keys. Only a prepared part can be removed.
//!   A staged decision can be removed, and replaced by its driver.
//! - After a probe, the key confirms no lock or claim of that attempt.
//! - The hidden key of a request ID has one claim or one decision.
//! - Every step but a lock can be repeated.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Outcome, Precondition, Version};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{
    Cell, CellBody, Claim, Holder, Lock, Note, PartState, Record, RoundId, Term, Verdict,
};
use crate::time::WallTime;
use crate::types::RequestId;
use crate::version::Timestamp;

/// One step of a transaction on one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Step {
    /// Before cluster version 8: takes a lock that names no driver, if the condition holds.
    Lock(Lock, Precondition, Needs),
    /// Removes the lock or claim if the key still has it, and then writes the cell.
    Finish(Lock, Option<Cell>),
    /// On a decision key: runs a round under a later term than this attempt, which has then won or never will.
    Resolve(Term),
    /// On a decision key: removes the keys from the decision of this attempt.
    Forget(Term),
    /// Takes the lock, and returns the value if it has at most this many bytes. It must never be sent twice, because a late copy
    /// would apply the write again.
    Hold(Holder, u32),
    /// On the hidden key of this request ID: stores a claim, unless it has a claim or a decision, or may have lost one to a purge.
    Claim(Holder, RequestId),
    /// On a decision key: commits the prepared part or the staged decision of this attempt.
    Commit(Term),
    /// On a decision key: removes the prepared part or the staged decision of this attempt, under a later term, so that it cannot
    /// arrive afterwards.
    Discard(Term),
    /// As `Hold`, for a staged decision. The lock is confirmed if the cell has this version and digest, and the key has had no round under a term
    /// after the attempt's.
    Guess(Holder, u32, (Timestamp, u64)),
    /// As `Claim`, for a staged decision. The claim is confirmed unless the key has had such a round.
    StagedClaim(Holder, RequestId),
    /// Runs a round under a term after the attempt's, and reports whether the key has its confirmed lock or claim.
    Probe(Lock),
    /// Removes the confirmation from the claim of an attempt whose outcome is final, so that a purge can take it.
    Keep(Lock),
    /// On a decision key: stores the decision, unless it has a claim or a final decision. Only a driver's own proposal runs it.
    #[serde(skip)]
    Decide(Arc<Verdict>),
}

/// What a transaction needs to know about a locked key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Needs {
    /// Its version and expiry, and whether it has a value.
    Version,
    /// Also the value.
    Value,
}

/// The result of a [`Step`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StepReply {
    /// The lock was taken.
    Locked(Locked),
    /// The lock was taken and confirmed, by this round and at this time.
    Confirmed(RoundId, WallTime),
    /// Whether the key has the confirmed lock or claim.
    Probed(bool),
    /// The finish has removed its lock, or the key no longer had it.
    Finished,
    /// The hidden key has this content after the step.
    Found(Found),
    /// The keyspace has been erased, so the step was not sent. A lock or a claim never has this result.
    Erased,
}

/// The cell under a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Locked {
    /// The cell. A value that was not returned is empty.
    pub(crate) cell: Cell,
    /// The size of the value.
    pub(crate) bytes: usize,
    /// The round that has taken the lock.
    pub(crate) round: RoundId,
    /// The time of that round.
    pub(crate) at: WallTime,
}

/// The content of a hidden key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Found {
    /// It was empty in a round whose term has this time.
    Nothing(Timestamp),
    /// A group has claimed the request ID.
    Claim(Claim),
    /// It has a decision.
    Verdict(Arc<Verdict>),
}

/// What the current round allows.
#[derive(Clone, Copy)]
pub(super) struct Admission<'a> {
    /// Whether a request ID may be claimed.
    pub(super) admits: &'a dyn Fn(RequestId) -> bool,
    /// Attempts up to this time may have been probed, so their locks are not confirmed.
    pub(super) probed_until: Timestamp,
}

impl Admission<'_> {
    /// It stores no claim, and confirms no lock.
    pub(super) const NONE: Self = Self { admits: &|_| false, probed_until: Timestamp(u64::MAX) };

    fn confirms(self, holder: Holder) -> bool {
        holder.lock.attempt.time > self.probed_until
    }
}

impl Found {
    /// The content of a record with `note`, which was accepted under `term`.
    pub(super) fn of(note: Option<&Note>, term: Term) -> Self {
        match note {
            Some(Note::Claim(claim)) => Self::Claim(**claim),
            Some(Note::Verdict(verdict)) => Self::Verdict(verdict.clone()),
            Some(Note::Lock(_) | Note::Confirmed(_)) | None => Self::Nothing(term.time),
        }
    }
}

impl Step {
    /// The attempt for which it takes a lock or a claim.
    pub fn holder(&self) -> Option<Holder> {
        match self {
            Self::Lock(lock, ..) => Some(Holder::new(*lock, None)),
            Self::Hold(holder, _)
            | Self::Guess(holder, ..)
            | Self::Claim(holder, _)
            | Self::StagedClaim(holder, _) => Some(*holder),
            _ => None,
        }
    }

    /// The lock or claim that it takes.
    pub fn taken_lock(&self) -> Option<Lock> {
        Some(self.holder()?.lock)
    }

    /// Whether it claims a request ID.
    pub fn is_claim(&self) -> bool {
        matches!(self, Self::Claim(..) | Self::StagedClaim(..))
    }

    /// Whether its [reply](Self::reply) needs the record.
    pub fn needs_record(&self) -> bool {
        !matches!(self, Self::Finish(..) | Self::Keep(_) | Self::Probe(_))
    }

    /// Interprets the `outcome` and the `record` that the proposer has answered with. Returns `None` if they are malformed.
    pub fn reply(&self, outcome: Outcome, record: Option<&Record>) -> Option<StepReply> {
        let cell = || Some(record?.cells().next()?.1.clone());
        let locked = |Version(time), bytes| {
            Some(StepReply::Locked(Locked {
                cell: cell()?,
                bytes,
                round: record?.accepted()?,
                at: WallTime::from_micros(time),
            }))
        };
        match (self, outcome) {
            (Self::Lock(..), Outcome::Applied(time)) => locked(time, cell()?.value_bytes()),
            (Self::Hold(..) | Self::Guess(..), Outcome::Sum(time, bytes)) => {
                locked(time, bytes.try_into().ok()?)
            }
            (Self::Guess(..), Outcome::Applied(Version(time))) => {
                Some(StepReply::Confirmed(record?.accepted()?, WallTime::from_micros(time)))
            }
            (Self::Lock(..) | Self::Hold(..) | Self::Guess(..), _) => None,
            (Self::Probe(_), outcome) => {
                Some(StepReply::Probed(matches!(outcome, Outcome::Applied(_))))
            }
            (Self::Finish(..) | Self::Keep(_), _) => Some(StepReply::Finished),
            _ => Some(StepReply::Found(Found::of(record?.note(), record?.accepted()?.term))),
        }
    }

    /// Applies the step. Returns its outcome and the cell for its reply, or `None` if it must wait for another lock.
    pub(super) fn apply(
        &self,
        cell: &mut Cell,
        note: &mut Option<Note>,
        now: WallTime,
        admission: Admission<'_>,
    ) -> Option<(Outcome, Cell)> {
        let (time, bytes) = (Version(now.as_micros()), cell.value_bytes());
        let (mut outcome, mut is_shown) = (Outcome::Applied(time), false);
        let owner = note.as_ref().and_then(Note::owner);
        match self {
            Self::Lock(..) | Self::Hold(..) | Self::Guess(..) if owner.is_some() => return None,
            Self::Lock(lock, condition, needs) if condition.holds(cell.serial_version()) => {
                *note = Some(Note::Lock(Arc::new(Holder::new(*lock, None))));
                is_shown = *needs == Needs::Value;
            }
            Self::Guess(holder, _, guess)
                if admission.confirms(*holder)
                    && (cell.identity() == *guess || seeded_bug(Mutant::GuessIgnoresCell)) =>
            {
                *note = Some(Note::Confirmed(Arc::new(*holder)));
            }
            Self::Hold(holder, bytes_max) | Self::Guess(holder, bytes_max, _) => {
                *note = Some(Note::Lock(Arc::new(*holder)));
                outcome = Outcome::Sum(time, bytes.try_into().unwrap_or(i64::MAX));
                is_shown = bytes <= *bytes_max as usize;
            }
            Self::Finish(lock, write) if owner.is_some_and(|owner| is_same(owner, *lock)) => {
                *note = None;
                if let Some(write) = write {
                    // A new version floor may have raised the version of the locked cell.
                    let next = Timestamp(cell.timestamp.0.saturating_add(1));
                    *cell = Cell { timestamp: write.timestamp.max(next), ..write.clone() };
                }
            }
            Self::Probe(lock) if owner == Some(*lock) && note.as_ref().is_some_and(is_evidence) => {
            }
            Self::Lock(..) | Self::Finish(..) | Self::Probe(_) => {
                outcome = Outcome::ConditionFailed(cell.serial_version())
            }
            _ => self.apply_hidden(note, admission),
        }
        Some((outcome, if is_shown { cell.clone() } else { cell.without_value() }))
    }

    /// Applies a step of a hidden key.
    fn apply_hidden(&self, note: &mut Option<Note>, admission: Admission<'_>) {
        let open = |note: &Note, attempt| {
            let part = |state| part_of(Some(note), attempt, state);
            part(PartState::Prepared).or_else(|| part(PartState::Staged)).cloned()
        };
        match self {
            Self::Claim(holder, id) | Self::StagedClaim(holder, id)
                if is_claimable(note.as_ref()) && (admission.admits)(*id) =>
            {
                let kept_until = holder.lock.proof_ends().max(id.deadline());
                let is_confirmed =
                    matches!(self, Self::StagedClaim(..)) && admission.confirms(*holder);
                *note = Some(Note::Claim(Arc::new(Claim {
                    holder: *holder,
                    kept_until,
                    is_confirmed,
                })));
            }
            Self::Keep(lock) => {
                if let Some(claim) =
                    note.as_ref().and_then(Note::claim).filter(|claim| claim.holder.lock == *lock)
                {
                    *note = Some(Note::Claim(Arc::new(Claim { is_confirmed: false, ..claim })));
                }
            }
            Self::Forget(attempt) => {
                if let Some(verdict) = part_of(note.as_ref(), *attempt, PartState::Committed) {
                    *note = Some(Note::Verdict(Arc::new(verdict.done())));
                }
            }
            Self::Commit(attempt) => {
                if let Some(part) = note.as_ref().and_then(|note| open(note, *attempt)) {
                    *note = Some(Note::Verdict(Arc::new(Verdict {
                        state: PartState::Committed,
                        ..part
                    })));
                }
            }
            Self::Discard(attempt) => {
                note.take_if(|note| {
                    open(note, *attempt).is_some() || seeded_bug(Mutant::DiscardRemovesCommitted)
                });
            }
            Self::Decide(verdict) => {
                note.take_if(|note| {
                    part_of(Some(note), verdict.attempt, PartState::Staged).is_some()
                        || note.claim().is_some() && seeded_bug(Mutant::LoneIgnoresClaim)
                });
                note.get_or_insert_with(|| Note::Verdict(verdict.clone()));
            }
            _ => {}
        }
    }

    /// Whether it may use the disk space that is reserved for deletes.
    pub(super) fn needs_no_space(&self) -> bool {
        match self {
            Self::Decide(verdict) => !verdict.has_keys(),
            step => step.holder().is_none(),
        }
    }
}

impl Lock {
    /// The decision of a group is kept at least until this time. Under an earlier term, an empty decision key proves an abort.
    pub(crate) fn proof_ends(self) -> WallTime {
        WallTime::from_micros(self.attempt.time.0).after(RequestId::LIFETIME)
    }
}

impl Cell {
    /// The size of its value.
    pub fn value_bytes(&self) -> usize {
        self.body.value().map_or(0, Bytes::len)
    }

    /// This cell with an empty value in place of its own, if it has one.
    #[must_use]
    pub fn without_value(&self) -> Self {
        let is_live = !self.body.is_deletion();
        let body = if is_live { CellBody::Value(Bytes::new()) } else { self.body.clone() };
        Self { body, ..*self }
    }
}

/// Whether an acceptor that holds `stored` may use the disk space that is reserved for deletes for `offer`. Returns `None` if no
/// transaction can be involved, so that the cell decides.
///
/// A transaction needs free space for its locks and claims, and for storing its cells. All later steps must succeed on a full disk.
pub fn may_use_reserve(offer: &Record, stored: &Record) -> Option<bool> {
    match (offer.verdict(), offer.claim()) {
        (Some(verdict), _) => {
            let is_first = offer.top_term().is_some_and(|term| term.time == verdict.attempt.time)
                && stored
                    .verdict()
                    .is_none_or(|own| own.state == PartState::Staged && own.cells != verdict.cells);
            Some(!(is_first && verdict.has_keys()))
        }
        (None, Some(claim)) => Some(stored.claim().is_some_and(|own| own.holder == claim.holder)),
        // A probe of a key without the lock only keeps its cell.
        (None, None) if offer.lock().is_none() && keeps_cell(offer, stored) => Some(true),
        (None, None) => stored.lock().map(|_| true),
    }
}

fn keeps_cell(offer: &Record, stored: &Record) -> bool {
    let [offered, own] = [offer, stored].map(|record| record.cells().next().map(|(_, cell)| cell));
    offered.is_some() && offered == own
}

/// The decision in `note`, if it is that of `attempt` and has this `state`.
fn part_of(note: Option<&Note>, attempt: Term, state: PartState) -> Option<&Verdict> {
    let verdict = note?.verdict()?;
    (verdict.attempt == attempt && verdict.state == state).then_some(verdict)
}

fn is_evidence(note: &Note) -> bool {
    note.is_confirmed() || seeded_bug(Mutant::ProbeCountsAnyLock)
}

fn is_claimable(note: Option<&Note>) -> bool {
    match note {
        None => true,
        Some(Note::Verdict(_)) => seeded_bug(Mutant::ClaimOverwritesDecision),
        Some(_) => seeded_bug(Mutant::ClaimOverwritesClaim),
    }
}

fn is_same(held: Lock, lock: Lock) -> bool {
    (held.id == lock.id || seeded_bug(Mutant::FinishIgnoresId))
        && (held.attempt == lock.attempt || seeded_bug(Mutant::FinishIgnoresAttempt))
}
