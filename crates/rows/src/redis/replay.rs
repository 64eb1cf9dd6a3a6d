//! Computes the final value of each key in two passes.
//!
//! 1. [`Plan::of`] finds the databases, the last flush, and the keys on which more than a plain `SET` acts.
//! 2. [`Plan::replay`] keeps only those keys in memory and reports them at the end. All others stream through.
//!
//! As in Redis, keys do not expire during a replay: the log has a `DEL` wherever one did.

use std::collections::{BTreeMap, BTreeSet};
use std::io::BufRead;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use super::collections::Rules;
use super::commands::{inline, number};
use super::operation::{
    Change, Collection, Condition, Content, Event, Expiry, FieldTtls, Operation,
};
use crate::error::Stop;
use crate::ledger::{Ledger, Skip};
use crate::options::{Limits, Options};
use crate::row::{ExpiringValue, Row};
use crate::target::Target;

/// Databases that an error lists: as many as Redis has by default.
const LISTED_MAX: usize = 16;

/// Characters of a key that an error shows.
const SHOWN_CHARS: usize = 60;

/// The result of the first pass.
pub(crate) struct Plan {
    database: u64,
    /// The number of the first operation after the last flush of the database.
    first: u64,
    /// Keys whose rows are known only at the end.
    deferred: BTreeSet<Bytes>,
}

/// The current state of a key.
struct Entry {
    line: u64,
    content: Content,
    /// Unix milliseconds.
    expires_at: Option<i64>,
}

/// The keys in memory.
struct Database {
    entries: BTreeMap<Bytes, Entry>,
    /// Unix milliseconds.
    now: i64,
}

impl Plan {
    pub(crate) fn of(
        source: impl BufRead,
        options: &Options,
        limits: Limits,
    ) -> Result<Self, Stop> {
        let (mut plans, mut count) = (BTreeMap::<u64, Self>::new(), 0);
        super::read(source, limits.text_bytes, None, &mut |event| {
            match event {
                Event::Flush(None) => plans.clear(),
                Event::Flush(Some(database)) => drop(plans.remove(&database)),
                Event::Key(operation) => {
                    let database = operation.database;
                    let plan = plans.entry(database).or_insert_with(|| Self::new(database, count));
                    plan.note(operation, &limits);
                    count += 1;
                }
            }
            Ok(())
        })?;
        let Some(&lowest) = plans.keys().next() else {
            return Ok(Self::new(options.redis_db.unwrap_or(0), count));
        };
        let found =
            plans.keys().take(LISTED_MAX).map(u64::to_string).collect::<Vec<_>>().join(", ");
        if options.redis_db.is_none() && plans.len() > 1 {
            let what = format!("has keys in several Redis databases: {found}");
            return Err(Stop::refused(what, "load them one at a time with --redis-db N"));
        }
        let database = options.redis_db.unwrap_or(lowest);
        plans.remove(&database).ok_or_else(|| {
            Stop::refused(
                format!("has no keys in Redis database {database}"),
                format!("pass --redis-db with one of {found}"),
            )
        })
    }

    /// Reports every operation of `source` to `ledger`.
    pub(crate) fn replay(
        &self,
        source: impl BufRead,
        now: SystemTime,
        ledger: &mut Ledger<'_>,
    ) -> Result<(), Stop> {
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let mut database =
            Database { entries: BTreeMap::new(), now: i64::try_from(now).unwrap_or(i64::MAX) };
        let (mut count, mut deferred) = (0, 0);
        let rules = matches!(ledger.target, Target::RedisDatabase(_)).then_some(Rules {
            target: ledger.target,
            record_bytes: ledger.limits.record_bytes,
            now: database.now,
        });
        super::read(source, ledger.limits.text_bytes, rules.as_ref(), &mut |event| {
            let Event::Key(operation) = event else { return Ok(()) };
            count += 1;
            if operation.database != self.database {
                ledger.skip(Skip::OtherDatabase);
            } else if count <= self.first {
                ledger.skip(Skip::Superseded);
            } else if self.deferred.contains(&operation.key) {
                deferred += 1;
                database.apply(operation);
            } else {
                let Operation { line, key, change, .. } = operation;
                let (Change::Restore(content, expiry) | Change::Set(content, expiry, _)) = change
                else {
                    return Err(Stop::Mismatch);
                };
                report(
                    &key,
                    &Entry { line, content, expires_at: resolve(expiry, None, database.now) },
                    ledger,
                )?;
            }
            Ok(())
        })?;
        // An operation adds at most one key, so the difference is not negative.
        ledger.survey.counts.skip(Skip::Superseded, deferred - database.entries.len() as u64);
        database.entries.iter().try_for_each(|(key, entry)| report(key, entry, ledger))
    }

    fn new(database: u64, first: u64) -> Self {
        Self { database, first, deferred: BTreeSet::new() }
    }

    fn note(&mut self, operation: Operation, limits: &Limits) {
        match operation.change {
            Change::Restore(..) => return,
            // A row that is rejected or has expired would not overwrite earlier rows of its key.
            Change::Set(Content::String(value), Expiry::Never, Condition::Always)
                if operation.key.len() + value.len() <= limits.record_bytes =>
            {
                return;
            }
            Change::Rename(to, _) => drop(self.deferred.insert(to)),
            _ => {}
        }
        self.deferred.insert(operation.key);
    }
}

impl Database {
    fn apply(&mut self, operation: Operation) {
        let Operation { line, key, change, .. } = operation;
        let change = self.compare(&key, change);
        let (old, now) = (self.entries.remove(&key), self.now);
        let previous = old.as_ref().and_then(|entry| entry.expires_at);
        let entry = |content, expiry| {
            Some(Entry { line, content, expires_at: resolve(expiry, previous, now) })
        };
        let new = match change {
            Change::Set(_, _, Condition::IfAbsent) if old.is_some() => old,
            Change::Set(_, _, Condition::IfPresent) if old.is_none() => None,
            Change::Restore(content, expiry) | Change::Set(content, expiry, _) => {
                entry(content, expiry)
            }
            Change::IfEqual(..) | Change::IfNotEqual(..) => old,
            Change::Delete => None,
            Change::Expire(expiry, condition) => {
                let expires_at = resolve(expiry, previous, now);
                let applies = match condition {
                    Condition::Always => true,
                    Condition::IfAbsent => previous.is_none(),
                    Condition::IfPresent => previous.is_some(),
                    Condition::IfLater => previous.is_some() && expires_at > previous,
                    Condition::IfEarlier => previous.is_none() || expires_at < previous,
                    Condition::IfPresentAndEarlier => previous.is_some() && expires_at < previous,
                };
                old.map(|old| if applies { Entry { expires_at, ..old } } else { old })
            }
            Change::Increment(by) => {
                let mut content = old.map_or(Content::String(b"0".to_vec()), |old| old.content);
                if let Content::String(value) = &content {
                    content = match number::<i64>(value).and_then(|value| value.checked_add(by)) {
                        Some(sum) => Content::String(sum.to_string().into_bytes()),
                        None => Content::Unsupported {
                            reason: "is incremented, but the result is not a 64-bit integer"
                                .to_owned(),
                            text: format!("INCRBY {} {by}", inline(&[&key])),
                        },
                    };
                }
                entry(content, Expiry::Keep)
            }
            Change::Append(suffix) => {
                let mut content = old.map_or(Content::String(Vec::new()), |old| old.content);
                if let Content::String(value) = &mut content {
                    value.extend_from_slice(&suffix);
                }
                entry(content, Expiry::Keep)
            }
            Change::Rename(to, Condition::IfAbsent) if self.entries.contains_key(&to) => old,
            Change::Rename(to, _) => {
                self.entries.extend(old.map(|old| (to, old)));
                None
            }
        };
        self.entries.extend(new.map(|new| (key, new)));
    }

    /// Unwraps a conditional change if its comparison is true.
    fn compare(&self, key: &[u8], change: Change) -> Change {
        match (change, self.entries.get(key).map(|entry| &entry.content)) {
            (Change::IfEqual(other, change), Some(Content::String(value))) if other == *value => {
                *change
            }
            (Change::IfNotEqual(other, change), Some(Content::String(value)))
                if other != *value =>
            {
                *change
            }
            (Change::IfNotEqual(_, change), None) => *change,
            (change, _) => change,
        }
    }
}

fn resolve(expiry: Expiry, previous: Option<i64>, now: i64) -> Option<i64> {
    match expiry {
        Expiry::Never => None,
        Expiry::Keep => previous,
        Expiry::At(at) => Some(at),
        Expiry::After(millis) => Some(now.saturating_add(millis)),
    }
}

fn report(key: &[u8], entry: &Entry, ledger: &mut Ledger<'_>) -> Result<(), Stop> {
    let line = entry.line;
    let shown = || format!("`{:.SHOWN_CHARS$}`", inline(&[key]));
    let expires_at =
        entry.expires_at.map(|at| UNIX_EPOCH + Duration::from_millis(at.try_into().unwrap_or(0)));
    match &entry.content {
        Content::Unsupported { reason, text } => {
            ledger.record(line, Err(format!("key {} {reason}", shown())), || text)
        }
        Content::Collection(Collection { value_type, data, field_ttls }) => {
            let mut value =
                ExpiringValue { value: data.clone(), value_type: *value_type, expires_at };
            if matches!(field_ttls, FieldTtls::AllExpired) {
                value.expires_at = Some(UNIX_EPOCH);
            }
            let accepted = match field_ttls {
                FieldTtls::Dropped => ledger.drop_field_ttls(shown()),
                FieldTtls::None | FieldTtls::AllExpired => Ok(()),
            };
            // `--value-encoding` applies only to strings.
            let row = accepted.and_then(|()| ledger.row(line, key, b""));
            let row = row.map(|row| Row::new(line, row.key, value, Vec::new()));
            ledger.record(line, row, || inline(&[key]))
        }
        Content::String(value) => {
            let expiring = |row: Row| {
                Row::new(
                    line,
                    row.key,
                    ExpiringValue { value_type: Default::default(), value: row.value, expires_at },
                    Vec::new(),
                )
            };
            let row = ledger.row(line, key, value).map(expiring);
            ledger.record(line, row, || {
                let expiry = entry.expires_at.map(|at| format!(" PXAT {at}")).unwrap_or_default();
                format!("SET {}{expiry}", inline(&[key, value]))
            })
        }
    }
}
