//! The commands of memcached, for all three of its protocols. A CAS number is the version of the key.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::record::{Field, Range};
use crate::types::reply::Outcome;
use crate::types::value::Value;
use crate::types::{ItemStatus, Key, Requirement, number};

/// The largest memcached expiration time that is relative to now: 30 days in seconds. Larger values are Unix timestamps.
const RELATIVE_MAX: i64 = 30 * 24 * 60 * 60;

/// One command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheCommand {
    /// What it does.
    pub action: CacheAction,
    /// The version that the key must have.
    pub cas: Option<u64>,
    /// A new expiration time; 0 means none.
    pub exptime: Option<i64>,
}

/// What a command does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CacheAction {
    /// Returns the value.
    Get,
    /// Writes a value with its flags.
    Store(StoreMode, Bytes, u32),
    /// Deletes the value.
    Delete,
    /// Adds to an unsigned counter. An increment wraps around on overflow, and a decrement stops at zero.
    Count {
        /// The amount to add.
        delta: i128,
        /// The value and expiration time to create a missing counter with.
        initial: Option<(u64, i64)>,
    },
}

/// How a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreMode {
    /// Whether or not the key exists.
    Set,
    /// Only if the key does not exist.
    Add,
    /// Only if the key exists.
    Replace,
    /// Appended to the existing value.
    Append,
    /// Prepended to the existing value.
    Prepend,
}

impl From<CacheAction> for CacheCommand {
    fn from(action: CacheAction) -> Self {
        Self { action, cas: None, exptime: None }
    }
}

impl CacheCommand {
    /// The guarantee that the command requires, and its name in the text protocol.
    pub fn requirement(&self) -> (Requirement, &'static str) {
        match self.action {
            _ if self.cas.is_some() => (Requirement::Serial, "cas"),
            CacheAction::Get if self.exptime.is_some() => (Requirement::Any, "touch"),
            CacheAction::Get => (Requirement::Any, "get"),
            CacheAction::Delete => (Requirement::Any, "delete"),
            CacheAction::Store(StoreMode::Set, ..) => (Requirement::Any, "set"),
            CacheAction::Store(StoreMode::Add, ..) => (Requirement::Existence, "add"),
            CacheAction::Store(StoreMode::Replace, ..) => (Requirement::Existence, "replace"),
            CacheAction::Store(StoreMode::Append, ..) => (Requirement::Serial, "append"),
            CacheAction::Store(StoreMode::Prepend, ..) => (Requirement::Serial, "prepend"),
            CacheAction::Count { delta: ..0, .. } => (Requirement::Merged, "decr"),
            CacheAction::Count { .. } => (Requirement::Merged, "incr"),
        }
    }

    pub(super) fn run(&self, key: &mut Key) -> Outcome {
        if matches!(
            self.action,
            CacheAction::Get
                | CacheAction::Count { .. }
                | CacheAction::Store(StoreMode::Append | StoreMode::Prepend, ..)
        ) {
            key.string()?;
        }
        let before = key.stamp();
        match self.apply(key) {
            Ok(value) => {
                let found = key.item(ItemStatus::Done, value.clone());
                if let (CacheAction::Get | CacheAction::Count { .. }, Some(exptime), true) =
                    (&self.action, self.exptime, key.exists())
                {
                    key.touch(expiry(key, exptime));
                    // Reply with the new expiry. If a past expiry has deleted the key, reply with `found`, which has its flags.
                    if key.exists() {
                        return Ok(key.item(ItemStatus::Done, value));
                    }
                }
                Ok(found)
            }
            Err(status) => {
                assert_eq!(key.stamp(), before, "a failed command writes nothing");
                // As in memcached, a `set` that is too large deletes the old value, so that clients do not keep reading stale
                // data.
                if let (ItemStatus::TooLarge, CacheAction::Store(StoreMode::Set, ..), None) =
                    (status, &self.action, self.cas)
                {
                    key.delete();
                }
                Ok(key.item(status, Bytes::new()))
            }
        }
    }

    /// Returns the value for the reply.
    fn apply(&self, key: &mut Key) -> Result<Bytes, ItemStatus> {
        let is_add = matches!(self.action, CacheAction::Store(StoreMode::Add, ..));
        if key.exists() && !is_add && self.cas.is_some_and(|cas| cas != key.version()) {
            return Err(ItemStatus::Exists);
        }
        let old = key.string().ok().flatten().cloned();
        match self.action {
            CacheAction::Get => old.ok_or(ItemStatus::NotFound),
            CacheAction::Delete => key.delete().then(Bytes::new).ok_or(ItemStatus::NotFound),
            CacheAction::Store(mode, ref value, flags) => {
                let written = match (mode, old) {
                    (StoreMode::Append, Some(old)) => key.replace_bytes([&*old, value].concat()),
                    (StoreMode::Prepend, Some(old)) => key.replace_bytes([value, &*old].concat()),
                    (StoreMode::Append | StoreMode::Prepend, None) => {
                        return Err(ItemStatus::NotStored);
                    }
                    (StoreMode::Set | StoreMode::Replace, _)
                        if self.cas.is_some() && !key.exists() =>
                    {
                        return Err(ItemStatus::NotFound);
                    }
                    (StoreMode::Add | StoreMode::Replace, _) if key.exists() == is_add => {
                        return Err(ItemStatus::NotStored);
                    }
                    _ => key.set(
                        Value::String(value.clone(), flags),
                        expiry(key, self.exptime.unwrap_or(0)),
                    ),
                };
                written.map(|()| Bytes::new()).map_err(|_| ItemStatus::TooLarge)
            }
            CacheAction::Count { delta, initial } => count(key, old, delta, initial),
        }
    }
}

fn count(
    key: &mut Key,
    old: Option<Bytes>,
    delta: i128,
    initial: Option<(u64, i64)>,
) -> Result<Bytes, ItemStatus> {
    assert_eq!(old.is_some(), key.exists(), "the type was checked");
    let written = if let Some(old) = old {
        let old = number::parse::<u64>(old.trim_ascii()).ok_or(ItemStatus::NotNumeric)?;
        let sum = Bytes::from((delta.saturating_add(old.into()).max(0) % (1 << 64)).to_string());
        key.add(Field::STRING, sum.clone(), Range::Unsigned).map(|()| sum)
    } else {
        let (first, exptime) = initial.ok_or(ItemStatus::NotFound)?;
        create_counter(key, first, delta, exptime)
    };
    written.map_err(|_| ItemStatus::TooLarge)
}

/// Creates a counter with the value `first`, and returns that value.
fn create_counter(key: &mut Key, first: u64, delta: i128, exptime: i64) -> Outcome<Bytes> {
    let text = Bytes::from(first.to_string());
    let expiry: Option<i64> = expiry(key, exptime);
    if key.journal.is_none() {
        return key.set(Value::String(text.clone(), 0), expiry).map(|()| text);
    }
    // In a merged keyspace, assign the value before this request and then add to it. If several regions create the counter, the
    // assignment applies once, and each request counts. The draft keeps a failed addition from leaving the assignment behind.
    let base = i128::from(first).saturating_sub(delta).clamp(0, i128::from(u64::MAX));
    let mut draft: Key = key.clone();
    if base > 0 {
        draft.replace_bytes(base.to_string())?;
    }
    draft.add(Field::STRING, text.clone(), Range::Unsigned)?;
    if expiry.is_some() {
        draft.touch(expiry);
    }
    *key = draft;
    Ok(text)
}

fn expiry(key: &Key, exptime: i64) -> Option<i64> {
    let base = if exptime <= RELATIVE_MAX { key.now_millis() } else { 0 };
    (exptime != 0).then(|| exptime.saturating_mul(1_000).saturating_add(base))
}
