//! Purges of serial records, which compare terms (Paxos ballots) instead of dots.
//!
//! Once an owner has reported its write position for a purge round, it rejects proposals with terms up to that time
//! (`serial::Acceptor`). After the repairs, every owner has therefore seen all cells with terms up to the frontier's time, and
//! the frontier replaces their promises.

use super::{PurgeFrontier, Trimmed};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, PartState, Record, Term};
use crate::version::Dot;

impl PurgeFrontier {
    pub(super) fn has_ended(&self, term: Term) -> bool {
        term.time <= self.timestamp
    }

    /// Whether a transaction, or a retry of it, may still need `record`.
    pub(super) fn is_needed(&self, record: &Record) -> bool {
        let ignores = match record.verdict() {
            None if record.claim().is_some() => Mutant::PurgeDropsClaim,
            None => Mutant::PurgeDropsLock,
            Some(verdict) if verdict.state == PartState::Done => Mutant::PurgeDropsResult,
            Some(_) => Mutant::PurgeDropsWrites,
        };
        record
            .needed_until()
            .is_some_and(|until| until.as_micros() > self.timestamp.0 && !seeded_bug(ignores))
    }

    /// Purges the cell of a serial record if this frontier covers its Paxos ballot and `is_due` selects it. If no cell remains, a
    /// promise for a covered ballot is purged too.
    pub(super) fn forget_serial(
        &self,
        record: &mut Record,
        is_due: impl Fn(Dot, &Cell) -> bool,
    ) -> Trimmed {
        assert!(record.is_serial(), "other records are purged by their dots");
        let accepted = record.accepted();
        if accepted.is_some_and(|round| !self.has_ended(round.term))
            || record.cells().any(|(dot, cell)| !is_due(dot, cell))
        {
            return Trimmed::Nothing;
        }
        if record.promise().is_none_or(|promise| self.has_ended(promise)) {
            *record = Record::empty(record.conflict());
            return Trimmed::All;
        }
        *record = record.promise_alone();
        accepted.map_or(Trimmed::Nothing, |_| Trimmed::Some)
    }

    /// Drops the cell of `incoming` if this frontier covers its term and the local record `own` has no cell. Such a cell is
    /// stale: the write that replaced it has been purged. Returns the dropped dots.
    pub(super) fn strip_serial(&self, incoming: &mut Record, own: &Record) -> Vec<Dot> {
        if own.accepted().is_some()
            || !self.concerns(incoming)
            || seeded_bug(Mutant::OldTermAfterPurge)
        {
            return Vec::new();
        }
        let stale = incoming.cells().map(|(dot, _)| dot).collect();
        *incoming = incoming.promise_alone();
        stale
    }
}
