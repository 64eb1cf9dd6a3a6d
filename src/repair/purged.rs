//! What one side of a comparison has purged, and the other still holds; and the purge frontiers of both.
//!
//! 1. With the roots of some partitions comes a digest of the frontiers there. Where it differs, both sides' frontiers are read,
//!    and the partitions are compared once more. Where those are equal, each side takes the other's frontiers: it has seen what
//!    the other had when they were read. Frontiers of a later moment may cover what has come from a third node since.
//! 2. A record that comes in is stripped of what this replica has purged ([`Applied::Stripped`]); its sender is told which cells.
//!    It may have missed the order to forget them, or have been emptied and got them back from a node that had missed it.
//! 3. Once the two are repaired and have each other's frontiers, each forgets what the other has purged: as far as it is dead, and
//!    covered by its own frontier.
//!
//! Invariant: a complete replica never forgets, on a peer's word, a value that can still be read.
//!
//! [`Applied::Stripped`]: crate::replica::Applied::Stripped

use atoll_protocol::directory::Standing;
use atoll_protocol::ids::{Incarnation, NodeIndex};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{KnownFrontier, Purged, RECORDS_MAX, RepairReply, RepairRequest};
use bytes::Bytes;
use futures_util::future::join_all;

use super::plan::MerkleTreeId;
use super::state::{Initiator, LocalReplica};
use super::trouble::{Trouble, unexpected};
use crate::mutants::{Mutant, seeded_bug};
use crate::replica::StoredKey;

/// Bytes of frontiers in one message, about; the rest is for the next comparison.
const FRONTIERS_BYTES_MAX: usize = 256 * 1_024;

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

/// The purge frontiers that both sides had before a comparison.
pub(super) struct FrontiersBefore {
    ours: Vec<KnownFrontier>,
    theirs: Vec<KnownFrontier>,
}

/// Who compared, and what each minted under: who lost records meanwhile mints under another incarnation, and has not seen any
/// more what the other has.
#[derive(Clone, Copy, Debug)]
pub(super) struct Incarnations {
    pub(super) peer: NodeIndex,
    pub(super) ours: Incarnation,
    pub(super) theirs: Incarnation,
}

impl Repaired {
    /// Whether one side has purged what the other still holds.
    pub(super) fn has_purged(&self) -> bool {
        !self.ours.is_empty() || !self.theirs.is_empty()
    }
}

impl Initiator {
    /// Has both sides forget what the other has purged; the two have just been repaired, after `before`.
    pub(super) async fn settle_purged(
        &self,
        incarnations: Incarnations,
        MerkleTreeId { sets, partition }: MerkleTreeId,
        repaired: Repaired,
        before: FrontiersBefore,
    ) -> Result<(), Trouble> {
        self.level_frontiers(incarnations, sets, &[partition], before).await?;
        for purged in repaired.ours.chunks(RECORDS_MAX) {
            let request = RepairRequest::Forget { purged: purged.to_vec() };
            self.ask(incarnations.peer, request, Bytes::new()).await?;
        }
        self.local.forget_purged(repaired.theirs).await;
        Ok(())
    }

    /// The purge frontiers of both sides in `partitions`, for a comparison that begins afterwards.
    pub(super) async fn frontiers_before(
        &self,
        peer: NodeIndex,
        sets: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> Result<FrontiersBefore, Trouble> {
        let ours = self.local.frontiers_of(sets, &partitions);
        let incarnation = self.local.replica.incarnation();
        let request =
            RepairRequest::Frontiers { sets, partitions, frontiers: Vec::new(), incarnation };
        match self.ask(peer, request, Bytes::new()).await?.0 {
            RepairReply::Frontiers(theirs) => Ok(FrontiersBefore { ours, theirs }),
            _ => Err(unexpected()),
        }
    }

    /// Has both sides take the frontiers that the other had `before` they were compared in `partitions`, and found equal or
    /// repaired.
    pub(super) async fn level_frontiers(
        &self,
        Incarnations { peer, ours, theirs }: Incarnations,
        sets: PlacementGroup,
        partitions: &[Partition],
        mut before: FrontiersBefore,
    ) -> Result<(), Trouble> {
        before.ours.retain(|known| partitions.contains(&known.partition));
        before.theirs.retain(|known| partitions.contains(&known.partition));
        if !before.ours.is_empty() {
            let (frontiers, incarnation) = (before.ours, theirs);
            let request =
                RepairRequest::Frontiers { sets, partitions: Vec::new(), frontiers, incarnation };
            self.ask(peer, request, Bytes::new()).await?;
        }
        self.local.take_frontiers(sets, before.theirs, ours).await
    }
}

impl LocalReplica {
    /// A number that two nodes share if they have the same frontiers of these trees.
    pub(super) fn frontiers_digest(&self, sets: PlacementGroup, partitions: &[Partition]) -> u64 {
        let keyspaces = self.cluster.view().keyspaces_of(sets);
        self.replica.frontiers().digest(&keyspaces, partitions)
    }

    /// The purge frontiers of some trees, as many as fit a message.
    pub(super) fn frontiers_of(
        &self,
        sets: PlacementGroup,
        partitions: &[Partition],
    ) -> Vec<KnownFrontier> {
        let keyspaces = self.cluster.view().keyspaces_of(sets);
        let stored = self.replica.frontiers();
        let mut frontiers = Vec::new();
        let mut bytes = 0;
        for &partition in partitions {
            for &keyspace in &keyspaces {
                let Some(frontier) = stored.get(keyspace, partition) else { continue };
                bytes += frontier.encoded_len();
                if bytes > FRONTIERS_BYTES_MAX {
                    return frontiers;
                }
                let frontier = frontier.as_ref().clone();
                frontiers.push(KnownFrontier { partition, keyspace, frontier });
            }
        }
        frontiers
    }

    /// Goes by a peer's frontiers, too: this replica has seen all that the peer has, and has lost nothing since it
    /// minted under `incarnation`.
    pub(super) async fn take_frontiers(
        &self,
        sets: PlacementGroup,
        theirs: Vec<KnownFrontier>,
        incarnation: Incarnation,
    ) -> Result<(), Trouble> {
        let (view, replica) = (self.cluster.view(), &self.replica);
        let news = theirs.into_iter().filter(|known| {
            let own = replica.frontiers().get(known.keyspace, known.partition);
            view.replica_sets_by_id(known.keyspace) == Some(sets)
                && own.is_none_or(|own| !own.includes(&known.frontier))
        });
        let news: Vec<_> =
            news.map(|known| ((known.keyspace, known.partition), known.frontier)).collect();
        if news.is_empty() {
            return Ok(());
        }
        let is_true = || match replica.incarnation() == incarnation {
            true => Ok(()),
            false => Err("records were lost meanwhile".to_owned()),
        };
        self.frontiers.adopt(news, is_true).await.map_err(Trouble::Failed)
    }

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
                let is_copy = !is_complete || replica.standing() == Standing::Filling;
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
