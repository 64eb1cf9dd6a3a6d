//! Reconciles cells that one side of a comparison has purged and the other still holds.
//!
//! 1. Roots are sent with a digest of the partitions' purge frontiers. If the digests differ, the partitions are compared again,
//!    and each side adopts the other's frontiers (`scope.rs`).
//! 2. Cells that this replica has purged are stripped from incoming records ([`Applied::Stripped`]) and reported to the sender.
//!    The sender may have missed the sweep, or have been refilled from a node that missed it.
//! 3. After the repair and the exchange of frontiers, each side removes the cells that the other has purged, if they are dead and
//!    its own frontier covers them.
//!
//! Invariant: a complete replica never removes a live value because of a peer's report.
//!
//! [`Applied::Stripped`]: crate::store::replica::Applied::Stripped

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{Purged, RECORDS_MAX, RepairRequest};
use bytes::Bytes;

use super::copy_progress::CopyProgress;
use super::error::RepairError;
use super::pace::{Purpose, Step};
use super::refetch::Received;
use super::scope::Scope;
use super::state::{Initiator, LocalReplica};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;
use crate::store::replica::{ReplicaError, StoredKey};

/// What the repair of a partition has done.
#[derive(Debug, Default)]
pub(super) struct Repaired {
    /// Records fetched.
    pub(super) fetched: usize,
    /// Fetched cells that this node had already purged.
    pub(super) ours: Vec<Purged>,
    /// Sent cells that the peer had already purged.
    pub(super) theirs: Vec<Purged>,
    pub(super) received: Received,
    /// The work since the last pause.
    pub(super) step: Step,
    /// The job that the fetched records count towards.
    pub(super) progress: CopyProgress,
}

impl Repaired {
    /// Whether one side has purged what the other still holds.
    pub(super) fn has_purged(&self) -> bool {
        !self.ours.is_empty() || !self.theirs.is_empty()
    }

    /// Forgets the refusals of an earlier attempt.
    pub(super) fn clear_purged(&mut self) {
        self.ours.clear();
        self.theirs.clear();
    }
}

impl Initiator {
    /// Starts the account of a repair.
    pub(super) fn begin_repair(&self, purpose: Purpose) -> Repaired {
        Repaired { step: self.step(purpose), ..Repaired::default() }
    }

    /// Applies each side's purges to the other. The two have just repaired `partition` within `scope`.
    pub(super) async fn settle_purged(
        &self,
        peer: NodeIndex,
        scope: Scope,
        partition: Partition,
        repaired: &Repaired,
    ) -> Result<(), RepairError> {
        if self.close_scope(scope, vec![partition]).await?.is_empty() {
            return Err(RepairError::Busy);
        }
        for purged in repaired.ours.chunks(RECORDS_MAX) {
            let request = RepairRequest::Forget { purged: purged.to_vec() };
            self.ask(peer, request, Bytes::new()).await?;
        }
        for purged in repaired.theirs.chunks(RECORDS_MAX) {
            self.local.forget_purged(purged.to_vec()).await?;
        }
        Ok(())
    }
}

impl LocalReplica {
    /// Removes the dead cells that a peer has rejected as purged. A refilling or incomplete replica removes live ones too,
    /// because its copy may predate a deletion that has since been purged.
    ///
    /// # Errors
    /// Such a replica could not remove a cell, and must not count as caught up.
    pub(super) async fn forget_purged(&self, purged: Vec<Purged>) -> Result<(), ReplicaError> {
        let (replica, cluster) = (&self.replica, &self.cluster);
        let view = cluster.view();
        let forgettings = purged.into_iter().filter_map(|Purged { key, dots }| {
            let key = StoredKey::parse(key)?;
            let frontier = replica.frontiers().covering(&key, replica.partitions())?;
            let keyspace = view.keyspaces.by_id(StoredKey::keyspace_in(key.as_bytes())?)?;
            let replicas = view.replicas(keyspace, key.partition(replica.partitions()));
            let is_complete = replicas.is_complete(cluster.own());
            Some(async move {
                let is_copy = !is_complete || replica.standing() == ServingState::Filling;
                if is_copy && !seeded_bug(Mutant::PurgedCopyKept) {
                    return replica.discard(key, &frontier, dots).await.map(drop);
                }
                if let Err(error) = replica.purge(key, &frontier, Some(dots)).await {
                    tracing::debug!(%error, "a deletion is not purged yet");
                }
                Ok(())
            })
        });
        join_all(forgettings).await.into_iter().collect()
    }
}
