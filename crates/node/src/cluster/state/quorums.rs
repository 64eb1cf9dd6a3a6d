//! Counts the partitions that lack a quorum or a replica.

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::report::{ClusterAvailability, IsCut, ReplicaAccess, count_unusable};

use super::View;

impl View {
    /// The availability of each level from each datacenter.
    pub(crate) fn availability(
        &self,
        access: &dyn Fn(NodeIndex) -> ReplicaAccess,
        is_cut: IsCut<'_>,
    ) -> ClusterAvailability {
        ClusterAvailability::new(&self.topology, &self.placement, &self.in_use, access, is_cut)
    }

    /// Returns how many partitions of `dc` lack a live majority in some keyspace, and how many have any replica down.
    pub fn lacking(&self, dc: DcIndex, is_up: impl Fn(NodeIndex) -> bool) -> (u32, u32) {
        let pairs = self
            .keyspaces
            .pairs(&self.topology)
            .into_iter()
            .filter(|(table_dc, _)| *table_dc == dc);
        let tables: Vec<_> =
            pairs.filter_map(|(table_dc, factor)| self.placement.table(table_dc, factor)).collect();
        count_unusable(
            tables.into_iter(),
            self.topology.partitions(),
            ReplicaAccess::by_liveness(is_up),
        )
    }
}
