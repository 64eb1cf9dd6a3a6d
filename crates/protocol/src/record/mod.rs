//! The record: what a replica keeps for one key, a dotted version vector with explicit dots.
//!
//! Per incarnation a discard floor and the live (counter, cell) pairs above it. A cell is a value or a tombstone.
//!
//! 1. The coordinator of a put raises the floors that the client's context names (dropping the cells at or below
//!    them) and adds one cell under a fresh dot ([`Record::apply_put`]).
//! 2. It ships the *whole* record; replicas join it with theirs ([`Record::join`]).
//! 3. In an `lww` keyspace the join keeps only the cell with the greatest (timestamp, dot), and no floors: contexts
//!    there only push the clock forward.
//! 4. A record of a serial keyspace is an `lww` record whose cell is ordered by Paxos terms instead (`paxos.rs`).
//!
//! Invariants
//! - `join` is commutative, associative and idempotent; equal states have equal bytes (`encode`).
//! - Every cell's counter is above its incarnation's floor.
//! - An `lww` record has at most one cell and no floor above zero.
//! - Two different cells under one dot are both kept ([`Record::duplicate_dots`]): a dot was minted twice, which
//!   is an alarm, never a reason to drop an acked write. (`lww` keeps one of them, as of any two writes.)
//! - A tombstone never expires. No expiry time is 0, which the encoding uses for "never".
//! - Each write has one cell, with the latest expiry that it was ever given ([`Record::extend`]). A TTL extension is not a write,
//!   and creates no sibling.
//!
//! Source: Preguiça et al., "Dotted Version Vectors", 2010; the explicit form (floor plus live counters) follows
//! Garage's K2V; keeping both cells of a reused dot follows Riak.

mod backfill;
mod encoding;
mod entries;
mod entry;
mod ledger;
mod lineage;
mod note;
mod operand;
mod paxos;
mod pieces;
mod put;
mod typed;
mod version;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use crate::collections::sort;
use crate::ids::Incarnation;
use crate::keyspace::Conflict;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;
use crate::version::{Context, Dot, Timestamp};

use entries::Entries;
use entry::Entry;

pub use encoding::RecordError;
pub(crate) use ledger::{
    Account, AccountEntry, Field, Ledger, LedgerVersion, Range, StoredRequest,
};
pub(crate) use lineage::{ExpiredFields, FieldOrigins, INDEX_BYTES, Lineage, ORIGIN_BYTES, Origin};
pub use note::{Checked, CheckedCell, Claim, Holder, Lock, PartState, Verdict};
pub(crate) use note::{Note, StoredResult};
pub use operand::Operand;
pub use paxos::{ROUNDS_MAX, RoundId, Term};
pub use pieces::{PIECE_BYTES_MAX, PIECE_BYTES_MIN};
pub use typed::{TAG_BYTES, TypedBody, ValueType};
pub use version::RecordVersion;

/// The value or tombstone of one write.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cell {
    /// Hybrid-logical time of the write.
    pub timestamp: Timestamp,
    /// When the value stops being visible; a tombstone never expires.
    pub expires_at: Option<WallTime>,
    /// The value or tombstone.
    pub body: CellBody,
}

/// Value or deletion.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CellBody {
    /// Opaque bytes.
    Value(Bytes),
    /// The key was deleted here.
    Tombstone,
    /// A value or deletion that carries additional metadata.
    Typed(Arc<TypedBody>),
}

/// The state of one key at one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    conflict: Conflict,
    entries: Entries,
    paxos: Option<Box<paxos::Paxos>>,
}

impl Record {
    /// The record of a key that was never written.
    #[inline]
    pub fn empty(conflict: Conflict) -> Self {
        Self { conflict, entries: Entries::default(), paxos: None }
    }

    /// Adds `cell` under `dot`, superseding what `context` covers.
    ///
    /// # Panics
    /// If `dot` is already covered by this record or by `context`: it would be discarded on arrival, so minting it
    /// was a mistake. The replica checks both before it mints. If `cell` is a tombstone that expires.
    pub fn apply_put(&mut self, dot: Dot, mut cell: Cell, context: &Context) {
        let is_tombstone = cell.body.is_deletion();
        assert!(!is_tombstone || cell.expires_at.is_none(), "a tombstone never expires");
        // Raise an expiry time of 0 to 1 µs, because the encoding uses 0 for "never".
        cell.expires_at = cell.expires_at.map(|at| at.max(WallTime::from_micros(1)));
        assert!(dot.counter > self.counter_max(dot.incarnation), "a dot is minted once");
        assert!(!context.covers(dot), "a context cannot cover a dot that is being minted");
        match self.conflict {
            Conflict::Siblings => {
                if self.is_typed() && !seeded_bug(Mutant::NativeDeleteWithoutLineage) {
                    cell.body = cell.body.or_lineage(&Lineage::after(context));
                }
                if !seeded_bug(Mutant::ContextPruned) {
                    self.entries.add(context.entries().map(|(incarnation, _)| incarnation));
                }
                for (incarnation, entry) in self.entries.iter_mut() {
                    entry.raise_floor(context.counter(incarnation).unwrap_or_default());
                }
                if seeded_bug(Mutant::BlindPutOverwrites) && context.entries().next().is_none() {
                    self.entries
                        .iter_mut()
                        .for_each(|(_, entry)| entry.raise_floor(entry.counter_max()));
                }
                let entry = self.entries.of(dot.incarnation);
                entry.cells.push((dot.counter, cell));
            }
            Conflict::Lww => {
                let entry = self.entries.of(dot.incarnation);
                entry.cells.push((dot.counter, cell));
                self.keep_last_write();
            }
        }
        self.drop_empty_entries();
        self.assert_invariants();
    }

    /// Raises the expiry of the values visible at `now` to at least `until`. [`WallTime::MAX`] removes the expiry. Returns the
    /// earliest original expiry of the changed values, or `None` if none changed. A [mergeable](Self::is_mergeable) record is left
    /// unchanged, because only a write changes its expiry.
    pub fn extend(&mut self, now: WallTime, until: WallTime) -> Option<WallTime> {
        if self.is_mergeable() {
            return None;
        }
        let mut first: Option<WallTime> = None;
        for (_, entry) in self.entries.iter_mut() {
            for (_, cell) in &mut entry.cells {
                let expires_at = cell.expires_at.filter(|at| *at < until);
                let expires_at = expires_at.or_else(|| {
                    (cell.expires_at.is_none() && seeded_bug(Mutant::NeverIsSoonest))
                        .then_some(until)
                });
                if let Some(at) = expires_at.filter(|_| cell.is_visible(now)) {
                    cell.expires_at = Some(until).filter(|until| *until < WallTime::MAX);
                    first = Some(first.map_or(at, |first| first.min(at)));
                }
            }
            sort::ascending(&mut entry.cells);
        }
        self.assert_invariants();
        let lives_on = |(_, cell): (Dot, &Cell)| cell.expires_at.is_none_or(|at| at >= until);
        debug_assert!(self.values(now).all(lives_on), "no visible value expires earlier");
        first
    }

    /// Merges `other` into this record, giving the least upper bound of the two.
    ///
    /// # Panics
    /// If the two records are of keyspaces with different conflict modes: keys never change keyspace.
    pub fn join(&mut self, other: &Self) {
        assert_eq!(self.conflict, other.conflict, "a key has one conflict mode");
        if self.is_serial() || other.is_serial() {
            return self.join_serial(other);
        }
        self.entries.add(other.entries.iter().map(|(incarnation, _)| incarnation));
        for (incarnation, theirs) in other.entries.iter() {
            self.entries.of(incarnation).join(theirs);
        }
        if self.conflict == Conflict::Lww {
            self.keep_last_write();
        }
        self.drop_empty_entries();
        self.assert_invariants();
        debug_assert!(
            self.conflict == Conflict::Lww
                || other
                    .entries
                    .iter()
                    .all(|(i, theirs)| self.counter_max(i) >= theirs.counter_max()),
            "a join forgets no event"
        );
    }

    /// True if [`join`](Self::join) with `other` would change nothing. Always false for different `lww` cells with the same
    /// timestamp and dot, whichever would win.
    ///
    /// Cost: nothing is copied; values are compared only under equal dots.
    pub fn absorbs(&self, other: &Self) -> bool {
        let is_absorbed = |(incarnation, theirs): (Incarnation, &Entry)| {
            self.entries.get(incarnation).is_some_and(|ours| ours.absorbs(theirs))
        };
        self.conflict == other.conflict
            && match self.conflict {
                Conflict::Siblings => other.entries.iter().all(is_absorbed),
                Conflict::Lww if self.is_serial() || other.is_serial() => {
                    self.absorbs_serial(other)
                }
                Conflict::Lww => {
                    let last = |record: &Self| {
                        record.cells().next().map(|(dot, cell)| (cell.timestamp, dot))
                    };
                    self == other || last(other) < last(self)
                }
            }
    }

    /// How concurrent writes of this key are resolved.
    #[inline]
    pub fn conflict(&self) -> Conflict {
        self.conflict
    }

    /// The context of a reader of this record, for the key with `token`.
    pub fn context(&self, token: u64) -> Context {
        if self.is_serial() {
            return self.serial_context(token, WallTime::default());
        }
        let mut context = Context::new(token);
        for (incarnation, entry) in self.entries.iter() {
            context.observe(incarnation, entry.counter_max());
        }
        for (dot, cell) in self.cells() {
            context.observe_timestamp(cell.timestamp);
            debug_assert!(context.covers(dot), "a reader has seen every live cell");
        }
        context
    }

    /// The context of a reader of this record at `now`, in a serial keyspace.
    pub fn serial_context(&self, token: u64, now: WallTime) -> Context {
        match self.values(now).next() {
            Some(_) => Context::serial(token, self.timestamp_max()),
            None => Context::serial_missing(token, self.timestamp_max()),
        }
    }

    /// Whether this record contains or supersedes every version in the session's context.
    ///
    /// In an `lww` keyspace that is the greatest (timestamp, dot) which the session saw. Where its context names several
    /// dots and the timestamps are equal, any of the dots will do.
    pub fn has_seen(&self, session: &Context) -> bool {
        match self.conflict {
            Conflict::Siblings => session
                .entries()
                .all(|(incarnation, counter)| self.counter_max(incarnation) >= counter),
            Conflict::Lww => {
                let is_enough = |(dot, cell): (Dot, &Cell)| {
                    let is_seen = || {
                        session.covers(dot)
                            || session
                                .entries()
                                .all(|(i, c)| dot > Dot { incarnation: i, counter: c })
                    };
                    cell.timestamp > session.timestamp()
                        || (cell.timestamp == session.timestamp() && is_seen())
                };
                session.entries().next().is_none() || self.cells().any(is_enough)
            }
        }
    }

    /// Every live cell with its dot, values and tombstones alike, in order of dots.
    #[inline]
    pub fn cells(&self) -> impl Iterator<Item = (Dot, &Cell)> + '_ {
        self.entries.iter().flat_map(|(incarnation, entry)| {
            entry
                .cells
                .iter()
                .map(move |(counter, cell)| (Dot { incarnation, counter: *counter }, cell))
        })
    }

    /// The values that a reader sees at `now`: no tombstones, nothing expired.
    pub fn values(&self, now: WallTime) -> impl Iterator<Item = (Dot, &Cell)> + '_ {
        self.cells().filter(move |(_, cell)| cell.is_visible(now))
    }

    /// The [`values`](Self::values) at `now`, without duplicates. Among equal values, keeps the one with the latest expiry, and
    /// then the latest timestamp. A reader of a [mergeable](Self::is_mergeable) record gets [one value](crate::types::portable)
    /// instead.
    ///
    /// Cost: the common case of a single value allocates nothing.
    pub fn distinct_values(&self, now: WallTime) -> SmallVec<(Dot, &Cell), 1> {
        let mut distinct: SmallVec<(Dot, &Cell), 1> = SmallVec::new();
        let order = |cell: &Cell| (cell.expires_at.is_none(), cell.expires_at, cell.timestamp);
        for (dot, cell) in self.values(now).filter(|(_, cell)| !self.is_outdated_copy(cell)) {
            match distinct
                .iter_mut()
                .find(|(_, known)| known.body.typed_value() == cell.body.typed_value())
            {
                Some(known) if order(known.1) < order(cell) => *known = (dot, cell),
                Some(_) => {}
                None => distinct.push((dot, cell)),
            }
        }
        sort::by_key(&mut distinct, |(dot, _)| *dot);
        debug_assert!(distinct.len() <= self.sibling_count(), "each is a live cell");
        distinct
    }

    /// Bytes of the [values that a reader gets](Self::distinct_values) at `now`; `None` if it gets none.
    pub fn value_bytes(&self, now: WallTime) -> Option<u32> {
        let length = |value: &Bytes| u32::try_from(value.len()).unwrap_or(u32::MAX);
        if let Some((_, cell)) = self.merged_cell_at(now) {
            return cell.body.value().filter(|_| cell.is_visible(now)).map(length);
        }
        let values =
            self.distinct_values(now).into_iter().filter_map(|(_, cell)| cell.body.value());
        values.map(length).reduce(u32::saturating_add)
    }

    /// The time from which a reader gets no value: zero if the key is deleted, and [`WallTime::MAX`] if it is permanent.
    #[inline]
    pub fn live_until(&self) -> WallTime {
        let end = |cell: &Cell| {
            if cell.body.is_deletion() {
                WallTime::default()
            } else {
                cell.expires_at.unwrap_or(WallTime::MAX)
            }
        };
        let mut ends = self.cells().map(|(_, cell)| end(cell));
        let first: WallTime = ends.next().unwrap_or_default();
        if ends.all(|other| other == first) {
            return first;
        }
        if let Some((_, merged)) = self.merged_cell() {
            return end(&merged);
        }
        let current = self.cells().filter(|(_, cell)| !self.is_outdated_copy(cell));
        current.map(|(_, cell)| end(cell)).max().unwrap_or_default()
    }

    /// Live cells, tombstones included: what counts against the sibling limits.
    #[inline]
    pub fn sibling_count(&self) -> usize {
        self.entries.values().map(|entry| entry.cells.len()).sum()
    }

    /// True if the key was never written, as far as this record knows.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && !self.is_serial()
    }

    /// Greatest counter of `incarnation` in this record; 0 when it has none.
    pub fn counter_max(&self, incarnation: Incarnation) -> u64 {
        self.entries.get(incarnation).map_or(0, Entry::counter_max)
    }

    /// The greatest counter of each incarnation that this record names.
    #[inline]
    pub fn counters(&self) -> impl Iterator<Item = (Incarnation, u64)> + '_ {
        self.entries.iter().map(|(incarnation, entry)| (incarnation, entry.counter_max()))
    }

    /// Removes the cells with these dots, which the caller knows to be superseded. Floors are unchanged.
    pub fn remove(&mut self, dots: &[Dot]) {
        if self.is_serial() && self.cells().any(|(dot, _)| dots.contains(&dot)) {
            *self = self.promise_alone();
        }
        for (incarnation, entry) in self.entries.iter_mut() {
            entry
                .cells
                .retain(|(counter, _)| !dots.contains(&Dot { incarnation, counter: *counter }));
        }
        self.drop_empty_entries();
        self.assert_invariants();
        debug_assert!(!self.cells().any(|(dot, _)| dots.contains(&dot)), "they are gone");
    }

    /// Greatest timestamp of a live cell.
    #[inline]
    pub fn timestamp_max(&self) -> Timestamp {
        self.cells().map(|(_, cell)| cell.timestamp).max().unwrap_or_default()
    }

    /// Number of incarnations that this record names.
    pub fn incarnation_count(&self) -> usize {
        self.entries.len()
    }

    /// The dots that have two different cells, which proves that a dot was minted twice.
    pub fn duplicate_dots(&self) -> Vec<Dot> {
        let mut duplicates = Vec::new();
        for (incarnation, entry) in self.entries.iter() {
            for pair in entry.cells.windows(2) {
                if let [(first, _), (second, _)] = pair
                    && first == second
                {
                    duplicates.push(Dot { incarnation, counter: *first });
                }
            }
        }
        duplicates
    }

    /// `lww`: keeps the cell with the greatest (timestamp, dot, body) and forgets everything else.
    fn keep_last_write(&mut self) {
        let untimed = seeded_bug(Mutant::LwwIgnoresTimestamp) && self.sibling_count() > 1;
        let time = |cell: &Cell| if untimed { Timestamp::default() } else { cell.timestamp };
        let rank = |(dot, cell): &(Dot, &Cell)| (time(cell), *dot, cell.body.clone());
        let last = self.cells().max_by_key(rank).map(|(dot, cell)| (dot, cell.clone()));
        self.entries.clear();
        if let Some((dot, cell)) = last {
            self.entries.of(dot.incarnation).cells.push((dot.counter, cell));
        }
    }

    fn drop_empty_entries(&mut self) {
        self.entries.retain(|entry| entry.floor > 0 || !entry.cells.is_empty());
    }

    fn assert_invariants(&self) {
        if self.conflict == Conflict::Lww {
            assert!(self.sibling_count() <= 1, "an lww record has one cell");
            assert!(self.entries.values().all(|entry| entry.floor == 0), "lww needs no floors");
        }
        debug_assert!(self.entries.values().all(Entry::is_canonical));
    }
}

impl Cell {
    /// Whether both cells belong to the same write, and this one expires later.
    fn outlives(&self, other: &Self) -> bool {
        let is_same = self.timestamp == other.timestamp && self.body == other.body;
        if !is_same
            || self.expires_at == other.expires_at
            || seeded_bug(Mutant::ExtensionMakesSibling)
        {
            return false;
        }
        let life = |cell: &Self| (cell.expires_at.is_none(), cell.expires_at);
        (life(self) > life(other)) != seeded_bug(Mutant::TouchShortens)
    }

    /// True if a reader at `now` sees a value here.
    pub fn is_visible(&self, now: WallTime) -> bool {
        let expired = self.expires_at.is_some_and(|at| at <= now);
        !self.body.is_deletion() && !expired
    }
}
