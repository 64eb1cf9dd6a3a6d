//! The responder's side of repair: handles requests from peers.
//!
//! Invariant: every reply is bounded, and received keys are validated before use.

use std::collections::BTreeSet;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Incarnation, NodeIndex};
use atoll_protocol::merkle::{Leaf, PlacementGroup};
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{
    Failure, HOLDINGS_BYTES_MAX, KnownFrontier, RECORDS_MAX, ROOTS_MAX, RepairReply, RepairRequest,
};
use bytes::Bytes;

use super::bulk::PieceRequest;
use super::claims::Side;
use super::error::{failure, invalid, malformed};
use super::owned::MerkleTreeId;
use super::ranges::sets_of;
use super::records::split;
use super::scope::Opening;
use super::space::Accepts;
use super::state::Responder;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::pacer::{Work, WorkClass};
use crate::store::replica::StoredKey;

/// The key bytes scanned for one page of whole records: about [`RECORDS_MAX`] 56-byte keys with their digests.
const EVERYTHING_BYTES: usize = RECORDS_MAX * 64;

impl Responder {
    /// Handles a repair request from the peer `from`.
    ///
    /// # Errors
    /// A local failure, or an invalid request.
    pub(super) async fn answer(
        &self,
        from: NodeIndex,
        request: RepairRequest,
        payload: Bytes,
    ) -> Result<(RepairReply, Bytes), Failure> {
        if self.lacks_group_of(&request) || self.is_busy_for(from, &request)? {
            return Ok((RepairReply::Busy, Bytes::new()));
        }
        let reply = match request {
            RepairRequest::Roots { sets: group, partitions } => {
                let reply = self.answer_roots(from, group, partitions).await?;
                return Ok((reply, Accepts::of(&self.local.replica).encode()));
            }
            RepairRequest::Leaves { sets: group, partition } => {
                self.leaves(group, partition).await?
            }
            RepairRequest::Holdings { sets: group, partition, leaves, after } => {
                let page =
                    self.local.holdings((group, partition), leaves, after, HOLDINGS_BYTES_MAX);
                let (holdings, more) = page.await.map_err(failure)?;
                RepairReply::Holdings { holdings, more }
            }
            RepairRequest::Everything { sets: group, partition, leaves, after } => {
                return self.everything((group, partition), leaves, after).await;
            }
            RepairRequest::KeyCounts { sets: group, partitions } => {
                check_partitions(&partitions)?;
                let counts = self.local.key_counts(group, partitions).await;
                RepairReply::KeyCounts(counts.map_err(failure)?)
            }
            RepairRequest::Piece { sets: group, ranges, start, bytes_max } => {
                let request = PieceRequest { group, ranges, start, bytes_max, payload };
                return self.piece(from, request).await;
            }
            RepairRequest::Fetch { keys } => return self.fetch(keys, &payload).await,
            RepairRequest::Store { keys, lengths } => {
                self.store(from, &keys, &lengths, payload).await?
            }
            RepairRequest::Frontiers { sets: group, partitions, frontiers, incarnation } => {
                self.swap_frontiers((group, &partitions), frontiers, incarnation).await?
            }
            RepairRequest::Forget { purged } => {
                check_count(purged.len())?;
                if let Err(error) = self.local.forget_purged(purged).await {
                    tracing::debug!(%error, "purged cells are left to this node's own comparison");
                }
                RepairReply::Done
            }
            RepairRequest::Done { partition } => {
                self.claims.release(partition, (from, Side::Responder));
                RepairReply::Done
            }
            RepairRequest::Open { sets: group, partitions } => {
                check_partitions(&partitions)?;
                let Opening { stamp, keyspaces, frontiers } =
                    self.local.opening_for(group, &partitions, &payload);
                let partial = self.local.encoded_partial_frontiers(&keyspaces, &partitions);
                return Ok((RepairReply::Opened { stamp, keyspaces, frontiers }, partial));
            }
            RepairRequest::Confirm { mut partitions, stamp } => {
                partitions.retain(|partition| self.local.is_valid(stamp, *partition));
                RepairReply::Confirmed(partitions)
            }
            RepairRequest::Restore { keys, lengths } => {
                self.restore(&keys, &lengths, payload).await?
            }
        };
        Ok((reply, Bytes::new()))
    }

    /// Whether `request` is about a partition that cannot be repaired with `from` now. Otherwise the partition is reserved for
    /// `from`.
    fn is_busy_for(&self, from: NodeIndex, request: &RepairRequest) -> Result<bool, Failure> {
        Ok(match request {
            RepairRequest::Leaves { partition, .. } => {
                self.local.awaits_refill()
                    || self.local.is_comparing_for_refill()
                        && seeded_bug(Mutant::RefillRefusesPeers)
                    || self.schedule.is_deferred(from)
                    || !self.is_free_for(from, *partition)
            }
            RepairRequest::Holdings { partition, leaves, .. }
            | RepairRequest::Everything { partition, leaves, .. } => {
                check_leaves(leaves)?;
                !self.is_free_for(from, *partition)
            }
            _ => false,
        })
    }

    /// Reads the records of `keys`. If `payload` says that the requester's disk is full, only deletions are returned.
    async fn fetch(
        &self,
        keys: Vec<Bytes>,
        payload: &[u8],
    ) -> Result<(RepairReply, Bytes), Failure> {
        check_count(keys.len())?;
        let (mut lengths, records) = self.local.records(keys).await?;
        let records: Bytes = Accepts::decode(payload).filter(&mut lengths, records);
        Ok((RepairReply::Records { lengths }, records))
    }

    /// Stores records although the purge frontier covers them.
    async fn restore(
        &self,
        keys: &[Bytes],
        lengths: &[u32],
        payload: Bytes,
    ) -> Result<RepairReply, Failure> {
        check_count(keys.len())?;
        let records = split(keys, lengths, payload).ok_or_else(|| failure(malformed()))?;
        self.local.restore(records).await.map_err(failure)?;
        Ok(RepairReply::Done)
    }

    /// Whether `request` is about a placement group without a keyspace here. Its trees would look empty.
    fn lacks_group_of(&self, request: &RepairRequest) -> bool {
        let (RepairRequest::Roots { sets: group, .. }
        | RepairRequest::Leaves { sets: group, .. }
        | RepairRequest::Holdings { sets: group, .. }
        | RepairRequest::Everything { sets: group, .. }) = request
        else {
            return false;
        };
        self.local.cluster.view().keyspaces_of(*group).is_empty()
            && !seeded_bug(Mutant::ChangedScopeCounts)
    }

    async fn leaves(
        &self,
        group: PlacementGroup,
        partition: Partition,
    ) -> Result<RepairReply, Failure> {
        let incarnation = self.local.stamp();
        let tree = self.local.tree(group, partition).await.map_err(failure)?;
        Ok(RepairReply::Leaves { leaves: tree.leaves().to_vec(), incarnation })
    }

    async fn answer_roots(
        &self,
        from: NodeIndex,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> Result<RepairReply, Failure> {
        check_partitions(&partitions)?;
        let is_filling = self.local.replica.standing() == ServingState::Filling;
        if self.schedule.is_deferred(from) || is_filling && self.local.awaits_refill() {
            // Hints or a bulk copy are still being delivered to one side, so most partitions would differ.
            return Ok(RepairReply::Busy);
        }
        let frontiers = self.local.frontiers_digest(group, &partitions);
        let incarnation = self.local.stamp();
        let roots = self.local.roots(group, partitions).await.map_err(failure)?;
        Ok(RepairReply::Roots { roots, frontiers, incarnation })
    }

    async fn swap_frontiers(
        &self,
        (group, partitions): (PlacementGroup, &[Partition]),
        theirs: Vec<KnownFrontier>,
        incarnation: Incarnation,
    ) -> Result<RepairReply, Failure> {
        check_partitions(partitions)?;
        let ours = self.local.frontiers_of(group, partitions);
        self.local.take_frontiers(group, theirs, incarnation).await.map_err(failure)?;
        Ok(RepairReply::Frontiers(ours))
    }

    fn is_free_for(&self, peer: NodeIndex, partition: Partition) -> bool {
        self.claims.claim(partition, (peer, Side::Responder), self.local.env.mono())
    }

    async fn store(
        &self,
        from: NodeIndex,
        keys: &[Bytes],
        lengths: &[u32],
        payload: Bytes,
    ) -> Result<RepairReply, Failure> {
        check_count(keys.len())?;
        let joined = self.local.join(keys, lengths, payload).await.map_err(failure)?;
        let view = self.local.cluster.view();
        let partitions = self.local.replica.partitions();
        let tree_of = |key: &Bytes| {
            let partition = partitions.partition_of(StoredKey::head(key)?);
            Some(MerkleTreeId { sets: sets_of(&view, key)?, partition })
        };
        // Deduplicate the keys' trees (usually there is only one) before scheduling comparisons with the other local replicas.
        let trees: BTreeSet<MerkleTreeId> = keys.iter().filter_map(tree_of).collect();
        trees.into_iter().for_each(|tree| self.schedule.pass_on(from, tree));
        Ok(RepairReply::Stored { purged: joined.purged })
    }

    /// A page of the keys and records of `leaves`.
    async fn everything(
        &self,
        tree: (PlacementGroup, Partition),
        leaves: Vec<Leaf>,
        after: Option<Bytes>,
    ) -> Result<(RepairReply, Bytes), Failure> {
        let began = self.local.env.mono();
        let page = self.local.holdings(tree, leaves, after, EVERYTHING_BYTES).await;
        let (holdings, more_holdings) = page.map_err(failure)?;
        let mut keys: Vec<Bytes> = holdings.into_iter().map(|holding| holding.key).collect();
        let held = keys.len();
        keys.truncate(RECORDS_MAX);
        let (lengths, payload) = self.local.records(keys.clone()).await?;
        keys.truncate(lengths.len());
        let more = more_holdings || keys.len() < held;
        let work = Work { reads: keys.len(), keys: held, writes: 0, bytes: payload.len() };
        let worked = work.share_of(self.local.env.mono().since(began));
        self.local.replica.pace_work(WorkClass::Transfer, worked).await;
        Ok((RepairReply::Everything { keys, lengths, more }, payload))
    }
}

/// Checks the limit on keys per message.
fn check_count(keys: usize) -> Result<(), Failure> {
    if keys > RECORDS_MAX { Err(invalid("too many keys at once")) } else { Ok(()) }
}

fn check_partitions(partitions: &[Partition]) -> Result<(), Failure> {
    if partitions.len() > ROOTS_MAX { Err(invalid("too many partitions at once")) } else { Ok(()) }
}

fn check_leaves(leaves: &[Leaf]) -> Result<(), Failure> {
    if leaves.is_sorted_by(|left, right| left < right) {
        Ok(())
    } else {
        Err(invalid("leaves must ascend"))
    }
}
