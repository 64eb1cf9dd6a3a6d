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
use super::pace::Urgency;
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
            let step = self.step(peer);
            if let Err(trouble) = self
                .repair_soon(peer, MerkleTreeId { sets: group, partition }, Urgency::Paced)
                .await
            {
                failed.insert(partition, describe(trouble));
            }
            self.rest_after(step).await;
        }
        failed
    }

    /// Repairs a partition, with a few retries if it is busy.
    pub(super) async fn repair_soon(
        &self,
        peer: NodeIndex,
        tree: MerkleTreeId,
        urgency: Urgency,
    ) -> Result<Repaired, RepairError> {
        for _ in 1..ATTEMPTS {
            match self.repair_in_turn(peer, tree, urgency).await {
                Err(RepairError::Busy) => self.env.sleep(self.env.jitter(PAUSE)).await,
                done => return done,
            }
        }
        self.repair_in_turn(peer, tree, urgency).await
    }

    async fn repair_in_turn(
        &self,
        peer: NodeIndex,
        tree: MerkleTreeId,
        urgency: Urgency,
    ) -> Result<Repaired, RepairError> {
        let _turn = match urgency {
            Urgency::Paced => Some(self.exchanges.acquire().await.map_err(|_| RepairError::Gone)?),
            Urgency::Urgent => None,
        };
        self.repair_tree(peer, tree).await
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
