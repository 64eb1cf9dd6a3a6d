//! Counts the partitions that lack a quorum or a replica.

use std::sync::Arc;

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::placement::Table;
use atoll_protocol::token::Partitions;

use super::View;

impl View {
    /// Returns how many partitions of `dc` lack a live majority in some keyspace, and how many have any replica down.
    pub fn lacking(&self, dc: DcIndex, is_up: impl Fn(NodeIndex) -> bool) -> (u32, u32) {
        let pairs = self.keyspaces.pairs(&self.topology).into_iter().filter(|(of, _)| *of == dc);
        let tables: Vec<_> =
            pairs.filter_map(|(of, factor)| self.placement.table(of, factor)).collect();
        count_lacking(tables.into_iter(), self.topology.partitions(), is_up)
    }
}

/// Returns how many partitions lack a live majority in one of `tables`, and how many have any replica down.
pub fn count_lacking<'a>(
    tables: impl Iterator<Item = &'a Arc<Table>> + Clone,
    partitions: Partitions,
    is_up: impl Fn(NodeIndex) -> bool,
) -> (u32, u32) {
    let (mut without_quorum, mut without_all) = (0, 0);
    for partition in partitions.iter() {
        let rows = tables.clone().map(|table| table.row(partition)).filter(|row| !row.is_empty());
        let counts = rows.map(|row| (row.iter().filter(|&&node| is_up(node)).count(), row.len()));
        let counts: Vec<(usize, usize)> = counts.collect();
        without_quorum += u32::from(counts.iter().any(|&(up, all)| up < all / 2 + 1));
        without_all += u32::from(counts.iter().any(|&(up, all)| up < all));
    }
    assert!(without_quorum <= without_all, "a majority is not more than all");
    (without_quorum, without_all)
}
