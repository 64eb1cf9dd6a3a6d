//! Which requests the replicas of a node serve, and how many partitions that leaves without a quorum.

use std::sync::Arc;

use super::ConditionKind;
use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};
use crate::placement::Table;
use crate::token::Partitions;
use crate::wire::Condition;

/// The requests that the replicas on a node serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    pub fn by_liveness(is_up: impl Fn(NodeIndex) -> bool) -> impl Fn(NodeIndex) -> Self {
        move |node| if is_up(node) { Self::ReadWrite } else { Self::None }
    }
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
