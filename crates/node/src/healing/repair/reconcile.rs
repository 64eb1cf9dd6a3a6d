//! Repairs given partitions with one peer on demand, and reports those that failed.
//!
//! Used by `healing/purge`. On success, both sides have every write that either had at the start.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::collections::tree_of;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::token::Partition;

use super::error::RepairError;
use super::owned::MerkleTreeId;
use super::pace::Purpose;
use super::purged::Repaired;
use super::state::Initiator;
use crate::telemetry::counters::Counter;

/// Attempts to repair a partition that is being repaired with another node, and the pause between them.
const ATTEMPTS: u32 = 5;
const PAUSE: Duration = Duration::from_millis(300);

impl Initiator {
    /// Repairs `partitions` with `peer`. Returns the reason for each partition that failed.
    pub(super) async fn reconcile(
        &self,
        peer: NodeIndex,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> BTreeMap<Partition, String> {
        let differing = match self.differing(peer, group, partitions.clone()).await {
            Ok(compared) => compared.differing,
            Err(trouble) => {
                let reason = describe(trouble);
                return tree_of(
                    partitions.into_iter().map(|partition| (partition, reason.clone())),
                );
            }
        };
        let mut failed = BTreeMap::new();
        for partition in differing {
            self.counters.increment(Counter::PartitionsDiffered);
            let mut repaired = self.begin_repair(Purpose::Routine);
            let tree = MerkleTreeId { sets: group, partition };
            if let Err(trouble) = self.repair_soon(peer, tree, &mut repaired).await {
                failed.insert(partition, describe(trouble));
            }
            self.rest(peer, &mut repaired.step).await;
        }
        failed
    }

    /// Repairs a partition on both sides, with a few retries if it is busy.
    pub(super) async fn repair_soon(
        &self,
        peer: NodeIndex,
        tree: MerkleTreeId,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        let mut attempt = 0;
        loop {
            let permit = self.exchanges.acquire().await.map_err(|_| RepairError::Gone)?;
            let result = self.repair_tree(peer, tree, repaired).await;
            drop(permit);
            if !self.should_retry(&result, &mut attempt).await {
                return result;
            }
        }
    }

    /// Whether to repeat an `attempt` because its partition was busy. If so, waits first.
    pub(super) async fn should_retry<T>(
        &self,
        result: &Result<T, RepairError>,
        attempt: &mut u32,
    ) -> bool {
        *attempt += 1;
        let is_retried = matches!(result, Err(RepairError::Busy)) && *attempt < ATTEMPTS;
        if is_retried {
            self.env.sleep(self.env.jitter(PAUSE)).await;
        }
        is_retried
    }
}

pub(super) fn describe(trouble: RepairError) -> String {
    match trouble {
        RepairError::Busy => {
            "it waits for hints, or is being repaired with another node".to_owned()
        }
        RepairError::Gone => "the connection to it was lost".to_owned(),
        RepairError::Failed(detail) | RepairError::Refused(detail) => detail,
    }
}
