//! When a get reads more replicas than its level needs: because others are overdue, and the driver's budget allows it.
//!
//! 1. At `hedge_after`, count the replicas that would satisfy the level if no overdue one ever answered, and ask for them.
//! 2. Once granted they go out, once per get. Until then they are asked for again, each time after twice the time: others
//!    may have answered, failed, or fallen silent meanwhile.

use std::time::Duration;

use super::{GetEffect, GetMachine, ReadReason, ReplicaState};
use crate::put::Replica;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hedge {
    /// Not begun, or no time for one.
    Off,
    /// To be asked for at this instant, after waiting so long.
    At { at: MonoTime, waited: Duration },
    /// Sent, or no replica was left to ask.
    Spent,
}

impl GetMachine {
    pub(super) fn hedge_in(&mut self, wait: Duration, now: MonoTime, out: &mut Vec<GetEffect>) {
        let at = now.after(wait);
        self.hedge = Hedge::Off;
        if at < self.plan.deadline {
            self.hedge = Hedge::At { at, waited: wait };
            out.push(GetEffect::WakeAt(at));
        }
    }

    pub(super) fn hedge_if_due(&mut self, now: MonoTime, out: &mut Vec<GetEffect>) {
        if let Hedge::At { at, waited } = self.hedge
            && now >= at
            && now < self.plan.deadline
        {
            self.ask_to_speculate(waited, now, out);
        }
    }

    fn ask_to_speculate(&mut self, waited: Duration, now: MonoTime, out: &mut Vec<GetEffect>) {
        let reads = u16::try_from(self.backups().len()).unwrap_or(u16::MAX);
        if reads == 0 {
            self.hedge = Hedge::Spent;
            return;
        }
        let asked = self.plan.replicas.iter().zip(&self.states);
        let overdue = asked.filter(|(_, state)| state.is_under_way()).map(|(r, _)| r.node);
        out.push(GetEffect::Speculate { overdue: overdue.collect(), reads });
        self.hedge_in(waited * 2, now, out);
    }

    pub(super) fn speculate(&mut self, out: &mut Vec<GetEffect>) {
        if self.hedge == Hedge::Spent {
            return;
        }
        self.hedge = Hedge::Spent;
        for index in self.backups() {
            self.read(index, ReadReason::Speculative, out);
        }
    }

    /// Places of the idle replicas that would satisfy the level if no overdue one ever answered. Two partners count as one replica,
    /// and may take two reads: they come last.
    fn backups(&self) -> Vec<usize> {
        let mut without_overdue = self.tally(|s| matches!(s, ReplicaState::Holds { .. }));
        let mut backups = Vec::new();
        let replicas = || self.plan.replicas.iter().enumerate();
        let alone = replicas().filter(|(_, of)| of.partner.is_none());
        let pairs = replicas().filter(|(_, of)| of.partner.is_some_and(|other| other < of.node));
        for (index, replica) in alone.chain(pairs) {
            if self.plan.spec.shortfall(&without_overdue).is_none() {
                break;
            }
            let unread = self.unread(index, replica);
            if !unread.is_empty() && self.plan.spec.wants(&without_overdue, replica.dc) {
                without_overdue.ack(replica.dc);
                backups.extend(unread);
            }
        }
        backups
    }

    /// The places to read so that `replica`, which is at `index`, counts. None if it or its partner is overdue or has failed.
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

    /// Speculative reads that answered while one that they backed up has not.
    pub(super) fn won(&self) -> u16 {
        let slots = || self.plan.replicas.iter().zip(&self.states);
        let is_speculative = |replica: &Replica| self.speculative.contains(&replica.node);
        let is_overdue = slots().any(|(r, state)| !is_speculative(r) && state.is_under_way());
        let won = slots().filter(|(r, state)| is_speculative(r) && state.has_answered()).count();
        if is_overdue { u16::try_from(won).unwrap_or(u16::MAX) } else { 0 }
    }
}
