//! Catches up with one peer, for a refill (`healing/data_dir/fill.rs`), a move or a change of factors.
//!
//! 1. A step compares the roots of some trees, and copies in bulk what this node mostly lacks.
//! 2. The trees that still differ are repaired concurrently. Under steady writes that is all of them, with little to transfer.
//! 3. If the peer cannot store what it lacks, this node only fetches (`pull.rs`).
//!
//! Invariant: a tree counts only if this node has every write that the peer had at the start, whatever its own disk accepted.

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::token::Partition;
use futures_util::{StreamExt, stream};

use super::bulk::Transfer;
use super::copy_progress::CopyProgress;
use super::error::RepairError;
use super::exchange::Compared;
use super::owned::MerkleTreeId;
use super::pace::{Purpose, Urgency};
use super::purged::Repaired;
use super::reconcile::describe;
use super::rounds::STEP_PARTITIONS;
use super::space::{Accepts, Intake};
use super::state::Initiator;
use crate::mutants::{Mutant, seeded_bug};
use crate::telemetry::counters::Counter;

/// The partitions that are repaired at once with one peer, and by all paced catch-ups of a node. A repair mostly waits for three
/// round trips and for threads of low priority.
pub(super) const CATCH_UPS_MAX: usize = 16;

/// A catch-up with one peer.
#[derive(Clone, Copy)]
pub(crate) struct CatchUp<'a> {
    pub(crate) peer: NodeIndex,
    /// How ranges are copied. The peer must support it.
    pub(crate) transfer: Transfer,
    pub(crate) urgency: Urgency,
    pub(crate) progress: &'a CopyProgress,
}

/// Which side has received what it lacked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Both,
    /// Only this node.
    Pull,
}

/// A tree that this node owns, with its other owners.
#[derive(Clone, Debug)]
pub struct OwnedTree {
    /// The tree.
    pub tree: MerkleTreeId,
    /// The other owners, with their datacenters.
    pub others: Vec<(NodeIndex, DcIndex)>,
}

impl Initiator {
    /// The trees that this node keeps.
    pub(super) fn owned_trees(&self) -> Vec<OwnedTree> {
        let (own, owned) = (self.cluster.own(), self.owned.get_now());
        let trees = owned.all.iter().map(|(tree, owners)| OwnedTree {
            tree: *tree,
            others: owners.iter().copied().filter(|(node, _)| *node != own).collect(),
        });
        trees.collect()
    }

    /// Repairs `trees` with the peer, and adopts its purge frontiers. Returns the trees that succeeded: for those, this node has
    /// every write that the peer had at the start.
    pub(super) async fn catch_up(
        &self,
        job: CatchUp<'_>,
        trees: &[MerkleTreeId],
    ) -> Vec<MerkleTreeId> {
        let mut done = Vec::new();
        for same_group in trees.chunk_by(|left, right| left.sets == right.sets) {
            for step in same_group.chunks(STEP_PARTITIONS) {
                match self.catch_up_step(job, step).await {
                    Ok(repaired) => {
                        job.progress.note_compared(job.peer, &repaired);
                        done.extend(repaired);
                    }
                    Err(error) => {
                        let is_gone = matches!(error, RepairError::Gone);
                        job.note_failure(error);
                        if is_gone {
                            return done;
                        }
                    }
                }
            }
        }
        done
    }

    async fn catch_up_step(
        &self,
        job: CatchUp<'_>,
        step: &[MerkleTreeId],
    ) -> Result<Vec<MerkleTreeId>, RepairError> {
        let Some(group) = step.first().map(|tree| tree.sets) else { return Ok(Vec::new()) };
        let tree_of = |partition| MerkleTreeId { sets: group, partition };
        let partitions: Vec<_> = step.iter().map(|tree| tree.partition).collect();
        let mut scope = self.open_scope(job.peer, group, partitions.clone()).await?;
        let Compared { differing, mut equal, intake, .. } =
            self.compare_after_bulk(job, group, partitions).await?;
        let mut repairs = stream::iter(differing)
            .map(|partition| async move {
                (partition, self.catch_up_tree(job, tree_of(partition), intake).await)
            })
            .buffer_unordered(CATCH_UPS_MAX);
        let mut is_one_way = intake.theirs != Accepts::Everything;
        // Let every repair end, even after a failure, so that it releases its claim.
        while let Some((partition, result)) = repairs.next().await {
            match result {
                Ok(direction) => {
                    is_one_way |= direction == Direction::Pull;
                    equal.push(partition);
                }
                Err(error) => job.note_failure(error),
            }
        }
        if is_one_way && !seeded_bug(Mutant::FullPeerGetsFrontier) {
            scope.withhold_frontiers();
        }
        Ok(self.close_scope(scope, equal).await?.into_iter().map(tree_of).collect())
    }

    /// Compares the roots of `partitions`, after copying in bulk the ranges that this node mostly lacks.
    async fn compare_after_bulk(
        &self,
        job: CatchUp<'_>,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> Result<Compared, RepairError> {
        let compared = self.differing(job.peer, group, partitions.clone()).await?;
        if job.transfer == Transfer::Records || job.urgency == Urgency::Urgent {
            return Ok(compared);
        }
        match self.copy_in_bulk(job, group, compared.differing.clone()).await {
            Ok(false) => return Ok(compared),
            Ok(true) => {}
            Err(error) => {
                let peer = job.peer;
                tracing::debug!(%peer, %error, "bulk transfer failed; the comparison fetches the rest");
            }
        }
        self.differing(job.peer, group, partitions).await
    }

    /// Repairs one tree whose roots differ. `intake` is what both sides accepted when the roots were compared.
    async fn catch_up_tree(
        &self,
        job: CatchUp<'_>,
        tree: MerkleTreeId,
        intake: Intake,
    ) -> Result<Direction, RepairError> {
        let CatchUp { peer, urgency, progress, .. } = job;
        if intake.ours != Accepts::Everything && seeded_bug(Mutant::FullNodeCatchesUp) {
            let repaired =
                self.repair_difference(peer, tree, intake, &mut Repaired::default()).await;
            return repaired.map(|()| Direction::Both);
        }
        if self.local.replica.is_refusing() {
            // The caller retries later. Until then, anti-entropy still delivers deletions.
            return Err(RepairError::Failed("the disk of this node is full".to_owned()));
        }
        self.counters.increment(Counter::PartitionsDiffered);
        let mut repaired = self.begin_repair(Purpose::CatchUp(urgency));
        repaired.progress = progress.clone();
        let mut attempt = 0;
        let result = loop {
            let permit = match urgency {
                Urgency::Paced => self.catch_ups.acquire().await.ok(),
                Urgency::Urgent => None,
            };
            let result = self.repair_or_pull(peer, tree, intake.theirs, &mut repaired).await;
            drop(permit);
            if !self.should_retry(&result, &mut attempt).await {
                break result;
            }
        };
        self.rest(peer, &mut repaired.step).await;
        result
    }

    /// Repairs `tree` in both directions if the peer can store records. A failing disk is not full, so a failed attempt is
    /// followed by one that only fetches.
    async fn repair_or_pull(
        &self,
        peer: NodeIndex,
        tree: MerkleTreeId,
        peer_accepts: Accepts,
        repaired: &mut Repaired,
    ) -> Result<Direction, RepairError> {
        if peer_accepts == Accepts::Everything {
            match self.repair_tree(peer, tree, repaired).await {
                Err(RepairError::Failed(_)) if !self.local.replica.is_refusing() => {}
                result => return result.map(|()| Direction::Both),
            }
        }
        self.claimed(peer, tree.partition, self.pull(peer, tree, repaired)).await?;
        Ok(Direction::Pull)
    }
}

impl CatchUp<'_> {
    fn note_failure(self, error: RepairError) {
        tracing::debug!(peer = %self.peer, %error, "not caught up yet");
        self.progress.note_failure(self.peer, describe(error));
    }
}
