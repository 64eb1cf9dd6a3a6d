//! The initiator's side of comparing and repairing one partition.
//!
//! 1. Leaves are compared; the partition is claimed on both sides from here on.
//! 2. The keys and digests of differing leaves are compared page by page. Both pages are truncated to the key range that they
//!    share.
//! 3. Records that this node lacks are fetched and joined durably. Then the records that the peer lacks are sent.
//!
//! Invariant: pages, requests and memory use are bounded, regardless of how much differs.

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::{Holding, Leaf, PlacementGroup, Tree, record_digest};
use atoll_protocol::record::PIECE_BYTES_MAX;
use atoll_protocol::token::Partition;
use atoll_protocol::wan::{Class, Traffic};
use atoll_protocol::wire::{
    Failure, HOLDINGS_BYTES_MAX, PeerReply, PeerRequest, RECORDS_MAX, RepairReply, RepairRequest,
};
use atoll_storage::KeyRange;
use bytes::Bytes;

use super::RecordBatch;
use super::claims::Side;
use super::error::{RepairError, malformed, unexpected};
use super::owned::MerkleTreeId;
use super::pages::{TransferPlan, cut, transfer};
use super::purged::Repaired;
use super::ranges::is_within;
use super::records::{Joined, split};
use super::space::{Accepts, Intake, Roots};
use super::state::Initiator;
use super::traffic::scope_of_request;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{Frontiers, ReadSource, ReplicaError, StoredKey};
use crate::telemetry::counters::Counter;

/// The timeout of a call that makes no progress: enough to read a page from a busy disk in a distant datacenter.
const CALL_DEADLINE: Duration = Duration::from_secs(5);

/// Where the records of a repair go.
#[derive(Clone, Copy)]
pub(super) enum Flow<'a> {
    /// To each side that lacks and accepts them.
    Both(Intake),
    /// Only to this node. What the peer lacks is checked against these frontiers of the peer (`pull.rs`).
    Pull(&'a Frontiers),
}

/// The result of comparing Merkle roots.
pub(super) struct Compared {
    pub(super) differing: Vec<Partition>,
    pub(super) equal: Vec<Partition>,
    /// Whether the purge frontiers differ in any of the partitions.
    pub(super) frontiers_differ: bool,
    /// The roots of the `differing` partitions.
    pub(super) roots: Vec<(Partition, Roots)>,
    pub(super) intake: Intake,
}

impl Flow<'_> {
    fn intake(self) -> Intake {
        match self {
            Self::Both(intake) => intake,
            Self::Pull(_) => Intake::EVERYTHING,
        }
    }
}

impl Initiator {
    /// Compares the roots and the purge frontiers of `partitions` with those of `peer`.
    pub(super) async fn differing(
        &self,
        peer: NodeIndex,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> Result<Compared, RepairError> {
        let request = RepairRequest::Roots { sets: group, partitions: partitions.clone() };
        let (reply, payload) = self.ask(peer, request, Bytes::new()).await?;
        let RepairReply::Roots { roots: theirs, frontiers, .. } = reply else {
            return Err(unexpected());
        };
        if theirs.len() != partitions.len() {
            return Err(unexpected());
        }
        self.counters.add(Counter::PartitionsCompared, partitions.len() as u64);
        let ours = self.local.roots(group, partitions.clone()).await?;
        let frontiers_differ = self.local.frontiers_digest(group, &partitions) != frontiers;
        let pairs = partitions.into_iter().zip(ours.into_iter().zip(theirs));
        let (roots, equal): (Vec<_>, Vec<_>) = pairs.partition(|(_, (our, their))| our != their);
        let names = |pairs: &[(Partition, Roots)]| pairs.iter().map(|(tree, _)| *tree).collect();
        let (differing, equal) = (names(&roots), names(&equal));
        let intake =
            Intake { ours: Accepts::of(&self.local.replica), theirs: Accepts::decode(&payload) };
        Ok(Compared { differing, equal, frontiers_differ, roots, intake })
    }

    /// Compares one partition with `peer` and repairs what differs, on both sides. `repaired` then lists what either side still
    /// refused as purged.
    pub(super) async fn repair_tree(
        &self,
        peer: NodeIndex,
        tree: MerkleTreeId,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        self.claimed(peer, tree.partition, self.repair_claimed(peer, tree, repaired)).await
    }

    /// Runs `work` with `partition` reserved for a repair with `peer`, then releases it on both sides.
    pub(super) async fn claimed<T>(
        &self,
        peer: NodeIndex,
        partition: Partition,
        work: impl Future<Output = Result<T, RepairError>>,
    ) -> Result<T, RepairError> {
        let claim = (peer, Side::Initiator);
        if !self.claims.claim(partition, claim, self.env.mono()) {
            return Err(RepairError::Busy);
        }
        let done = work.await;
        self.claims.release(partition, claim);
        if !matches!(done, Err(RepairError::Busy | RepairError::Gone)) {
            // If this fails, the peer's reservation of the partition expires.
            let _ = self.ask(peer, RepairRequest::Done { partition }, Bytes::new()).await;
        }
        done
    }

    async fn repair_claimed(
        &self,
        peer: NodeIndex,
        tree: MerkleTreeId,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        let mut intake = Intake::EVERYTHING;
        if seeded_bug(Mutant::PurgeSkipsFullReplica) {
            intake.theirs = self.differing(peer, tree.sets, Vec::new()).await?.intake.theirs;
        }
        self.repair_difference(peer, tree, intake, repaired).await?;
        if !repaired.has_purged() {
            return Ok(());
        }
        let scope = self.open_scope(peer, tree.sets, vec![tree.partition]).await?;
        self.repair_difference(peer, tree, intake, repaired).await?;
        self.settle_purged(peer, scope, tree.partition, repaired).await
    }

    /// Transfers the records that either side lacks and accepts. `repaired` lists only the refusals of this call.
    pub(super) async fn repair_difference(
        &self,
        peer: NodeIndex,
        tree: MerkleTreeId,
        intake: Intake,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        repaired.clear_purged();
        self.transfer_difference(peer, tree, Flow::Both(intake), repaired).await
    }

    /// Compares the leaves of `tree`, and transfers the records in which they differ.
    pub(super) async fn transfer_difference(
        &self,
        peer: NodeIndex,
        tree: MerkleTreeId,
        flow: Flow<'_>,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        let MerkleTreeId { sets: group, partition } = tree;
        let request = RepairRequest::Leaves { sets: group, partition };
        repaired.step.calls += 1;
        let reply = self.ask(peer, request, Bytes::new()).await?.0;
        let RepairReply::Leaves { leaves: theirs, .. } = reply else {
            return Err(unexpected());
        };
        let theirs = Tree::from_leaves(&theirs).ok_or_else(unexpected)?;
        let ours = self.local.tree(group, partition).await?;
        let is_empty = |leaf: &Leaf| ours.leaves().get(usize::from(leaf.0)) == Some(&0);
        let (lacking, differing) = ours.differing(&theirs).partition::<Vec<_>, _>(is_empty);
        let fetched_before = repaired.fetched;
        if flow.intake().ours == Accepts::Everything {
            self.fetch_everything((peer, tree), lacking, None, repaired).await?;
        }
        self.repair_leaves((peer, tree), differing, flow, repaired).await?;
        if repaired.fetched > fetched_before {
            self.schedule.pass_on(peer, tree);
        }
        Ok(())
    }

    /// Fetches all of the peer's records in `leaves` without comparing keys, as for leaves that are empty locally. If `wanted` is
    /// given, only records in those ranges are kept.
    pub(super) async fn fetch_everything(
        &self,
        (peer, MerkleTreeId { sets: group, partition }): (NodeIndex, MerkleTreeId),
        leaves: Vec<Leaf>,
        wanted: Option<&[KeyRange]>,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        let mut after: Option<Bytes> = None;
        while !leaves.is_empty() {
            // The first page of a few leaves usually holds only writes in flight.
            let expected = if after.is_some() { RECORDS_MAX } else { leaves.len() };
            let permit = self.page_permit(&repaired.step, expected).await;
            let now = self.env.mono();
            self.claims.claim(partition, (peer, Side::Initiator), now);
            let (asked, from) = (leaves.clone(), after.clone());
            let request =
                RepairRequest::Everything { sets: group, partition, leaves: asked, after: from };
            let (reply, payload) = self.ask(peer, request, Bytes::new()).await?;
            let RepairReply::Everything { keys, lengths, more } = reply else {
                return Err(unexpected());
            };
            let advances = keys.first().is_none_or(|first| Some(first) > after.as_ref());
            if !advances || !keys.is_sorted_by(|left, right| left < right) {
                return Err(unexpected());
            }
            let mut records = split(&keys, &lengths, payload).ok_or_else(malformed)?;
            records.retain(|(key, _)| wanted.is_none_or(|wanted| is_within(wanted, key)));
            let sizes: Vec<(Bytes, usize)> =
                records.iter().map(|(key, record)| (key.clone(), record.len())).collect();
            repaired.received.note(&records);
            let joined = self.local.join_records(records).await?;
            self.finish_fetch(peer, sizes, joined, repaired).await?;
            if !more || keys.is_empty() {
                break;
            }
            after = keys.last().cloned();
            drop(permit);
            self.rest(peer, &mut repaired.step).await;
        }
        Ok(())
    }

    /// Compares `leaves` key by key and repairs what differs.
    async fn repair_leaves(
        &self,
        (peer, tree): (NodeIndex, MerkleTreeId),
        leaves: Vec<Leaf>,
        flow: Flow<'_>,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        let (mut after, intake) = (None, flow.intake());
        while !leaves.is_empty() {
            let (mut theirs, more_theirs) =
                self.holdings_of((peer, tree), &leaves, after.clone()).await?;
            let (wanted, from) = (leaves.clone(), after.clone());
            let page = self
                .local
                .holdings((tree.sets, tree.partition), wanted, from, HOLDINGS_BYTES_MAX)
                .await?;
            let (mut ours, more_ours) = page;
            after = cut((&mut ours, more_ours), (&mut theirs, more_theirs));
            let TransferPlan { fetch, send } = transfer(&ours, &theirs)?.limited_to(intake);
            let step = &mut repaired.step;
            step.calls += 1;
            step.work.keys += ours.len() + theirs.len();
            step.work.reads += leaves.len().min(ours.len().max(theirs.len()));
            let permit = self.page_permit(step, fetch.len().max(send.len())).await;
            self.fetch_accepted(peer, fetch, intake.ours, repaired).await?;
            match flow {
                Flow::Both(_) if seeded_bug(Mutant::RepairNeverSends) => {}
                Flow::Both(_) => self.send(peer, send, intake.theirs, repaired).await?,
                Flow::Pull(frontiers) => self.find_purged(peer, send, frontiers, repaired).await?,
            }
            drop(permit);
            if after.is_none() {
                break;
            }
            self.rest(peer, &mut repaired.step).await;
        }
        Ok(())
    }

    /// Renews the claim, and returns a page of the peer's keys and digests in `leaves`, and whether more may follow.
    pub(super) async fn holdings_of(
        &self,
        (peer, MerkleTreeId { sets, partition }): (NodeIndex, MerkleTreeId),
        leaves: &[Leaf],
        after: Option<Bytes>,
    ) -> Result<(Vec<Holding>, bool), RepairError> {
        self.claims.claim(partition, (peer, Side::Initiator), self.env.mono());
        let request = RepairRequest::Holdings { sets, partition, leaves: leaves.to_vec(), after };
        match self.ask(peer, request, Bytes::new()).await?.0 {
            RepairReply::Holdings { holdings, more } => Ok((holdings, more)),
            _ => Err(unexpected()),
        }
    }

    /// Fetches the remaining pieces of oversized records, and adds the results to `repaired`.
    async fn finish_fetch(
        &self,
        peer: NodeIndex,
        sizes: Vec<(Bytes, usize)>,
        joined: Joined,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        let bytes = sizes.iter().map(|(_, bytes)| bytes).sum();
        repaired.step.work.writes += joined.records;
        repaired.step.work.bytes += bytes;
        repaired.progress.note_page(joined.records, bytes);
        self.fetch_rest(peer, sizes).await?;
        let kept = joined.records - joined.purged.len();
        self.counters.add(Counter::RecordsFetched, kept as u64);
        repaired.fetched += joined.records;
        repaired.ours.extend(joined.purged);
        Ok(())
    }

    /// Fetches the records of `keys` and joins them here.
    pub(super) async fn fetch(
        &self,
        peer: NodeIndex,
        keys: Vec<Bytes>,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        self.fetch_accepted(peer, keys, Accepts::Everything, repaired).await
    }

    async fn fetch_accepted(
        &self,
        peer: NodeIndex,
        keys: Vec<Bytes>,
        accepts: Accepts,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        for keys in keys.chunks(RECORDS_MAX) {
            let mut left = keys;
            while !left.is_empty() {
                let request = RepairRequest::Fetch { keys: left.to_vec() };
                let (reply, payload) = self.ask(peer, request, accepts.encode()).await?;
                let RepairReply::Records { lengths } = reply else { return Err(unexpected()) };
                let (these, rest) = left.split_at_checked(lengths.len()).ok_or_else(unexpected)?;
                if these.is_empty() {
                    return Err(unexpected());
                }
                let records = split(these, &lengths, payload).ok_or_else(malformed)?;
                repaired.step.calls += 1;
                repaired.step.work.reads += these.len();
                repaired.received.note(&records);
                let joined = self.local.join_records(records).await?;
                let sizes =
                    these.iter().cloned().zip(lengths.iter().map(|length| *length as usize));
                let sizes: Vec<(Bytes, usize)> = sizes.collect();
                self.finish_fetch(peer, sizes, joined, repaired).await?;
                left = rest;
            }
        }
        Ok(())
    }

    /// Sends the local records of `keys`, except those that match the peer's digest.
    async fn send(
        &self,
        peer: NodeIndex,
        keys: Vec<(Bytes, Option<u64>)>,
        accepts: Accepts,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        repaired.step.work.reads += keys.iter().filter(|(_, theirs)| theirs.is_none()).count();
        let mut keys = keys.into_iter().peekable();
        while keys.peek().is_some() {
            let replica = self.local.replica.clone();
            let (batch, long, rest) = self
                .env
                .blocking(move || {
                    let (mut batch, mut long) = (RecordBatch::default(), None);
                    while let Some((key, theirs)) = keys.peek() {
                        if batch.is_full() || long.is_some() {
                            break;
                        }
                        let stored = StoredKey::parse(key.clone()).ok_or_else(|| {
                            ReplicaError::Storage("a stored key is malformed".to_owned())
                        })?;
                        let record = replica.read_encoded(&stored, ReadSource::Disk)?;
                        let lacks = |record: &Bytes| Some(record_digest(record)) != *theirs;
                        match record.filter(lacks).filter(|record| accepts.includes(record)) {
                            Some(record) if record.len() > PIECE_BYTES_MAX => {
                                long = Some((stored, record));
                            }
                            Some(record) if !batch.takes(&record) => break,
                            Some(record) => batch.add(key.clone(), &record),
                            None => {}
                        }
                        keys.next();
                    }
                    Ok::<_, ReplicaError>((batch, long, keys))
                })
                .await?;
            keys = rest;
            if let Some((key, record)) = long {
                repaired.step.work.bytes += record.len();
                self.send_pieces(peer, &key, record).await?;
                self.counters.increment(Counter::RecordsSent);
            }
            if batch.keys.is_empty() {
                continue;
            }
            self.counters.add(Counter::RecordsSent, batch.keys.len() as u64);
            let RecordBatch { keys: stored, lengths, payload } = batch;
            repaired.step.calls += 1;
            repaired.step.work.writes += stored.len();
            repaired.step.work.bytes += payload.len();
            let request = RepairRequest::Store { keys: stored, lengths };
            let (reply, _) = self.ask(peer, request, Bytes::from(payload)).await?;
            let RepairReply::Stored { purged } = reply else { return Err(unexpected()) };
            repaired.theirs.extend(purged);
        }
        Ok(())
    }

    pub(super) fn is_remote(&self, peer: NodeIndex) -> bool {
        self.cluster.view().topology.node(peer).is_some_and(|node| node.dc != self.cluster.own_dc())
    }

    pub(super) async fn ask(
        &self,
        peer: NodeIndex,
        request: RepairRequest,
        payload: Bytes,
    ) -> Result<(RepairReply, Bytes), RepairError> {
        let began = self.env.mono();
        let traffic = Traffic::new(Class::Bulk, scope_of_request(&request));
        let (request, deadline) = (PeerRequest::Tree(request), began.after(CALL_DEADLINE));
        let call = self.peers.invoke(peer, &request, deadline).payload(payload);
        let answered = call.traffic(traffic).in_full().await?;
        self.counters.add(Counter::RepairBytes, answered.wire_bytes as u64);
        if self.is_remote(peer) {
            self.counters.add(Counter::RepairBytesFar, answered.wire_bytes as u64);
        }
        match answered.reply {
            PeerReply::Tree(RepairReply::Busy) => Err(RepairError::Busy),
            PeerReply::Tree(reply) => Ok((reply, answered.payload)),
            PeerReply::Failed(Failure::Invalid(invalid)) => {
                Err(RepairError::Refused(format!("the peer says: {invalid}")))
            }
            PeerReply::Failed(failure) => {
                Err(RepairError::Failed(format!("the peer says: {failure}")))
            }
            _ => Err(unexpected()),
        }
    }
}
