//! Counts the partitions that lack a quorum or a replica.

use std::sync::Arc;

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::placement::Table;
use atoll_protocol::token::Partitions;
use atoll_protocol::wire::Condition;

use super::View;
use crate::mutants::{Mutant, seeded_bug};
use crate::telemetry::conditions::ConditionKind;

/// The requests that the replicas on a node serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplicaAccess {
    /// Neither reads nor writes.
    None,
    /// Only reads, as with a full disk.
    Read,
    /// Only writes, as during a refill or with damaged files.
    Write,
    /// Reads and writes.
    ReadWrite,
}

impl ReplicaAccess {
    /// The access to a running node that reports `conditions`.
    pub fn of(conditions: &[Condition]) -> Self {
        let has = |kind: ConditionKind| {
            conditions.iter().any(|condition| condition.code == kind.code())
                && !seeded_bug(Mutant::RunningCountsAsWorking)
        };
        // The condition does not say which keys are damaged, so any read may fail.
        let fails_reads = has(ConditionKind::Filling)
            || has(ConditionKind::FilesDamaged)
            || has(ConditionKind::ReadsFail);
        match (fails_reads, has(ConditionKind::DiskFull) || has(ConditionKind::WritesFail)) {
            _ if has(ConditionKind::Removed) || has(ConditionKind::DiskStalled) => Self::None,
            (true, true) => Self::None,
            (true, false) => Self::Write,
            (false, true) => Self::Read,
            (false, false) => Self::ReadWrite,
        }
    }

    /// Whether the node serves reads.
    pub fn reads(self) -> bool {
        matches!(self, Self::Read | Self::ReadWrite)
    }

    /// Whether the node accepts writes.
    pub fn writes(self) -> bool {
        matches!(self, Self::Write | Self::ReadWrite)
    }

    /// Assumes that every node that `is_up` serves all requests.
    pub(crate) fn by_liveness(is_up: impl Fn(NodeIndex) -> bool) -> impl Fn(NodeIndex) -> Self {
        move |node| if is_up(node) { Self::ReadWrite } else { Self::None }
    }
}

impl View {
    /// Returns how many partitions of `dc` lack a live majority in some keyspace, and how many have any replica down.
    pub fn lacking(&self, dc: DcIndex, is_up: impl Fn(NodeIndex) -> bool) -> (u32, u32) {
        let pairs = self
            .keyspaces
            .pairs(&self.topology)
            .into_iter()
            .filter(|(table_dc, _)| *table_dc == dc);
        let tables: Vec<_> =
            pairs.filter_map(|(table_dc, factor)| self.placement.table(table_dc, factor)).collect();
        count_lacking(tables.into_iter(), self.topology.partitions(), is_up)
    }

    /// Evaluates `is_up` once per member, for a caller that asks once per partition.
    pub(crate) fn snapshot_liveness(
        &self,
        is_up: impl Fn(NodeIndex) -> bool,
    ) -> impl Fn(NodeIndex) -> bool {
        let mut up = vec![false; self.topology.nodes().len()];
        for node in self.topology.node_indices() {
            if let Some(up) = up.get_mut(usize::from(node.0)) {
                *up = is_up(node);
            }
        }
        move |node| up.get(usize::from(node.0)) == Some(&true)
    }

    /// The number of replicas that a partition has in `dc` at this factor, and how many of them are up in each partition.
    pub(crate) fn live_replicas(
        &self,
        dc: DcIndex,
        factor: u8,
        is_up: impl Fn(NodeIndex) -> bool,
    ) -> Option<(u8, Vec<u8>)> {
        let table = self.placement.table(dc, factor)?;
        let partitions = self.topology.partitions();
        let all = u8::try_from(table.row(partitions.iter().next()?).len()).ok()?;
        let up =
            |partition| table.row(partition).iter().map(|node| u8::from(is_up(*node))).sum::<u8>();
        (all > 0).then(|| (all, partitions.iter().map(up).collect()))
    }
}

/// Returns how many partitions lack a live majority in one of `tables`, and how many have any replica down.
pub fn count_lacking<'a>(
    tables: impl Iterator<Item = &'a Arc<Table>> + Clone,
    partitions: Partitions,
    is_up: impl Fn(NodeIndex) -> bool,
) -> (u32, u32) {
    count_unusable(tables, partitions, ReplicaAccess::by_liveness(is_up))
}

/// Returns how many partitions lack a majority that both reads and writes in one of `tables`, and how many lack any replica.
pub fn count_unusable<'a>(
    tables: impl Iterator<Item = &'a Arc<Table>> + Clone,
    partitions: Partitions,
    access: impl Fn(NodeIndex) -> ReplicaAccess,
) -> (u32, u32) {
    let usable = |row: &[NodeIndex]| {
        row.iter().filter(|node| access(**node) == ReplicaAccess::ReadWrite).count()
    };
    let (mut without_quorum, mut without_all) = (0, 0);
    for partition in partitions.iter() {
        let rows = tables.clone().map(|table| table.row(partition)).filter(|row| !row.is_empty());
        let counts = rows.map(|row| (usable(row), row.len()));
        let (lacks_quorum, lacks_one) = counts.fold((false, false), |(quorum, one), (up, all)| {
            (quorum || up <= all / 2, one || up < all)
        });
        without_quorum += u32::from(lacks_quorum);
        without_all += u32::from(lacks_one);
    }
    assert!(without_quorum <= without_all, "a majority is not more than all");
    (without_quorum, without_all)
}
