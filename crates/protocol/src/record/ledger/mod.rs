//! The *ledger* of a cell in a keyspace with data types: the metadata for merging its counters and its expiry.
//!
//! A *tally* is one writer's running total for one field. Time is divided into *eras*, and a writer starts a new tally in each.
//! *Folding* compacts the tallies of old eras into one sum per field. A *reset* is the removal or assignment of a field.
//! `docs/internals/data-types.md` explains the rules and why they are safe.
//!
//! Invariants
//! - Only a writer that has read a tally's latest state adds to it, so a higher count includes every lower one.
//! - A reset cancels a tally and keeps it. Only folding removes tallies.
//! - The last three eras start at `line <= previous <= era`. Tallies from before `era` get no more additions, and those from
//!   before `line` are folded.

mod encoding;
mod merge;

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Cell, Record, ValueType};
use crate::ids::Incarnation;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;
use crate::version::{Dot, Timestamp};

#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) eras: Eras,
    /// When the key was last created. Siblings that had expired by then belong to an earlier lifetime.
    pub(crate) created: WallTime,
    /// The concurrent writes of the expiry, sorted. [`WallTime::MAX`] means never.
    pub(crate) expiries: Vec<(Dot, WallTime)>,
    pub(crate) accounts: BTreeMap<Field, Account>,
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
    opens_era: bool,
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

/// The additions to one field. Amounts have 17 decimal places, and wrap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Account {
    /// The value last assigned to the field, kept while the field has uncancelled additions. The cell's data holds this value
    /// plus the additions.
    pub(crate) base: Option<Bytes>,
    pub(crate) range: Range,
    /// The amount that the cell itself adds.
    pub(crate) own: Option<i128>,
    /// The compacted sum of old per-writer totals (those from before `Eras::line`); `None` if all were cancelled.
    pub(crate) folded: Option<i128>,
    /// The running totals of the field's writers and request IDs, sorted by their `TallyName`.
    tallies: Vec<Tally>,
}

/// The range to which a counter's value is clamped. It is set by the command that last added to the field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Range {
    /// A memcached counter.
    #[default]
    Unsigned,
    /// A 64-bit integer.
    Signed,
    /// Any decimal number.
    Decimal,
}

#[derive(Clone, Copy, Debug)]
struct Tally {
    name: TallyName,
    added: Progress,
    cancelled: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TallyName {
    /// The timestamp of the first addition, or the deadline of a request ID.
    first: Timestamp,
    writer: Writer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Writer {
    Actor(Incarnation),
    Request(u128),
}

/// One writer's running total for a field after `count` writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Progress {
    count: u64,
    total: i128,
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
        for account in ledger.accounts.values_mut() {
            account.apply_own(name, ledger.eras.era);
        }
        ledger
    }

    /// Whether the next compaction of per-writer totals is due. It is once `settled`, the time up to which every owner has held
    /// all writes, has reached the previous compaction.
    pub(crate) fn is_era_over(&self, settled: Timestamp) -> bool {
        self.eras.era <= settled && !seeded_bug(Mutant::NeverFolds)
    }

    /// Compacts the per-writer totals whose final values every concurrent writer has seen into one sum per field. This begins a
    /// new era: later additions start new totals.
    pub(crate) fn open_era(&mut self) {
        let Eras { previous, era, .. } = self.eras;
        let line: Timestamp = if seeded_bug(Mutant::FoldOneEraEarly) { era } else { previous };
        self.eras = Eras { line, previous: era, era };
        self.own.opens_era = true;
        for account in self.accounts.values_mut() {
            let count: usize = account.tallies.partition_point(|tally| tally.name.first < line);
            let amounts = account.tallies.drain(..count).filter_map(|tally| tally.amount());
            account.folded = amounts.chain(account.folded).reduce(i128::wrapping_add);
        }
    }

    /// The IDs of the requests whose additions are still stored separately, with their deadlines. An ID appears once per field.
    pub(crate) fn requests(&self) -> impl Iterator<Item = (u128, Timestamp)> {
        let tallies = self.accounts.values().flat_map(|account| &account.tallies);
        tallies.filter_map(|tally| match tally.name.writer {
            Writer::Request(id) => Some((id, tally.name.first)),
            Writer::Actor(_) => None,
        })
    }

    pub(crate) fn tally_count(&self) -> usize {
        self.accounts.values().map(|account| account.tallies.len()).sum()
    }

    /// The fields of this type that have uncancelled additions.
    pub(crate) fn counted(
        &self,
        value_type: ValueType,
    ) -> impl Iterator<Item = (&Field, &Account)> {
        self.accounts.iter().filter(move |(field, account)| {
            field.value_type == value_type && account.sum().is_some()
        })
    }
}

impl Account {
    /// The sum of the additions that are not cancelled; `None` if there are none.
    pub(crate) fn sum(&self) -> Option<i128> {
        let amounts = self.tallies.iter().filter_map(Tally::amount);
        amounts.chain(self.folded).chain(self.own).reduce(i128::wrapping_add)
    }

    /// Cancels all known additions to this field.
    pub(crate) fn reset(&mut self) {
        (self.base, self.folded, self.own) = (None, None, None);
        for tally in &mut self.tallies {
            tally.cancelled = tally.added;
            if seeded_bug(Mutant::ResetCancelsUnseen) {
                tally.cancelled.count = u64::MAX;
            }
        }
        self.tallies.retain(|_| !seeded_bug(Mutant::ResetDropsTally));
    }

    /// Stores a request's addition under its ID and deadline. These are the same in every attempt, so a merge counts it once.
    pub(crate) fn add_request(&mut self, id: u128, deadline: Timestamp, amount: i128) {
        let name = TallyName { first: deadline, writer: Writer::Request(id) };
        self.tally(name).added = Progress { count: 1, total: amount };
    }

    /// Moves the cell's own amount to the running total that its writer began at or after `era`, or to a new one called `new`.
    fn apply_own(&mut self, new: TallyName, era: Timestamp) {
        let Some(amount) = self.own.take() else { return };
        let open = self.tallies.iter().map(|tally| tally.name).rfind(|name| {
            name.writer == new.writer
                && (name.first >= era || seeded_bug(Mutant::ClosedTallyExtended))
        });
        let added: &mut Progress = &mut self.tally(open.unwrap_or(new)).added;
        added.count = added.count.saturating_add(1);
        added.total = added.total.wrapping_add(amount);
    }

    /// The running total of the writer or request in `name`, which is created if necessary.
    fn tally(&mut self, name: TallyName) -> &mut Tally {
        let position: usize = self.search(name).unwrap_or_else(|position| {
            let zero = Progress::default();
            self.tallies.insert(position, Tally { name, added: zero, cancelled: zero });
            position
        });
        self.tallies.get_mut(position).expect("it was found or inserted")
    }

    fn search(&self, name: TallyName) -> Result<usize, usize> {
        self.tallies.binary_search_by_key(&name, |tally| tally.name)
    }

    fn is_empty(&self) -> bool {
        self.tallies.is_empty() && self.sum().is_none()
    }
}

impl Tally {
    /// The amount that this running total adds to its field; `None` if all its additions were cancelled.
    fn amount(&self) -> Option<i128> {
        (self.added.count > self.cancelled.count)
            .then(|| self.added.total.wrapping_sub(self.cancelled.total))
    }
}

impl Cell {
    /// The expiry, or [`WallTime::MAX`] without one.
    pub(crate) fn end(&self) -> WallTime {
        self.expires_at.unwrap_or(WallTime::MAX)
    }

    /// Whether the cell records a request ID that can still be retried after `time`.
    pub(crate) fn awaits_retry(&self, time: Timestamp) -> bool {
        let is_open = |ledger: Ledger| ledger.requests().any(|(_, deadline)| deadline > time);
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
