//! Limits the fallbacks of each partition in a large datacenter, so that its purges do not depend on every node (decision 0080).
//!
//! Invariant: coordinators, fallbacks and purge leaders compute the same limit. Changing it needs a new cluster version.

#[cfg(test)]
mod tests;

use super::{ClusterVersion, Topology};
use crate::ids::{DcIndex, NodeIndex};
use crate::token::Partition;

/// The number of fallback nodes per partition in a large datacenter: one for each of three replicas, and a spare. A partition
/// with more replicas than this gets one fallback per replica.
const FALLBACKS: usize = 4;

/// Datacenters up to this size do not restrict which nodes can be fallbacks. With three replicas, each of their nodes is an owner
/// or a fallback anyway.
const UNLIMITED_NODES_MAX: usize = 3 + FALLBACKS;

impl Topology {
    /// The maximum number of fallbacks for `replicas` replicas in a datacenter where `holders` nodes have data; `None` if any of
    /// them can be one.
    #[doc(hidden)]
    pub fn fallbacks_max(&self, holders: usize, replicas: usize) -> Option<usize> {
        let is_limited =
            self.cluster_version() >= ClusterVersion::V4 && holders > UNLIMITED_NODES_MAX;
        is_limited.then_some(if replicas == 0 { 0 } else { replicas.max(FALLBACKS) })
    }

    /// Whether the nodes with data in `dc` accept hints only for the partitions of which they are owners or fallbacks.
    #[doc(hidden)]
    pub fn limits_fallbacks(&self, dc: DcIndex) -> bool {
        self.fallbacks_max(self.holders_in(dc).count(), 0).is_some()
    }

    /// The [`fallbacks`](Self::fallbacks) within the limit. `owners` may include those of other datacenters.
    #[doc(hidden)]
    pub fn eligible_fallbacks(
        &self,
        dc: DcIndex,
        partition: Partition,
        owners: &[NodeIndex],
    ) -> Vec<NodeIndex> {
        let is_local = |owner: &&NodeIndex| self.node(**owner).is_some_and(|node| node.dc == dc);
        let replicas = owners.iter().filter(is_local).count();
        let limit = self.fallbacks_max(self.holders_in(dc).count(), replicas);
        let mut fallbacks = self.fallbacks(dc, partition, owners);
        fallbacks.truncate(limit.unwrap_or(usize::MAX));
        fallbacks
    }
}
