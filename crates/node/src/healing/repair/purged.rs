//! What one side of a comparison has purged, and the other still holds.
//!
//! 1. With the roots of some partitions comes a digest of the purge frontiers there. Where it differs, the partitions are compared once
//!    more, and each side adopts the other's frontiers (`scope.rs`).
//! 2. A record that comes in is stripped of what this replica has purged ([`Applied::Stripped`]); its sender is told which cells.
//!    It may have missed the order to forget them, or have been emptied and got them back from a node that had missed it.
//! 3. Once the two are repaired and have each other's frontiers, each forgets what the other has purged: as far as it is dead, and
//!    covered by its own frontier.
//!
//! Invariant: a complete replica never forgets, on a peer's word, a value that can still be read.
//!
//! [`Applied::Stripped`]: crate::store::replica::Applied::Stripped

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{Purged, RECORDS_MAX, RepairRequest};
use bytes::Bytes;
use futures_util::future::join_all;

use super::error::RepairError;
use super::scope::Scope;
use super::state::{Initiator, LocalReplica};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::StoredKey;

/// What a comparison has come to.
#[derive(Debug, Default)]
pub(super) struct Repaired {
    /// Records fetched.
    pub(super) fetched: usize,
    /// What this node had purged of them.
    pub(super) ours: Vec<Purged>,
    /// What the peer had purged of what was sent.
    pub(super) theirs: Vec<Purged>,
}

impl Repaired {
    /// Whether one side has purged what the other still holds.
    pub(super) fn has_purged(&self) -> bool {
        !self.ours.is_empty() || !self.theirs.is_empty()
    }
}

impl Initiator {
    /// Makes each side forget what the other has purged. The two have just repaired `partition` within `scope`.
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
        self.local.forget_purged(repaired.theirs.clone()).await;
        Ok(())
    }
}

impl LocalReplica {
    /// Forgets what a peer has purged of what this node sent, as far as it is dead. A node that is being filled, or is no
    /// complete replica of the key, may have an older copy, which holds what was deleted and purged since: it forgets whatever was
    /// refused.
    pub(super) async fn forget_purged(&self, purged: Vec<Purged>) {
        let (replica, cluster) = (&self.replica, &self.cluster);
        let view = cluster.view();
        let forgettings = purged.into_iter().filter_map(|Purged { key, dots }| {
            let key = StoredKey::parse(key)?;
            let frontier = replica.frontiers().of(&key, replica.partitions())?;
            let keyspace = view.keyspaces.by_id(StoredKey::keyspace_in(key.as_bytes())?)?;
            let replicas = view.replicas(keyspace, key.partition(replica.partitions()));
            let is_complete = replicas.is_complete(cluster.own());
            Some(async move {
                let is_copy = !is_complete || replica.standing() == ServingState::Filling;
                if is_copy && !seeded_bug(Mutant::PurgedCopyKept) {
                    return replica.discard(key, &frontier, dots).await;
                }
                replica.purge(key, &frontier, Some(dots)).await
            })
        });
        for failed in join_all(forgettings).await.into_iter().filter_map(Result::err) {
            tracing::debug!(error = %failed, "a deletion is not purged yet");
        }
    }

    /// Forgets the purge frontiers of `partitions`: records of them were lost.
    pub(super) async fn forget_frontiers(
        &self,
        is_meant: impl Fn(Partition) -> bool,
    ) -> Result<(), String> {
        let of = self.replica.frontiers().in_partitions(is_meant);
        self.frontiers.forget(of).await
    }
}
