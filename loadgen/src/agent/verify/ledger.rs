//! What each key must hold after a run. Pure.
//!
//! Take the acknowledged write of a key that began last. Only a write that overlapped it, or one with an unknown outcome, can have
//! replaced it. So the key must show the effect of one of these, unless it may have expired. A counter must lie between its
//! acknowledged additions, and those plus the unknown ones.
//!
//! Invariant: no other process of the run writes these keys.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::accounts::Accounts;
use crate::agent::write_order::PendingWrite;
use crate::workload::staleness::At;
use crate::workload::value::{self, Writer};

/// How a write has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::agent) enum Outcome {
    Acknowledged,
    /// It may take effect at any later time.
    Unknown,
    Refused,
}

/// A write that has ended.
#[derive(Clone, Copy, Debug)]
pub(in crate::agent) struct Attempt {
    pub(in crate::agent) key: u64,
    pub(in crate::agent) at: At,
    /// In nanoseconds of the run.
    pub(in crate::agent) begun: u64,
    pub(in crate::agent) outcome: Outcome,
}

/// The keys that this process has written.
#[derive(Default)]
pub(in crate::agent) struct Ledger {
    values: BTreeMap<u64, History>,
    counters: BTreeMap<u64, (Attempt, RangeInclusive<u64>)>,
    pub(in crate::agent) accounts: Accounts,
}

/// The writes of one key that still matter.
#[derive(Default)]
pub(super) struct History {
    /// The acknowledged write that began last.
    latest: Option<(Attempt, PendingWrite)>,
    /// The sequence numbers of values whose outcome is unknown.
    unknown: Vec<RangeInclusive<u64>>,
    /// The highest sequence number of a delete; the maximum if the outcome of one is unknown.
    deleted: Option<u64>,
    /// The highest sequence number of a delete that has begun.
    deleting: Option<u64>,
}

/// What a read of a key must find.
pub(super) struct Expectation {
    /// The write from which the key's TTL counts.
    pub(super) write: Attempt,
    pub(super) content: Content,
}

pub(super) enum Content {
    Value { floor: u64, history: History },
    Sum(RangeInclusive<u64>),
}

/// What a read has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Present,
    /// The key may have expired, or a later run has overwritten it.
    Inconclusive,
    Wrong(String),
    Unreadable(String),
}

/// The properties of a run that decide what a read proves.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    pub(super) writer: Writer,
    /// The least time for which a value lives, in nanoseconds.
    pub(super) lifetime: u64,
    /// Whether every write sees all earlier ones. Otherwise a delete may rightly leave a value.
    pub(super) levels_overlap: bool,
}

impl Ledger {
    /// `values` are the sequence numbers of the values that `write` has sent; `None` for a delete.
    pub(in crate::agent) fn note_write(
        &mut self,
        attempt: Attempt,
        write: PendingWrite,
        values: Option<RangeInclusive<u64>>,
    ) {
        if attempt.outcome == Outcome::Refused {
            return;
        }
        let history = self.values.entry(attempt.key).or_default();
        match (attempt.outcome, values) {
            (Outcome::Unknown, Some(values)) => return history.unknown.push(values),
            (Outcome::Unknown, None) => return history.deleted = Some(u64::MAX),
            (_, None) => history.deleted = history.deleted.max(Some(write.sequence)),
            (_, Some(_)) => {}
        }
        if history.latest.is_none_or(|(_, latest)| latest.sequence < write.sequence) {
            history.latest = Some((attempt, write));
        }
    }

    pub(in crate::agent) fn begin_delete(&mut self, key: u64, sequence: u64) {
        let history = self.values.entry(key).or_default();
        history.deleting = history.deleting.max(Some(sequence));
    }

    /// Whether a delete can have removed the write with this `floor`.
    pub(in crate::agent) fn may_be_deleted(&self, key: u64, floor: u64) -> bool {
        self.values
            .get(&key)
            .is_some_and(|history| history.deleted.max(history.deleting) >= Some(floor))
    }

    /// The floor and the start of the acknowledged write that began last.
    pub(in crate::agent) fn latest(&self, key: u64) -> Option<(u64, u64)> {
        self.values.get(&key)?.latest.map(|(attempt, write)| (write.floor, attempt.begun))
    }

    pub(in crate::agent) fn note_addition(&mut self, attempt: Attempt) {
        if attempt.outcome != Outcome::Refused {
            let (first, sum) = self.counters.entry(attempt.key).or_insert((attempt, 0..=0));
            first.begun = first.begun.min(attempt.begun);
            *sum =
                sum.start() + u64::from(attempt.outcome == Outcome::Acknowledged)..=sum.end() + 1;
        }
    }

    pub(super) fn into_expectations(self) -> Vec<Expectation> {
        let values = self.values.into_values().filter_map(|history| {
            let (write, PendingWrite { floor, .. }) = history.latest?;
            Some(Expectation { write, content: Content::Value { floor, history } })
        });
        let sums = self
            .counters
            .into_values()
            .map(|(write, sum)| Expectation { write, content: Content::Sum(sum) });
        values.chain(sums).collect()
    }
}

impl Expectation {
    /// Judges the `values` of a read that ended at `now`.
    pub(super) fn judge(&self, values: &[Bytes], rules: Rules, now: u64) -> Finding {
        let finding = match &self.content {
            Content::Value { floor, history } => {
                history.judge(self.write.key, *floor, values, rules)
            }
            Content::Sum(expected) => judge_sum(expected, values),
        };
        let may_have_expired = now >= self.write.begun.saturating_add(rules.lifetime);
        if may_have_expired && finding != Finding::Present {
            Finding::Inconclusive
        } else {
            finding
        }
    }
}

impl History {
    fn judge(&self, key: u64, floor: u64, values: &[Bytes], rules: Rules) -> Finding {
        let origins = || values.iter().filter_map(|value| value::check(value, key));
        let may_be_last = |sequence| {
            sequence >= floor || self.unknown.iter().any(|range| range.contains(&sequence))
        };
        let may_be_deleted = self.deleted >= Some(floor);
        if origins().any(|origin| origin.writer == rules.writer && may_be_last(origin.sequence))
            || may_be_deleted && values.is_empty()
        {
            Finding::Present
        } else if origins().any(|origin| origin.writer.run > rules.writer.run)
            || may_be_deleted && !rules.levels_overlap
        {
            Finding::Inconclusive
        } else {
            Finding::Wrong(
                match origins().next() {
                    _ if values.is_empty() => "has no value",
                    Some(_) => "has an older value",
                    None => "has a value that this run did not write",
                }
                .to_owned(),
            )
        }
    }
}

fn judge_sum(expected: &RangeInclusive<u64>, values: &[Bytes]) -> Finding {
    let sum = values.first().map_or(Some(0), |value| std::str::from_utf8(value).ok()?.parse().ok());
    let (least, unknown) = (expected.start(), expected.end() - expected.start());
    match sum {
        Some(sum) if expected.contains(&sum) => Finding::Present,
        Some(sum) => Finding::Wrong(format!(
            "is {sum} after {least} acknowledged and {unknown} unknown additions"
        )),
        None => Finding::Wrong("is not a count".to_owned()),
    }
}
