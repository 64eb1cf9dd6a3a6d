//! Speculative reads: a get queries extra replicas when others are overdue.
//!
//! 1. At `hedge_after`, choose the replicas that would satisfy the level if no overdue one ever answered, and ask the driver, whose
//!    budget may refuse. Replicas in other racks and datacenters than the overdue ones come first: those fail together.
//! 2. After a refusal, ask again at growing intervals: replicas may have answered, failed or fallen silent meanwhile.
//! 3. After a grant, wait `patience`, and repeat from 1 with the replicas that are left.
//! 4. After a third of the time to the deadline, read every replica that helps, without asking. The other two thirds are for these
//!    reads and for the write-back. If all replicas have a queue, this happens only after three quarters of the time.

use std::time::Duration;

use super::{GetEffect, GetMachine, ReadReason, ReplicaState};
use crate::collections::sort;
use crate::mutants::{Mutant, seeded_bug};
use crate::put::Replica;
use crate::quorum::Tally;
use crate::time::MonoTime;

/// The speculation state of a get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Hedge {
    /// When to next request speculative reads, and the retry delay if they are refused.
    next: Option<(MonoTime, Duration)>,
    /// Whether the initial reads became overdue, and all possible speculative reads were sent.
    pub(super) has_fired: bool,
}

impl Hedge {
    /// Whether the get is still waiting for the initially queried replicas.
    pub(super) fn is_patient(self) -> bool {
        self.next.is_some() && !self.has_fired
    }
}

/// How likely `replica` is to have failed together with the `overdue` ones: 2 in the same rack as one of them, 1 in the same
/// datacenter, otherwise 0.
pub fn nearness_to_overdue(replica: &Replica, overdue: &[Replica]) -> u8 {
    let nearness = |other: &Replica| {
        if other.dc == replica.dc { 1 + u8::from(other.rack == replica.rack) } else { 0 }
    };
    overdue.iter().map(nearness).max().unwrap_or(0)
}

impl GetMachine {
    /// Tells the get, before it starts, that reads are queued at all replicas. It then waits longer before it falls back to
    /// reading all of them, which would make the queues longer.
    pub fn expect_queues(&mut self) {
        self.is_congested = true;
    }

    pub(super) fn begin_hedging(&mut self, now: MonoTime, out: &mut Vec<GetEffect>) {
        let left: Duration = self.plan.deadline.since(now);
        self.read_all_at = now.after(if self.is_congested { left / 4 * 3 } else { left / 3 });
        self.hedge_in(self.plan.hedge_after, self.plan.hedge_after / 2, now, out);
    }

    /// Sets the next timer, which is never later than `read_all_at`.
    fn hedge_in(
        &mut self,
        wait: Duration,
        retry: Duration,
        now: MonoTime,
        out: &mut Vec<GetEffect>,
    ) {
        debug_assert!(
            self.read_all_at <= self.plan.deadline.max(now),
            "no timer is later than the deadline"
        );
        let at = now.after(wait).min(self.read_all_at);
        self.hedge.next = (now < at).then_some((at, retry));
        out.extend(self.hedge.next.map(|_| GetEffect::WakeAt(at)));
    }

    pub(super) fn hedge_if_due(&mut self, now: MonoTime, out: &mut Vec<GetEffect>) {
        let Some((_, retry)) = self.hedge.next.take_if(|(at, _)| now >= *at) else { return };
        if now >= self.read_all_at {
            self.hedge.has_fired = true;
            return;
        }
        let reads = u16::try_from(self.backups().len()).unwrap_or(u16::MAX);
        if reads == 0 {
            self.hedge.has_fired = true;
            return self.hedge_in(self.plan.patience, retry, now, out);
        }
        let overdue = self.overdue().iter().map(|replica| replica.node).collect();
        out.push(GetEffect::Speculate { overdue, reads });
        self.hedge_in(retry, retry * 2, now, out);
    }

    pub(super) fn speculate(&mut self, now: MonoTime, out: &mut Vec<GetEffect>) {
        self.hedge.has_fired = true;
        for index in self.backups() {
            self.read(index, ReadReason::Speculative, out);
        }
        if seeded_bug(Mutant::GetSpeculatesOnce) {
            self.hedge.next = None
        } else {
            self.hedge_in(self.plan.patience, self.plan.patience / 2, now, out)
        }
    }

    /// From `read_all_at` on, reads every idle replica that would bring `counted` closer to the level.
    pub(super) fn read_all_if_late(
        &mut self,
        now: MonoTime,
        counted: &Tally,
        out: &mut Vec<GetEffect>,
    ) {
        if now < self.read_all_at || seeded_bug(Mutant::GetSpeculatesOnce) {
            return;
        }
        let slots = self.plan.replicas.iter().zip(&self.states).enumerate();
        let helpful = slots.filter(|(_, (replica, state))| {
            **state == ReplicaState::Idle && self.plan.spec.wants(counted, *replica)
        });
        for index in helpful.map(|(index, _)| index).collect::<Vec<_>>() {
            self.read(index, ReadReason::Late, out);
        }
    }

    fn overdue(&self) -> Vec<Replica> {
        let slots = self.plan.replicas.iter().zip(&self.states);
        slots.filter(|(_, state)| state.is_in_flight()).map(|(replica, _)| *replica).collect()
    }

    /// The indices of idle replicas that would satisfy the level if no overdue one ever answered. The old and the new owner in a
    /// partition move come last, because they count as one replica but may need two reads.
    fn backups(&self) -> Vec<usize> {
        let mut without_overdue = self.tally(|s| matches!(s, ReplicaState::Holds { .. }));
        let overdue = self.overdue();
        let replicas = self.plan.replicas.iter().enumerate();
        let mut candidates: Vec<(usize, &Replica)> = replicas
            .filter(|(_, replica)| replica.partner.is_none_or(|other| other < replica.node))
            .collect();
        // The coordinator's own datacenter has evidently not failed, so only the rack counts there.
        let own = self.position(self.plan.coordinator).and_then(|at| self.plan.replicas.get(at));
        let own_dc = own.map_or(self.plan.spec.local(), |own| own.dc);
        let avoided = if seeded_bug(Mutant::GetSpeculatesOnce) { &[][..] } else { &overdue };
        sort::by_key(&mut candidates, |(_, replica)| {
            let nearness = nearness_to_overdue(replica, avoided);
            (replica.partner.is_some(), if replica.dc == own_dc { nearness / 2 } else { nearness })
        });
        let mut backups = Vec::new();
        for (index, replica) in candidates {
            if self.plan.spec.shortfall(&without_overdue).is_none() {
                break;
            }
            let unread = self.unread(index, replica);
            if !unread.is_empty() && self.plan.spec.wants(&without_overdue, replica) {
                without_overdue.ack(replica);
                backups.extend(unread);
            }
        }
        debug_assert!(
            backups.iter().all(|at| self.states.get(*at) == Some(&ReplicaState::Idle)),
            "no replica is read twice"
        );
        backups
    }

    /// The indices to read so that `replica`, which is at `index`, counts. In a partition move, that takes both the old and the
    /// new owner. Empty if a required replica is overdue or has failed.
    fn unread(&self, index: usize, replica: &Replica) -> Vec<usize> {
        let partner = replica.partner.map(|node| self.position(node));
        let mut unread = Vec::new();
        for place in [Some(index)].into_iter().chain(partner) {
            match place.and_then(|place| self.states.get(place)) {
                Some(ReplicaState::Idle) => unread.extend(place),
                Some(ReplicaState::Holds { .. }) => {}
                _ => return Vec::new(),
            }
        }
        unread
    }

    /// The number of speculative reads that completed while a read they backed up was still pending.
    pub(super) fn won(&self) -> u16 {
        let slots = || self.plan.replicas.iter().zip(&self.states);
        let is_speculative = |replica: &Replica| self.speculative.contains(&replica.node);
        let is_overdue = slots().any(|(r, state)| !is_speculative(r) && state.is_in_flight());
        let won = slots().filter(|(r, state)| is_speculative(r) && state.has_answered()).count();
        if is_overdue { u16::try_from(won).unwrap_or(u16::MAX) } else { 0 }
    }
}
