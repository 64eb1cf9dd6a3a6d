//! Tombstone purging: when a tombstone can be removed, and which writes must be rejected afterwards.
//!
//! If a replica purges a tombstone while a copy of the deleted value still exists (on an offline replica, in a hint, or in a
//! delayed message), the value is resurrected. Replicas therefore first agree on a *purge frontier*:
//!
//! 1. Every owner names the last dot that it has minted (a *cut*).
//! 2. All owners are repaired past the cut. From then on each of them has seen every write up to it: it holds the write, or
//!    what superseded it.
//! 3. Every owner stores the cut as its frontier, durably ([`PurgeFrontier::join`]). From then on it drops every arriving
//!    cell up to the frontier that its own record does not hold: it has seen that cell superseded
//!    ([`PurgeFrontier::strip`]).
//! 4. Once all owners have stored it, each may purge the tombstones and expired values up to the frontier. A record is removed
//!    with its last cell ([`PurgeFrontier::trim`]).
//!
//! Invariants
//! - A replica with a frontier has seen every write of the partition up to it. If it loses records, it deletes its frontier,
//!   or keeps it only for the other keys ([`PartialFrontier`]).
//! - New writes have timestamps above the frontier's, and an `lww` keyspace purges only cells up to it. A new write therefore
//!   beats a tombstone that some replica has not purged yet.
//! - The cells of a typed record are purged together, and its dead cells are accepted beside any other cell.
//! - A cell is kept until the deadlines of its request IDs, so that a retry cannot count again.
//! - Locks and unfinished decisions of transactions are kept, and other decisions until the deadlines of their request IDs.
//! - Expiry is evaluated at the frontier's timestamp, which all owners share, and not by any node's clock.
//!
//! Source: Almeida et al., "Scalable and Accurate Causality Tracking for Eventually Consistent Stores", 2014, for causally
//! stable dots; why a timer does not do: scylladb#3560, CASSANDRA-6117.

mod partial;
mod serial;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::Incarnation;
use crate::keyspace::Conflict;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Record};
use crate::time::WallTime;
use crate::version::{Context, Dot, Timestamp};

pub use partial::PartialFrontier;

/// The writes that every owner of a partition has seen, as a counter per incarnation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeFrontier {
    counters: BTreeMap<Incarnation, u64>,
    /// The cutoff for expiry and for purging `lww` cells. New writes get later timestamps.
    timestamp: Timestamp,
}

impl PurgeFrontier {
    /// A frontier with the timestamp `at` that covers no writes.
    pub fn at(at: WallTime) -> Self {
        Self { counters: BTreeMap::new(), timestamp: Timestamp(at.as_micros()) }
    }

    /// Covers the writes of `incarnation` up to `counter`.
    pub fn raise(&mut self, incarnation: Incarnation, counter: u64) {
        let covered = self.counters.entry(incarnation).or_default();
        *covered = counter.max(*covered);
        debug_assert!(self.covers(Dot { incarnation, counter }));
    }

    /// Raises this frontier to include `other`.
    pub fn join(&mut self, other: &Self) {
        other.counters.iter().for_each(|(incarnation, counter)| self.raise(*incarnation, *counter));
        self.timestamp = self.timestamp.max(other.timestamp);
        debug_assert!(self.includes(other), "a join forgets nothing");
    }

    /// The writes that both this frontier and `other` cover.
    #[must_use]
    pub fn common(&self, other: &Self) -> Self {
        let mut common = Self { timestamp: self.timestamp.min(other.timestamp), ..self.clone() };
        common.counters.retain(|incarnation, counter| {
            *counter = other.counter(*incarnation).min(*counter);
            other.counters.contains_key(incarnation)
        });
        debug_assert!(self.includes(&common) && other.includes(&common));
        common
    }

    /// Whether this frontier covers whatever `other` covers.
    pub fn includes(&self, other: &Self) -> bool {
        let covers =
            |(&incarnation, &counter): (&Incarnation, &u64)| self.counter(incarnation) >= counter;
        self.timestamp >= other.timestamp && other.counters.iter().all(covers)
    }

    /// The approximate encoded size in bytes.
    pub fn encoded_len(&self) -> usize {
        16 * (self.counters.len() + 2)
    }

    /// Whether this frontier covers a write.
    pub fn covers(&self, dot: Dot) -> bool {
        dot.counter <= self.counter(dot.incarnation)
    }

    /// The highest covered counter of `incarnation`; 0 if it is unknown.
    pub fn counter(&self, incarnation: Incarnation) -> u64 {
        self.counters.get(&incarnation).copied().unwrap_or(0)
    }

    /// The highest covered counter of each incarnation.
    pub fn counters(&self) -> impl Iterator<Item = (Incarnation, u64)> + '_ {
        self.counters.iter().map(|(&incarnation, &counter)| (incarnation, counter))
    }

    /// The frontier's timestamp. New writes get later ones.
    pub fn timestamp(&self) -> Timestamp {
        self.timestamp
    }

    /// Purges the covered tombstones of `record`, and its covered values that expired by the frontier's timestamp. In an `lww`
    /// keyspace, purges only cells that any new write would beat. `dots`, if given, restricts the purge to those cells. Safe only
    /// once every owner has stored this frontier.
    pub fn trim(&self, record: &mut Record, dots: Option<&[Dot]>) -> Trimmed {
        let now = WallTime::from_micros(self.timestamp.0);
        if record.is_serial() {
            if self.is_needed(record) {
                return Trimmed::Nothing;
            }
            return self.forget_serial(record, |dot, cell| {
                !cell.is_visible(now)
                    && cell.timestamp <= self.timestamp
                    && dots.is_none_or(|dots| dots.contains(&dot))
            });
        }
        let is_lww = record.conflict() == Conflict::Lww;
        let is_due = |(dot, cell): &(Dot, &Cell)| {
            let is_seen = self.covers(*dot) || seeded_bug(Mutant::PurgeUnseen);
            let is_meant = dots.is_none_or(|dots| dots.contains(dot));
            is_meant
                && is_seen
                && !cell.is_visible(now)
                && (!is_lww || cell.timestamp <= self.timestamp)
                && !cell.awaits_retry(self.timestamp)
        };
        let due: Vec<Dot> = record.cells().filter(is_due).map(|(dot, _)| dot).collect();
        if record.is_typed()
            && due.len() < record.sibling_count()
            && !seeded_bug(Mutant::DeletionPurgedAlone)
        {
            return Trimmed::Nothing;
        }
        self.forget(record, &due)
    }

    /// Removes the cells among `dots` that this frontier covers, even live values, because an owner with complete data has seen
    /// them superseded. Call this only on a replica whose own data is incomplete.
    pub fn discard(&self, record: &mut Record, dots: &[Dot]) -> Trimmed {
        if record.is_serial() {
            return self.forget_serial(record, |dot, _| dots.contains(&dot));
        }
        let is_due = |dot: &Dot| dots.contains(dot) && self.covers(*dot);
        let due: Vec<Dot> = record.cells().map(|(dot, _)| dot).filter(is_due).collect();
        self.forget(record, &due)
    }

    /// Removes the purged cells from `uncovered`, a record that was read past damage: those that this frontier covers and `held`
    /// lacks. The frontier is that of the other replicas, and `held` is the join of their records, read after it.
    ///
    /// A removed cell may also have been superseded by one of `held`, so the result includes that record.
    #[must_use]
    pub fn without_purged(&self, mut uncovered: Record, held: &Record) -> Record {
        if uncovered.conflict() == Conflict::Lww && !uncovered.is_serial() {
            // No counter covers the last writes of a retired incarnation (see `unseen`).
            let is_seen =
                |(dot, cell): (Dot, &Cell)| self.covers(dot) || cell.timestamp <= self.timestamp;
            if held.is_empty() && uncovered.cells().all(is_seen) {
                return held.clone();
            }
        } else {
            self.strip(&mut uncovered, held);
        }
        let has_promise = uncovered.promise().is_some_and(|promise| !self.has_ended(promise));
        if uncovered.sibling_count() == 0 && !has_promise {
            return held.clone();
        }
        uncovered.join(held);
        uncovered
    }

    fn forget(&self, record: &mut Record, due: &[Dot]) -> Trimmed {
        if due.is_empty() {
            return Trimmed::Nothing;
        }
        if due.len() < record.sibling_count() {
            record.remove(due);
            return Trimmed::Some;
        }
        let is_covered = |(incarnation, counter)| self.counter(incarnation) >= counter;
        if record.counters().all(is_covered) || seeded_bug(Mutant::PurgeUnseen) {
            *record = Record::empty(record.conflict());
            return Trimmed::All;
        }
        Trimmed::Nothing
    }

    /// Whether a replica with this frontier must read its own record before merging `incoming`.
    pub fn concerns(&self, incoming: &Record) -> bool {
        match incoming.accepted() {
            Some(round) => self.has_ended(round.term),
            None => incoming.cells().any(|(dot, _)| self.covers(dot)),
        }
    }

    /// The part of a session's context that this frontier does not cover. The replica holds the other writes or has seen them
    /// superseded, even if it has since purged the record.
    ///
    /// In an `lww` keyspace, the context is the session's newest write. Tombstones there do not record what they replaced, so no
    /// frontier covers the last writes of a retired incarnation. The timestamp decides instead: the owners have seen every write
    /// up to the frontier's timestamp, and no new write is older.
    pub fn unseen(&self, session: &Context, conflict: Conflict) -> Context {
        let mut unseen = Context::new(session.token());
        unseen.observe_timestamp(session.timestamp());
        let is_older = session.timestamp() <= self.timestamp;
        if conflict == Conflict::Lww && is_older && !seeded_bug(Mutant::DeadWriterUncovered) {
            return unseen;
        }
        for (incarnation, counter) in session.entries() {
            if !self.covers(Dot { incarnation, counter }) {
                unseen.observe(incarnation, counter);
            }
        }
        unseen
    }

    /// Drops the cells of `incoming` that this replica, whose record is `own`, has seen superseded; returns their dots.
    pub fn strip(&self, incoming: &mut Record, own: &Record) -> Vec<Dot> {
        if seeded_bug(Mutant::FrontierIgnored) {
            return Vec::new();
        }
        if incoming.is_serial() {
            return self.strip_serial(incoming, own);
        }
        let is_superseded =
            |dot: Dot| self.covers(dot) && !own.cells().any(|(live, _)| live == dot);
        // Keep the dead cells of a typed record: this replica may have purged them before a concurrent write arrived.
        let keeps_dead = incoming.is_typed()
            && incoming.cells().any(|(dot, _)| !is_superseded(dot))
            && !seeded_bug(Mutant::DeletionStrippedAlone);
        let now = WallTime::from_micros(self.timestamp.0);
        let is_stale = |&(dot, cell): &(Dot, &Cell)| {
            is_superseded(dot) && (!keeps_dead || cell.is_visible(now))
        };
        let stale: Vec<Dot> = incoming.cells().filter(is_stale).map(|(dot, _)| dot).collect();
        incoming.remove(&stale);
        debug_assert!(!incoming.cells().any(|cell| is_stale(&cell)), "nothing stale is left");
        stale
    }
}

/// How much of a record was purged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trimmed {
    /// Nothing is purged: the record is live, or not all owners have seen its deletion or expiry.
    Nothing,
    /// Some cells are purged, and others remain.
    Some,
    /// The whole record is purged.
    All,
}

/// Whether a record has visible values. Used to count the records awaiting purge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dead {
    /// The record has a visible value.
    No {
        /// When the first of its values expires, if one does.
        expires_at: Option<WallTime>,
    },
    /// The record has had only tombstones and expired values since this time.
    Since(WallTime),
}

impl Dead {
    /// Determines whether `record` has only tombstones and expired values at `now`, and since when.
    pub fn of(record: &Record, now: WallTime) -> Self {
        let since =
            |cell: &Cell| cell.expires_at.unwrap_or(WallTime::from_micros(cell.timestamp.0));
        if let Some(until) = record.needed_until() {
            // A lock or an unfinished decision is looked at again in the next count.
            let next = if record.is_in_transaction() { now } else { until };
            return if until > now {
                Self::No { expires_at: Some(next) }
            } else {
                Self::Since(until)
            };
        }
        match record.merged_cell() {
            Some((_, cell)) if cell.is_visible(now) => {
                return Self::No { expires_at: cell.expires_at };
            }
            Some((_, cell)) => return Self::Since(since(&cell)),
            None => {}
        }
        if record.values(now).next().is_some() {
            let expires_at = record.values(now).filter_map(|(_, cell)| cell.expires_at).min();
            return Self::No { expires_at };
        }
        Self::Since(record.cells().map(|(_, cell)| since(cell)).max().unwrap_or(now))
    }
}
