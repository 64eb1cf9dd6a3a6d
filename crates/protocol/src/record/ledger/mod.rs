//! The *ledger* of a cell in a merged keyspace: the metadata for merging its counters and its expiry.
//!
//! A *tally* is one writer's running total for one field. Time is divided into *eras*, and a writer starts a new tally in each.
//! *Folding* compacts the tallies of old eras into one sum per field. A *reset* is the removal or assignment of a field.
//! `docs/internals/data-types.md` explains the rules and why they are safe.
//!
//! Invariants
//! - Only a writer that has read a tally's latest state adds to it, so a higher count includes every lower one.
//! - A reset cancels a tally and keeps it. Only its own writer, or folding, removes a tally.
//! - The last three eras start at `line <= previous <= era`. Tallies from before `era` get no more additions, and those from
//!   before `line` are folded.

mod account;
mod accounts;
mod encoding;
mod merge;

use std::time::Duration;

use bytes::Bytes;

pub(crate) use self::account::{Account, Range, StoredRequest};
use self::account::{TallyName, Writer};
pub(crate) use self::accounts::AccountEntry;
use self::accounts::Accounts;
use super::{Cell, Record, ValueType};
use crate::collections::VecSet;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;
use crate::version::{Dot, Timestamp};

/// A creation time that is further ahead than this comes from a wrong clock, and not from the usual skew.
const SKEW_MAX: Duration = Duration::from_secs(1);

/// The format of a ledger. A key that has a cell of version 2 stays at that version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LedgerVersion {
    /// Expiry counts as a removal, and cancelled totals stay until they are compacted.
    #[default]
    V1,
    /// From cluster version 6.
    V2,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) version: LedgerVersion,
    pub(crate) eras: Eras,
    /// When the key was last created. Siblings that had expired by then belong to an earlier lifetime.
    pub(crate) created: WallTime,
    /// The future creation time that `created` replaces, which siblings may still have.
    corrected: Option<WallTime>,
    /// Whether a client has extended or removed the expiry in this lifetime.
    pub(crate) is_renewed: bool,
    /// The concurrent writes of the expiry, sorted. [`WallTime::MAX`] means never.
    pub(crate) expiries: Vec<(Dot, WallTime)>,
    /// The contents that expired up to this time were already carried by the write that opened the era.
    pub(crate) expired_before_era: Option<WallTime>,
    /// If the cell has changed only the expiry: the writes whose contents it shows, with the last one of each incarnation, sorted.
    pub(crate) unchanged_since: Vec<Dot>,
    /// The writer's clock, from cluster version 8. Unlike a timestamp, it shows whether an expiry had passed.
    pub(crate) written: Option<WallTime>,
    pub(crate) accounts: Accounts,
    pub(crate) own: OwnWrite,
}

/// The start times of the last three eras (periods between compactions), oldest first. Per-writer totals that began before `era`
/// get no more additions, and those from before `line` have been compacted into one sum per field.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Eras {
    line: Timestamp,
    previous: Timestamp,
    era: Timestamp,
}

/// The effects of the cell's own write. They are encoded before the cell has a dot and a timestamp, so [`Ledger::of`] applies
/// them when it is read.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent effects of a write")]
pub(crate) struct OwnWrite {
    pub(crate) opens_era: bool,
    pub(crate) sets_expiry: bool,
    /// The earliest deadline of the request IDs that the cell adds.
    pub(crate) deadline: Option<Timestamp>,
}

/// A field of a hash, a member of a set or sorted set, or the only field of a string.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Field {
    /// The type of the key, without flags.
    pub(crate) value_type: ValueType,
    pub(crate) name: Bytes,
}

impl Field {
    pub(crate) const STRING: Self = Self { value_type: ValueType::PLAIN, name: Bytes::new() };

    pub(crate) fn new(value_type: ValueType, name: &Bytes) -> Self {
        Self { value_type, name: name.clone() }
    }
}

impl Ledger {
    /// The counter and expiry metadata of `cell`, with its own write applied. A cell without any counts as having created the
    /// key.
    pub(crate) fn of(dot: Dot, cell: &Cell) -> Self {
        let mut ledger: Self = cell.body.ledger().unwrap_or_else(|| Self {
            created: WallTime::from_micros(cell.timestamp.0),
            ..Self::default()
        });
        let own: OwnWrite = std::mem::take(&mut ledger.own);
        let timestamp: Timestamp = cell.timestamp.max(ledger.eras.era);
        if own.opens_era {
            ledger.eras.era = timestamp;
        }
        if own.sets_expiry {
            ledger.expiries = vec![(dot, cell.end())];
        }
        // Keep the creation time before the cell's expiry, even if a slow clock set that expiry. A merge would otherwise treat
        // the cell as left over from before the key was created.
        let last_moment = WallTime::from_micros(cell.end().as_micros().saturating_sub(1));
        ledger.created = ledger.created.min(last_moment);
        let name = TallyName { first: timestamp, writer: Writer::Actor(dot.incarnation) };
        let source = if ledger.is_v2() { dot.counter } else { 0 };
        ledger.accounts.update(
            |entry| entry.concerns(dot.incarnation) || seeded_bug(Mutant::ForeignTallyRetired),
            |account| account.apply_own(name, source, ledger.eras.era),
        );
        ledger
    }

    pub(crate) fn is_v2(&self) -> bool {
        self.version == LedgerVersion::V2
    }

    /// The time before which totals and request IDs have been compacted.
    pub(crate) fn line(&self) -> Timestamp {
        self.eras.line
    }

    /// Begins a new lifetime of the key.
    pub(crate) fn create(&mut self, now: WallTime) {
        (self.created, self.corrected, self.is_renewed) = (now, None, false);
        self.expiries.clear();
    }

    /// Lowers a creation time that a fast clock has set. Concurrent writes with a TTL would otherwise seem to have expired.
    pub(crate) fn correct_creation(&mut self, now: WallTime) {
        if self.created > now.after(SKEW_MAX) && !seeded_bug(Mutant::FutureCreationKept) {
            self.corrected = Some(std::mem::replace(&mut self.created, now));
        }
    }

    /// Stops counting all additions, because the key expired at `at`.
    pub(crate) fn expire(&mut self, at: WallTime) {
        self.accounts.update(AccountEntry::is_counted, |account| account.expire(at));
    }

    /// The times at which additions have expired.
    pub(crate) fn past_expiries(&self) -> VecSet<WallTime> {
        let mut times = VecSet::new();
        for entry in self.accounts.iter().filter(|entry| entry.has_expired()) {
            times.extend(entry.account().expiries());
        }
        times
    }

    /// Cancels the expired additions, except those that expired at one of the `kept` times.
    pub(crate) fn retain_expired(&mut self, kept: &[WallTime]) {
        let retain = |account: &mut Account| account.retain_expired(|at| kept.contains(&at));
        self.accounts.update(AccountEntry::has_expired, retain);
    }

    /// Whether the next compaction of per-writer totals is due. It is once `settled`, the time up to which every owner has held
    /// all writes, has reached the previous compaction.
    pub(crate) fn is_era_over(&self, settled: Timestamp) -> bool {
        self.eras.era <= settled && !seeded_bug(Mutant::NeverFolds)
    }

    /// The time up to which no renewal can restore expired contents any more, whatever the clocks show.
    ///
    /// A renewal must not have read the write that began the next lifetime. Once that write is `settled`, all such rounds have ended,
    /// and their cells are in the record.
    pub(crate) fn final_expiry(&self, settled: Timestamp) -> Option<WallTime> {
        if seeded_bug(Mutant::ExpiredDroppedByClock) {
            return Some(WallTime::from_micros(settled.0));
        }
        let is_settled = self.is_era_over(settled) || seeded_bug(Mutant::ExpiredDroppedUnsettled);
        self.expired_before_era.filter(|_| is_settled).map(|at| at.min(self.created))
    }

    /// Compacts the per-writer totals whose final values every concurrent writer has seen into one sum per field. This begins a
    /// new era: later additions start new totals.
    pub(crate) fn open_era(&mut self) {
        let Eras { previous, era, .. } = self.eras;
        let line: Timestamp = if seeded_bug(Mutant::FoldOneEraEarly) { era } else { previous };
        self.eras = Eras { line, previous: era, era };
        self.own.opens_era = true;
        self.accounts.update(|entry| entry.summary.has_tallies, |account| account.fold(line));
    }

    /// The requests whose additions are still stored separately. Each appears once per field.
    pub(crate) fn requests(&self) -> impl Iterator<Item = StoredRequest> {
        let entries = self.accounts.iter().filter(|entry| entry.summary.has_requests);
        entries.flat_map(|entry| entry.account().tallies).filter_map(|tally| tally.request())
    }

    pub(crate) fn has_tallies(&self) -> bool {
        self.accounts.iter().any(|entry| entry.summary.has_tallies)
    }

    /// The fields of this type whose additions count.
    pub(crate) fn counted(&self, value_type: ValueType) -> impl Iterator<Item = &AccountEntry> {
        self.accounts
            .iter()
            .filter(move |account| account.value_type == value_type && account.is_counted())
    }

    fn tally_count(&self) -> usize {
        self.accounts.iter().map(|entry| entry.account().tallies.len()).sum()
    }
}

impl Cell {
    /// The expiry, or [`WallTime::MAX`] without one.
    pub(crate) fn end(&self) -> WallTime {
        self.expires_at.unwrap_or(WallTime::MAX)
    }

    /// Whether the cell records a request ID that can still be retried after `time`.
    pub(crate) fn awaits_retry(&self, time: Timestamp) -> bool {
        let is_open = |ledger: Ledger| {
            let adds_request = ledger.is_v2() && ledger.own.deadline.is_some();
            (adds_request && self.timestamp > time)
                || ledger.requests().any(|request| request.kept_until > time)
        };
        self.body.ledger().is_some_and(is_open) && !seeded_bug(Mutant::PurgeForgetsRequest)
    }
}

impl Record {
    /// The most running totals that any one cell stores for its counters' writers and request IDs.
    pub fn tally_count(&self) -> usize {
        self.cells().map(|(dot, cell)| Ledger::of(dot, cell).tally_count()).max().unwrap_or(0)
    }

    /// The largest encoded size of any cell's counter and expiry metadata. It does not include the version vector.
    pub fn tally_bytes(&self) -> usize {
        let ledgers = self.cells().filter_map(|(_, cell)| cell.body.encoded_ledger());
        ledgers.map(Bytes::len).max().unwrap_or(0)
    }
}
