//! The state of one key while operations run on it. It is decoded once, however many there are.
//!
//! Invariants
//! - A key without a value has no expiry, and a value has not expired.
//! - Each write raises the version.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::reply::Outcome;
use super::value::{Collection, Value};
use super::{Item, ItemStatus, Kind, Reply, Rules};
use crate::record::{Cell, CellBody};
use crate::time::WallTime;
use crate::version::Timestamp;

/// How the error at the size limit begins.
pub(super) const TOO_LARGE: &str = "ERR the value would be too large";

/// One key at one moment.
#[derive(Clone, Debug)]
pub struct Key {
    pub(super) rules: Rules,
    pub(super) now: WallTime,
    /// The size of the replies so far.
    pub(super) replied: usize,
    stored: CellBody,
    value: Option<Value>,
    expires_at: Option<WallTime>,
    version: Timestamp,
    written: Written,
    /// At least the size of the value.
    size_bound: usize,
    needs_default_ttl: bool,
}

/// What operations have written of the value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Written {
    Nothing,
    /// These fields, where they are tracked. Others may have been removed.
    Fields(BTreeSet<Bytes>),
    Whole,
}

/// What `WATCH` compares: the version, and the expiry, which a touch changes and expiring clears.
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
            size_bound: cell.body.value().map_or(0, Bytes::len),
            needs_default_ttl: false,
        }
    }

    /// The cell that stores it.
    pub fn to_cell(&self) -> Cell {
        assert!(self.value.is_some() || self.expires_at.is_none(), "a deletion never expires");
        let body = match &self.value {
            _ if self.written == Written::Nothing => self.stored.clone(),
            Some(value) => CellBody::of_type(value.value_type(), value.encode()),
            None => CellBody::Tombstone,
        };
        Cell { timestamp: self.version, expires_at: self.expires_at, body }
    }

    pub(super) fn value(&self) -> Option<&Value> {
        self.value.as_ref()
    }

    pub(super) fn exists(&self) -> bool {
        self.value.is_some()
    }

    pub(super) fn written(&self) -> &Written {
        &self.written
    }

    pub(super) fn version(&self) -> u64 {
        self.version.0
    }

    pub(super) fn stamp(&self) -> Stamp {
        Stamp(self.version.0, self.expires_at)
    }

    pub(super) fn now_millis(&self) -> i64 {
        millis(self.now)
    }

    /// The expiry in milliseconds since the epoch.
    pub(super) fn expiry(&self) -> Option<i64> {
        self.expires_at.map(millis)
    }

    pub(super) fn string(&self) -> Outcome<Option<&Bytes>> {
        match &self.value {
            None => Ok(None),
            Some(Value::String(bytes, _)) => Ok(Some(bytes)),
            Some(_) => Err(Reply::wrong_type()),
        }
    }

    /// The collection; an empty one if there is no value.
    pub(super) fn read<C: Collection>(&self) -> Outcome<&C> {
        self.value.as_ref().map_or(Some(C::EMPTY), C::of).ok_or_else(Reply::wrong_type)
    }

    /// Writes the collection, which grows by at most `growth` bytes.
    pub(super) fn edit<C: Collection, T>(
        &mut self,
        growth: usize,
        edit: impl FnOnce(&mut C) -> T,
    ) -> Outcome<T> {
        if growth > 0 && self.size_bound + growth > self.rules.bytes_max {
            self.size_bound = self.value.as_ref().map_or(0, Value::size);
            self.check_size(self.size_bound + growth)?;
        }
        self.needs_default_ttl |= self.value.is_none();
        let value = self.value.get_or_insert_with(C::empty_value);
        let result = edit(C::of_mut(value).ok_or_else(Reply::wrong_type)?);
        self.size_bound += growth;
        debug_assert!(value.size() <= self.size_bound, "the growth was declared");
        if value.is_empty() {
            self.delete();
        }
        self.note_fields([]);
        self.raise_version();
        Ok(result)
    }

    /// Notes that `fields` were written, so that they survive a concurrent removal.
    pub(super) fn note_fields<'a>(&mut self, fields: impl IntoIterator<Item = &'a Bytes>) {
        if self.written == Written::Nothing {
            self.written = Written::Fields(BTreeSet::new());
        }
        if let (Written::Fields(written), Kind::Available) = (&mut self.written, self.rules.kind) {
            written.extend(fields.into_iter().cloned());
        }
    }

    /// Replaces the value, and its expiry with `expiry` or the default TTL.
    pub(super) fn set(&mut self, value: Value, expiry: Option<i64>) -> Outcome<()> {
        self.replace(value)?;
        self.touch(expiry);
        self.needs_default_ttl = true;
        Ok(())
    }

    /// Replaces the value, and keeps the expiry.
    pub(super) fn replace(&mut self, value: Value) -> Outcome<()> {
        assert!(!value.is_empty(), "an empty collection is deleted");
        self.check_size(value.size())?;
        self.needs_default_ttl |= self.value.is_none();
        (self.size_bound, self.value, self.written) = (value.size(), Some(value), Written::Whole);
        self.raise_version();
        Ok(())
    }

    /// Replaces the bytes of a string, and keeps its flags and expiry.
    pub(super) fn replace_bytes(&mut self, bytes: impl Into<Bytes>) -> Outcome<()> {
        debug_assert!(self.string().is_ok(), "the type was checked");
        self.replace(Value::String(bytes.into(), self.flags()))
    }

    /// Returns whether there was a value.
    pub(super) fn delete(&mut self) -> bool {
        let existed = self.value.take().is_some();
        debug_assert!(existed || self.expires_at.is_none(), "only a value expires");
        (self.expires_at, self.size_bound, self.written) = (None, 0, Written::Whole);
        if existed {
            self.raise_version();
        }
        existed
    }

    /// Sets the expiry, and keeps the version. A past time deletes the value.
    pub(super) fn touch(&mut self, expiry: Option<i64>) {
        assert!(self.exists(), "only a value expires");
        self.needs_default_ttl = false;
        self.expires_at =
            expiry.map(|at| WallTime::from_micros(at.saturating_mul(1_000).cast_unsigned()));
        if expiry.is_some_and(|at| at <= self.now_millis()) {
            self.delete();
        }
    }

    /// Sets the expiry as a write.
    pub(super) fn expire(&mut self, expiry: Option<i64>) {
        self.touch(expiry);
        self.raise_version();
    }

    /// Ends an operation. The default TTL comes last, so that a script or transaction can see that there is none and set its own.
    pub(super) fn apply_default_ttl(&mut self) {
        if std::mem::take(&mut self.needs_default_ttl) && self.exists() {
            self.expires_at =
                self.expires_at.or(self.rules.default_ttl.map(|ttl| self.now.after(ttl)));
        }
    }

    pub(super) fn item(&self, status: ItemStatus, value: Bytes) -> Reply {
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

    fn check_size(&self, size: usize) -> Outcome<()> {
        match self.rules.bytes_max {
            limit if size > limit => Err(Reply::Error(format!(
                "{TOO_LARGE}: {size} bytes, and the limit beside this key is {limit} (record_bytes_max, at most 1 MiB); split it over several keys"
            ))),
            _ => Ok(()),
        }
    }
}

pub(super) fn millis(at: WallTime) -> i64 {
    (at.as_micros() / 1_000).cast_signed()
}
