//! Catches up with one peer by comparing all shared trees, to refill an incomplete data directory (`healing/data_dir/fill.rs`).

use atoll_protocol::ids::{DcIndex, NodeIndex};

use super::bulk::Transfer;
use super::error::RepairError;
use super::owned::MerkleTreeId;
use super::pace::Urgency;
use super::rounds::STEP_PARTITIONS;
use super::state::Initiator;
use crate::runtime::pacer::WorkClass;
use crate::telemetry::counters::Counter;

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

    /// Repairs `trees` with `peer`, and adopts its purge frontiers. Returns the trees that succeeded: for those, this node has
    /// every write that the peer had at the start.
    pub(super) async fn catch_up(
        &self,
        transfer: Transfer,
        peer: NodeIndex,
        trees: Vec<MerkleTreeId>,
        urgency: Urgency,
    ) -> Vec<MerkleTreeId> {
        let mut done = Vec::new();
        for same_group in trees.chunk_by(|left, right| left.sets == right.sets) {
            for step in same_group.chunks(STEP_PARTITIONS) {
                match self.catch_up_step(transfer, peer, step, urgency).await {
                    Ok(repaired) => done.extend(repaired),
                    Err(RepairError::Gone) => return done,
                    Err(trouble) => tracing::debug!(%peer, %trouble, "not caught up yet"),
                }
            }
        }
        done
    }

    async fn catch_up_step(
        &self,
        transfer: Transfer,
        peer: NodeIndex,
        step: &[MerkleTreeId],
        urgency: Urgency,
    ) -> Result<Vec<MerkleTreeId>, RepairError> {
        let Some(group) = step.first().map(|tree| tree.sets) else { return Ok(Vec::new()) };
        let partitions: Vec<_> = step.iter().map(|tree| tree.partition).collect();
        let scope = self.open_scope(peer, group, partitions.clone()).await?;
        let mut compared = self.differing(peer, group, partitions.clone()).await?;
        if transfer != Transfer::Records && urgency == Urgency::Paced {
            let copied = self.copy_in_bulk(transfer, peer, group, compared.differing.clone()).await;
            if let Err(error) = &copied {
                tracing::debug!(
                    %peer,
                    %error,
                    "bulk transfer failed; the comparison fetches the rest"
                );
            }
            if !matches!(copied, Ok(false)) {
                compared = self.differing(peer, group, partitions).await?;
            }
        }
        let mut equal = compared.equal;
        for partition in compared.differing {
            if self.local.replica.is_refusing() {
                break; // The disk is full. The caller retries later; until then, anti-entropy still delivers deletions.
            }
            self.counters.increment(Counter::PartitionsDiffered);
            let pace = self.step(peer);
            match self.repair_soon(peer, MerkleTreeId { sets: group, partition }, urgency).await {
                Ok(_) => equal.push(partition),
                Err(RepairError::Gone) => return Err(RepairError::Gone),
                Err(trouble) => tracing::debug!(%peer, %trouble, "not repaired yet"),
            }
            if urgency == Urgency::Paced {
                self.pace(WorkClass::Transfer, pace).await;
            }
        }
        let valid = self.close_scope(scope, equal).await?;
        Ok(valid.into_iter().map(|partition| MerkleTreeId { sets: group, partition }).collect())
    }
}
