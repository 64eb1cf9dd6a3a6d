//! The steps of transactions (`transaction`): changes of the note beside a serial key's cell.
//!
//! Invariants
//! - A locked cell changes only through the finish of its lock. It does not even expire.
//! - A decision is stored once. Afterwards only its cells can be removed.
//! - Every step but a lock can be repeated.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Outcome, Precondition, Version};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, CellBody, Lock, Note, Record, Term, Verdict};
use crate::time::WallTime;
use crate::version::Timestamp;

/// One step of a transaction on one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Step {
    /// Takes the lock, if the condition holds. It must never be sent twice, because a late copy would apply the write again.
    Lock(Lock, Precondition, Needs),
    /// Removes the lock if the key still has it, and then writes the cell.
    Finish(Lock, Option<Cell>),
    /// On a decision key: runs a round under a later term than this attempt, which has then won or never will.
    Resolve(Term),
    /// On a decision key: removes the cells from the decision of this attempt.
    Forget(Term),
    /// On a decision key: stores the decision, unless there is one. Only a driver's own proposal runs it.
    #[serde(skip)]
    Decide(Arc<Verdict>),
}

/// What a transaction needs to know about a locked key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The lock was taken on this cell, in a round at this time.
    Locked(Cell, WallTime),
    /// No lock was taken, because the condition does not hold. The key has this version, or no value.
    ConditionFailed(Option<Version>),
    /// The finish has removed its lock.
    Released,
    /// The key no longer had the lock.
    Gone,
    /// The decision key has this decision, or none.
    Resolved(Option<Arc<Verdict>>),
}

impl Step {
    /// The lock that it takes.
    pub fn taken_lock(&self) -> Option<Lock> {
        if let Self::Lock(lock, ..) = self { Some(*lock) } else { None }
    }

    /// Interprets the `outcome` and the `record` that the proposer has answered with. Returns `None` if they are malformed.
    pub fn reply(&self, outcome: Outcome, record: Option<&Record>) -> Option<StepReply> {
        Some(match (self, outcome) {
            (Self::Lock(..), Outcome::Applied(Version(time))) => {
                StepReply::Locked(record?.cells().next()?.1.clone(), WallTime::from_micros(time))
            }
            (Self::Lock(..), Outcome::ConditionFailed(version)) => {
                StepReply::ConditionFailed(version)
            }
            (Self::Finish(..), Outcome::Applied(_)) => StepReply::Released,
            (Self::Finish(..), Outcome::ConditionFailed(_)) => StepReply::Gone,
            (Self::Lock(..) | Self::Finish(..), _) => return None,
            _ => StepReply::Resolved(record?.verdict().cloned()),
        })
    }

    /// Applies the step. Returns its outcome and the cell for its reply, or `None` if it must wait for another lock.
    pub(super) fn apply(
        &self,
        cell: &mut Cell,
        note: &mut Option<Note>,
        now: WallTime,
    ) -> Option<(Outcome, Cell)> {
        let held = note.as_ref().and_then(Note::lock);
        let (mut outcome, mut needs) = (Outcome::Applied(Version(now.as_micros())), Needs::Version);
        match self {
            Self::Lock(..) if held.is_some() => return None,
            Self::Lock(lock, condition, wanted) if condition.holds(cell.serial_version()) => {
                (*note, needs) = (Some(Note::Lock(Arc::new(*lock))), *wanted);
            }
            Self::Finish(lock, write) if held.is_some_and(|held| is_same(held, *lock)) => {
                *note = None;
                if let Some(write) = write {
                    // A new version floor may have raised the version of the locked cell.
                    let next = Timestamp(cell.timestamp.0.saturating_add(1));
                    *cell = Cell { timestamp: write.timestamp.max(next), ..write.clone() };
                }
            }
            Self::Lock(..) | Self::Finish(..) => {
                outcome = Outcome::ConditionFailed(cell.serial_version())
            }
            Self::Resolve(_) => {}
            Self::Forget(attempt) => {
                let verdict = note.as_ref().and_then(Note::verdict);
                if let Some(verdict) = verdict.filter(|verdict| verdict.attempt == *attempt) {
                    let finished = Verdict { cells: Vec::new(), ..Verdict::clone(verdict) };
                    *note = Some(Note::Verdict(Arc::new(finished)));
                }
            }
            Self::Decide(verdict) => _ = note.get_or_insert_with(|| Note::Verdict(verdict.clone())),
        }
        let mut shown = cell.clone();
        if needs == Needs::Version && !shown.body.is_deletion() {
            shown.body = CellBody::Value(Bytes::new());
        }
        Some((outcome, shown))
    }

    /// Whether it may use the disk space that is reserved for deletes.
    pub(super) fn needs_no_space(&self) -> bool {
        match self {
            Self::Lock(..) => false,
            Self::Decide(verdict) => verdict.cells.is_empty(),
            Self::Finish(..) | Self::Resolve(_) | Self::Forget(_) => true,
        }
    }
}

/// Whether an acceptor that holds `stored` may use the disk space that is reserved for deletes for `offer`. Returns `None` if no
/// transaction is involved, so that the cell decides.
///
/// A transaction needs free space for its locks and for storing its cells. All later steps must succeed on a full disk.
pub fn may_use_reserve(offer: &Record, stored: &Record) -> Option<bool> {
    match offer.verdict() {
        Some(verdict) => {
            Some(verdict.cells.is_empty() || offer.top_term() != Some(verdict.attempt))
        }
        None => stored.lock().map(|_| true),
    }
}

fn is_same(held: Lock, lock: Lock) -> bool {
    (held.id == lock.id || seeded_bug(Mutant::FinishIgnoresId))
        && (held.attempt == lock.attempt || seeded_bug(Mutant::FinishIgnoresAttempt))
}
