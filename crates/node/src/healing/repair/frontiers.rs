//! The purge frontiers of a replica that loses records with a damaged file (decision 0096).
//!
//! Without a frontier, the replica would accept purged values from any stale peer, such as a restored snapshot. So it keeps what
//! still holds:
//!
//! 1. Outside the lost key ranges, its own frontier. From cluster version 7, that is stored as a partial frontier.
//! 2. Within them, a frontier that a peer had before it sent its records of these ranges, provided that it has lost none meanwhile.
//! 3. What both cover is its whole frontier. With an intact peer, that is usually the same as before.
//!
//! Invariant: no frontier covers a write that this replica may have lost and has not fetched again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::purge::{PartialFrontier, PurgeFrontier};
use atoll_protocol::token::{Partition, Partitions, Token};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::KnownFrontier;
use atoll_storage::KeyRange;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::error::RepairError;
use super::gather::{Recovery, sources};
use super::owned::MerkleTreeId;
use super::ranges::{partitions_of, tokens_of_keys};
use super::scope::Scope;
use super::state::Initiator;
use super::uncovered::Uncovering;
use crate::cluster::state::View;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::meta::ReducedFrontier;
use crate::store::replica::Frontiers;

/// The partitions whose frontiers are requested at once.
const REQUESTS_MAX: usize = 16;

/// The frontiers that hold within the recovered ranges, by keyspace and partition.
pub(super) type Recovered = BTreeMap<(KeyspaceId, Partition), PurgeFrontier>;

/// The frontiers that one peer had in one partition before a recovery.
pub(super) struct EarlierFrontiers {
    scope: Scope,
    partition: Partition,
    frontiers: Vec<KnownFrontier>,
}

impl Initiator {
    /// Reads the peers' frontiers of `keyspaces`, wherever a loss of the `lost` ranges would cost this node one.
    pub(super) async fn read_earlier_frontiers(
        &self,
        view: &View,
        lost: &[KeyRange],
        keyspaces: &BTreeSet<KeyspaceId>,
    ) -> Result<Vec<EarlierFrontiers>, RepairError> {
        let gaps = gaps_of(view.topology.partitions(), lost);
        let mut wanted = BTreeMap::<(NodeIndex, MerkleTreeId), BTreeSet<KeyspaceId>>::new();
        for (id, partition) in
            self.local.replica.frontiers().in_partitions(|p| gaps.contains_key(&p))
        {
            let Some(keyspace) = view.keyspaces.by_id(id).filter(|_| keyspaces.contains(&id))
            else {
                continue;
            };
            let tree = MerkleTreeId { sets: view.replica_sets(keyspace), partition };
            for peer in sources(view, self.cluster.own(), &view.replicas(keyspace, partition)) {
                wanted.entry((peer, tree)).or_default().insert(id);
            }
        }
        let reads = stream::iter(wanted).map(|((peer, tree), keyspaces)| async move {
            let MerkleTreeId { sets, partition } = tree;
            let mut scope = self.open_scope(peer, sets, vec![partition]).await?;
            scope.withhold_frontiers();
            let frontiers = self.all_frontiers(&scope, partition, keyspaces).await?;
            Ok(EarlierFrontiers { scope, partition, frontiers })
        });
        reads.buffer_unordered(REQUESTS_MAX).try_collect().await
    }

    /// Joins the `earlier` frontiers of the peers that have lost no records since, after all of them have sent theirs.
    pub(super) async fn confirm_frontiers(
        &self,
        mut earlier: Vec<EarlierFrontiers>,
    ) -> Result<Recovered, RepairError> {
        earlier.retain(|peer| !peer.frontiers.is_empty());
        let checks = stream::iter(earlier).map(|peer| async move {
            let valid = self.confirmed(&peer.scope, vec![peer.partition]).await?;
            if valid.is_empty() { Err(RepairError::Busy) } else { Ok(peer.frontiers) }
        });
        let (mut checks, mut recovered) = (checks.buffer_unordered(REQUESTS_MAX), Recovered::new());
        while let Some(frontiers) = checks.try_next().await? {
            for KnownFrontier { partition, keyspace, frontier } in frontiers {
                recovered.entry((keyspace, partition)).or_default().join(&frontier);
            }
        }
        Ok(recovered)
    }

    /// Reduces the frontiers of `state.keyspaces` in the partitions of `lost` to what still holds after `recoveries`.
    pub(super) async fn reduce_frontiers(
        &self,
        lost: &[KeyRange],
        recoveries: &[Recovery],
        state: &mut Uncovering,
    ) -> Result<(), String> {
        let (stored, topology) = (self.local.replica.frontiers(), &self.cluster.view().topology);
        let gaps = gaps_of(topology.partitions(), lost);
        let remaining = || {
            let mut places: BTreeSet<_> = stored
                .in_partitions(|partition| gaps.contains_key(&partition))
                .into_iter()
                .collect();
            // If an earlier attempt could not write the metadata, that still has the frontiers which it removed from memory.
            places.extend(state.forgotten.keys());
            places.retain(|(keyspace, _)| state.keyspaces.contains(keyspace));
            let reduce = |place: (KeyspaceId, Partition)| {
                let recovered =
                    recoveries.iter().find_map(|recovery| recovery.frontiers.get(&place));
                let mut reduced = after_loss(stored, place, gaps.get(&place.1)?, recovered);
                let own = reduced.partial.as_ref().map(PartialFrontier::frontier);
                let own = own.or(reduced.whole.as_ref());
                state.forgotten.extend(own.map(|own| (place, Arc::new(own.clone()))));
                reduced.partial.take_if(|_| topology.cluster_version() < ClusterVersion::V7);
                Some(reduced)
            };
            places.into_iter().filter_map(reduce).collect()
        };
        self.local.frontiers.reduce(remaining).await
    }
}

/// What remains of the frontiers of `place` after a loss in `gaps`, within which `recovered` holds.
fn after_loss(
    stored: &Frontiers,
    place: (KeyspaceId, Partition),
    gaps: &[(Token, Token)],
    recovered: Option<&PurgeFrontier>,
) -> ReducedFrontier {
    let (before, earlier) = (stored.get(place.0, place.1), stored.partial(place));
    let whole = before.as_deref().zip(recovered).map(|(own, recovered)| own.common(recovered));
    let mut gaps =
        if seeded_bug(Mutant::FrontierCoversLostKeys) { Vec::new() } else { gaps.to_vec() };
    let mut own = before.map(Arc::unwrap_or_clone);
    if let Some(earlier) = earlier {
        own.get_or_insert_default().join(earlier.frontier());
        gaps.extend(earlier.gaps());
    }
    let own = own.filter(|own| whole.as_ref().is_none_or(|whole| !whole.includes(own)));
    ReducedFrontier { place, whole, partial: own.map(|own| PartialFrontier::new(own, gaps)) }
}

/// The tokens of the `lost` ranges, by the partitions that they touch.
fn gaps_of(partitions: Partitions, lost: &[KeyRange]) -> BTreeMap<Partition, Vec<(Token, Token)>> {
    let mut gaps = BTreeMap::<_, Vec<_>>::new();
    for range in lost {
        for partition in partitions_of(partitions, range) {
            gaps.entry(partition).or_default().push(tokens_of_keys(range));
        }
    }
    gaps
}
