//! The transactions that wait at a driver, and the groups that it forms of them.
//!
//! Invariants
//! - A key belongs to at most one running group, and its transactions join groups in arrival order. A group passes over
//!   those with other keyspaces, the first of which then leads the next group.
//! - Two sendings of one request ID are never in one group.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use smallvec::SmallVec;

use super::{Address, BYTES_MAX, Placed};
use crate::ids::KeyspaceId;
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

/// The waiting transactions of a node, each with a `T` of the caller.
#[derive(Debug)]
#[non_exhaustive]
pub struct Schedule<T> {
    /// By their numbers of arrival.
    waiting: BTreeMap<u64, Waiting<T>>,
    /// Those that are first in all their lines, none of which belongs to a group. By their first keyspaces.
    ready: BTreeSet<(KeyspaceId, u64)>,
    lines: BTreeMap<Address, Line>,
    arrivals: u64,
}

/// The keys of a running group. Pass them to [`Schedule::release`] once it has stopped locking.
#[derive(Debug)]
#[non_exhaustive]
pub struct Reserved(Vec<Address>);

#[derive(Debug)]
struct Waiting<T> {
    transaction: Arc<Placed>,
    claims: SmallVec<Address, 1>,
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

/// The first member of a group.
struct Leader {
    number: u64,
    manner: Manner,
    transaction: Arc<Placed>,
}

impl Leader {
    fn is_like<T>(&self, other: &Waiting<T>) -> bool {
        self.transaction.keyspaces == other.transaction.keyspaces
    }

    /// The first transaction in `line` that has the leader's keyspaces.
    fn next_in<T>(&self, line: &Line, all: &BTreeMap<u64, Waiting<T>>) -> Option<u64> {
        let is_like = |number: &&u64| all.get(number).is_some_and(|other| self.is_like(other));
        line.waiting.iter().find(is_like).copied()
    }
}

impl<T> Default for Schedule<T> {
    fn default() -> Self {
        let (waiting, ready, lines) = Default::default();
        Self { waiting, ready, lines, arrivals: 0 }
    }
}

impl Line {
    fn is_free_for(&self, number: u64) -> bool {
        self.group.is_none() && self.waiting.front() == Some(&number)
    }
}

impl<T> Waiting<T> {
    fn keys(&self) -> impl Iterator<Item = &Address> {
        self.transaction.keys.iter().map(|(key, _)| key).chain(&self.claims)
    }
}

impl<T> Schedule<T> {
    /// Adds a transaction.
    pub fn push(&mut self, transaction: Arc<Placed>, manner: Manner, item: T) {
        let number = self.arrivals;
        self.arrivals += 1;
        let (claims, keyspace) = (transaction.claims().collect(), transaction.first_keyspace());
        let manner = match manner {
            Manner::Quick if transaction.program.has_script() => Manner::Slow,
            manner => manner,
        };
        let (waiting, mut is_ready) = (Waiting { transaction, claims, manner, item }, true);
        for key in waiting.keys() {
            let line = self.lines.entry(key.clone()).or_default();
            is_ready &= line.group.is_none() && line.waiting.is_empty();
            line.waiting.push_back(number);
        }
        self.waiting.insert(number, waiting);
        self.ready.extend(is_ready.then_some((keyspace, number)));
    }

    /// The first keyspaces of the transactions that are ready.
    pub fn ready_keyspaces(&self) -> impl Iterator<Item = KeyspaceId> {
        let first = self.ready.first().map(|(keyspace, _)| *keyspace);
        std::iter::successors(first, |last| Some(self.ready.range((*last, u64::MAX)..).next()?.0))
    }

    /// Forms the next group whose first keyspace is `keyspace`, if a transaction is ready. Returns its members in the order in which
    /// they run.
    pub fn next_group(&mut self, keyspace: KeyspaceId) -> Option<(Vec<T>, Reserved)> {
        let (_, first) = *self.ready.range((keyspace, 0)..(keyspace, u64::MAX)).next()?;
        let Waiting { transaction, manner, .. } = self.waiting.get(&first)?;
        let leader = Leader { number: first, manner: *manner, transaction: transaction.clone() };
        let (mut members, mut reserved, mut bytes) = (Vec::new(), Vec::new(), 0);
        let (mut followers, mut unrelated) = (BTreeSet::from([first]), first);
        while let Some(number) = followers.pop_first().or_else(|| {
            unrelated = self.next_unrelated(unrelated, &leader)?;
            Some(unrelated)
        }) {
            let Some(next) = self.waiting.get(&number) else { continue };
            if number != first && !self.may_follow(number, next, &leader) {
                continue;
            }
            bytes += next.transaction.payload.len();
            let size = members.len().max(reserved.len() + next.keys().count());
            if number != first && (size >= GROUP_KEYS_MAX || bytes > BYTES_MAX) {
                break;
            }
            let next = self.waiting.remove(&number)?;
            self.ready.remove(&(keyspace, number));
            for key in next.keys() {
                let line = self.lines.get_mut(key)?;
                line.waiting.remove(line.waiting.iter().position(|own| *own == number)?);
                reserved.extend(line.group.replace(first).is_none().then(|| key.clone()));
                let follower = leader.next_in(line, &self.waiting);
                followers.extend(follower.filter(|_| leader.manner != Manner::Alone));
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
            if let Some(waiting) = self.waiting.get(&number)
                && self.lines_of(waiting).all(|line| line.is_free_for(number))
            {
                self.ready.insert((waiting.transaction.first_keyspace(), number));
            }
        }
    }

    /// Whether a transaction has `key` or waits for it.
    pub fn is_busy(&self, key: &Address) -> bool {
        self.lines.contains_key(key)
    }

    /// Whether no transaction runs or waits.
    pub fn is_idle(&self) -> bool {
        self.lines.is_empty()
    }

    /// The next ready transaction after the number `after` that can join the group of `leader` without sharing a key.
    fn next_unrelated(&self, after: u64, leader: &Leader) -> Option<u64> {
        let keyspace = leader.transaction.first_keyspace();
        let fits = |other: &Waiting<T>| other.manner == Manner::Quick && leader.is_like(other);
        let later = self.ready.range((keyspace, after + 1)..(keyspace, u64::MAX));
        later
            .take_while(|_| leader.manner == Manner::Quick)
            .map(|(_, number)| *number)
            .find(|number| self.waiting.get(number).is_some_and(fits))
    }

    fn may_follow(&self, number: u64, next: &Waiting<T>, leader: &Leader) -> bool {
        let fits = match next.manner {
            Manner::Quick | Manner::Slow => true,
            Manner::Waiting => leader.manner == Manner::Waiting,
            Manner::Alone => false,
        };
        let is_claimed = next
            .claims
            .iter()
            .any(|claim| self.lines.get(claim).is_some_and(|line| line.group.is_some()));
        let is_next = |line: &Line| {
            line.is_free_for(number)
                || line.group == Some(leader.number)
                    && leader.next_in(line, &self.waiting) == Some(number)
        };
        fits && (!is_claimed || seeded_bug(Mutant::RepeatJoinsItsGroup))
            && self.lines_of(next).all(is_next)
    }

    fn lines_of<'a>(&'a self, waiting: &'a Waiting<T>) -> impl Iterator<Item = &'a Line> {
        waiting.keys().filter_map(|key| self.lines.get(key))
    }
}
