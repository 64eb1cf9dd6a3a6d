//! Handles replicas that were skipped because their send queue is full.
//!
//! A get that needs them fails with `Full`, so the client receives an overload error with a retry delay. A full queue is never
//! reported as a dead replica.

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
        // A reply that was already received still counts.
        if let Some(state) = state.filter(|state| state.is_in_flight()) {
            *state = ReplicaState::Full;
        }
    }

    /// Chooses the error for the shortfall `short` when no replica is left to query.
    pub(super) fn exhausted_error(&self, short: Shortfall) -> GetError {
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

    /// Chooses the error when the session's version was not found. A skipped replica may have it, so overload takes precedence.
    pub(super) fn session_error(&self, answered: u16) -> GetError {
        if self.states.contains(&ReplicaState::Full) {
            GetError::Full
        } else {
            GetError::Behind { answered }
        }
    }
}
