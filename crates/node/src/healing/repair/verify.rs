//! Periodically rebuilds each Merkle tree, and checks it against the incrementally maintained one.
//!
//! An incorrect tree over correct data hides real differences, or reports false ones forever (riak_kv PR#473).

use std::sync::Arc;

use atoll_protocol::token::Partition;
use atoll_storage::KeyRange;

use super::POLL_INTERVAL;
use super::owned::MerkleTreeId;
use super::ranges::partitions_of;
use super::state::LocalReplica;
use super::trees::TreeCheck;
use crate::store::replica::ReplicaError;
use crate::telemetry::counters::Counter;

/// Each tree is rebuilt once in this many rounds: daily with a one-hour cycle.
const REBUILD_ROUNDS: u32 = 24;

/// Consecutive mismatches before a tree is reported as wrong. A write may be readable before it has marked its leaf.
const MISMATCHES_MAX: u32 = 3;

impl LocalReplica {
    /// The partitions whose trees do not match the stored data. For tests without concurrent writes. Blocks on disk.
    pub(super) fn impure_partitions(&self) -> Vec<Partition> {
        let partitions = self.cluster.view().topology.partitions().iter();
        // Unreadable trees are not reported, because repair never compares them.
        partitions.filter(|p| matches!(self.check_tree(*p), Ok(TreeCheck::Mismatch))).collect()
    }

    /// Verifies the trees that are due in `round`. A mismatch raises an alarm: it means a bug, or corruption that no checksum
    /// detected.
    pub(super) async fn verify_trees(self: &Arc<Self>, trees: &[MerkleTreeId], round: u32) {
        let is_due =
            |tree: &&MerkleTreeId| (tree.partition.0 + round).is_multiple_of(REBUILD_ROUNDS);
        for partition in trees.iter().filter(is_due).map(|tree| tree.partition) {
            let mut mismatches = 0;
            // Read errors are left to the comparison that follows.
            while matches!(self.verify_tree(partition).await, Ok(TreeCheck::Mismatch)) {
                mismatches += 1;
                if mismatches == MISMATCHES_MAX {
                    self.counters.increment(Counter::WrongTrees);
                    tracing::error!(%partition, "ALARM: a Merkle tree was not that of what is stored");
                    self.replica.marks().mark_all(partition);
                    break;
                }
                self.env.sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Marks all partitions that overlap `ranges` for rehashing.
    pub(super) fn rehash(&self, ranges: &[KeyRange]) {
        let partitions = self.replica.partitions();
        for partition in ranges.iter().flat_map(|range| partitions_of(partitions, range)) {
            self.replica.marks().mark_all(partition);
        }
    }

    async fn verify_tree(
        self: &Arc<Self>,
        partition: Partition,
    ) -> Result<TreeCheck, ReplicaError> {
        let local = self.clone();
        let job = move || local.check_tree(partition);
        self.env.background(job).await
    }

    fn check_tree(&self, partition: Partition) -> Result<TreeCheck, ReplicaError> {
        self.trees.verify((&self.cluster.view(), &self.replica), partition)
    }
}
