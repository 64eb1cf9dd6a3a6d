//! One value from the siblings of a key, and the write that follows it.
//!
//! - The newest write decides the type. For strings it also decides the value. Hashes and sets are merged (`fields.rs`).
//! - A cell that changed only the expiry is ordered like the write whose value it copies, so it never wins over another value.
//! - Of concurrent expiries of one value, the latest applies.
//! - Siblings that only native clients wrote expire and are purged one by one, so the newest live one is shown.
//! - A merged key also has per-writer counter totals, and its own rule for expiry (`tallied.rs`).
//!
//! Invariant: the result depends only on the set of cells and the time, so it converges as records do.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use smallvec::SmallVec;

use super::Key;
use super::fields::MergedFields;
use super::key::Written;
use super::tallied::type_of;
use crate::collections::sort;
use crate::keyspace::Conflict;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, CellBody, Lineage, Origin, Record, ValueType};
use crate::time::WallTime;
use crate::version::Dot;

/// The siblings of a record, merged into the single value that a Redis client sees.
#[derive(Debug)]
pub struct Merged<'a> {
    record: &'a Record,
    /// The value, or a tombstone.
    pub cell: Cell,
    /// The newest write of the value.
    origin: Option<Origin>,
    /// Present if `cell` is a merge of siblings.
    fields: Option<Box<MergedFields>>,
}

/// What must be stored after operations have run on a [`Merged`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// Nothing needs to be stored.
    None,
    /// The TTL of the existing cells must be extended to this time.
    Touch(WallTime),
    /// A put with the context of the record, and this expiry.
    Put(CellBody, Option<WallTime>),
}

impl<'a> Merged<'a> {
    /// The value of `record` at `now`.
    pub fn new(record: &'a Record, now: WallTime) -> Self {
        if let Some((_, cell)) = record.merged_cell_at(now) {
            let merged = Self { record, cell, origin: None, fields: None };
            return if merged.cell.is_visible(now) { merged } else { Self::missing(record) };
        }
        if record.sibling_count() > 1 && !record.is_typed() {
            let newest = native_values(record, now)
                .into_iter()
                .max_by_key(|(dot, cell)| (cell.timestamp, *dot));
            if let Some((dot, cell)) = newest {
                return Self { record, origin: Some((cell.timestamp, dot)), cell, fields: None };
            }
        }
        let values =
            record.values(WallTime::default()).filter(|(_, cell)| !record.is_outdated_copy(cell));
        let mut values: SmallVec<_, 2> =
            values.map(|(dot, cell)| (origin_of(dot, cell), cell)).collect();
        sort::by_key(&mut values, |&(origin, cell)| {
            Reverse((origin, cell.expires_at.unwrap_or(WallTime::MAX), cell))
        });
        let mut tried = SmallVec::<ValueType, 2>::new();
        let newest = values.into_iter().find_map(|(origin, cell)| match type_of(cell)? {
            value_type if tried.contains(&value_type) => None,
            value_type @ (ValueType::Hash | ValueType::Set)
                if record.sibling_count() > 1 && !seeded_bug(Mutant::NewestHashWins) =>
            {
                tried.push(value_type);
                let fields = Box::new(MergedFields::new(record, value_type));
                let body = CellBody::of_type(value_type, fields.data.clone());
                let cell =
                    Cell { timestamp: record.timestamp_max(), expires_at: fields.expires_at, body };
                (!fields.data.is_empty()).then_some(Self {
                    record,
                    cell,
                    origin: Some(origin),
                    fields: Some(fields),
                })
            }
            _ => Some(Self {
                record,
                cell: Cell { timestamp: origin.0, ..cell.clone() },
                origin: Some(origin),
                fields: None,
            }),
        });
        newest.filter(|merged| merged.cell.is_visible(now)).unwrap_or_else(|| Self::missing(record))
    }

    fn missing(record: &'a Record) -> Self {
        let cell =
            Cell { timestamp: record.timestamp_max(), expires_at: None, body: CellBody::Tombstone };
        Self { record, cell, origin: None, fields: None }
    }

    /// Whether the merge hides a concurrently written value from the client.
    pub fn hides_a_value(&self, now: WallTime) -> bool {
        let is_shown = |cell: &Cell| match type_of(cell) {
            Some(value_type) if cell.body.is_mergeable() => type_of(&self.cell)
                .is_none_or(|shown| shown.without_flags() == value_type.without_flags()),
            Some(ValueType::Hash | ValueType::Set) => type_of(cell) == type_of(&self.cell),
            _ => {
                cell.body.typed_value() == self.cell.body.typed_value()
                    || self.record.is_outdated_copy(cell)
            }
        };
        self.record.sibling_count() > 1 && !self.record.values(now).all(|(_, cell)| is_shown(cell))
    }

    /// The update that stores `key`, which was built from [`cell`](Self::cell).
    pub fn update(&self, key: &Key) -> Update {
        assert!(!self.record.is_serial(), "a serial key is written by its proposer");
        debug_assert!(!self.record.is_mergeable(), "a merged key is written by a round");
        let Cell { expires_at, body, .. } = key.to_cell();
        assert_eq!(body.is_deletion(), !key.exists(), "the cell stores the key");
        let is_lww = self.record.conflict() == Conflict::Lww;
        let before = self.cell.expires_at.unwrap_or(WallTime::MAX);
        let after = expires_at.unwrap_or(WallTime::MAX);
        // A touch (an in-place TTL extension) is lost to any write that replaces the cell. So write a copy of the value instead,
        // unless the keyspace is `lww`, where a merge cannot distinguish that copy from a new value.
        // Skip a deletion only if no sibling holds data. Expired data counts, because another region may have renewed it.
        let is_deleted =
            |cell: &Cell| cell.body.is_deletion() && cell.body.lineage().history.expired.is_empty();
        match key.written() {
            Written::Nothing if after == before => return Update::None,
            Written::Nothing
                if after > before && is_lww && !seeded_bug(Mutant::LongerTtlRewrites) =>
            {
                return Update::Touch(after);
            }
            _ if !key.exists() && self.record.cells().all(|(_, cell)| is_deleted(cell)) => {
                return Update::None;
            }
            _ => {}
        }
        let body = body.without_metadata();
        let mut lineage = if is_lww { Lineage::default() } else { self.lineage(key) };
        lineage.history.copy_of = self.origin.filter(|_| {
            *key.written() == Written::Nothing && !seeded_bug(Mutant::ExpiryCountsAsWrite)
        });
        lineage.history.is_native = lineage.history.copy_of.is_some()
            && (matches!(self.cell.body, CellBody::Value(_))
                || self.cell.body.lineage().history.is_native);
        match lineage.history.copy_of {
            None if is_lww => Update::Put(body, expires_at),
            _ => Update::Put(body.or_lineage(&lineage), expires_at),
        }
    }

    /// The update that deletes only the visible value. A concurrent renewal can still restore the expired fields.
    /// `None` if the key has no expired fields, in which case an ordinary deletion does the same.
    pub fn removal_sparing_expired(&self, now: WallTime) -> Option<Update> {
        let value_type @ (ValueType::Hash | ValueType::Set) = type_of(&self.cell)? else {
            return None;
        };
        let mut lineage = Lineage::after(&self.record.context(0));
        lineage.history.expired = MergedFields::new(self.record, value_type).expired_after(
            value_type,
            &BTreeSet::new(),
            now,
        );
        (!lineage.history.expired.is_empty())
            .then(|| Update::Put(CellBody::Tombstone.or_lineage(&lineage), None))
    }

    fn lineage(&self, key: &Key) -> Lineage {
        let mut lineage = Lineage::after(&self.record.context(0));
        let (value_type, written) = match (key.written(), type_of(&self.cell)) {
            (Written::Fields(value_type @ (ValueType::Hash | ValueType::Set), written), _) => {
                (*value_type, written)
            }
            (Written::Nothing, Some(value_type @ (ValueType::Hash | ValueType::Set))) => {
                (value_type, &BTreeSet::new())
            }
            _ => return lineage,
        };
        let fields = self
            .fields
            .as_deref()
            .map_or_else(|| Cow::Owned(MergedFields::new(self.record, value_type)), Cow::Borrowed);
        if let Some(edited) = key.read(value_type).ok().filter(|edited| edited.stored_count() > 0) {
            debug_assert!(
                self.cell.body.value() == Some(&fields.data) || seeded_bug(Mutant::NewestHashWins),
                "the positions refer to these fields"
            );
            lineage.fields = fields.origins_after(edited, written);
        }
        lineage.history.expired = fields.expired_after(value_type, written, key.now);
        if !lineage.history.expired.is_empty() && seeded_bug(Mutant::ExpiryCountsAsRemoval) {
            lineage.history.expired.clear();
        }
        lineage
    }
}

/// The values of `record` at `now` without merge metadata, for clients that know types: the merged collection, or all strings.
/// Written as siblings in the order of their timestamps, they show the same value. A merged key has at most one.
pub fn portable(record: &Record, now: WallTime) -> SmallVec<(Dot, Cell), 1> {
    if !record.is_typed() {
        return native_values(record, now);
    }
    if let Some(merged) = record.merged_cell_at(now) {
        return [merged].into_iter().filter(|(_, cell)| cell.is_visible(now)).collect();
    }
    let values = record.distinct_values(now).into_iter();
    let Merged { cell: shown, origin, .. } = Merged::new(record, now);
    debug_assert!(
        shown.body.is_deletion() || record.values(now).next().is_some(),
        "a shown value has a live sibling"
    );
    match type_of(&shown) {
        None => SmallVec::new(),
        Some(ValueType::String(_)) => {
            let is_hidden = |cell: &Cell| {
                matches!(type_of(cell), Some(ValueType::String(_)))
                    && cell.body.typed_value() != shown.body.typed_value()
            };
            let hidden = values.filter(|(_, cell)| is_hidden(cell)).map(|(dot, cell)| {
                let (timestamp, dot) = origin_of(dot, cell);
                // Cap the losing string's expiry at the winner's, or the loser would become visible when the winner expires.
                let expires_at = cell.expires_at.into_iter().chain(shown.expires_at).min();
                (dot, Cell { timestamp, expires_at, body: cell.body.clone() })
            });
            hidden.chain(origin.map(|(_, dot)| (dot, shown.clone()))).collect()
        }
        Some(_) => values.take(1).map(|(dot, _)| (dot, shown.clone())).collect(),
    }
}

/// The live values of an untyped record. Equal siblings count as one, with the dot and timestamp of their newest write.
fn native_values(record: &Record, now: WallTime) -> SmallVec<(Dot, Cell), 1> {
    let with_newest_write = |(dot, cell): (Dot, &Cell)| {
        let equal = record
            .cells()
            .filter(|(other_dot, other)| *other_dot != dot && other.body == cell.body);
        let (timestamp, dot) =
            equal.map(|(dot, other)| (other.timestamp, dot)).fold((cell.timestamp, dot), Ord::max);
        (dot, Cell { timestamp, ..cell.clone() })
    };
    record.distinct_values(now).into_iter().map(with_newest_write).collect()
}

fn origin_of(dot: Dot, cell: &Cell) -> Origin {
    cell.body.lineage().history.copy_of.unwrap_or((cell.timestamp, dot))
}
