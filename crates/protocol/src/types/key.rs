//! The state of one key while operations run on it. It is decoded once, however many there are.
//!
//! Invariants
//! - A key without a value has no expiry, and a value has not expired.
//! - Each write raises the version.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::collection::{Collection, entry_size};
use super::journal::Journal;
use super::reply::{Outcome, VALUE_TOO_LARGE};
use super::value::Value;
use super::{Item, ItemStatus, Kind, Reply, Rules, default_ttl};
use crate::collections::tree_of;
use crate::mutants::{Mutant, seeded_bug};
use crate::outcome::{Failure, Invalid};
use crate::record::{AccountEntry, Cell, CellBody, Field, Range, ValueType};
use crate::time::WallTime;
use crate::version::Timestamp;

/// The value that a missing key is treated as.
static EMPTY: Collection = Collection::new(ValueType::Set);

/// The state of one key at a point in time.
#[derive(Clone, Debug)]
pub struct Key {
    pub(crate) rules: Rules,
    pub(crate) now: WallTime,
    /// The size of the replies so far.
    pub(crate) replied: usize,
    /// The error of a command that exceeded a limit which Redis does not have. It aborts the enclosing script or transaction.
    pub(crate) refusal: Option<Reply>,
    /// The last limit that a write exceeded, in the form of the failure that a `KeyEdit` returns.
    pub(super) exceeded: Option<Box<Failure>>,
    /// Records the change to each field. Present only in a merged keyspace, where operations run in a `Round`.
    pub(crate) journal: Option<Box<Journal>>,
    stored: CellBody,
    value: Option<Value>,
    expires_at: Option<WallTime>,
    version: Timestamp,
    written: Written,
    /// How many random numbers have been drawn.
    draws: u64,
    needs_default_ttl: bool,
}

/// The parts of the value that operations have written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Written {
    Nothing,
    /// These fields were written, and others may have been removed. The names are recorded only in a siblings database.
    Fields(ValueType, BTreeSet<Bytes>),
    Whole,
}

/// The version and the expiry of a key, which `WATCH` compares. The expiry is included to detect a touch or the value's
/// expiration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp(u64, Option<WallTime>);

impl From<&Item> for Stamp {
    fn from(item: &Item) -> Self {
        Self(item.version, item.expires_at)
    }
}

impl Key {
    /// The key in `cell`. The caller has decided that it has not expired.
    pub fn new(cell: &Cell, rules: Rules, now: WallTime) -> Self {
        let value =
            cell.body.typed_value().and_then(|(value_type, data)| Value::decode(value_type, data));
        Self {
            rules,
            now,
            replied: 0,
            stored: cell.body.clone(),
            expires_at: cell.expires_at.filter(|_| value.is_some()),
            value,
            version: cell.timestamp,
            written: Written::Nothing,
            draws: 0,
            refusal: None,
            exceeded: None,
            journal: None,
            needs_default_ttl: false,
        }
    }

    /// The cell that stores this key's state.
    pub fn to_cell(&self) -> Cell {
        assert!(self.value.is_some() || self.expires_at.is_none(), "a deletion never expires");
        let body = match &self.value {
            _ if self.written == Written::Nothing => self.stored.clone(),
            Some(value) => CellBody::of_type(value.value_type(), value.encode()),
            None => CellBody::Tombstone,
        };
        Cell { timestamp: self.version, expires_at: self.expires_at, body }
    }

    pub(crate) fn value(&self) -> Option<&Value> {
        self.value.as_ref()
    }

    pub(super) fn into_value(self) -> Option<Value> {
        self.value
    }

    pub(crate) fn expires_at(&self) -> Option<WallTime> {
        self.expires_at
    }

    pub(crate) fn exists(&self) -> bool {
        self.value.is_some()
    }

    pub(super) fn written(&self) -> &Written {
        &self.written
    }

    pub(crate) fn version(&self) -> u64 {
        self.version.0
    }

    pub(crate) fn stamp(&self) -> Stamp {
        Stamp(self.version.0, self.expires_at)
    }

    pub(crate) fn now_millis(&self) -> i64 {
        millis(self.now)
    }

    /// The expiry in milliseconds since the epoch.
    pub(crate) fn expiry(&self) -> Option<i64> {
        self.expires_at.map(millis)
    }

    /// The expiry in milliseconds, ignoring a default TTL. Conditions on the expiry use this.
    pub(crate) fn explicit_expiry(&self) -> Option<i64> {
        self.expires_at.filter(|at| !default_ttl::is_default(*at)).map(millis)
    }

    /// A pseudo-random number, seeded by the time and the version, so that operations stay deterministic.
    pub(crate) fn random_below(&mut self, bound: usize) -> usize {
        assert!(bound > 0, "there is a choice");
        self.draws += 1;
        let seed = [self.now.as_micros(), self.version.0, self.draws].map(u64::to_le_bytes);
        usize::try_from(xxh3_64(seed.as_flattened()) % bound as u64).unwrap_or_default()
    }

    pub(crate) fn string(&self) -> Outcome<Option<&Bytes>> {
        match &self.value {
            None => Ok(None),
            Some(Value::String(bytes, _)) => Ok(Some(bytes)),
            Some(_) => Err(Reply::wrong_type()),
        }
    }

    /// The collection; an empty one if there is no value.
    pub(crate) fn read(&self, value_type: ValueType) -> Outcome<&Collection> {
        match &self.value {
            None => Ok(&EMPTY),
            Some(Value::Collection(entries)) if entries.value_type() == value_type => Ok(entries),
            Some(_) => Err(Reply::wrong_type()),
        }
    }

    /// The value of `field`; `None` if it is missing, or the key has another type.
    pub(crate) fn field(&self, field: &Field) -> Option<Bytes> {
        match field.value_type {
            ValueType::String(_) => self.string().ok()?.cloned(),
            value_type => self.read(value_type).ok()?.get(&field.name),
        }
    }

    /// Writes one field.
    pub(super) fn assign(&mut self, field: &Field, value: Bytes) -> Outcome<()> {
        if !field.value_type.is_collection() {
            return self.replace_bytes(value);
        }
        self.upsert(field.value_type, tree_of([(field.name.clone(), value)]))?;
        self.note_fields(field.value_type, [&field.name]);
        Ok(())
    }

    /// Writes `sum` as the result of an addition to `field`. In a merged keyspace, the difference merges with concurrent additions.
    pub(crate) fn add(&mut self, field: Field, sum: Bytes, range: Range) -> Outcome<()> {
        let Some(journal) = &self.journal else { return self.assign(&field, sum) };
        let amount = journal.amount(&field, self.field(&field).as_ref(), &sum);
        let amount = amount.map_err(|failure| {
            self.exceeded = Some(Box::new(failure.clone()));
            self.refuse(failure)
        })?;
        // Detach the journal, so that it does not record this write as an assignment.
        let journal: Option<Box<Journal>> = self.journal.take();
        let outcome: Outcome<()> = self.assign(&field, sum);
        self.journal = journal;
        outcome.map(|()| self.note(|journal| journal.add(field, amount, range)))
    }

    /// Records a change in the journal, if there is one.
    pub(super) fn note(&mut self, record: impl FnOnce(&mut Journal)) {
        if let Some(journal) = &mut self.journal {
            journal.is_changed = true;
            record(journal);
        }
    }

    /// Writes the collection, which grows by at most `growth` bytes.
    pub(crate) fn edit<T>(
        &mut self,
        value_type: ValueType,
        growth: usize,
        edit: impl FnOnce(&mut Collection) -> T,
    ) -> Outcome<T> {
        let size = self.read(value_type)?.size() + growth;
        if growth > 0 {
            self.check_size(size)?;
        }
        self.needs_default_ttl |= self.value.is_none();
        let mut entries = match self.value.take() {
            Some(Value::Collection(entries)) => entries,
            _ => Box::new(Collection::new(value_type)),
        };
        let result = edit(&mut entries);
        debug_assert!(entries.size() <= size, "the growth was declared");
        if entries.is_empty() {
            self.expires_at = None;
            self.note(Journal::end_lifetime);
        } else {
            self.value = Some(Value::Collection(entries));
        }
        self.note_fields(value_type, []);
        self.raise_version();
        Ok(result)
    }

    /// Adds or replaces entries, and returns how many were added.
    pub(crate) fn upsert(
        &mut self,
        value_type: ValueType,
        new: BTreeMap<Bytes, Bytes>,
    ) -> Outcome<usize> {
        if new.is_empty() {
            return Ok(0);
        }
        let old = self.read(value_type)?;
        let size: usize =
            new.iter().map(|(name, value)| entry_size(value_type, [name, value])).sum();
        let replaced = new
            .keys()
            .filter_map(|name| Some(entry_size(value_type, [name, &old.get(name)?])))
            .sum();
        self.edit(value_type, size.saturating_sub(replaced), |entries| entries.upsert(new))
    }

    /// Removes entries, and returns how many there were.
    pub(crate) fn remove(
        &mut self,
        value_type: ValueType,
        positions: Vec<usize>,
    ) -> Outcome<usize> {
        if positions.is_empty() {
            return Ok(0);
        }
        if self.journal.is_some() {
            for position in &positions {
                let field = Field { value_type, name: self.read(value_type)?.name(*position) };
                self.note(|journal| journal.reset(field, None));
            }
        }
        self.edit(value_type, 0, |entries| entries.remove(positions))
    }

    /// Removes the entries called `names`, and replies with the number that existed.
    pub(crate) fn remove_named(&mut self, value_type: ValueType, names: &[Bytes]) -> Outcome {
        let entries = self.read(value_type)?;
        let positions = names.iter().filter_map(|name| entries.position(name)).collect();
        self.remove(value_type, positions).map(Reply::count)
    }

    /// Notes that `fields` were written, so that they survive a concurrent removal.
    pub(crate) fn note_fields<'a>(
        &mut self,
        value_type: ValueType,
        fields: impl IntoIterator<Item = &'a Bytes>,
    ) {
        if self.journal.is_some() {
            for field in fields.into_iter().map(|name| Field::new(value_type, name)) {
                let value: Option<Bytes> = self.field(&field);
                self.note(|journal| journal.reset(field, value));
            }
            return;
        }
        let tracked =
            (self.rules.kind == Kind::Siblings).then_some(fields).into_iter().flatten().cloned();
        match &mut self.written {
            Written::Nothing => self.written = Written::Fields(value_type, tracked.collect()),
            Written::Fields(of, written) if *of == value_type => written.extend(tracked),
            Written::Fields(..) | Written::Whole => self.written = Written::Whole,
        }
    }

    /// Replaces the value, and its expiry with `expiry` or the default TTL.
    pub(crate) fn set(&mut self, value: Value, expiry: Option<i64>) -> Outcome<()> {
        self.replace(value)?;
        self.touch(expiry);
        self.needs_default_ttl = true;
        Ok(())
    }

    /// Replaces the value, and keeps the expiry.
    pub(crate) fn replace(&mut self, value: Value) -> Outcome<()> {
        assert!(!value.is_empty(), "an empty collection is deleted");
        self.check_size(value.size())?;
        self.needs_default_ttl |= self.value.is_none();
        self.note(|journal| journal.replace(Some(value.clone())));
        self.value = Some(value);
        self.written = Written::Whole;
        self.raise_version();
        Ok(())
    }

    /// Replaces the bytes of a string, and keeps its flags and expiry.
    pub(crate) fn replace_bytes(&mut self, bytes: impl Into<Bytes>) -> Outcome<()> {
        debug_assert!(self.string().is_ok(), "the type was checked");
        self.replace(Value::String(bytes.into(), self.flags()))
    }

    /// Stores a HyperLogLog that includes the current one. With data types it keeps the origin of the current one, so that a
    /// concurrent deletion removes it too.
    pub(crate) fn grow_sketch(&mut self, bytes: Vec<u8>) -> Outcome<()> {
        let exists = self.exists();
        let journal: Option<Box<Journal>> = self.journal.take_if(|journal| {
            // The ledger has its own copy of a string that hides additions.
            let account = journal.ledger.accounts.get(&Field::STRING).filter(|_| exists);
            journal.ledger.is_v2()
                && !account.is_some_and(AccountEntry::is_counted)
                && !seeded_bug(Mutant::SketchReassigned)
        });
        let outcome: Outcome<()> = self.replace_bytes(bytes);
        if let Some(mut journal) = journal {
            journal.is_changed |= outcome.is_ok();
            self.journal = Some(journal);
        }
        outcome
    }

    /// Deletes the value, and returns whether there was one.
    pub(crate) fn delete(&mut self) -> bool {
        let existed = self.value.take().is_some();
        debug_assert!(existed || self.expires_at.is_none(), "only a value expires");
        self.expires_at = None;
        self.written = Written::Whole;
        self.note(|journal| journal.replace(None));
        if existed {
            self.raise_version();
        }
        existed
    }

    /// Sets the expiry, and keeps the version. A past time deletes the value.
    pub(crate) fn touch(&mut self, expiry: Option<i64>) {
        assert!(self.exists(), "only a value expires");
        self.needs_default_ttl = false;
        self.note(|journal| journal.lifetime.sets_expiry = true);
        self.expires_at =
            expiry.map(|at| WallTime::from_micros(at.saturating_mul(1_000).cast_unsigned()));
        if expiry.is_some_and(|at| at <= self.now_millis()) {
            self.delete();
        }
    }

    /// Sets an expiry that was read from another key. An expiry from the default TTL stays marked as such.
    pub(crate) fn restore_expiry(&mut self, expires_at: Option<WallTime>) {
        self.touch(expires_at.map(millis));
        self.expires_at = self.expires_at.and(expires_at);
        assert!(self.exists() || self.expires_at.is_none(), "only a value expires");
    }

    /// Sets the expiry like `touch`, but also raises the key's version.
    pub(crate) fn expire(&mut self, expiry: Option<i64>) {
        self.touch(expiry);
        self.raise_version();
    }

    /// Gives a new value the default TTL if it has no expiry. This runs at the end of an operation, so that a script or
    /// transaction sees that the value has no TTL, and can set its own.
    pub(crate) fn apply_default_ttl(&mut self) {
        if std::mem::take(&mut self.needs_default_ttl) && self.exists() {
            let default =
                self.rules.default_ttl.map(|ttl| default_ttl::as_default(self.now.after(ttl)));
            self.expires_at = self.expires_at.or(default);
        }
    }

    pub(crate) fn item(&self, status: ItemStatus, value: Bytes) -> Reply {
        let ttl = self.expiry().map_or(-1, |at| ((at - self.now_millis()).max(0) + 999) / 1_000);
        let (flags, version, expires_at) = (self.flags(), self.version.0, self.expires_at);
        Reply::Item(Box::new(Item { status, value, flags, version, expires_at, ttl }))
    }

    fn flags(&self) -> u32 {
        if let Some(Value::String(_, flags)) = self.value { flags } else { 0 }
    }

    fn raise_version(&mut self) {
        self.version = Timestamp(self.now.as_micros().max(self.version.0.saturating_add(1)));
    }

    pub(crate) fn check_size(&mut self, size: usize) -> Outcome<()> {
        let limit = self.rules.bytes_max;
        if size <= limit {
            return Ok(());
        }
        let narrow = |bytes: usize| u32::try_from(bytes).unwrap_or(u32::MAX);
        let invalid = Invalid::TooLarge { limit: narrow(limit), got: narrow(size) };
        self.exceeded = Some(Box::new(invalid.into()));
        Err(self.refuse(format_args!(
            "{VALUE_TOO_LARGE}: {size} bytes, and the limit beside this key is {limit} (record_bytes_max, at most 1 MiB); split it over several keys"
        )))
    }

    /// Records and returns the error for exceeding a limit that Redis does not have. It aborts the enclosing script or
    /// transaction.
    pub(crate) fn refuse(&mut self, message: impl Display) -> Reply {
        self.refusal.insert(Reply::error(message)).clone()
    }
}

pub(super) fn millis(at: WallTime) -> i64 {
    (at.as_micros() / 1_000).cast_signed()
}
