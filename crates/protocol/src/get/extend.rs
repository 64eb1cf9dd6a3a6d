//! A touch: a get that gives the values it finds a later expiry.
//!
//! 1. Once the replicas of the level have answered, the joined record gets the later expiry. That makes all of them stale.
//! 2. The get replies once enough replicas for its level have stored that record, even at ONE.
//! 3. Then all other replicas are sent it, in every datacenter. Those that miss it get a hint.

use super::{Extension, GetEffect, GetMachine, ReplicaState, Stage};
use crate::ids::NodeIndex;
use crate::put::Liveness;
use crate::record::Record;
use crate::time::WallTime;

impl GetMachine {
    /// The earliest original expiry among the values whose TTL this get has extended, if any. A replica whose clock is past it
    /// must reject [`joined`](Self::joined), because it may already have agreed to purge the value.
    pub fn extended_before(&self) -> Option<WallTime> {
        self.extended_before
    }

    /// The record before its TTLs were extended, which most replicas still have.
    pub fn unextended(&self) -> Option<&Record> {
        debug_assert_eq!(self.unextended.is_some(), self.extended_before.is_some());
        self.unextended.as_deref()
    }

    /// The time at which a touch (a get that extends TTLs) evaluates expiry; `None` for a plain get.
    pub fn touched_at(&self) -> Option<WallTime> {
        self.plan.extension.map(|extension| extension.now)
    }

    /// The replicas that have not stored the longer TTL that this get sets. Empty unless at least one replica has stored it.
    pub fn missed_extension(&self) -> Vec<NodeIndex> {
        let holds = ReplicaState::Holds { digest: self.digest };
        if self.extended_before.is_none() || !self.states.contains(&holds) {
            return Vec::new();
        }
        let all = self.plan.replicas.iter().zip(&self.states);
        all.filter(|(_, state)| **state != holds).map(|(replica, _)| replica.node).collect()
    }

    /// Extends the TTLs of the values read so far. Runs repeatedly, because a later reply may add a value.
    pub(super) fn extend(&mut self) {
        let Some(Extension { now, until }) = self.plan.extension else { return };
        let before = self.joined.clone();
        let Some(first) = self.joined.extend(now, until) else { return };
        assert!(now < first && first <= until, "only what is alive lives longer");
        self.extended_before = Some(self.extended_before.map_or(first, |known| known.min(first)));
        self.unextended.get_or_insert_with(|| Box::new(before));
        self.digest = self.joined.digest();
    }

    /// Sends the later expiry to the replicas that the level did not need.
    pub(super) fn spread_extension(&mut self, out: &mut Vec<GetEffect>) {
        if self.extended_before.is_none() || self.stage != Stage::Answered {
            return;
        }
        let target = self.digest;
        debug_assert_eq!(target, self.joined.digest(), "replicas are sent what the level holds");
        for (replica, state) in self.plan.replicas.iter().zip(&mut self.states) {
            let lacks = !state.is_in_flight() && *state != ReplicaState::Holds { digest: target };
            if lacks && replica.liveness == Liveness::Alive {
                *state = ReplicaState::Repairing { target };
                out.push(GetEffect::Repair { to: replica.node });
            }
        }
    }
}
