//! Changes: functions from the cell of a serial key to its next cell and an outcome.
//!
//! Invariants
//! - A change depends only on the cell and the time, so a proposer can run it again in a later round.
//! - Each write gets a version above that of the cell.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::keyspace::Keyspace;
use crate::patch::{self, Patch, Rejection, Unapplied};
use crate::record::{Cell, CellBody, ValueType};
use crate::time::WallTime;
use crate::types::{Rules, default_ttl};
use crate::version::Timestamp;

/// The version of a key in a serial keyspace. It increases with every write, even across deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Version(pub u64);

/// An error from parsing a [`Version`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a version is the whole number that a read or write of the key returned")]
pub struct VersionError;

/// The condition of a conditional write in a serial keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Precondition {
    /// No condition. This is the default.
    #[default]
    Always,
    /// The key has no value.
    Absent,
    /// The key has a value.
    Present,
    /// The key has a value with this version.
    Version(Version),
}

/// The action of a change. Its value is passed separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Changes nothing, and returns the key's current cell.
    Read,
    /// Writes the value, with a TTL or none.
    Put(Option<Duration>),
    /// Writes the value with this expiry.
    PutUntil(WallTime),
    /// Deletes the value.
    Delete,
    /// Extends the TTL to at least this, and keeps the version. The cell is returned.
    Touch(Duration),
    /// Adds to a counter.
    Add(Addition),
    /// Writes the value with this type. It expires at the given time, or else after the TTL. [`WallTime::MAX`] means never.
    PutTyped(ValueType, Option<WallTime>, Option<Duration>),
    /// Runs the [operations](crate::redis::Operation) that are encoded in the value. Only between nodes.
    Redis(Rules),
    /// Writes the value with this type. It expires at the given time, or when the value that it replaces would have, whichever is
    /// later. Only between nodes, from cluster version 8 on.
    PutAtLeast(ValueType, WallTime),
    /// Applies the [patch](crate::patch) in the value. From cluster version 8 on.
    Patch(patch::Options),
}

/// An addition to a value that is a 64-bit integer in decimal. A missing value counts as 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addition {
    /// The amount to add.
    pub amount: i64,
    /// The lowest permitted sum, inclusive.
    pub min: i64,
    /// The highest permitted sum, inclusive.
    pub max: i64,
    /// The TTL if this creates the counter. An existing one keeps its expiry.
    pub ttl: Option<Duration>,
}

/// An action under a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The precondition.
    pub condition: Precondition,
    /// The action to apply if the precondition holds.
    pub action: Action,
}

/// The result of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The change was applied; the key has this version.
    Applied(Version),
    /// The addition was applied, with this sum.
    Sum(Version, i64),
    /// The condition does not hold. The key has this version, or no value.
    ConditionFailed(Option<Version>),
    /// The sum would overflow or leave its bounds. The counter has this value.
    OutOfBounds(i64),
    /// The value is not an integer.
    NotAnInteger,
    /// The patch does not apply. A failed `test` is a failed condition instead.
    PatchFailed(Rejection),
}

impl Change {
    /// `action` without a condition.
    pub fn always(action: Action) -> Self {
        Self { condition: Precondition::Always, action }
    }

    /// Applies the change to `cell`, which has not expired.
    pub(crate) fn apply(self, value: &Bytes, cell: &mut Cell, now: WallTime) -> Outcome {
        let current = cell.serial_version();
        if !self.condition.holds(current) {
            return Outcome::ConditionFailed(current);
        }
        let timestamp = Timestamp(now.as_micros().max(cell.timestamp.0.saturating_add(1)));
        // Raise an expiry time of 0 to 1 µs, because the record encoding uses 0 for "never".
        let written = |value: Bytes, expires_at: Option<WallTime>| Cell {
            timestamp,
            expires_at: expires_at.map(|at| at.max(WallTime::from_micros(1))),
            body: CellBody::Value(value),
        };
        let expiry = |ttl| default_ttl::as_explicit(now.after(ttl));
        match self.action {
            Action::Read => {}
            Action::Redis(_) => unreachable!("a batch runs these on a decoded key"),
            Action::PutTyped(value_type, until, ttl) => {
                let expires_at = until.or(ttl.map(expiry)).filter(|_| until != Some(WallTime::MAX));
                let plain = written(Bytes::new(), expires_at);
                *cell = Cell { body: CellBody::of_type(value_type, value.clone()), ..plain };
            }
            Action::PutAtLeast(value_type, at) => {
                let replaced: Option<WallTime> = current.map_or(Some(at), |_| cell.expires_at);
                let plain = written(Bytes::new(), replaced.map(|replaced| replaced.max(at)));
                *cell = Cell { body: CellBody::of_type(value_type, value.clone()), ..plain };
            }
            Action::Put(ttl) => *cell = written(value.clone(), ttl.map(expiry)),
            Action::PutUntil(at) => *cell = written(value.clone(), Some(at)),
            Action::Delete => *cell = tombstone(timestamp),
            Action::Touch(ttl) => cell.expires_at = cell.expires_at.map(|at| at.max(expiry(ttl))),
            Action::Patch(options) => {
                match options.apply(value, &mut cell.body) {
                    Ok(()) => cell.timestamp = timestamp,
                    Err(Unapplied::TestFailed) => return Outcome::ConditionFailed(current),
                    Err(Unapplied::Rejected(rejection)) => return Outcome::PatchFailed(rejection),
                }
                if current.is_none() {
                    cell.expires_at = written(Bytes::new(), options.ttl.map(expiry)).expires_at;
                }
            }
            Action::Add(Addition { amount, min, max, ttl }) => {
                let Some(before) = integer(&cell.body) else { return Outcome::NotAnInteger };
                let sum = before.checked_add(amount).filter(|sum| (min..=max).contains(sum));
                let Some(sum) = sum else { return Outcome::OutOfBounds(before) };
                let expires_at = if current.is_some() { cell.expires_at } else { ttl.map(expiry) };
                // Keep the value's type, which includes the flags that a memcached client needs to decode the counter.
                let value_type =
                    cell.body.typed_value().map_or(ValueType::PLAIN, |(value_type, _)| value_type);
                assert!(!value_type.is_collection(), "a collection is not an integer");
                *cell = Cell {
                    body: CellBody::of_type(value_type, sum.to_string().into()),
                    ..written(Bytes::new(), expires_at)
                };
                debug_assert_eq!(integer(&cell.body), Some(sum), "a sum reads back");
                return Outcome::Sum(Version(timestamp.0), sum);
            }
        }
        assert!(current <= Some(Version(cell.timestamp.0)), "versions only grow");
        Outcome::Applied(Version(cell.timestamp.0))
    }
}

impl Cell {
    /// The version of a serial key's value; `None` for a deletion.
    pub(crate) fn serial_version(&self) -> Option<Version> {
        (!self.body.is_deletion()).then_some(Version(self.timestamp.0))
    }
}

impl Precondition {
    /// Returns the condition that the key is still at version `read`, or still absent if `read` is
    /// `None`.
    pub fn unchanged(read: Option<Version>) -> Self {
        read.map_or(Self::Absent, Self::Version)
    }

    pub(crate) fn holds(self, current: Option<Version>) -> bool {
        match self {
            Self::Always => true,
            Self::Absent => current.is_none(),
            Self::Present => current.is_some(),
            Self::Version(version) => current == Some(version),
        }
    }
}

impl Action {
    /// Whether the reply to this action includes the key's cell.
    pub fn returns_cell(self) -> bool {
        matches!(self, Self::Read | Self::Touch(_))
    }

    /// Whether it is a patch.
    pub fn is_patch(self) -> bool {
        matches!(self, Self::Patch(_))
    }

    /// Returns a copy that has the size limit and the default TTL of `key` in `keyspace`, if this is a patch.
    #[must_use]
    pub fn within(self, keyspace: &Keyspace, key: &[u8]) -> Self {
        if let Self::Patch(options) = self {
            Self::Patch(options.within(keyspace, key))
        } else {
            self
        }
    }

    /// Returns a copy that does not shorten the key's expiry, if this is a put with an expiry time.
    #[must_use]
    pub fn keeping_later_expiry(self) -> Self {
        match self {
            Self::PutUntil(at) => Self::PutAtLeast(ValueType::PLAIN, at),
            Self::PutTyped(value_type, Some(at), _) if at != WallTime::MAX => {
                Self::PutAtLeast(value_type, at)
            }
            _ => self,
        }
    }

    /// Returns a copy that uses the keyspace's `default` TTL if no TTL is specified. A patch gets it from [`within`](Self::within).
    #[must_use]
    pub fn or_ttl(self, default: Option<Duration>) -> Self {
        match self {
            Self::Put(ttl) => Self::Put(ttl.or(default)),
            Self::Add(addition) => {
                Self::Add(Addition { ttl: addition.ttl.or(default), ..addition })
            }
            Self::PutTyped(value_type, until, ttl) => {
                Self::PutTyped(value_type, until, ttl.or(default))
            }
            Self::Read
            | Self::PutUntil(_)
            | Self::PutAtLeast(..)
            | Self::Redis(_)
            | Self::Patch(_)
            | Self::Delete
            | Self::Touch(_) => self,
        }
    }
}

impl From<&Patch> for Action {
    fn from(patch: &Patch) -> Self {
        Self::Patch(patch.into())
    }
}

impl Addition {
    /// `amount`, without bounds or TTL.
    pub fn of(amount: i64) -> Self {
        Self { amount, min: i64::MIN, max: i64::MAX, ttl: None }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Version {
    type Err = VersionError;

    fn from_str(text: &str) -> Result<Self, VersionError> {
        text.parse().map(Self).map_err(|_| VersionError)
    }
}

pub(crate) fn tombstone(timestamp: Timestamp) -> Cell {
    Cell { timestamp, expires_at: None, body: CellBody::Tombstone }
}

/// Parses a counter; a missing value is 0. Surrounding white space is allowed, because values from a shell end in a newline.
fn integer(body: &CellBody) -> Option<i64> {
    match body.typed_value() {
        None => Some(0),
        Some((value_type, _)) if value_type.is_collection() => None,
        Some((_, value)) => str::from_utf8(value.trim_ascii()).ok()?.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_addition_keeps_memcached_flags() {
        let flagged = |text: &'static str| CellBody::of_type(ValueType::String(2), text.into());
        let mut cell = Cell { body: flagged("41"), ..tombstone(Timestamp(1)) };
        Change::always(Action::Add(Addition::of(1))).apply(
            &Bytes::new(),
            &mut cell,
            WallTime::default(),
        );
        assert_eq!(cell.body, flagged("42"));
    }

    #[test]
    fn an_update_keeps_a_later_expiry() {
        let at = WallTime::from_micros;
        let after = |action: Action, mut cell: Cell| {
            Change::always(action).apply(&Bytes::from("new"), &mut cell, at(2));
            assert_eq!(cell.body, CellBody::Value("new".into()));
            cell.expires_at
        };
        let missing = tombstone(Timestamp(1));
        let old = |expires_at: Option<WallTime>| Cell {
            timestamp: Timestamp(1),
            expires_at,
            body: CellBody::Value("old".into()),
        };
        let exact = Action::PutUntil(at(20));
        let update = exact.keeping_later_expiry();
        assert_eq!(after(update, old(Some(at(90)))), Some(at(90)));
        assert_eq!(after(update, old(Some(at(10)))), Some(at(20)));
        assert_eq!(after(update, old(None)), None);
        assert_eq!(after(update, missing), Some(at(20)));
        assert_eq!(after(exact, old(Some(at(90)))), Some(at(20)));
    }
}
