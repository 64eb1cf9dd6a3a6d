//! The acceptor state in a record of a serial keyspace: the term of its cell, a promise, and the latest rounds.
//!
//! A join keeps the cell with the greatest (term, counter), and the greatest promise if that is above the cell's term. Repair,
//! hints and moves therefore carry the state of Paxos without knowing it.
//!
//! Invariants
//! - The cell's dot is of the incarnation of its term, and its timestamp is the version of the value.
//! - A record with neither cell nor promise is the empty `lww` record.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::PartState;
use super::{Cell, Claim, Holder, Lock, Note, Record, RecordError, Verdict};
use crate::ids::Incarnation;
use crate::keyspace::Conflict;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;
use crate::version::{Dot, Timestamp};

/// The maximum number of proposers whose last accept round is stored with a cell.
pub const ROUNDS_MAX: usize = 8;

/// The encoded size of the Paxos state without its list of rounds: the accepted ballot's time (8 bytes), the promise (16) and the
/// number of rounds (1).
const HEAD_BYTES: usize = 3 * 8 + 1;

/// Bytes of a round: time, incarnation and counter.
const ROUND_BYTES: usize = 3 * 8;

/// A Paxos ballot: the right of one incarnation to write one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Term {
    /// The timestamp that orders terms; never zero.
    pub time: Timestamp,
    /// The proposer.
    pub incarnation: Incarnation,
}

/// One accept round, which may hold many changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RoundId {
    /// The Paxos ballot under which the round was proposed.
    pub term: Term,
    /// The counter of the dot that the round's cell was written with.
    pub counter: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Paxos {
    /// The timestamp of the Paxos ballot in which the stored value was accepted; zero without a value.
    accepted: Timestamp,
    promise: Option<Term>,
    rounds: SmallVec<RoundId, 1>,
    note: Option<Note>,
}

impl Record {
    /// A state with only a promise, as sent in the prepare phase.
    pub fn promising(term: Term) -> Self {
        assert!(term.time > Timestamp(0), "zero means no term");
        let paxos = Paxos { promise: Some(term), ..Paxos::default() };
        Self { paxos: Some(Box::new(paxos)), ..Self::empty(Conflict::Lww) }
    }

    /// The record that a Paxos accept request sends to propose a cell in `round`. See [`rounds`](Self::rounds) for `history`.
    pub fn proposing(
        round: RoundId,
        cell: Cell,
        history: impl IntoIterator<Item = RoundId>,
    ) -> Self {
        assert!(round.term.time > Timestamp(0) && round.counter > 0, "zero means none");
        let rounds = history.into_iter().take(ROUNDS_MAX).collect();
        let paxos = Paxos { accepted: round.term.time, promise: None, rounds, note: None };
        let mut record = Self { paxos: Some(Box::new(paxos)), ..Self::empty(Conflict::Lww) };
        record.entries.of(round.term.incarnation).cells.push((round.counter, cell));
        record
    }

    /// This record, whose round also stores `note`.
    pub(crate) fn with_note(mut self, note: Option<Note>) -> Self {
        assert!(self.accepted().is_some(), "a note belongs to a round");
        self.paxos.get_or_insert_default().note = note;
        self
    }

    pub(crate) fn note(&self) -> Option<&Note> {
        self.paxos.as_ref()?.note.as_ref()
    }

    /// The lock of a transaction on this serial key.
    #[inline]
    pub fn lock(&self) -> Option<Lock> {
        self.note()?.lock()
    }

    /// Its cell, if it has the lock that `round` has taken. A round that was not chosen can have the same lock on another cell.
    pub fn locked_by(&self, round: RoundId) -> Option<&Cell> {
        let is_chosen =
            self.rounds().first() == Some(&round) || seeded_bug(Mutant::UnchosenLockTrusted);
        self.cells().next().map(|(_, cell)| cell).filter(|_| is_chosen && self.lock().is_some())
    }

    /// The lock on this serial key, with its driver.
    pub fn holder(&self) -> Option<Holder> {
        self.note()?.holder()
    }

    /// The claim that this record stores, if it is that of a request ID's hidden key.
    pub fn claim(&self) -> Option<Claim> {
        self.note()?.claim()
    }

    /// The decision that this record stores, if it is that of a transaction's decision key.
    pub fn verdict(&self) -> Option<&Arc<Verdict>> {
        self.note()?.verdict()
    }

    /// Whether a transaction still has to change this record: it has a lock, a confirmed claim, or a decision whose cells may not be
    /// written yet.
    pub fn is_in_transaction(&self) -> bool {
        self.lock().is_some()
            || self
                .claim()
                .is_some_and(|claim| claim.is_confirmed && !seeded_bug(Mutant::PurgeDropsEvidence))
            || self.verdict().is_some_and(|verdict| verdict.state != PartState::Done)
    }

    /// The attempt that has to change this record if it [is in a transaction](Self::is_in_transaction), unless it is a decision.
    pub fn holder_or_claimer(&self) -> Option<Holder> {
        self.holder().or_else(|| Some(self.claim()?.holder))
    }

    /// The time before which a transaction needs this record, so that it must not be purged.
    pub fn needed_until(&self) -> Option<WallTime> {
        if self.is_in_transaction() {
            Some(WallTime::MAX)
        } else {
            self.claim().map(|claim| claim.kept_until).or_else(|| Some(self.verdict()?.kept_until))
        }
    }

    /// Whether the record holds the Paxos state of a serial key.
    pub fn is_serial(&self) -> bool {
        self.paxos.is_some()
    }

    /// The round that wrote the cell of a serial key.
    #[inline]
    pub fn accepted(&self) -> Option<RoundId> {
        let time = self.paxos.as_ref()?.accepted;
        let (Dot { incarnation, counter }, _) = self.cells().next()?;
        Some(RoundId { term: Term { time, incarnation }, counter })
    }

    /// The promised Paxos ballot, if it is later than the one in which the stored value was accepted.
    #[inline]
    pub fn promise(&self) -> Option<Term> {
        self.paxos.as_ref()?.promise
    }

    /// The latest Paxos ballot that this record has promised or accepted.
    pub fn top_term(&self) -> Option<Term> {
        self.promise().or_else(|| Some(self.accepted()?.term))
    }

    /// For each of the latest proposers, its last round that changed the key. The newest is first.
    pub fn rounds(&self) -> &[RoundId] {
        self.paxos.as_ref().map_or(&[], |paxos| &paxos.rounds)
    }

    /// A record with only this one's Paxos promise and no value. It is empty if there is no promise.
    #[must_use]
    pub fn promise_alone(&self) -> Self {
        self.promise().map_or_else(|| Self::empty(self.conflict), Self::promising)
    }

    pub(super) fn join_serial(&mut self, other: &Self) {
        let promise = self.promise().max(
            other
                .promise()
                .filter(|_| other.accepted().is_none() || !seeded_bug(Mutant::PromisesNotCopied)),
        );
        if other.rank() > self.rank() {
            self.clone_from(other);
        }
        let term = self.accepted().map(|round| round.term);
        self.paxos.get_or_insert_default().promise = promise.filter(|_| promise > term);
        debug_assert!(self.rank() >= other.rank(), "a join keeps the later cell");
    }

    pub(super) fn absorbs_serial(&self, other: &Self) -> bool {
        self.rank() >= other.rank() && self.top_term() >= other.top_term()
    }

    /// The sort key that decides which of two serial records wins a merge. The later round wins. The cell's content breaks a tie,
    /// which occurs only if a copied data directory has used a round twice.
    fn rank(&self) -> impl Ord + '_ {
        (self.is_serial(), self.accepted(), self.cells().next(), self.rounds(), self.note())
    }

    /// Decodes the Paxos state, which follows the entries in the encoding of a serial record.
    pub(super) fn decode_paxos(&mut self, bytes: &mut Bytes) -> Result<(), RecordError> {
        let count = usize::from(bytes.get(HEAD_BYTES - 1).copied().unwrap_or(u8::MAX));
        if count > ROUNDS_MAX || bytes.len() < HEAD_BYTES + count * ROUND_BYTES {
            return Err(RecordError { what: "truncated serial state" });
        }
        let term = |bytes: &mut Bytes| Term {
            time: Timestamp(bytes.get_u64_le()),
            incarnation: Incarnation(bytes.get_u64_le()),
        };
        let (accepted, promised) = (Timestamp(bytes.get_u64_le()), term(bytes));
        bytes.advance(1);
        let rounds = (0..count)
            .map(|_| RoundId { term: term(bytes), counter: bytes.get_u64_le() })
            .collect();
        let promise = Some(promised).filter(|term| term.time.0 > 0);
        let malformed = RecordError { what: "malformed lock or decision" };
        let note =
            if bytes.is_empty() { None } else { Some(Note::decode(bytes).ok_or(malformed)?) };
        self.paxos = Some(Box::new(Paxos { accepted, promise, rounds, note }));
        let is_canonical = match self.accepted() {
            Some(round) if promise.is_some() => accepted.0 > 0 && promised > round.term,
            Some(_) => accepted.0 > 0 && promised.incarnation.0 == 0,
            None => accepted.0 == 0 && count == 0 && promise.is_some() && self.note().is_none(),
        };
        is_canonical.then_some(()).ok_or(RecordError { what: "inconsistent serial state" })
    }
}

impl Paxos {
    pub(super) fn encoded_len(&self) -> usize {
        HEAD_BYTES
            + self.rounds.len() * ROUND_BYTES
            + self.note.as_ref().map_or(0, Note::encoded_len)
    }

    pub(super) fn encode(&self, out: &mut impl FnMut(&[u8])) {
        assert!(self.rounds.len() <= ROUNDS_MAX, "older rounds were dropped");
        let (time, incarnation) =
            self.promise.map_or((0, 0), |term| (term.time.0, term.incarnation.0));
        out([self.accepted.0, time, incarnation].map(u64::to_le_bytes).as_flattened());
        out(&[u8::try_from(self.rounds.len()).unwrap_or(u8::MAX)]);
        for RoundId { term, counter } in &self.rounds {
            out([term.time.0, term.incarnation.0, *counter].map(u64::to_le_bytes).as_flattened());
        }
        if let Some(note) = &self.note {
            note.encode(out);
        }
    }
}
