//! Session guarantees for gets: finds a version at least as new as the session's, on any replica.
//!
//! 1. The replicas that the level needs are read as usual.
//! 2. If their joined result is behind the session, the other live local replicas are read. Once those have answered or are
//!    overdue, all remaining live replicas are read.
//! 3. The get fails with `Behind` when no replica is left, or after three quarters of its time budget. That error is more
//!    informative than a timeout, and leaves the client time to try elsewhere.

use super::{GetEffect, GetMachine, ReadReason, ReplicaState};
use crate::ids::DcIndex;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;

impl GetMachine {
    /// Whether the session has seen versions that the replies so far lack.
    pub(super) fn is_behind(&self) -> bool {
        let session = self.plan.at_least.as_ref();
        let is_behind = session.is_some_and(|session| !self.joined.has_seen(session));
        is_behind && !seeded_bug(Mutant::SessionGetForgotten)
    }

    /// Reads more replicas until the result covers the session's context, or fails the get.
    pub(super) fn seek(&mut self, now: MonoTime, answered: u16, out: &mut Vec<GetEffect>) {
        debug_assert!(self.is_behind());
        if now >= self.seek_until {
            return self.finish(Err(self.session_error(answered)), out);
        }
        let own = self.plan.spec.local();
        let near = self.idle(|dc| dc == own);
        if !near.is_empty() {
            return self.read_all(near, out);
        }
        let is_waiting = |dc: &DcIndex, state: &ReplicaState| {
            *dc == own && matches!(state, ReplicaState::Reading { .. })
        };
        let slots = || self.plan.replicas.iter().map(|replica| replica.dc).zip(&self.states);
        let is_patient = self.hedge.is_patient();
        if is_patient && slots().any(|(dc, state)| is_waiting(&dc, state)) {
            return;
        }
        let far = self.idle(|_| true);
        if !far.is_empty() {
            return self.read_all(far, out);
        }
        if !slots().any(|(_, state)| matches!(state, ReplicaState::Reading { .. })) {
            self.finish(Err(self.session_error(answered)), out);
        }
    }

    fn idle(&self, is_meant: impl Fn(DcIndex) -> bool) -> Vec<usize> {
        let slots = self.plan.replicas.iter().zip(&self.states).enumerate();
        let idle = slots
            .filter(|(_, (replica, state))| is_meant(replica.dc) && **state == ReplicaState::Idle);
        idle.map(|(index, _)| index).collect()
    }

    fn read_all(&mut self, indices: Vec<usize>, out: &mut Vec<GetEffect>) {
        for index in indices {
            self.read(index, ReadReason::Session, out);
        }
    }
}
