//! What one call of a transaction's function has read and written.
//!
//! The operations on a key take effect in their order, but a commit has one operation per key:
//! - Additions at the start become one, whose bounds imply those of each.
//! - An addition after a set or delete changes the buffered value.
//! - A set or delete replaces the additions before it. The key is then read, to test their bounds.
//!
//! Invariant: after a refusal, nothing is read or committed, even if the function ignores it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::limits::TRANSACTION_KEYS_MAX;
use atoll_protocol::serial::{Addition, Precondition, Version};
use atoll_protocol::transaction::KEYSPACES_MAX;
use bytes::Bytes;

use crate::error::Error;

#[derive(Debug, Default)]
pub(super) struct State {
    keys: BTreeMap<Key, Used>,
    keyspaces: BTreeSet<Arc<str>>,
    refusal: Option<Error>,
}

/// A key, with the name of its keyspace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) keyspace: Arc<str>,
    pub(super) bytes: Bytes,
}

/// What a key had when it was first read.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) version: Option<Version>,
    pub(super) value: Option<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Write {
    Set(Bytes, Option<Duration>),
    Delete,
    Add(Addition),
}

/// A key's operation in the commit. Without a write, it is a check.
pub(super) type Planned = (Key, Precondition, Option<Write>);

#[derive(Debug, Default)]
struct Used {
    read: Option<Read>,
    /// The additions before the first set or delete.
    addition: Option<Addition>,
    /// The latest set or delete, with the additions after it.
    replacement: Option<Write>,
}

impl Write {
    pub(super) fn add(amount: i64, bounds: &impl RangeBounds<i64>, ttl: Option<Duration>) -> Self {
        let inclusive = |bound: Bound<&i64>, step: i64, widest: i64| match bound {
            Bound::Included(limit) => Some(*limit),
            Bound::Excluded(limit) => limit.checked_add(step),
            Bound::Unbounded => Some(widest),
        };
        let min = inclusive(bounds.start_bound(), 1, i64::MIN);
        let max = inclusive(bounds.end_bound(), -1, i64::MAX);
        // A range that excludes the last integer is empty.
        let (min, max) = min.zip(max).unwrap_or((1, 0));
        Self::Add(Addition { amount, min, max, ttl })
    }
}

impl State {
    /// Counts `keys` as used, and returns those that must be read.
    pub(super) fn unknown(&mut self, keys: &[Key]) -> Result<Vec<Key>, Error> {
        let mut unknown = BTreeSet::new();
        for key in keys {
            let used = self.used(key)?;
            if used.read.is_none() && used.replacement.is_none() {
                unknown.insert(key.clone());
            }
        }
        Ok(unknown.into_iter().collect())
    }

    /// Fails the transaction, unless it has failed already.
    pub(super) fn refuse(&mut self, error: Error) {
        self.refusal.get_or_insert(error);
    }

    /// Records a read, unless the key has one.
    pub(super) fn note(&mut self, key: Key, read: Read) {
        self.keys.entry(key).or_default().read.get_or_insert(read);
    }

    /// The value that the transaction sees, for a key that is no longer [unknown](Self::unknown).
    pub(super) fn value_of(&self, key: &Key) -> Result<Option<Bytes>, Error> {
        match self.keys.get(key) {
            Some(Used { replacement: Some(Write::Set(value, _)), .. }) => Ok(Some(value.clone())),
            Some(used @ Used { replacement: None, .. }) => {
                used.before_replacement().map_err(|cause| at_key(key, cause))
            }
            _ => Ok(None),
        }
    }

    pub(super) fn write(&mut self, key: &Key, write: Write) {
        if let Ok(Err(cause)) = self.used(key).map(|used| used.write(write)) {
            self.refusal = Some(at_key(key, cause));
        }
    }

    /// The keys that must be read before [`plan`](Self::plan), because their additions are not sent.
    pub(super) fn replaced_counters(&self) -> Vec<Key> {
        self.keys
            .iter()
            .filter(|(_, used)| used.has_replaced_addition() && used.read.is_none())
            .map(|(key, _)| key.clone())
            .collect()
    }

    pub(super) fn versions(&self) -> Vec<(Key, Option<Version>)> {
        self.keys
            .iter()
            .filter_map(|(key, used)| Some((key.clone(), used.read.as_ref()?.version)))
            .collect()
    }

    /// The operations of the commit.
    pub(super) fn plan(&self) -> Result<Vec<Planned>, Error> {
        self.refusal.clone().map_or(Ok(()), Err)?;
        let mut plan = Vec::new();
        for (key, used) in &self.keys {
            if used.has_replaced_addition() {
                used.before_replacement().map_err(|cause| at_key(key, cause))?;
            }
            let write = used.replacement.clone().or(used.addition.map(Write::Add));
            match &used.read {
                Some(read) => {
                    plan.push((key.clone(), Precondition::unchanged(read.version), write))
                }
                None if write.is_some() => plan.push((key.clone(), Precondition::Always, write)),
                None => {}
            }
        }
        Ok(plan)
    }

    fn used(&mut self, key: &Key) -> Result<&mut Used, Error> {
        if self.keys.len() >= TRANSACTION_KEYS_MAX && !self.keys.contains_key(key) {
            let problem =
                format!("a transaction has at most {TRANSACTION_KEYS_MAX} keys; split it");
            self.refuse(at_key(key, Error::message(&problem)));
        }
        if self.keyspaces.insert(key.keyspace.clone()) && self.keyspaces.len() > KEYSPACES_MAX {
            let problem = format!("a transaction uses at most {KEYSPACES_MAX} keyspaces; split it");
            self.refuse(at_key(key, Error::message(&problem)));
        }
        self.refusal.clone().map_or(Ok(()), Err)?;
        Ok(self.keys.entry(key.clone()).or_default())
    }
}

impl Used {
    fn write(&mut self, write: Write) -> Result<(), Error> {
        let Write::Add(next) = write else {
            self.replacement = Some(write);
            return Ok(());
        };
        match &self.replacement {
            Some(Write::Set(value, ttl)) => {
                self.replacement = Some(Write::Set(sum(Some(value), next)?, *ttl));
            }
            Some(_) => self.replacement = Some(Write::Set(sum(None, next)?, next.ttl)),
            None => self.addition = Some(combined(self.addition, next)?),
        }
        Ok(())
    }

    fn has_replaced_addition(&self) -> bool {
        self.addition.is_some() && self.replacement.is_some()
    }

    /// The value that was read, after the additions.
    fn before_replacement(&self) -> Result<Option<Bytes>, Error> {
        let value = self.read.as_ref().and_then(|read| read.value.as_ref());
        match self.addition {
            Some(addition) => sum(value, addition).map(Some),
            None => Ok(value.cloned()),
        }
    }
}

/// The error of a transaction that fails because of `key`.
pub(super) fn at_key(Key { keyspace, bytes }: &Key, cause: Error) -> Error {
    let (key, keyspace) = (Some(bytes.as_ref().into()), Some(keyspace.clone()));
    Error::NotCommitted { index: 0, key, keyspace, cause: Box::new(cause) }
}

/// Adds as a node does.
fn sum(value: Option<&Bytes>, Addition { amount, min, max, .. }: Addition) -> Result<Bytes, Error> {
    let integer = |text: &Bytes| str::from_utf8(text.trim_ascii()).ok()?.parse::<i64>().ok();
    let current = value.map_or(Some(0), integer).ok_or(Error::NotAnInteger)?;
    let total = current.checked_add(amount).filter(|total| (min..=max).contains(total));
    total.map(|total| total.to_string().into()).ok_or(Error::OutOfBounds { current })
}

/// The addition that equals `first` followed by `next`.
fn combined(first: Option<Addition>, next: Addition) -> Result<Addition, Error> {
    let both = match first {
        None => Some(next),
        Some(first) => {
            let shifted = |bound: i64| i128::from(bound) + i128::from(next.amount);
            let min = i64::try_from(shifted(first.min).max(next.min.into())).ok();
            let max = i64::try_from(shifted(first.max).min(next.max.into())).ok();
            let amount = first.amount.checked_add(next.amount);
            amount.zip(min.zip(max)).map(|(amount, (min, max))| Addition {
                amount,
                min,
                max,
                ttl: first.ttl,
            })
        }
    };
    both.filter(|both| both.min <= both.max).ok_or_else(|| {
        Error::message(&"no counter can meet the bounds of these additions, or their total overflows; correct them")
    })
}
