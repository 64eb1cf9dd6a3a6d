//! Whether queries keep their promises (I90, I91), and merge patches stay (I93).
//!
//! 1. Values are unique, so each one names its write. [`Writes`] notes which writes each one certainly replaces.
//! 2. A write is *visible* to a read that begins after its acknowledgement, if their quorums are sure to meet ([`Losses`]).
//! 3. A query must return no value that a visible write has replaced. It must return the position of each visible value, unless that
//!    can expire, or a write with other fields may have replaced it. A write with an unknown outcome may take effect at any time, until
//!    one that has read its value replaces it.

mod selection;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use atoll_protocol::scan::Order;
use atoll_protocol::time::MonoTime;
use atoll_protocol::version::Timestamp;
use bytes::Bytes;

use super::fields::Reach;
use super::transactions::Ending;
use crate::history::{Forgetting, LossKind};
pub(crate) use selection::{Field, GROUPS, NUMBER, STRING, Selection, Sorting};

/// Each item matches, follows the one before it, and has all siblings with their context. No value
/// is expired, refused, or replaced by a write that the query must see.
pub(crate) const MATCHING: &str = "I90/P3 a query returns matching answers in order";
/// A query that reaches its last page has each value that it must see, once for each position,
/// unless the value can expire or a write with other fields may have replaced it.
pub(crate) const COMPLETE: &str = "I91/P3 a query finds what is there";
/// Within 60 s, every node has built every index, and its entries are those of its records; also
/// after a power loss, a salvage and a rollback. A query at `ALL` equals a filtered scan.
pub(crate) const REBUILT: &str = "I92/P7 at rest, an index equals its records";
/// Serial increments are strictly serializable, also in transactions, and a failing patch changes
/// nothing. With siblings, each acknowledged member stays, and no refused one appears.
pub(crate) const PATCHED: &str = "I93/P1 a patch applies once and whole, or not at all";

/// The end of the keys that only patches write. Their values are not in [`Writes`].
pub(crate) const PATCHED_SUFFIX: &str = "/patched";

/// How a keyspace orders the writes of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Siblings,
    Lww,
    Serial,
}

/// When and how a write ran. Times are nanoseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    pub(crate) begin: u64,
    pub(crate) reach: Reach,
    pub(crate) ending: Ending,
}

/// When and how a get or a query ran.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    pub(crate) begin: u64,
    pub(crate) end: u64,
    /// `None` at `ONE`.
    pub(crate) reach: Option<Reach>,
}

/// What a write stores.
#[derive(Clone, Debug)]
pub(crate) enum Body {
    Lasting(Bytes),
    Expiring(Bytes),
    Tombstone,
}

/// The writes of one keyspace.
#[derive(Debug)]
pub(crate) struct Writes {
    kind: Kind,
    all: Vec<Write>,
}

#[derive(Debug)]
struct Write {
    number: usize,
    key: Bytes,
    body: Body,
    attempt: Attempt,
    /// Its timestamp, once an `lww` keyspace has acknowledged it.
    timestamp: Option<Timestamp>,
    /// The numbers of the writes that it replaces wherever it takes effect.
    replaces: BTreeSet<usize>,
}

/// A key with its values.
pub(crate) type Item = (Bytes, Vec<Bytes>);

/// The pages of one query.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) selection: Selection,
    pub(crate) reading: Reading,
    pub(crate) items: Vec<Item>,
    /// Whether the client has read the last page.
    pub(crate) is_complete: bool,
}

/// The data that nodes have lost.
pub(crate) struct Losses {
    pub(crate) forgettings: Vec<Forgetting>,
    /// The number of replicas of each key.
    pub(crate) replicas: u8,
}

impl Body {
    pub(crate) fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Lasting(value) | Self::Expiring(value) => Some(value),
            Self::Tombstone => None,
        }
    }
}

impl Attempt {
    fn is_acknowledged_before(self, time: u64) -> bool {
        matches!(self.ending, Ending::Applied(end) if end < time)
    }

    fn may_apply_by(self, time: u64) -> bool {
        self.ending != Ending::Refused && self.begin <= time
    }
}

impl Losses {
    /// Whether `read` must see `write`. One of three or more replicas may lose its data in between, if its peers notice that: it then
    /// catches up from a majority of them (`levels.rs`).
    fn is_visible(&self, write: Attempt, read: Reading) -> bool {
        let (from, to) = (MonoTime::from_nanos(write.begin), MonoTime::from_nanos(read.end));
        let mut between = self.forgettings.iter().filter(|loss| loss.takes(from) && loss.at <= to);
        let is_caught_up = between.clone().next().is_none_or(|first| {
            write.reach == Reach::Quorum
                && self.replicas >= 3
                && between.all(|loss| loss.node == first.node && loss.how == LossKind::Replaced)
        });
        write.is_acknowledged_before(read.begin)
            && read.reach.is_some_and(|reach| reach == write.reach || reach == Reach::All)
            && is_caught_up
    }

    /// Describes why `read` cannot have `found` these members. Member `n` is added by `additions[n]`, and none is removed.
    pub(crate) fn judge_members(
        &self,
        additions: &[Attempt],
        read: Reading,
        found: &BTreeSet<usize>,
    ) -> Option<String> {
        additions.iter().enumerate().find_map(|(member, addition)| {
            let problem = if found.contains(&member) {
                (!addition.may_apply_by(read.end)).then_some("has")
            } else {
                self.is_visible(*addition, read).then_some("lacks")
            };
            Some(format!("{read:?} {} member {member} of {addition:?}", problem?))
        })
    }
}

impl Writes {
    pub(crate) fn new(kind: Kind) -> Self {
        Self { kind, all: Vec::new() }
    }

    /// Records a write that follows a get of the values `seen`, and returns its number.
    pub(crate) fn begin(
        &mut self,
        key: Bytes,
        body: Body,
        attempt: Attempt,
        seen: &[Bytes],
    ) -> usize {
        let is_seen = |write: &&Write| write.body.value().is_some_and(|value| seen.contains(value));
        let replaces = self.of(&key).filter(is_seen).flat_map(Write::with_replaced).collect();
        let number = self.all.len();
        self.all.push(Write { number, key, body, attempt, timestamp: None, replaces });
        number
    }

    /// Records the outcome of a write. Without siblings, it also replaces those that it has not read, but that are ordered before it.
    pub(crate) fn end(&mut self, number: usize, ending: Ending, timestamp: Option<Timestamp>) {
        let Some(own) = self.all.get(number) else { return };
        let precedes = |other: &&Write| {
            other.attempt.is_acknowledged_before(own.attempt.begin)
                && match self.kind {
                    Kind::Siblings => false,
                    Kind::Lww => other.timestamp.is_some() && other.timestamp < timestamp,
                    Kind::Serial => true,
                }
        };
        let earlier: Vec<usize> =
            self.of(&own.key).filter(precedes).flat_map(Write::with_replaced).collect();
        if let Some(own) = self.all.get_mut(number) {
            (own.attempt.ending, own.timestamp) = (ending, timestamp);
            own.replaces.extend(earlier);
        }
    }

    /// The invariant that `answer` violates, with a description.
    pub(crate) fn judge(&self, answer: &Answer, losses: &Losses) -> Option<(&'static str, String)> {
        let wrong = find_disorder(answer).or_else(|| {
            answer.items.iter().find_map(|item| self.judge_item(item, answer.reading, losses))
        });
        let (invariant, (key, problem)) = wrong.map(|wrong| (MATCHING, wrong)).or_else(|| {
            let mut keys = self.all.iter().map(|write| &write.key).filter(|_| answer.is_complete);
            Some((COMPLETE, keys.find_map(|key| self.find_missing(key, answer, losses))?))
        })?;
        let writes: String = self.of(&key).map(|write| format!("\n  {write:?}")).collect();
        Some((invariant, format!("{key:?} of {:?} {problem} in {answer:?}{writes}", self.kind)))
    }

    fn of<'a>(&'a self, key: &Bytes) -> impl Iterator<Item = &'a Write> + use<'a> {
        let key = key.clone();
        self.all.iter().filter(move |write| write.key == key)
    }

    /// The writes that may have replaced `write` by `time`.
    fn rivals<'a>(&'a self, write: &'a Write, time: u64) -> impl Iterator<Item = &'a Write> {
        self.of(&write.key).filter(move |other| {
            let may_follow = match self.kind {
                Kind::Siblings => other.replaces.contains(&write.number),
                Kind::Lww | Kind::Serial => !write.replaces.contains(&other.number),
            };
            other.number != write.number && other.attempt.may_apply_by(time) && may_follow
        })
    }

    /// Checks that an item is a valid get.
    fn judge_item(
        &self,
        (key, values): &Item,
        read: Reading,
        losses: &Losses,
    ) -> Option<(Bytes, String)> {
        let visible = || self.of(key).filter(|write| losses.is_visible(write.attempt, read));
        let judge_value = |value: &Bytes| {
            let own = self.of(key).find(|write| write.body.value() == Some(value));
            let Some(own) = own.filter(|own| own.attempt.may_apply_by(read.end)) else {
                return Some(format!("has {value:?}, which was refused or never written,"));
            };
            let later = visible().find(|later| later.replaces.contains(&own.number))?;
            Some(format!("has write {}, which {} had replaced,", own.number, later.number))
        };
        let is_lacking = |write: &&Write| {
            matches!(&write.body, Body::Lasting(value) if !values.contains(value))
                && self.rivals(write, read.end).next().is_none()
        };
        let mut written = values.iter().filter(|_| !key.ends_with(PATCHED_SUFFIX.as_bytes()));
        let problem = written.find_map(judge_value).or_else(|| {
            visible().find(is_lacking).map(|write| format!("lacks write {}", write.number))
        });
        Some((key.clone(), problem?))
    }

    /// Checks that `key` appears at each position that it had during the whole query.
    fn find_missing(
        &self,
        key: &Bytes,
        Answer { selection, reading, items, .. }: &Answer,
        losses: &Losses,
    ) -> Option<(Bytes, String)> {
        let lasting = |write: &Write| match &write.body {
            Body::Lasting(value) => selection.position(key, value),
            Body::Expiring(_) | Body::Tombstone => None,
        };
        let stays = |write: &Write| {
            let position = lasting(write)?;
            let is_kept = |rival: &Write| lasting(rival) == Some(position);
            self.rivals(write, reading.end).all(is_kept).then_some(position)
        };
        let visible = self.of(key).filter(|write| losses.is_visible(write.attempt, *reading));
        let needed: BTreeSet<_> = visible.filter_map(stays).collect();
        let own: Vec<_> = items.iter().filter(|(own, _)| own == key).collect();
        let found: BTreeSet<_> =
            own.iter().flat_map(|(_, values)| selection.positions(key, values)).collect();
        (own.len() < needed.len() || !needed.is_subset(&found)).then(|| {
            (key.clone(), format!("appears {} times, but matches at {needed:?}", own.len()))
        })
    }
}

impl Write {
    fn with_replaced(&self) -> impl Iterator<Item = usize> {
        self.replaces.iter().copied().chain([self.number])
    }
}

/// What a query returns for a keyspace that has `items`, and is not being written.
pub(crate) fn select(selection: &Selection, items: &[Item]) -> Vec<Item> {
    let mut rows = Vec::new();
    for item @ (key, values) in items {
        rows.extend(selection.positions(key, values).into_iter().map(|position| (position, item)));
    }
    rows.sort();
    if selection.order == Order::Reverse {
        rows.reverse();
    }
    rows.into_iter().map(|(_, item)| item.clone()).collect()
}

/// Finds an item that has no matching position after that of the item before it. This also finds one that comes twice.
fn find_disorder(Answer { selection, items, .. }: &Answer) -> Option<(Bytes, String)> {
    let mut ascending: Vec<_> = items.iter().collect();
    if selection.order == Order::Reverse {
        ascending.reverse();
    }
    let mut last = None;
    ascending.into_iter().find_map(|(key, values)| {
        let positions = selection.positions(key, values);
        let problem = if positions.is_empty() { "does not match" } else { "is out of order" };
        let mut rows = positions.into_iter().map(|position| Some((position, key)));
        last = rows.find(|row| *row > last).flatten();
        last.is_none().then(|| (key.clone(), problem.to_owned()))
    })
}
