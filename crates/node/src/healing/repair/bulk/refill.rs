//! The first phase of a refill: each partition is copied in bulk from one owner.
//!
//! Anti-entropy waits until then, or it would bring much of the data record by record, through the log.
//!
//! Invariant: the phase waits for no other node's refill, so nodes that refill at the same time do not block each other.

use std::time::Duration;

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::token::Partition;

use crate::healing::repair::rounds::STEP_PARTITIONS;
use crate::healing::repair::state::{Initiator, LocalReplica, RefillPhase};
use crate::healing::repair::{CatchUp, CopyProgress, OwnedTree, Transfer, Urgency};
use crate::runtime::join::join_all;

/// The number of bulk copy attempts, each from the next owner. The comparison fetches what is still missing afterwards.
const ATTEMPTS: usize = 3;

/// How long after its start a node without data holds off anti-entropy while it finds out whether it must refill.
const UNDECIDED_MAX: Duration = Duration::from_secs(10);

impl LocalReplica {
    /// Whether anti-entropy waits for the bulk phase.
    pub(in crate::healing::repair) fn awaits_refill(&self) -> bool {
        match self.replica.standing() {
            ServingState::Serving => false,
            ServingState::Undecided | ServingState::Unconfirmed => self
                .started_empty
                .get()
                .is_some_and(|at| self.env.mono().since(*at) < UNDECIDED_MAX),
            ServingState::Filling => *self.refill_phase.lock() == RefillPhase::Bulk,
        }
    }

    /// Whether a pass of a refill is running, which does the work of anti-entropy.
    pub(in crate::healing::repair) fn is_comparing_for_refill(&self) -> bool {
        *self.refill_phase.lock() == RefillPhase::Comparing
    }
}

impl Initiator {
    /// Copies the ranges in which this node lacks most keys, from the owners for which `is_source` holds.
    pub(in crate::healing::repair) async fn refill(
        &self,
        is_source: impl Fn(NodeIndex) -> bool,
        progress: &CopyProgress,
    ) {
        *self.local.refill_phase.lock() = RefillPhase::Bulk;
        // Copy one placement group at a time, because a transfer reserves its partitions for all groups (`claims.rs`).
        for trees in self.owned_trees().chunk_by(|left, right| left.tree.sets == right.tree.sets) {
            let Some(group) = trees.first().map(|owned| owned.tree.sets) else { continue };
            for attempt in 0..ATTEMPTS {
                let mut copies = Vec::new();
                for (peer, partitions) in self.assign(trees, attempt, &is_source) {
                    let job = CatchUp {
                        peer,
                        transfer: Transfer::Bulk,
                        urgency: Urgency::Paced,
                        progress,
                    };
                    for step in partitions.chunks(STEP_PARTITIONS) {
                        copies.push(self.copy_in_bulk(job, group, step.to_vec()));
                    }
                }
                if join_all(copies).await.iter().all(Result::is_ok) {
                    break;
                }
            }
            self.local.received.lock().extend(trees.iter().map(|owned| owned.tree.partition));
        }
        *self.local.refill_phase.lock() = RefillPhase::Waiting;
    }

    /// Spreads `trees` over their sources in runs of adjacent partitions, preferring this datacenter.
    fn assign(
        &self,
        trees: &[OwnedTree],
        attempt: usize,
        is_source: &impl Fn(NodeIndex) -> bool,
    ) -> VecMap<NodeIndex, Vec<Partition>> {
        let own_dc = self.cluster.own_dc();
        let mut assigned = VecMap::<NodeIndex, Vec<Partition>>::new();
        for (position, OwnedTree { tree, others }) in trees.iter().enumerate() {
            let mut sources: Vec<_> = others.iter().filter(|(node, _)| is_source(*node)).collect();
            if sources.iter().any(|(_, dc)| *dc == own_dc) {
                sources.retain(|(_, dc)| *dc == own_dc);
            }
            sort::ascending(&mut sources);
            let turn = position * sources.len() / trees.len() + attempt;
            if let Some((node, _)) = sources.get(turn % sources.len().max(1)) {
                assigned.entry(*node).or_default().push(tree.partition);
            }
        }
        assigned
    }
}
