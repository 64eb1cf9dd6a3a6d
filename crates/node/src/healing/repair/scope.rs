//! Comparisons whose result is relied on: to adopt a peer's purge frontiers, or to count a copy as complete.
//!
//! A Merkle tree covers the keyspaces of one placement group. If a replication factor changes, a keyspace moves to another group, and
//! its old tree is empty. A tree is also empty after its partition was dropped. Two such trees are equal although one side lacks
//! records; if that side then adopts the other's frontiers, it refuses those records permanently. Therefore:
//!
//! 1. Before the comparison, each side takes a *stamp* and then reads its frontiers. Both must have the same keyspaces in the group.
//! 2. After the comparison, each side checks its stamp. It is invalid for a partition if a keyspace has changed its group, or records
//!    were lost or dropped there.
//! 3. Where both stamps are valid, each side adopts the frontiers that the other read in step 1. Later frontiers may cover records
//!    that came from a third node since.
//!
//! Invariant: a replica adopts a frontier only if it has seen every record that the peer held when the peer read that frontier.

use std::collections::BTreeSet;

use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::collections::sort;
use atoll_protocol::ids::{Incarnation, KeyspaceId, NodeIndex};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{KnownFrontier, RepairReply, RepairRequest};
use bytes::Bytes;

use super::error::{RepairError, unexpected};
use super::state::{Initiator, LocalReplica};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::meta::StoredPartial;
use crate::store::replica::Frontiers;

/// The approximate size limit for the frontiers in one message. The rest wait for the next comparison.
const FRONTIERS_BYTES_MAX: usize = 256 * 1_024;

/// The size limit for the partial frontiers in one message. Those of 1,000 keyspaces in one partition fit.
const PARTIAL_BYTES_MAX: usize = 8 << 20;

/// A multiplier that spreads a small count over all 64 bits: 2⁶⁴ divided by the golden ratio (Fibonacci hashing).
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// A value by which a node can later check that its trees still cover the same records. It has the type of the message field
/// that carries it.
pub(super) type Stamp = Incarnation;

/// The state of both sides before a comparison.
pub(super) struct Scope {
    peer: NodeIndex,
    group: PlacementGroup,
    ours: Opening,
    theirs: Opening,
    /// The peer's partial frontiers. They pass only to the node that starts the comparison.
    partial: Vec<StoredPartial>,
}

/// The state of one side before a comparison.
pub(super) struct Opening {
    pub(super) stamp: Stamp,
    pub(super) keyspaces: Vec<KeyspaceId>,
    pub(super) frontiers: Vec<KnownFrontier>,
}

impl Scope {
    /// The peer's frontiers before the comparison.
    pub(super) fn peer_frontiers(&self) -> &[KnownFrontier] {
        &self.theirs.frontiers
    }

    /// The peer's whole and partial frontiers before the comparison, for lookups by key.
    pub(super) fn peer_coverage(&self) -> Frontiers {
        let whole = self.peer_frontiers().iter();
        let frontiers = Frontiers::new(
            whole.map(|known| ((known.keyspace, known.partition), known.frontier.clone())),
        );
        frontiers.adopt_partial(self.partial.clone(), MonoTime::ZERO);
        frontiers
    }

    /// Gives the peer no frontier when the comparison ends, because it may not have received all records.
    pub(super) fn withhold_frontiers(&mut self) {
        self.ours.frontiers.clear();
    }
}

impl Initiator {
    /// Begins a comparison of `partitions`.
    ///
    /// # Errors
    /// [`RepairError::Busy`] while the two nodes have different keyspaces in `group`.
    pub(super) async fn open_scope(
        &self,
        peer: NodeIndex,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> Result<Scope, RepairError> {
        let ours = self.local.opening(group, &partitions);
        let request = RepairRequest::Open { sets: group, partitions: partitions.clone() };
        let (RepairReply::Opened { stamp, keyspaces, frontiers }, payload) =
            self.ask(peer, request, Bytes::new()).await?
        else {
            return Err(unexpected());
        };
        let theirs = Opening { stamp, keyspaces, frontiers };
        let mut partial = Vec::new();
        if !payload.is_empty() && !seeded_bug(Mutant::PartialFrontierNotPassed) {
            partial = decode_payload(&payload).map_err(|_| unexpected())?;
        }
        let is_same_group = !ours.keyspaces.is_empty() && ours.keyspaces == theirs.keyspaces;
        if !is_same_group && !seeded_bug(Mutant::ChangedScopeCounts) {
            return Err(RepairError::Busy);
        }
        Ok(Scope { peer, group, ours, theirs, partial })
    }

    /// The peer's frontiers of the `wanted` keyspaces, including those that did not fit in the opening of `scope`, which must be of
    /// `partition` alone.
    pub(super) async fn all_frontiers(
        &self,
        scope: &Scope,
        partition: Partition,
        mut wanted: BTreeSet<KeyspaceId>,
    ) -> Result<Vec<KnownFrontier>, RepairError> {
        let (mut page, mut all) = (scope.peer_frontiers().to_vec(), Vec::new());
        // Each further page has at least one of the wanted frontiers.
        for _ in 0..=wanted.len() {
            let bytes: usize = page.iter().map(|known| known.frontier.encoded_len()).sum();
            all.extend(page.into_iter().filter(|known| wanted.remove(&known.keyspace)));
            if wanted.is_empty() || bytes <= FRONTIERS_BYTES_MAX / 2 {
                return Ok(all);
            }
            let request = RepairRequest::Open { sets: scope.group, partitions: vec![partition] };
            let selected: Bytes = wanted.iter().flat_map(|id| id.0.to_le_bytes()).collect();
            let (RepairReply::Opened { frontiers, .. }, _) =
                self.ask(scope.peer, request, selected).await?
            else {
                return Err(unexpected());
            };
            page = frontiers;
        }
        Err(unexpected())
    }

    /// Ends a comparison in which the partitions `equal` matched or were repaired. Returns those in which neither side has lost,
    /// dropped or regrouped records meanwhile; for these, each side has adopted the other's frontiers.
    pub(super) async fn close_scope(
        &self,
        scope: Scope,
        equal: Vec<Partition>,
    ) -> Result<Vec<Partition>, RepairError> {
        if equal.is_empty() {
            return Ok(equal);
        }
        let mut valid = self.confirmed(&scope, equal).await?;
        let Scope { peer, group, mut ours, mut theirs, mut partial } = scope;
        valid.retain(|partition| self.local.is_valid(ours.stamp, *partition));
        ours.frontiers.retain(|known| valid.contains(&known.partition));
        theirs.frontiers.retain(|known| valid.contains(&known.partition));
        if !ours.frontiers.is_empty() {
            let request = RepairRequest::Frontiers {
                sets: group,
                partitions: Vec::new(),
                frontiers: ours.frontiers,
                incarnation: theirs.stamp,
            };
            let (RepairReply::Frontiers(_), _) = self.ask(peer, request, Bytes::new()).await?
            else {
                return Err(unexpected());
            };
        }
        self.local.take_frontiers(group, theirs.frontiers, ours.stamp).await?;
        partial.retain(|((id, partition), _)| {
            ours.keyspaces.contains(id) && valid.contains(partition)
        });
        if !partial.is_empty() {
            let is_true = || self.local.check_stamp(ours.stamp, &valid);
            self.local
                .frontiers
                .adopt_partial(partial, is_true)
                .await
                .map_err(RepairError::Failed)?;
        }
        Ok(valid)
    }

    /// The subset of `partitions` for which the peer's stamp is still valid. A stamp becomes invalid when records
    /// are lost, dropped or regrouped.
    pub(super) async fn confirmed(
        &self,
        scope: &Scope,
        mut partitions: Vec<Partition>,
    ) -> Result<Vec<Partition>, RepairError> {
        let request =
            RepairRequest::Confirm { partitions: partitions.clone(), stamp: scope.theirs.stamp };
        let (reply, _) = self.ask(scope.peer, request, Bytes::new()).await?;
        let RepairReply::Confirmed(valid) = reply else { return Err(unexpected()) };
        partitions.retain(|partition| valid.contains(partition));
        Ok(partitions)
    }
}

impl LocalReplica {
    /// This node's current stamp: the number of times that it has dropped records, plus an offset. The offset changes with the
    /// process, the incarnation and the placement groups, so that such a change invalidates all earlier stamps.
    pub(super) fn stamp(&self) -> Stamp {
        Incarnation(self.stamp_offset().wrapping_add(self.frontiers.drop_clock()))
    }

    /// Whether no records of `partition` were lost, dropped or moved to another tree since `stamp` was taken.
    pub(super) fn is_valid(&self, stamp: Stamp, partition: Partition) -> bool {
        self.frontiers.is_intact_since(partition, stamp.0.wrapping_sub(self.stamp_offset()))
    }

    fn stamp_offset(&self) -> u64 {
        let regroupings = if seeded_bug(Mutant::ChangedScopeCounts) {
            0
        } else {
            self.cluster.view().regroupings()
        };
        self.salt ^ self.replica.incarnation().0 ^ regroupings.wrapping_mul(SPREAD)
    }

    /// Captures this node's state at the start of a comparison.
    pub(super) fn opening(&self, group: PlacementGroup, partitions: &[Partition]) -> Opening {
        let stamp = self.stamp();
        let mut keyspaces = self.cluster.view().keyspaces_of(group);
        sort::ascending(&mut keyspaces);
        Opening { stamp, keyspaces, frontiers: self.frontiers_of(group, partitions) }
    }

    /// Like `opening`. If the request's `payload` lists keyspaces, only their frontiers are included.
    pub(super) fn opening_for(
        &self,
        group: PlacementGroup,
        partitions: &[Partition],
        payload: &[u8],
    ) -> Opening {
        let mut opening = self.opening(group, partitions);
        if !payload.is_empty() {
            let ids = payload.as_chunks().0.iter().map(|id| KeyspaceId(u64::from_le_bytes(*id)));
            let selected: BTreeSet<KeyspaceId> = ids.collect();
            let mut keyspaces: Vec<KeyspaceId> = opening.keyspaces.clone();
            keyspaces.retain(|id| selected.contains(id));
            opening.frontiers = self.frontiers_in(&keyspaces, partitions);
        }
        opening
    }

    /// A hash of the purge frontiers of these trees, for comparing nodes.
    pub(super) fn frontiers_digest(&self, group: PlacementGroup, partitions: &[Partition]) -> u64 {
        let keyspaces = self.cluster.view().keyspaces_of(group);
        self.replica.frontiers().digest(&keyspaces, partitions)
    }

    /// Whether a keyspace of this tree has a whole or a partial frontier.
    pub(super) fn has_frontier(&self, group: PlacementGroup, partition: Partition) -> bool {
        let keyspaces = self.cluster.view().keyspaces_of(group);
        keyspaces
            .into_iter()
            .any(|keyspace| self.replica.frontiers().has_any((keyspace, partition)))
    }

    /// The payload of an `Opened` reply: the partial frontiers that fit. It is empty without any, as before cluster version 7.
    pub(super) fn encoded_partial_frontiers(
        &self,
        keyspaces: &[KeyspaceId],
        partitions: &[Partition],
    ) -> Bytes {
        let is_meant = |(id, partition)| partitions.contains(&partition) && keyspaces.contains(&id);
        let (mut partial, mut bytes) = (self.replica.frontiers().partial_among(is_meant), 0);
        partial.retain(|(_, frontier)| {
            bytes += frontier.encoded_len();
            bytes <= PARTIAL_BYTES_MAX
        });
        if partial.is_empty() { Bytes::new() } else { encode_payload(&partial).unwrap_or_default() }
    }

    /// The purge frontiers of some trees, as many as fit a message.
    pub(super) fn frontiers_of(
        &self,
        group: PlacementGroup,
        partitions: &[Partition],
    ) -> Vec<KnownFrontier> {
        self.frontiers_in(&self.cluster.view().keyspaces_of(group), partitions)
    }

    fn frontiers_in(
        &self,
        keyspaces: &[KeyspaceId],
        partitions: &[Partition],
    ) -> Vec<KnownFrontier> {
        let stored = self.replica.frontiers();
        let keyspaces = stored.purged_among(keyspaces);
        let mut frontiers = Vec::new();
        let mut bytes = 0;
        for &partition in partitions {
            for &keyspace in &keyspaces {
                let Some(frontier) = stored.get(keyspace, partition) else { continue };
                // A truncated list is more than half full, which is how `all_frontiers` recognizes it.
                if bytes > FRONTIERS_BYTES_MAX / 2
                    && bytes + frontier.encoded_len() > FRONTIERS_BYTES_MAX
                {
                    return frontiers;
                }
                bytes += frontier.encoded_len();
                let frontier = frontier.as_ref().clone();
                frontiers.push(KnownFrontier { partition, keyspace, frontier });
            }
        }
        frontiers
    }

    /// Adopts a peer's frontiers. This replica must have received all of the peer's writes in a comparison that began at the
    /// local `stamp`.
    pub(super) async fn take_frontiers(
        &self,
        group: PlacementGroup,
        theirs: Vec<KnownFrontier>,
        stamp: Stamp,
    ) -> Result<(), RepairError> {
        let (view, replica) = (self.cluster.view(), &self.replica);
        let newer = theirs.into_iter().filter(|known| {
            let own = replica.frontiers().get(known.keyspace, known.partition);
            view.replica_sets_by_id(known.keyspace) == Some(group)
                && own.is_none_or(|own| !own.includes(&known.frontier))
        });
        let newer: Vec<_> =
            newer.map(|known| ((known.keyspace, known.partition), known.frontier)).collect();
        if newer.is_empty() {
            return Ok(());
        }
        let partitions: Vec<Partition> =
            newer.iter().map(|((_, partition), _)| *partition).collect();
        let is_true = || self.check_stamp(stamp, &partitions);
        self.frontiers.adopt(newer, is_true).await.map_err(RepairError::Failed)
    }

    fn check_stamp(&self, stamp: Stamp, partitions: &[Partition]) -> Result<(), String> {
        if partitions.iter().all(|partition| self.is_valid(stamp, *partition)) {
            Ok(())
        } else {
            Err("records were lost, dropped or regrouped during the comparison".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use atoll_protocol::ids::DEFAULT_KEYSPACE_ID;
    use atoll_protocol::purge::PurgeFrontier;
    use atoll_protocol::topology::Edit;

    use super::*;
    use crate::deps::tests::first_of_three;
    use crate::healing::repair::{Repair, RepairPacing};

    #[tokio::test]
    async fn frontiers_that_exceed_a_message_can_be_read_by_keyspace() {
        let folder = tempfile::tempdir().unwrap();
        let deps = first_of_three(&folder);
        let repair = Repair::new(&deps, RepairPacing { cycle: Duration::MAX });
        let (local, partitions) = (&repair.initiator.local, [Partition(0)]);
        let mut large = PurgeFrontier::default();
        (0..FRONTIERS_BYTES_MAX as u64 / 16).for_each(|actor| large.raise(Incarnation(actor), 1));
        let ids = [KeyspaceId(77), DEFAULT_KEYSPACE_ID];
        deps.replica.frontiers().adopt(ids.map(|id| ((id, Partition(0)), large.clone())));
        assert_eq!(local.frontiers_in(&ids, &partitions).len(), 1);
        let group = deps.cluster.view().replica_sets_by_id(DEFAULT_KEYSPACE_ID).unwrap();
        let listed = |id: KeyspaceId| {
            local.opening_for(group, &partitions, &id.0.to_le_bytes()).frontiers.len()
        };
        assert_eq!(ids.map(listed), [0, 1]);
    }

    #[tokio::test]
    async fn a_stamp_is_invalid_once_a_keyspace_has_changed_its_group() {
        let folder = tempfile::tempdir().unwrap();
        let deps = first_of_three(&folder);
        let repair = Repair::new(&deps, RepairPacing { cycle: Duration::MAX });
        let local = &repair.initiator.local;
        let change = |edit| {
            let next = deps.cluster.view().topology.after(&[edit]).unwrap();
            deps.cluster.change_topology(next).unwrap().topology.epoch()
        };
        let stamp = local.stamp();
        assert!(local.is_valid(stamp, Partition(0)));

        let keyspace = DEFAULT_KEYSPACE_ID;
        change(Edit::Replicate { keyspace, factors: vec![("eu".parse().unwrap(), 2)] });
        let since = change(Edit::JoinKeyspace(keyspace));
        change(Edit::SettleKeyspace(keyspace, since));
        assert!(!local.is_valid(stamp, Partition(0)));
        assert!(local.is_valid(local.stamp(), Partition(0)));
    }
}
