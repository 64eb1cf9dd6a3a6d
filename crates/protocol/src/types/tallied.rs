//! One value from the siblings of a merged key.
//!
//! 1. Each cell is split into its assigned values, the *bases*, and each writer's total of additions, the *tallies*. A string is
//!    a hash with one field.
//! 2. The bases merge like the fields of any hash (`fields.rs`), and the tallies as in `record/ledger`.
//! 3. A field shows its newest base plus its tallies. The newest sibling of whose type something survives decides the type.
//! 4. Once the merged expiry has passed, the writes that outlast it (`late.rs`) alone are the value.
//!
//! Invariants
//! - The result depends only on the set of cells and on whether their expiry has passed, except in [`Tallied::for_write`].
//! - The time from which nothing is visible depends only on the set of cells.
//! - The data of a cell is the value that it shows on its own, so reading a single cell needs no merge.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::collection::{Collection, put_entry};
use super::fields::{MergedFields, layout_of};
use super::hyperloglog;
use super::late::LateWrites;
use super::value::Value;
use crate::collections::sort;
use crate::record::{AccountEntry, Cell, CellBody, Ledger, Lineage, Origin, Record, ValueType};
use crate::time::WallTime;
use crate::version::{Dot, Timestamp};

/// A write distrusts a sibling's time of creation that is further ahead than this. The margin is wide, because a slow clock would
/// otherwise restore a rate limiter's previous window.
const CREATION_AHEAD_MAX: Duration = Duration::from_secs(60);

/// The merged siblings.
#[derive(Debug)]
pub(super) struct Tallied {
    /// The value, which may have expired, or a deletion.
    pub(super) cell: Cell,
    /// The assigned values of its fields, without additions.
    pub(super) fields: MergedFields,
    pub(super) ledger: Ledger,
}

/// The cells of a record with their metadata, from oldest to newest.
struct Siblings<'a> {
    cells: Vec<(Dot, &'a Cell)>,
    ledgers: Vec<(&'a Cell, Ledger)>,
    lineages: Vec<Lineage>,
}

/// The assigned values of a key's fields, without additions.
pub(super) struct Bases {
    /// The type of the key. A string that is assigned gets these flags.
    value_type: ValueType,
    /// The only entry of a string has an empty name and the tagged value, so that the flags merge with it.
    pub(super) entries: Collection,
}

impl Tallied {
    pub(super) fn new(record: &Record, now: WallTime) -> Self {
        Self::merge(record, now, WallTime::MAX)
    }

    /// Like [`new`](Self::new), but first lowers the creation times that a fast clock has set. The write would otherwise discard
    /// the siblings that expire before such a time.
    pub(super) fn for_write(record: &Record, now: WallTime) -> Self {
        Self::merge(record, now, now.after(CREATION_AHEAD_MAX))
    }

    /// Merges the siblings at `now`. A creation time beyond `trusted` is lowered.
    fn merge(record: &Record, now: WallTime, trusted: WallTime) -> Self {
        let mut cells: Vec<(Dot, &Cell)> = record.cells().collect();
        if let [(dot, cell)] = cells[..] {
            let ledger = Ledger::of(dot, cell);
            let lineage: Lineage = cell.body.lineage();
            let value_type: ValueType = types_of(cell, &lineage).next().unwrap_or_default();
            let fields = fields_of((dot, cell), &ledger, &lineage, value_type);
            return Self { cell: cell.clone(), fields, ledger };
        }
        sort::by_key(&mut cells, |(dot, cell)| (cell.timestamp, *dot));
        let mut lineages: Vec<Lineage> =
            cells.iter().map(|(_, cell)| cell.body.lineage()).collect();
        let mut siblings: Vec<(&Cell, Ledger)> =
            cells.iter().map(|&(dot, cell)| (cell, Ledger::of(dot, cell))).collect();
        let mut ledger = Ledger::merge(&siblings, &lineages);
        if ledger.created > trusted {
            siblings.iter_mut().for_each(|(_, own)| own.correct_creation(now));
            ledger = Ledger::merge(&siblings, &lineages);
        }
        let late = LateWrites::find(&ledger, &siblings, &lineages, now);
        for ((cell, own), lineage) in siblings.iter().zip(&mut lineages) {
            // In version 1, `PFADD` looks like a replacement of the sketch. It must not remove a concurrent `PFADD` of version 2.
            let sketch = cell.body.value().filter(|_| own.version < ledger.version);
            if sketch.is_some_and(|bytes| hyperloglog::is_sketch(bytes)) {
                lineage.seen.clear();
            }
        }
        let siblings = Siblings { cells, ledgers: siblings, lineages };
        let timestamp: Timestamp = record.timestamp_max();
        late.map(|late| siblings.assemble(timestamp, late.ledger.clone(), Some(&late)))
            .filter(|outlasting| !outlasting.cell.body.is_deletion())
            .unwrap_or_else(|| siblings.assemble(timestamp, ledger, None))
    }
}

impl Siblings<'_> {
    /// Builds the value that goes with the merged `ledger`. With `late` writes, it has only those.
    fn assemble(
        &self,
        timestamp: Timestamp,
        mut ledger: Ledger,
        late: Option<&LateWrites>,
    ) -> Tallied {
        let Self { cells, ledgers, lineages } = self;
        let living = || cells.iter().map(|(_, cell)| *cell).filter(|cell| ledger.is_living(cell));
        let end = ledger.explicit_expiry().or_else(|| living().map(Cell::end).max());
        let mut types: Vec<ValueType> = living().rev().filter_map(type_of).collect();
        // The other siblings' types show nothing, but their expired fields must be carried on.
        types.extend(
            cells.iter().zip(lineages).rev().flat_map(|(cell, lineage)| types_of(cell.1, lineage)),
        );
        types.dedup();
        let mut expired = Vec::new();
        for value_type in types {
            let parts = cells.iter().zip(ledgers).zip(lineages);
            let parts =
                parts.map(|((cell, (_, own)), lineage)| fields_of(*cell, own, lineage, value_type));
            let fields =
                MergedFields::alive_in(&ledger, late, parts, lineages, value_type.without_flags());
            let end = late.map_or(end, |late| late.additions_end.max(fields.end()));
            if let Some(body) = end.and_then(|_| show(value_type, &fields, &mut ledger)) {
                let expires_at: Option<WallTime> = end.filter(|end| *end < WallTime::MAX);
                let fields = MergedFields { expires_at, ..fields };
                return Tallied { cell: Cell { timestamp, expires_at, body }, fields, ledger };
            }
            if expired.is_empty() {
                expired = fields.expired;
            }
        }
        let cell = Cell { timestamp, expires_at: None, body: CellBody::Tombstone };
        Tallied { cell, fields: MergedFields { expired, ..MergedFields::default() }, ledger }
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
        ValueType::untag(&self.entries.get(&[])?)
            .filter(|(value_type, _)| !value_type.is_collection())
    }
}

impl Record {
    /// Whether a cell is visible at `at` although the merged value is not. Such a record is purged only after a deletion.
    pub fn needs_sweep(&self, at: WallTime) -> bool {
        self.values(at).next().is_some()
            && self.merged_cell().is_some_and(|(_, cell)| !cell.is_visible(at))
    }

    /// The last form of the [merged value](Self::merged_cell_at), which tells when the key ends. It depends on no clock.
    pub(crate) fn merged_cell(&self) -> Option<(Dot, Cell)> {
        self.merged_cell_at(WallTime::MAX)
    }

    /// The newest write and the merged value at `now`, which may have expired. `None` unless the record is mergeable.
    pub(crate) fn merged_cell_at(&self, now: WallTime) -> Option<(Dot, Cell)> {
        let (dot, latest) = self.is_mergeable().then(|| self.latest())??;
        let is_alone = self.sibling_count() == 1;
        let cell: Cell = if is_alone { latest.clone() } else { Tallied::new(self, now).cell };
        Some((dot, Cell { body: cell.body.without_metadata(), ..cell }))
    }
}

pub(super) fn type_of(cell: &Cell) -> Option<ValueType> {
    cell.body.typed_value().map(|(value_type, _)| value_type)
}

/// The types of a cell's value and of the expired fields that it carries.
fn types_of(cell: &Cell, lineage: &Lineage) -> impl Iterator<Item = ValueType> {
    type_of(cell)
        .into_iter()
        .chain(lineage.history.expired.first().map(|expired| expired.value_type))
}

/// The assigned values of one cell's fields of this type, without additions.
fn fields_of(
    (dot, cell): (Dot, &Cell),
    ledger: &Ledger,
    lineage: &Lineage,
    value_type: ValueType,
) -> MergedFields {
    let is_meant = |other: ValueType| other.without_flags() == value_type.without_flags();
    let expired = lineage.history.expired.iter().filter(|expired| is_meant(expired.value_type));
    let own: Option<Origin> = Some((cell.timestamp, dot));
    let mut fields =
        MergedFields { own, expired: expired.cloned().collect(), ..MergedFields::default() };
    if let Some((stored_type, data)) =
        cell.body.typed_value().filter(|(value_type, _)| is_meant(*value_type))
    {
        fields.data = without_additions(stored_type, data, ledger).unwrap_or_default();
        (fields.origins, fields.expires_at) = (lineage.fields.clone(), cell.expires_at);
    }
    fields
}

/// Encodes the assigned values of the fields in `data`; `None` if it is malformed.
fn without_additions(value_type: ValueType, data: &Bytes, ledger: &Ledger) -> Option<Bytes> {
    let mut counted = ledger.counted(value_type.without_flags()).peekable();
    let mut out: Vec<u8> = Vec::new();
    if !value_type.is_collection() {
        if let Some(base) = counted.next().map_or_else(|| Some(data.clone()), AccountEntry::base) {
            put_entry(&mut out, layout_of(value_type), [&[], &value_type.tagged(&base)]);
        }
        return Some(out.into());
    }
    if counted.peek().is_none() {
        return Some(data.clone());
    }
    // Both lists are sorted, and each counted field is in the data.
    for entry @ [name, _] in Collection::decode(value_type, data)?.iter() {
        match counted.next_if(|account| account.name() == name).map(AccountEntry::base) {
            None => put_entry(&mut out, value_type, entry),
            Some(Some(base)) => put_entry(&mut out, value_type, [name, &base]),
            Some(None) => {}
        }
    }
    Some(out.into())
}

/// Computes the visible value: each field's assigned value plus its additions. Also notes the assigned values in `ledger`.
/// Returns `None` if nothing of this type survives.
fn show(value_type: ValueType, fields: &MergedFields, ledger: &mut Ledger) -> Option<CellBody> {
    let mut bases = Bases::decode(value_type, &fields.data);
    if !value_type.is_collection()
        && let Some((with_flags, newest)) = bases.string()
    {
        bases.value_type = with_flags;
        let older =
            fields.origins.hidden.iter().filter_map(|(_, tagged, _)| ValueType::untag(tagged));
        if let Some(union) = hyperloglog::union(&newest, older.map(|(_, bytes)| bytes)) {
            bases.assign([(Bytes::new(), Some(union))]);
        }
    }
    let mut sums: Vec<(Bytes, Option<Bytes>)> = Vec::new();
    let mut rebased = BTreeMap::new();
    for entry in ledger.counted(value_type.without_flags()) {
        let mut account = entry.account();
        let before: Option<Bytes> = std::mem::replace(&mut account.base, bases.get(entry.name()));
        sums.push((entry.field().name, Some(account.shown(value_type))));
        if account.base != before {
            rebased.insert(entry.field(), account);
        }
    }
    ledger.accounts.store(&rebased);
    bases.assign(sums);
    match value_type {
        ValueType::String(_) => {
            bases.string().map(|(value_type, bytes)| CellBody::of_type(value_type, bytes))
        }
        _ if bases.entries.is_empty() => None,
        _ => Some(CellBody::of_type(value_type, bases.entries.encode())),
    }
}
