//! The transactions that wait at a driver, and the groups that it forms of them.
//!
//! Invariants
//! - A key belongs to at most one running group, and its transactions join groups in arrival order.
//! - Two sendings of one request ID are never in one group.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::{BYTES_MAX, Transaction, decision_key};
use crate::mutants::{Mutant, seeded_bug};

/// The most keys of a group, including its claims, and the most transactions.
const GROUP_KEYS_MAX: usize = 1_024;

/// Which transactions can share a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Manner {
    /// It fails on another driver's lock, and shares a group with any other.
    Quick,
    /// It has a script, so it shares a group only with transactions on its keys.
    Slow,
    /// It waits for other drivers' locks. Only transactions on its keys can follow it in a group.
    Waiting,
    /// It is always a group of one.
    Alone,
}

/// The waiting transactions of one keyspace, each with a `T` of the caller.
#[derive(Debug)]
#[non_exhaustive]
pub struct Schedule<T> {
    /// By their numbers of arrival.
    waiting: BTreeMap<u64, Waiting<T>>,
    /// Those that are first in all their lines, none of which belongs to a group.
    ready: BTreeSet<u64>,
    lines: BTreeMap<Bytes, Line>,
    arrivals: u64,
}

/// The keys of a running group. Pass them to [`Schedule::release`] once it has stopped locking.
#[derive(Debug)]
#[non_exhaustive]
pub struct Reserved(Vec<Bytes>);

#[derive(Debug)]
struct Waiting<T> {
    transaction: Arc<Transaction>,
    claim: Option<Bytes>,
    manner: Manner,
    item: T,
}

/// The transactions that wait for one key.
#[derive(Debug, Default)]
struct Line {
    /// The number of the first member of the group that has the key.
    group: Option<u64>,
    waiting: VecDeque<u64>,
}

impl<T> Default for Schedule<T> {
    fn default() -> Self {
        let (waiting, ready, lines) = Default::default();
        Self { waiting, ready, lines, arrivals: 0 }
    }
}

impl<T> Waiting<T> {
    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.transaction.keys.iter().map(|(key, _)| key).chain(&self.claim)
    }
}

impl<T> Schedule<T> {
    /// Adds a transaction.
    pub fn push(&mut self, transaction: Arc<Transaction>, manner: Manner, item: T) {
        let number = self.arrivals;
        self.arrivals += 1;
        let claim = transaction.is_deduplicated().then(|| decision_key(transaction.id));
        let manner = match manner {
            Manner::Quick if transaction.program.has_script() => Manner::Slow,
            manner => manner,
        };
        let (waiting, mut is_ready) = (Waiting { transaction, claim, manner, item }, true);
        for key in waiting.keys() {
            let line = self.lines.entry(key.clone()).or_default();
            is_ready &= line.group.is_none() && line.waiting.is_empty();
            line.waiting.push_back(number);
        }
        self.waiting.insert(number, waiting);
        self.ready.extend(is_ready.then_some(number));
    }

    /// Forms the next group, if a transaction is ready. Returns its members in the order in which they run.
    pub fn next_group(&mut self) -> Option<(Vec<T>, Reserved)> {
        let first = *self.ready.first()?;
        let leading = self.waiting.get(&first)?.manner;
        let (mut members, mut reserved, mut bytes) = (Vec::new(), Vec::new(), 0);
        let (mut followers, mut unrelated) = (BTreeSet::from([first]), first);
        while let Some(number) = followers.pop_first().or_else(|| {
            let mut later = self.ready.range(unrelated + 1..).filter(|_| leading == Manner::Quick);
            unrelated = *later.find(|number| self.manner_of(**number) == Some(Manner::Quick))?;
            Some(unrelated)
        }) {
            let Some(next) = self.waiting.get(&number) else { continue };
            if number != first && !self.may_follow(number, next, (first, leading)) {
                continue;
            }
            bytes += next.transaction.payload.len();
            let size = members.len().max(reserved.len() + next.keys().count());
            if number != first && (size >= GROUP_KEYS_MAX || bytes > BYTES_MAX) {
                break;
            }
            let next = self.waiting.remove(&number)?;
            self.ready.remove(&number);
            for key in next.keys() {
                let line = self.lines.get_mut(key)?;
                line.waiting.pop_front();
                reserved.extend(line.group.replace(first).is_none().then(|| key.clone()));
                followers.extend(line.waiting.front().filter(|_| leading != Manner::Alone));
            }
            members.push(next.item);
        }
        Some((members, Reserved(reserved)))
    }

    /// Lets the next groups have the keys of one that has been decided or given up.
    pub fn release(&mut self, Reserved(keys): Reserved) {
        let mut next = Vec::new();
        for key in keys {
            let Entry::Occupied(mut line) = self.lines.entry(key) else { continue };
            line.get_mut().group = None;
            match line.get().waiting.front() {
                Some(number) => next.push(*number),
                None => drop(line.remove()),
            }
        }
        for number in next {
            let is_ready = |waiting| self.is_next(number, waiting, None);
            if self.waiting.get(&number).is_some_and(is_ready) {
                self.ready.insert(number);
            }
        }
    }

    /// Whether a transaction has `key` or waits for it.
    pub fn is_busy(&self, key: &Bytes) -> bool {
        self.lines.contains_key(key)
    }

    /// Whether [`next_group`](Self::next_group) has one.
    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Whether no transaction runs or waits.
    pub fn is_idle(&self) -> bool {
        self.lines.is_empty()
    }

    fn manner_of(&self, number: u64) -> Option<Manner> {
        Some(self.waiting.get(&number)?.manner)
    }

    fn may_follow(&self, number: u64, next: &Waiting<T>, (group, leading): (u64, Manner)) -> bool {
        let fits = match next.manner {
            Manner::Quick | Manner::Slow => true,
            Manner::Waiting => leading == Manner::Waiting,
            Manner::Alone => false,
        };
        let claimed = next.claim.as_ref().and_then(|claim| self.lines.get(claim)?.group);
        fits && (claimed.is_none() || seeded_bug(Mutant::RepeatJoinsItsGroup))
            && self.is_next(number, next, Some(group))
    }

    /// Whether `waiting` is first in all its lines, and they are free or belong to `group`.
    fn is_next(&self, number: u64, waiting: &Waiting<T>, group: Option<u64>) -> bool {
        waiting.keys().filter_map(|key| self.lines.get(key)).all(|line| {
            line.waiting.front() == Some(&number) && (line.group.is_none() || line.group == group)
        })
    }
}
