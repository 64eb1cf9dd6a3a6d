//! One value from the siblings of a key, and the write that follows it.
//!
//! - The newest sibling decides the type. Of strings, it is the value.
//! - Hashes and sets are observed-remove maps. A field names the write that set it, and counts unless a sibling has seen that write
//!   and lacks the field. Of concurrent values the newest is shown, and the others are kept.
//! - A collection expires with the last of its siblings. A sibling that had expired before the others began adds no fields.
//!
//! Invariant: the result depends only on the set of cells, so it converges as records do.
//!
//! Source: Bieniusa et al., "An Optimized Conflict-free Replicated Set", 2012.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use smallvec::SmallVec;

use super::Key;
use super::key::Written;
use super::value::Value;
use crate::keyspace::Conflict;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, CellBody, Lineage, Record, ValueType};
use crate::time::WallTime;
use crate::version::{Dot, Timestamp};

/// The write that set a field.
type Origin = (Timestamp, Dot);

/// Values by field and origin, so that the newest of a field is last.
type Fields = BTreeMap<(Bytes, Origin), Bytes>;

/// One decoded cell.
struct Sibling {
    fields: Fields,
    lineage: Lineage,
    /// Its expiry.
    end: Timestamp,
}

/// A record as a Redis client sees it.
#[derive(Debug)]
pub struct Merged<'a> {
    record: &'a Record,
    /// The value, or a tombstone.
    pub cell: Cell,
}

/// What must be stored after operations have run on a [`Merged`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// Nothing.
    None,
    /// A later expiry. This is no write, so it never undoes a concurrent deletion.
    Touch(WallTime),
    /// A put with the context of the record, and this expiry.
    Put(CellBody, Option<WallTime>),
}

impl<'a> Merged<'a> {
    /// The value of `record` at `now`.
    pub fn new(record: &'a Record, now: WallTime) -> Self {
        let mut values: SmallVec<[_; 2]> = record.values(WallTime::default()).collect();
        values.sort_unstable_by_key(|&(dot, cell)| Reverse((cell.timestamp, dot, cell)));
        let mut tried = SmallVec::<[ValueType; 2]>::new();
        let newest = values.into_iter().find_map(|(_, cell)| match type_of(cell)? {
            value_type if tried.contains(&value_type) => None,
            value_type @ (ValueType::Hash | ValueType::Set)
                if record.sibling_count() > 1 && !seeded_bug(Mutant::NewestHashWins) =>
            {
                tried.push(value_type);
                merge(record, value_type)
            }
            _ => Some(cell.clone()),
        });
        let absent = || Cell {
            timestamp: record.timestamp_max(),
            expires_at: None,
            body: CellBody::Tombstone,
        };
        Self { record, cell: newest.filter(|cell| cell.is_visible(now)).unwrap_or_else(absent) }
    }

    /// Whether a concurrent value is not shown.
    pub fn hides_a_value(&self, now: WallTime) -> bool {
        let is_shown = |cell: &Cell| match type_of(cell) {
            Some(ValueType::Hash | ValueType::Set) => type_of(cell) == type_of(&self.cell),
            _ => cell.body.typed_value() == self.cell.body.typed_value(),
        };
        self.record.sibling_count() > 1 && !self.record.values(now).all(|(_, cell)| is_shown(cell))
    }

    /// What stores `key`, which was made from [`cell`](Self::cell).
    pub fn update(&self, key: &Key) -> Update {
        assert!(!self.record.is_serial(), "a serial key is written by its proposer");
        let Cell { expires_at, body, .. } = key.to_cell();
        assert_eq!(body.is_deletion(), !key.exists(), "the cell stores the key");
        let [before, after] =
            [self.cell.expires_at, expires_at].map(|at| at.unwrap_or(WallTime::MAX));
        match key.written() {
            Written::Nothing if after == before => return Update::None,
            Written::Nothing if after > before && !seeded_bug(Mutant::LongerTtlRewrites) => {
                return Update::Touch(after);
            }
            // Even a value that has expired here is deleted: another region may have extended it.
            _ if !key.exists() && self.record.cells().all(|(_, cell)| cell.body.is_deletion()) => {
                return Update::None;
            }
            _ => {}
        }
        let body = body.typed_value().map_or(CellBody::Tombstone, |(value_type, data)| {
            CellBody::of_type(value_type, data.clone())
        });
        match self.record.conflict() {
            Conflict::Lww => Update::Put(body, expires_at),
            Conflict::Siblings => Update::Put(body.or_lineage(&self.lineage(key)), expires_at),
        }
    }

    fn lineage(&self, key: &Key) -> Lineage {
        let mut lineage = Lineage::after(&self.record.context(0));
        let inherits = |value: &&Value| {
            matches!(value, Value::Hash(_) | Value::Set(_))
                && *key.written() != Written::Whole
                && self.cell.is_visible(WallTime::default())
        };
        let Some(value) = key.value().filter(inherits) else { return lineage };
        let mut inherited = BTreeMap::<Bytes, SmallVec<[_; 1]>>::new();
        for ((field, origin), value) in surviving(self.record, value.value_type()) {
            if !matches!(key.written(), Written::Fields(written) if written.contains(&field)) {
                inherited.entry(field).or_default().push((origin, value));
            }
        }
        let mut indices = BTreeMap::new();
        let mut index_of = |origin| {
            *indices.entry(origin).or_insert_with(|| {
                lineage.writes.push(origin);
                u32::try_from(lineage.writes.len() - 1).unwrap_or(u32::MAX)
            })
        };
        for (field, _) in value.clone().into_fields() {
            let mut versions = inherited.remove(&field).unwrap_or_default();
            debug_assert!(versions.is_sorted(), "the newest is last");
            lineage.origins.push(versions.pop().map_or(u32::MAX, |(origin, _)| index_of(origin)));
            lineage.hidden.extend(
                versions
                    .into_iter()
                    .map(|(origin, value)| (field.clone(), value, index_of(origin))),
            );
        }
        debug_assert_eq!(lineage.writes.len(), indices.len(), "each write is listed once");
        lineage
    }
}

/// The values of `record` at `now` without their lineage, for clients that know types: the merged collection, or all strings.
/// Written as siblings in the order of their timestamps, they show the same value.
pub fn portable(record: &Record, now: WallTime) -> SmallVec<[(Dot, Cell); 1]> {
    let values = record.distinct_values(now).into_iter().map(|(dot, cell)| (dot, cell.clone()));
    if !record.is_typed() {
        return values.collect();
    }
    let Merged { cell: shown, .. } = Merged::new(record, now);
    debug_assert!(
        shown.body.is_deletion() || record.values(now).next().is_some(),
        "a shown value has a live sibling"
    );
    match type_of(&shown) {
        None => SmallVec::new(),
        Some(ValueType::String(_)) => {
            // A hidden string must not outlive the one that hides it.
            let capped = |cell: Cell| Cell {
                expires_at: cell.expires_at.into_iter().chain(shown.expires_at).min(),
                ..cell
            };
            let own = record
                .cells()
                .filter(|(_, cell)| **cell == shown)
                .map(|(dot, cell)| (dot, cell.clone()))
                .last();
            let is_hidden = |cell: &Cell| {
                matches!(type_of(cell), Some(ValueType::String(_)))
                    && cell.body.typed_value() != shown.body.typed_value()
            };
            values
                .filter(|(_, cell)| is_hidden(cell))
                .map(|(dot, cell)| (dot, capped(cell)))
                .chain(own)
                .collect()
        }
        Some(_) => values.take(1).map(|(dot, _)| (dot, shown.clone())).collect(),
    }
}

fn type_of(cell: &Cell) -> Option<ValueType> {
    cell.body.typed_value().map(|(value_type, _)| value_type)
}

/// The siblings of this type as one cell; `None` if no field survives.
fn merge(record: &Record, value_type: ValueType) -> Option<Cell> {
    let fields =
        surviving(record, value_type).into_iter().map(|((field, _), value)| (field, value));
    let value = match value_type {
        ValueType::Hash => Value::Hash(fields.collect()),
        _ => Value::Set(fields.map(|(member, _)| member).collect()),
    };
    assert_eq!(value.value_type(), value_type, "only hashes and sets are merged");
    let siblings = record.cells().filter(|(_, cell)| type_of(cell) == Some(value_type));
    let expires_at =
        siblings.map(|(_, cell)| cell.expires_at).max_by_key(|at| at.unwrap_or(WallTime::MAX))?;
    (!value.is_empty()).then(|| Cell {
        timestamp: record.timestamp_max(),
        expires_at,
        body: CellBody::of_type(value_type, value.encode()),
    })
}

fn surviving(record: &Record, value_type: ValueType) -> Fields {
    let mut siblings = Vec::from_iter(record.cells().map(|(dot, cell)| {
        let lineage = cell.body.lineage();
        let end = Timestamp(cell.expires_at.unwrap_or(WallTime::MAX).as_micros());
        Sibling { fields: fields_of(dot, cell, &lineage, value_type), lineage, end }
    }));
    siblings.sort_by_key(|sibling| Reverse(sibling.end));
    let is_removed = |entry @ (_, (_, dot)): &(Bytes, Origin)| {
        siblings.iter().any(|Sibling { fields, lineage, .. }| {
            lineage.has_seen(*dot) && !fields.contains_key(entry)
        }) && !seeded_bug(Mutant::HashesUnited)
    };
    let all = overlapping(&siblings).flat_map(|sibling| &sibling.fields);
    all.filter(|(entry, _)| !is_removed(entry))
        .map(|(entry, value)| (entry.clone(), value.clone()))
        .collect()
}

/// The prefix of `siblings`, sorted by descending expiry, whose lifetimes overlap. A lifetime starts at the oldest field.
///
/// A replica that has purged an expired cell writes without having seen it, while others may still hold it. That write is later than
/// the purge frontier, so there is a gap.
fn overlapping(siblings: &[Sibling]) -> impl Iterator<Item = &Sibling> {
    let mut earliest: Option<Timestamp> = None;
    siblings.iter().filter(|sibling| !sibling.fields.is_empty()).take_while(move |sibling| {
        let overlaps = earliest.is_none_or(|earliest| earliest < sibling.end);
        let begin = sibling.fields.keys().map(|&(_, (timestamp, _))| timestamp).min();
        // A beginning after the end comes from a wrong clock, and proves no gap.
        let begin = begin.filter(|begin| *begin < sibling.end).unwrap_or_default();
        earliest = Some(earliest.map_or(begin, |earliest| earliest.min(begin)));
        overlaps || seeded_bug(Mutant::ExpiredHashRevived)
    })
}

/// The fields of `cell`; none if it has another type.
fn fields_of(dot: Dot, cell: &Cell, lineage: &Lineage, value_type: ValueType) -> Fields {
    let data = cell.body.value().filter(|_| type_of(cell) == Some(value_type));
    let Some(value) = data.and_then(|data| Value::decode(value_type, data)) else {
        return Fields::new();
    };
    debug_assert!(!lineage.has_seen(dot), "a cell is made before its dot");
    let indices = lineage.origins.iter().copied().chain(std::iter::repeat(u32::MAX));
    let shown = value
        .into_fields()
        .into_iter()
        .zip(indices)
        .map(|((field, value), index)| (field, value, index));
    let origin =
        |index: u32| lineage.writes.get(index as usize).copied().unwrap_or((cell.timestamp, dot));
    shown
        .chain(lineage.hidden.iter().cloned())
        .map(|(field, value, index)| ((field, origin(index)), value))
        .collect()
}
