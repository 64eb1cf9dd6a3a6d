//! Puts that have the same plan share one [`PutMachine`] for as long as their replicas answer alike.
//!
//! Every input names the members of the batch that it concerns. If these are only some of the members that share a machine, they
//! continue with a copy of it.
//!
//! Invariant: each member gets the effects that a machine of its own would have produced.

use std::ops::{BitAnd, BitOr, Sub};

use smallvec::SmallVec;

use super::{PutEffect, PutInput, PutMachine};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;

/// The deadlines of a batch differ by at most the remaining time divided by this. The batch ends at the earliest.
const DEADLINE_SPREAD: u32 = 32;

/// A set of the members of one batch, which are numbered from 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Members(u64);

/// The state of a batch of puts.
#[derive(Debug)]
pub struct BatchMachine {
    /// Disjoint sets of members, each with its machine.
    groups: SmallVec<(Members, PutMachine), 1>,
    latest_deadline: MonoTime,
    /// A reusable buffer. It is empty between inputs.
    effects: Vec<PutEffect>,
}

impl Members {
    /// The maximum size of a batch.
    pub const MAX: usize = u64::BITS as usize;

    /// All members.
    pub const ALL: Self = Self(u64::MAX);

    /// The member `index` alone.
    pub fn one(index: usize) -> Self {
        assert!(index < Self::MAX, "a batch is bounded");
        Self(1 << index)
    }

    /// Whether the set has no member.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The number of members.
    pub fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    /// The members in ascending order.
    pub fn indices(mut self) -> impl Iterator<Item = usize> {
        std::iter::from_fn(move || {
            let index = self.0.trailing_zeros() as usize;
            self.0 &= self.0.checked_sub(1)?;
            Some(index)
        })
    }
}

impl BitOr for Members {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Members {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Members {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl FromIterator<usize> for Members {
    fn from_iter<I: IntoIterator<Item = usize>>(indices: I) -> Self {
        indices.into_iter().map(Self::one).fold(Self::default(), BitOr::bitor)
    }
}

impl BatchMachine {
    /// A batch whose only member, number 0, was admitted with `machine`.
    pub fn new(machine: PutMachine) -> Self {
        let latest_deadline = machine.plan.deadline;
        Self { groups: [(Members::one(0), machine)].into(), latest_deadline, effects: Vec::new() }
    }

    /// Adds the next member, unless the batch is full, has begun, or has a different deadline. Returns whether it was added.
    pub fn add(&mut self, now: MonoTime, deadline: MonoTime) -> bool {
        let [(members, machine)] = self.groups.as_mut_slice() else { return false };
        let (earliest, latest) =
            (machine.plan.deadline.min(deadline), self.latest_deadline.max(deadline));
        let fits = !machine.minted
            && members.len() < Members::MAX
            && latest.since(earliest) <= earliest.since(now) / DEADLINE_SPREAD;
        if fits {
            *members = *members | Members::one(members.len());
            (machine.plan.deadline, self.latest_deadline) = (earliest, latest);
        }
        fits
    }

    /// The members that wait for [`PutInput::Minted`], and their deadline.
    pub fn unminted(&self) -> Option<(Members, MonoTime)> {
        let (members, machine) = self.groups.iter().find(|(_, machine)| !machine.minted)?;
        Some((*members, machine.plan.deadline))
    }

    /// Removes `members`, which will not be minted.
    pub fn remove(&mut self, members: Members) {
        self.groups.retain_mut(|(group, _)| {
            *group = *group - members;
            !group.is_empty()
        });
    }

    /// Handles one input for `members`, and appends the effects to `out`. Members ignore all inputs until they are minted.
    pub fn handle(
        &mut self,
        now: MonoTime,
        (mut members, input): (Members, PutInput),
        out: &mut Vec<(Members, PutEffect)>,
    ) {
        if matches!(input, PutInput::Acked { .. }) && seeded_bug(Mutant::VoteCountsForBatch) {
            members = Members::ALL;
        }
        let mut others = Vec::new();
        for (group, machine) in &mut self.groups {
            let concerned = *group & members;
            if concerned.is_empty()
                || machine.is_closed()
                || !machine.minted && input != PutInput::Minted
            {
                continue;
            }
            if concerned != *group {
                others.push((*group - concerned, machine.clone()));
                *group = concerned;
            }
            machine.handle(now, input, &mut self.effects);
            out.extend(self.effects.drain(..).map(|effect| (concerned, effect)));
        }
        self.groups.extend(others);
    }

    /// The machines of those of `members` that are minted, each with all members that share it.
    pub fn machines(
        &mut self,
        members: Members,
    ) -> impl Iterator<Item = (Members, &mut PutMachine)> {
        let groups = self.groups.iter_mut().map(|(group, machine)| (*group, machine));
        groups.filter(move |(group, machine)| machine.minted && !(*group & members).is_empty())
    }

    /// True once every member has its reply and the outcome of every replica.
    pub fn is_closed(&self) -> bool {
        self.groups.iter().all(|(_, machine)| machine.is_closed())
    }
}
