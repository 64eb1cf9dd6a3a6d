//! Completes moves for a new owner that is down and has nothing to copy, because no keyspace uses those replication factors.
//!
//! Keyspaces are created without a vote, so the node that coordinates the moves may not know them all. It therefore acts for the
//! new owner: it asks each old owner to seal the partition, and to confirm that no keyspace uses that replication factor.

use std::collections::BTreeSet;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{DcPartition, TableId};
use atoll_protocol::wire::{MoveProgress, MoveReply, MoveRequest};

use super::Moves;
use super::take_over::SEAL_MAX;
use crate::cluster::net::variant;
use crate::runtime::join::join_all;

/// The part of a move that waits for a new owner that is down and has nothing to copy.
pub(super) struct EmptyMove {
    pub(super) newcomer: NodeIndex,
    pub(super) place: DcPartition,
    pub(super) joint: Option<Epoch>,
    /// The owners that the new owner replaces, with the replication factors.
    pub(super) sources: Vec<(NodeIndex, u8)>,
}

/// An old owner's confirmation: the partitions for which it now rejects outdated requests, and the placement tables (datacenter
/// and replication factor) that its keyspaces use.
pub(super) struct Confirmation {
    pub(super) sealed: BTreeSet<Partition>,
    pub(super) used: BTreeSet<TableId>,
}

impl Moves {
    /// The progress that the new owners of `moves` would report in `epoch`.
    pub(super) async fn stand_in(
        &self,
        moves: &[EmptyMove],
        epoch: Epoch,
    ) -> VecMap<NodeIndex, MoveProgress> {
        let mut seals = VecMap::<NodeIndex, Vec<_>>::new();
        for EmptyMove { place, joint, sources, .. } in moves {
            for (source, _) in sources {
                seals.entry(*source).or_default().extend(joint.map(|since| (place.1, since)));
            }
        }
        let asked = seals.into_iter().map(|(source, seals)| self.confirm(source, seals, epoch));
        progress(moves, &join_all(asked).await.into_iter().flatten().collect())
    }

    async fn confirm(
        &self,
        source: NodeIndex,
        seals: Vec<(Partition, Epoch)>,
        epoch: Epoch,
    ) -> Option<(NodeIndex, Confirmation)> {
        let read = variant!(MoveReply::Sealed(sealed) => BTreeSet::from_iter(sealed));
        let deadline = self.inner.deps.env.mono().after(SEAL_MAX);
        let sealed = self.ask(source, &MoveRequest::Seal(seals), deadline, read).await.ok()?;
        let used = self.inner.epochs.tables_in_use_at(source, epoch).await?;
        Some((source, Confirmation { sealed, used }))
    }
}

pub(super) fn progress(
    moves: &[EmptyMove],
    confirmed: &VecMap<NodeIndex, Confirmation>,
) -> VecMap<NodeIndex, MoveProgress> {
    let mut reports = VecMap::<_, MoveProgress>::new();
    for &EmptyMove { newcomer, place: (dc, partition), joint, ref sources } in moves {
        let is_confirmed = |&(source, factor): &(NodeIndex, u8)| {
            confirmed.get(&source).is_some_and(|Confirmation { sealed, used }| {
                !used.contains(&(dc, factor)) && (joint.is_none() || sealed.contains(&partition))
            })
        };
        if sources.iter().all(is_confirmed) {
            let report = reports.entry(newcomer).or_default();
            report.copied.push(partition);
            report.complete.extend(joint.map(|since| (partition, since)));
        }
    }
    reports
}
