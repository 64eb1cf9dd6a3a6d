//! One value from the siblings of a key with data types.
//!
//! 1. Each cell is split into its assigned values, the *bases*, and each writer's total of additions, the *tallies*. A string is
//!    a hash with one field.
//! 2. The bases merge like the fields of any hash (`fields.rs`), and the tallies as in `record/ledger`.
//! 3. A field shows its newest base plus its tallies. The newest sibling of whose type something survives decides the type.
//!
//! Invariants
//! - The result depends only on the set of cells, and not on the time.
//! - The data of a cell is the value that it shows on its own, so reading a single cell needs no merge.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::collection::Collection;
use super::fields::MergedFields;
use super::hyperloglog;
use super::value::Value;
use crate::record::{Cell, CellBody, FieldOrigins, Ledger, Lineage, Origin, Record, ValueType};
use crate::time::WallTime;
use crate::version::Dot;

/// The merged siblings.
#[derive(Debug)]
pub(super) struct Tallied {
    /// The value, which may have expired, or a deletion.
    pub(super) cell: Cell,
    /// The assigned values of its fields, without additions.
    pub(super) fields: MergedFields,
    pub(super) ledger: Ledger,
}

/// The assigned values of a key's fields, without additions.
pub(super) struct Bases {
    /// The type of the key. A string that is assigned gets these flags.
    value_type: ValueType,
    /// The only entry of a string has an empty name and the tagged value, so that the flags merge with it.
    pub(super) entries: Collection,
}

impl Tallied {
    pub(super) fn new(record: &Record) -> Self {
        let mut cells: Vec<(Dot, &Cell)> = record.cells().collect();
        if let [(dot, cell)] = cells[..] {
            let ledger = Ledger::of(dot, cell);
            let fields = fields_of(cell, &ledger, cell.body.lineage().fields, dot);
            return Self { cell: cell.clone(), fields, ledger };
        }
        cells.sort_by_key(|(dot, cell)| (cell.timestamp, *dot));
        let lineages: Vec<Lineage> = cells.iter().map(|(_, cell)| cell.body.lineage()).collect();
        let siblings: Vec<(&Cell, Ledger)> =
            cells.iter().map(|&(dot, cell)| (cell, Ledger::of(dot, cell))).collect();
        let mut ledger = Ledger::merge(&siblings, &lineages);
        let living = || cells.iter().map(|(_, cell)| *cell).filter(|cell| ledger.is_living(cell));
        let end = ledger.explicit_expiry().or_else(|| living().map(Cell::end).max());
        let mut types: Vec<ValueType> = living().rev().filter_map(type_of).collect();
        types.dedup();
        let timestamp = record.timestamp_max();
        for value_type in types {
            let parts = cells.iter().zip(&siblings).zip(&lineages);
            let parts = parts.map(|(((dot, _), (cell, ledger)), lineage)| match type_of(cell) {
                Some(other) if other.without_flags() == value_type.without_flags() => {
                    fields_of(cell, ledger, lineage.fields.clone(), *dot)
                }
                _ => MergedFields::default(),
            });
            let fields =
                MergedFields::alive_at(ledger.created, parts, &lineages, layout_of(value_type));
            if let Some(body) = show(value_type, &fields, &mut ledger) {
                let expires_at: Option<WallTime> = end.filter(|end| *end < WallTime::MAX);
                return Self { cell: Cell { timestamp, expires_at, body }, fields, ledger };
            }
        }
        let cell = Cell { timestamp, expires_at: None, body: CellBody::Tombstone };
        Self { cell, fields: MergedFields::default(), ledger }
    }
}

impl Bases {
    /// Decodes the data of [`MergedFields`].
    pub(super) fn decode(value_type: ValueType, data: &Bytes) -> Self {
        let layout: ValueType = layout_of(value_type);
        Self {
            value_type,
            entries: Collection::decode(layout, data).unwrap_or(Collection::new(layout)),
        }
    }

    /// Treats all fields of `value` as assigned, with no additions.
    pub(super) fn of(value: Value) -> Self {
        let value_type: ValueType = value.value_type();
        match value {
            Value::Collection(entries) => Self { value_type, entries: *entries },
            Value::String(bytes, _) => {
                let entries = Collection::new(layout_of(value_type));
                let mut bases = Self { value_type, entries };
                bases.assign([(Bytes::new(), Some(bytes))]);
                bases
            }
        }
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<Bytes> {
        match self.value_type {
            ValueType::String(_) => self.string().map(|(_, bytes)| bytes),
            _ => self.entries.get(name),
        }
    }

    /// Assigns the fields that have a value, and removes the others.
    pub(super) fn assign(&mut self, fields: impl IntoIterator<Item = (Bytes, Option<Bytes>)>) {
        let mut removed: Vec<usize> = Vec::new();
        let mut assigned: BTreeMap<Bytes, Bytes> = BTreeMap::new();
        for (name, value) in fields {
            match value {
                None => removed.extend(self.entries.position(&name)),
                Some(value) if self.value_type.is_collection() => assigned.extend([(name, value)]),
                Some(value) => assigned.extend([(name, self.value_type.tagged(&value))]),
            }
        }
        self.entries.remove(removed);
        self.entries.upsert(assigned);
    }

    fn string(&self) -> Option<(ValueType, Bytes)> {
        ValueType::untag(&self.entries.get(&[])?).filter(|(of, _)| !of.is_collection())
    }
}

impl Record {
    /// Whether a cell is visible at `at` although the merged value is not. Such a record is purged only after a deletion.
    pub fn needs_sweep(&self, at: WallTime) -> bool {
        self.values(at).next().is_some()
            && self.merged_cell().is_some_and(|(_, cell)| !cell.is_visible(at))
    }

    /// The newest write and the merged value, which may have expired. `None` unless the record is mergeable.
    pub(crate) fn merged_cell(&self) -> Option<(Dot, Cell)> {
        let (dot, latest) = self.is_mergeable().then(|| self.latest())??;
        let is_alone: bool = self.sibling_count() == 1;
        let cell: Cell = if is_alone { latest.clone() } else { Tallied::new(self).cell };
        Some((dot, Cell { body: cell.body.without_metadata(), ..cell }))
    }
}

pub(super) fn type_of(cell: &Cell) -> Option<ValueType> {
    cell.body.typed_value().map(|(value_type, _)| value_type)
}

/// The type of collection that holds the assigned values of a key's fields. Lists are never written with data types.
fn layout_of(value_type: ValueType) -> ValueType {
    match value_type {
        ValueType::String(_) => ValueType::Hash,
        ValueType::List => ValueType::Set,
        _ => value_type,
    }
}

/// The assigned values of one cell's fields, without additions.
fn fields_of(cell: &Cell, ledger: &Ledger, origins: FieldOrigins, dot: Dot) -> MergedFields {
    let Some((value_type, data)) = cell.body.typed_value() else { return MergedFields::default() };
    let mut counted = ledger.counted(value_type.without_flags()).peekable();
    let data: Bytes = if value_type.is_collection() && counted.peek().is_none() {
        data.clone()
    } else {
        Value::decode(value_type, data).map(Bases::of).map_or_else(Bytes::new, |mut bases| {
            bases.assign(counted.map(|(field, of)| (field.name.clone(), of.base.clone())));
            bases.entries.encode()
        })
    };
    let own: Option<Origin> = Some((cell.timestamp, dot));
    MergedFields { data, origins, own, expires_at: cell.expires_at, expired: Vec::new() }
}

/// Computes the visible value: each field's assigned value plus its additions. Also notes the assigned values in `ledger`.
/// Returns `None` if nothing of this type survives.
fn show(value_type: ValueType, fields: &MergedFields, ledger: &mut Ledger) -> Option<CellBody> {
    let mut bases = Bases::decode(value_type, &fields.data);
    if !value_type.is_collection()
        && let Some((with_flags, newest)) = bases.string()
    {
        bases.value_type = with_flags;
        let older = fields.origins.hidden.iter().filter_map(|(_, of, _)| ValueType::untag(of));
        if let Some(union) = hyperloglog::union(&newest, older.map(|(_, bytes)| bytes)) {
            bases.assign([(Bytes::new(), Some(union))]);
        }
    }
    let mut sums: Vec<(Bytes, Option<Bytes>)> = Vec::new();
    for (field, account) in &mut ledger.accounts {
        if field.value_type == value_type.without_flags() && account.sum().is_some() {
            account.base = bases.get(&field.name);
            sums.push((field.name.clone(), Some(account.shown(value_type))));
        }
    }
    bases.assign(sums);
    match value_type {
        ValueType::String(_) => bases.string().map(|(of, bytes)| CellBody::of_type(of, bytes)),
        _ if bases.entries.is_empty() => None,
        _ => Some(CellBody::of_type(value_type, bases.entries.encode())),
    }
}
