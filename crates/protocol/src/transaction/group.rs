//! The members of one attempt, and the state of their keys.
//!
//! Invariant: a member leaves only if no decision of this attempt can include it. Its claim is then released before it is answered.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use smallvec::SmallVec;

use super::job::{Job, Task};
use super::{Address, BYTES_MAX, Computed, Placed, Program, Results};
use crate::collections::sort;
use crate::ids::KeyspaceId;
use crate::record::{Cell, Claim};
use crate::serial::{Locked, Needs};
use crate::time::WallTime;
use crate::types::RequestId;
use crate::wire::Failure;

/// How an attempt has ended for one of its members.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Answer {
    /// The transaction has these results, which may be those of an earlier sending.
    Decided(Results),
    /// This attempt has no effect, and another one would not help.
    Refused(Failure),
    /// This attempt has no effect, because another one has locked this key.
    Blocked(Address),
    /// This attempt has no effect, because another group has claimed the request ID in this keyspace. [`Driver::following`](super::Driver::following)
    /// finds out what became of it.
    Claimed(KeyspaceId, Claim),
    /// This attempt has no effect, and another one can begin.
    Lost(Option<Failure>),
    /// The attempt may have committed.
    Unknown,
}

/// The members and their keys.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) members: Vec<Member>,
    /// In ascending order, except those that join a resolver.
    pub(super) keys: Vec<Key>,
    /// No member waits for a key before this one.
    awaited: usize,
    /// The keys that have lost their last member since the driver has last looked.
    pub(super) unused: Vec<usize>,
    pub(super) answers: VecDeque<(usize, Answer)>,
    /// Whether a member with several keys has written any.
    pub(super) concerns_backups: bool,
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) transaction: Arc<Placed>,
    pub(super) keys: Vec<usize>,
    claims: SmallVec<usize, 1>,
    state: State,
    /// Its result, if its values are too large to read.
    refusal: Option<Computed>,
    /// What the decision that was offered means for it.
    pub(super) results: Option<Results>,
}

#[derive(Debug)]
enum State {
    Active,
    /// It gets this answer once its claims are released.
    Leaving(Answer),
    Answered,
}

#[derive(Debug)]
pub(super) struct Key {
    pub(super) name: Address,
    pub(super) role: Role,
    /// The number of members that have not left.
    pub(super) users: usize,
    pub(super) hold: Hold,
    /// The cell under the lock, once that is known to be taken.
    pub(super) locked: Option<Locked>,
    /// The cell that the decision writes.
    pub(super) write: Option<Cell>,
    pub(super) listing: Listing,
    /// Whether its lock or claim may be confirmed.
    pub(super) is_evidence: bool,
}

/// How the decision names a key that it does not write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listing {
    Unlisted,
    /// As the variants of [`CheckedCell`](crate::record::CheckedCell).
    Omitted,
    Included,
    Earlier,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Data(Needs),
    Claim(RequestId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    /// The key does not have the lock, or its finish has ended.
    Free,
    Asked,
    /// The key may have the lock.
    Taken,
    Finishing,
}

impl Key {
    pub(super) fn new(name: Address, role: Role, hold: Hold) -> Self {
        let listing = Listing::Unlisted;
        Self { name, role, users: 0, hold, locked: None, write: None, listing, is_evidence: false }
    }

    /// Whether it is the hidden key of a member that has not left.
    pub(super) fn keeps_claim(&self) -> bool {
        matches!(self.role, Role::Claim(_)) && self.users > 0
    }

    pub(super) fn bytes(&self) -> usize {
        self.locked.as_ref().map_or(0, |locked| locked.bytes)
    }

    pub(super) fn lacks_value(&self) -> bool {
        self.locked.as_ref().is_some_and(|locked| locked.cell.value_bytes() < locked.bytes)
    }
}

impl Member {
    pub(super) fn is_active(&self) -> bool {
        matches!(self.state, State::Active)
    }

    fn all_keys(&self) -> impl Iterator<Item = usize> {
        self.keys.iter().chain(&self.claims).copied()
    }

    /// Its keys, each with whether it needs the value.
    fn needs(&self) -> impl Iterator<Item = (usize, bool)> {
        let needs = self.transaction.keys.iter().map(|(_, needs)| *needs == Needs::Value);
        self.keys.iter().copied().zip(needs)
    }
}

impl Group {
    /// The group of `transactions`. `roles` gives the keys that it takes for one of them.
    pub(super) fn new(
        transactions: Vec<Arc<Placed>>,
        roles: fn(&Placed) -> Vec<(Address, Role)>,
    ) -> Self {
        let of_members: Vec<_> = transactions.iter().map(|member| roles(member)).collect();
        let mut all = of_members.concat();
        // Of several needs for one key, the greatest comes first.
        sort::by(&mut all, |(key, role), (other, its)| key.cmp(other).then(its.cmp(role)));
        all.dedup_by(|(later, _), (first, _)| later == first);
        let keys = all.into_iter().map(|(name, role)| Key::new(name, role, Hold::Free)).collect();
        let mut group = Self { keys, ..Self::default() };
        for (transaction, roles) in transactions.into_iter().zip(of_members) {
            let (mut keys, mut claims) = (Vec::with_capacity(roles.len()), SmallVec::new());
            for (name, role) in roles {
                let index = group.position(&name).expect("all keys were collected");
                group.key(index).users += 1;
                match role {
                    Role::Data(_) => keys.push(index),
                    Role::Claim(_) => claims.push(index),
                }
            }
            let (state, refusal, results) = (State::Active, None, None);
            group.members.push(Member { transaction, keys, claims, state, refusal, results });
        }
        group
    }

    /// The keys of a transaction's program.
    pub(super) fn data_of(transaction: &Placed) -> Vec<(Address, Role)> {
        transaction.keys.iter().map(|(key, needs)| (key.clone(), Role::Data(*needs))).collect()
    }

    /// The hidden keys of its request ID, if it needs claims.
    pub(super) fn claim_of(transaction: &Placed) -> Vec<(Address, Role)> {
        transaction.claims().map(|claim| (claim, Role::Claim(transaction.id))).collect()
    }

    pub(super) fn position(&self, name: &Address) -> Option<usize> {
        self.keys.binary_search_by(|key| key.name.cmp(name)).ok()
    }

    /// The keyspaces that all members have, in their order.
    pub(super) fn keyspaces(&self) -> &[KeyspaceId] {
        self.members.first().map_or(&[], |member| &member.transaction.keyspaces)
    }

    pub(super) fn key(&mut self, index: usize) -> &mut Key {
        self.keys.get_mut(index).expect("the index names a key")
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.members.iter().any(Member::is_active)
    }

    /// Whether no member waits for a lock or a claim.
    pub(super) fn is_locked(&mut self) -> bool {
        let is_settled = |key: &Key| key.hold != Hold::Asked || key.users == 0;
        while self.keys.get(self.awaited).is_some_and(is_settled) {
            self.awaited += 1;
        }
        self.awaited == self.keys.len()
    }

    /// Answers a member that the decision includes. It keeps its claim.
    pub(super) fn answer(&mut self, index: usize, answer: Answer) {
        self.members.get_mut(index).expect("the index names a member").state = State::Answered;
        self.answers.push_back((index, answer));
    }

    /// Takes a member out of the group, unless it has left or has its answer.
    pub(super) fn leave(&mut self, index: usize, answer: Answer) {
        let Some(member) = self.members.get_mut(index).filter(|member| member.is_active()) else {
            return;
        };
        member.state = State::Leaving(answer);
        for index in member.all_keys() {
            let key = self.keys.get_mut(index).expect("the index names a key");
            key.users -= 1;
            self.unused.extend((key.users == 0).then_some(index));
        }
        self.answer_if_released(index);
    }

    /// Takes out all members for which `leaves` holds.
    pub(super) fn leave_if(&mut self, answer: &Answer, leaves: &dyn Fn(&Self, &Member) -> bool) {
        for index in 0..self.members.len() {
            if self.members.get(index).is_some_and(|member| leaves(self, member)) {
                self.leave(index, answer.clone());
            }
        }
    }

    /// Takes out all members, and answers them without waiting for the release of their claims.
    pub(super) fn dismiss(&mut self, answer: &Answer) {
        self.leave_if(answer, &|_, _| true);
        for index in 0..self.members.len() {
            if self
                .members
                .get(index)
                .is_some_and(|member| matches!(member.state, State::Leaving(_)))
            {
                self.answer(index, answer.clone());
            }
        }
    }

    /// Takes out the members that use `key`.
    pub(super) fn fail(&mut self, key: usize, answer: &Answer) {
        self.leave_if(answer, &|_, member| member.all_keys().any(|used| used == key));
    }

    /// Takes out the members that still wait for a lock or a claim, if another one does not.
    pub(super) fn drop_stragglers(&mut self) {
        if self.has_locked_member() {
            self.leave_if(&Answer::Lost(None), &Self::waits);
        }
    }

    /// Whether a member has all its locks and claims.
    pub(super) fn has_locked_member(&self) -> bool {
        self.members.iter().any(|member| member.is_active() && !self.waits(member))
    }

    /// Notes that `key` does not have the lock or claim, or that its finish has ended.
    pub(super) fn free(&mut self, key: usize) {
        self.key(key).hold = Hold::Free;
        if matches!(self.key(key).role, Role::Claim(_))
            && let Some(index) = self.members.iter().position(|member| member.claims.contains(&key))
        {
            self.answer_if_released(index);
        }
    }

    /// Applies the limit on reads, before any large value is read. Returns the keys whose values the driver still needs, and their size.
    pub(super) fn plan_reads(&mut self) -> (Vec<usize>, usize) {
        let (mut is_read, mut total) = (vec![false; self.keys.len()], 0);
        for index in 0..self.members.len() {
            let Some(member) = self.members.get_mut(index).filter(|member| member.is_active())
            else {
                continue;
            };
            let bytes = |(key, is_needed): (usize, bool)| {
                self.keys.get(key).filter(|_| is_needed).map_or(0, Key::bytes)
            };
            member.refusal = Program::refuse_reads(member.needs().map(bytes));
            let is_new = |(key, is_needed): &(usize, bool)| {
                *is_needed && member.refusal.is_none() && is_read.get(*key) == Some(&false)
            };
            let new: Vec<_> = member.needs().filter(is_new).collect();
            let more: usize = new.iter().copied().map(bytes).sum();
            if total + more > BYTES_MAX {
                self.leave(index, Answer::Lost(None));
                continue;
            }
            total += more;
            for (key, _) in new {
                *is_read.get_mut(key).expect("the index names a key") = true;
            }
        }
        let read = self.keys.iter().enumerate().zip(is_read);
        let lacking = read.filter(|((_, key), is_read)| *is_read && key.lacks_value());
        let (keys, sizes): (_, Vec<_>) =
            lacking.map(|((index, key), _)| (index, key.bytes())).unzip();
        (keys, sizes.into_iter().sum())
    }

    /// The job of the remaining members. From here on, the group has only as much of the locked cells as is `kept`.
    pub(super) fn job(&mut self, kept: Needs) -> Job {
        let active = self.members.iter_mut().enumerate().filter(|(_, member)| member.is_active());
        let task = |(index, member): (usize, &mut Member)| Task {
            member: index,
            transaction: member.transaction.clone(),
            keys: member.keys.clone(),
            refusal: member.refusal.take(),
        };
        let (tasks, mut now) = (active.map(task).collect(), WallTime::default());
        let cell = |key: &mut Key| {
            let cell = key.locked.as_mut().map(|Locked { cell, at, .. }| {
                now = now.max(*at);
                if kept == Needs::Value {
                    cell.clone()
                } else {
                    mem::replace(cell, cell.without_value())
                }
            });
            (key.name.clone(), cell)
        };
        let cells = self.keys.iter_mut().map(cell).collect();
        Job { tasks, cells, now }
    }

    fn waits(&self, member: &Member) -> bool {
        member.all_keys().filter_map(|key| self.keys.get(key)).any(|key| key.hold == Hold::Asked)
    }

    fn answer_if_released(&mut self, index: usize) {
        let Some(member) = self.members.get_mut(index) else { return };
        let mut claims = member.claims.iter().filter_map(|claim| self.keys.get(*claim));
        if claims.all(|claim| claim.hold == Hold::Free)
            && let State::Leaving(answer) = &member.state
        {
            self.answers.push_back((index, answer.clone()));
            member.state = State::Answered;
        }
    }
}
