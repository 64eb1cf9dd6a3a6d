//! Replicas that were not asked because the queue to them is full: asked too much is not dead.
//!
//! A get that cannot do without them fails as `Full`: the client hears that there is too much to do, and when to come back.
//! It never hears that a replica is not alive because of it.

use super::{GetError, GetMachine, ReplicaState};
use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};
use crate::quorum::Shortfall;

impl GetMachine {
    pub(super) fn on_full(&mut self, from: NodeIndex) {
        if seeded_bug(Mutant::FullCountsAsDead) {
            return self.on_failed(from);
        }
        let state = self.position(from).and_then(|index| self.states.get_mut(index));
        // Who has answered has answered.
        if let Some(state) = state.filter(|state| state.is_under_way()) {
            *state = ReplicaState::Full;
        }
    }

    /// Why the level cannot be met, when no replica is left to ask and `short` is missing.
    pub(super) fn why_none_is_left(&self, short: Shortfall) -> GetError {
        let reachable =
            self.tally(|state| !matches!(state, ReplicaState::Idle | ReplicaState::Failed));
        match self.plan.spec.shortfall(&reachable) {
            None => GetError::Full,
            Some(with_full) => {
                let any_full = self.states.contains(&ReplicaState::Full);
                debug_assert!(any_full || with_full == short, "only full queues make a difference");
                GetError::Unavailable(with_full)
            }
        }
    }

    /// Why what the session saw was not found: those who have it may be those who could not be asked.
    pub(super) fn why_behind(&self, answered: u16) -> GetError {
        match self.states.contains(&ReplicaState::Full) {
            true => GetError::Full,
            false => GetError::Behind { answered },
        }
    }
}
