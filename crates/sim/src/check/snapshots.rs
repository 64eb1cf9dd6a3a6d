//! What scans, feeds and backups show of a serial keyspace, a Redis database or counters.
//!
//! A snapshot counts as a read of every key that lasts as long as the scan, the pass or the backup. Collections and counters are
//! then judged by `fields.rs`. Serial keys have a weaker rule than their gets, because scans and backups are not linearizable.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use atoll_protocol::record::TAG_BYTES;
use atoll_protocol::serial::{Action, Outcome, Version};
use atoll_protocol::types::elements_of;
use bytes::Bytes;

use super::fields::{self, Effect, Reach};
use super::serial::{self, Told};

/// Collections and counters in them pass the checks of a read; a serial key has its last write, or
/// an undecided one. After a node lost data, only scans at `ALL` must be complete.
pub(crate) const INVARIANT: &str = "I73/P3 scans, feeds and backups show every kind of keyspace";

/// The contents of one keyspace.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    /// What produced it, for reports.
    pub(crate) source: &'static str,
    /// Its start and end, in nanoseconds.
    pub(crate) during: Range<u64>,
    pub(crate) reach: Reach,
    /// The newest value of each key, with its type tag.
    pub(crate) values: BTreeMap<Bytes, Bytes>,
}

impl Snapshot {
    /// The value of `key`, without its tag.
    pub(crate) fn value(&self, key: &str) -> Option<Bytes> {
        Some(self.values.get(key.as_bytes())?.slice(TAG_BYTES..))
    }

    /// The elements of the collection at `key`; none if the key is missing.
    pub(crate) fn elements(&self, key: &str) -> Vec<Bytes> {
        self.value(key)
            .map(|data| elements_of(data).expect("a node encoded it"))
            .unwrap_or_default()
    }

    /// Describes why a key with this `history` cannot have had the fields `found`.
    pub(crate) fn judge_fields(
        &self,
        found: BTreeSet<u64>,
        history: &[fields::Operation],
        disks: fields::Disks,
    ) -> Option<String> {
        let Range { start: begin, end } = self.during;
        let read = fields::Operation {
            begin,
            end,
            reach: self.reach,
            effect: Effect::Read,
            found: Some(found),
        };
        let (_, detail) = fields::judge_answer(&read, history, disks)?;
        Some(format!("{} shows {read:?}: {detail}", self.source))
    }

    /// Describes why a serial key with this `history` cannot have had the value `found`. It must stem from the last write that was
    /// seen before the snapshot, from a later one, or from one whose outcome was still unknown.
    pub(crate) fn judge_serial(
        &self,
        found: Option<i64>,
        history: &[serial::Operation],
    ) -> Option<String> {
        let is_past = |operation: &serial::Operation| {
            operation.end < self.during.start && operation.told != Told::Unknown
        };
        let floor =
            history.iter().filter(|operation| is_past(operation)).filter_map(version_of).max();
        // An addition keeps the TTL of the last put.
        let puts =
            history.iter().filter(|operation| matches!(operation.change.action, Action::Put(_)));
        let last_put = puts.filter(|operation| is_past(operation)).filter_map(version_of).max();
        let explains = |operation: &serial::Operation| {
            let is_current =
                !is_past(operation) || version_of(operation).is_some_and(|own| Some(own) >= floor);
            match (operation.change.action, found) {
                (Action::Put(Some(_)), None) => {
                    !is_past(operation)
                        || version_of(operation).is_some_and(|own| Some(own) >= last_put)
                }
                (Action::Delete, None) => is_current,
                (Action::Put(_), Some(value)) => is_current && value == operation.value,
                (Action::Add(_), Some(value)) => {
                    let has_sum = matches!(operation.told, Told::Outcome(Outcome::Sum(_, sum)) if sum == value);
                    !is_past(operation) || (is_current && has_sum)
                }
                _ => false,
            }
        };
        let is_possible = (found, floor) == (None, None)
            || history
                .iter()
                .any(|operation| operation.begin <= self.during.end && explains(operation));
        (!is_possible).then(|| {
            format!("{} shows {found:?} during {:?}: {history:#?}", self.source, self.during)
        })
    }
}

fn version_of(operation: &serial::Operation) -> Option<Version> {
    match operation.told {
        Told::Outcome(Outcome::Applied(version) | Outcome::Sum(version, _))
        | Told::Read(Some((version, _))) => Some(version),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::serial::Change;

    use super::*;

    #[test]
    fn a_serial_key_shows_its_last_write_or_an_undecided_one() {
        let put = |at: u64, told| serial::Operation {
            begin: at,
            end: at,
            change: Change::always(Action::Put(None)),
            value: at.cast_signed(),
            told,
        };
        let applied = |at| put(at, Told::Outcome(Outcome::Applied(Version(at))));
        let history = [applied(1), applied(2), put(3, Told::Unknown), applied(5), applied(7)];
        let snapshot = Snapshot {
            source: "a scan",
            during: 4..6,
            reach: Reach::Quorum,
            values: BTreeMap::new(),
        };
        let possible = (0..9)
            .map(Some)
            .chain([None])
            .filter(|found| snapshot.judge_serial(*found, &history).is_none());
        assert_eq!(possible.collect::<Vec<_>>(), [Some(2), Some(3), Some(5)]);
    }
}
