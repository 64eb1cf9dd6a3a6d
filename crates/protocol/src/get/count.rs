//! Which replicas count for the level of a get.

use super::{GetMachine, ReplicaState};
use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};
use crate::put::Replica;
use crate::quorum::Tally;

impl GetMachine {
    /// The replicas that hold exactly the [joined](Self::joined) record.
    pub fn agreeing(&self) -> impl Iterator<Item = NodeIndex> {
        let holds = ReplicaState::Holds { digest: self.digest };
        let all = self.plan.replicas.iter().zip(&self.states);
        all.filter(move |(_, state)| **state == holds).map(|(replica, _)| replica.node)
    }

    /// Counts the replicas that contribute to the consistency level for the current result.
    pub(super) fn counted_replicas(&self) -> Tally {
        let digest = self.digest;
        if self.plan.spec.demands_write_back() || self.extended_before.is_some() {
            let hedged = self.hedge.has_fired && seeded_bug(Mutant::OverdueReadCounts);
            let counts = |s: &ReplicaState| hedged && matches!(s, ReplicaState::Reading { .. });
            self.tally(|state| *state == ReplicaState::Holds { digest } || counts(state))
        } else {
            self.tally(ReplicaState::has_answered)
        }
    }

    pub(super) fn is_level_met(&self) -> bool {
        self.plan.spec.shortfall(&self.counted_replicas()).is_none()
    }

    pub(super) fn tally(&self, counts: impl Fn(&ReplicaState) -> bool) -> Tally {
        debug_assert_eq!(self.plan.replicas.len(), self.states.len(), "each replica has a state");
        let mut tally = Tally::new(&self.plan.spec);
        for (replica, state) in self.plan.replicas.iter().zip(&self.states) {
            if counts(state) && self.completes_pair(replica, &counts) {
                tally.ack(replica);
            }
        }
        tally
    }

    /// Whether `replica` adds to the quorum count. The old and the new owner in a partition move count once, under the higher
    /// node index, and only if both satisfy `counts`.
    pub(super) fn completes_pair(
        &self,
        replica: &Replica,
        counts: impl Fn(&ReplicaState) -> bool,
    ) -> bool {
        let Some(partner) = replica.partner else { return true };
        if seeded_bug(Mutant::JointGetCountsOne) {
            return replica.node < partner;
        }
        let state = self.position(partner).and_then(|index| self.states.get(index));
        partner < replica.node && state.is_some_and(counts)
    }
}
