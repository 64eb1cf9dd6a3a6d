//! Fetches locally unreadable leaves from all other replicas, for `gather.rs`.
//!
//! A replica in this datacenter sends all its records. The others list their digests, and send only the records that this node has
//! neither received nor stored outside the damage, so a repair moves little data between datacenters.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use atoll_protocol::collections::{VecSet, sort};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::{Holding, Leaf, record_digest};
use atoll_protocol::record::PIECE_BYTES_MAX;
use atoll_protocol::wire::{RECORDS_BYTES_MAX, RECORDS_MAX};
use atoll_storage::KeyRange;
use bytes::Bytes;

use super::error::RepairError;
use super::owned::MerkleTreeId;
use super::purged::Repaired;
use super::ranges::is_within;
use super::state::Initiator;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::Replica;

/// The pause before busy partitions are tried again: about one round trip between regions.
const BUSY_PAUSE: Duration = Duration::from_millis(100);

/// How long busy partitions are retried without progress: twice the time after which an abandoned claim expires.
const BUSY_MAX: Duration = Duration::from_secs(20);

/// The memory for the keys and digests of received records. Records beyond it are fetched from every replica.
const RECEIVED_BYTES_MAX: usize = 64 << 20;

/// The memory overhead of a received record's entry, excluding its key.
const ENTRY_BYTES: usize = 64;

/// The leaves to fetch from each peer.
pub(super) type Leaves = BTreeMap<(NodeIndex, MerkleTreeId), VecSet<Leaf>>;

/// The records of one tree that need not be fetched again. By default, none are remembered.
#[derive(Debug, Default)]
pub(super) struct Received {
    records: BTreeSet<(u64, Bytes)>,
    bytes: usize,
    bytes_max: usize,
}

/// The remaining work for one tree.
#[derive(Default)]
struct Remaining {
    /// The peers that have not replied in full, those of this datacenter first.
    sources: VecDeque<(NodeIndex, Vec<Leaf>)>,
    received: Received,
}

impl Received {
    /// Remembers `records`, which are about to be joined. A failed join ends the recovery.
    pub(super) fn note(&mut self, records: &[(Bytes, Bytes)]) {
        for (key, record) in records {
            if self.bytes >= self.bytes_max {
                return;
            }
            self.bytes += ENTRY_BYTES + key.len();
            self.records.insert((record_digest(record), Bytes::copy_from_slice(key)));
        }
    }

    fn has(&self, holding: &Holding) -> bool {
        self.records.contains(&(holding.digest, holding.key.clone()))
    }
}

impl Initiator {
    /// Fetches the `wanted` records in `leaves`. Busy partitions are retried alone: under load, there may be no moment at which
    /// all are free.
    pub(super) async fn fetch_leaves(
        &self,
        leaves: Leaves,
        wanted: &[KeyRange],
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        let (mut left, mut progressed) = (self.by_tree(leaves), self.env.mono());
        // The memory that the busy trees in `left` hold.
        let mut held = 0;
        loop {
            for (tree, Remaining { mut sources, received }) in std::mem::take(&mut left) {
                held -= received.bytes;
                let bytes_max = RECEIVED_BYTES_MAX.saturating_sub(held);
                repaired.received = Received { bytes_max, ..received };
                while let Some((peer, leaves)) = sources.front() {
                    let fetching = self.fetch_new((*peer, tree), leaves, wanted, repaired);
                    match self.claimed(*peer, tree.partition, fetching).await {
                        Err(RepairError::Busy)
                            if self.env.mono().since(progressed) < BUSY_MAX
                                && self.has_group_of(tree)
                                && !seeded_bug(Mutant::BusyPeerRestartsSalvage) =>
                        {
                            break;
                        }
                        result => result?,
                    }
                    progressed = self.env.mono();
                    sources.pop_front();
                }
                let received = std::mem::take(&mut repaired.received);
                if !sources.is_empty() {
                    held += received.bytes;
                    left.insert(tree, Remaining { sources, received });
                }
            }
            if left.is_empty() {
                return Ok(());
            }
            self.env.sleep(BUSY_PAUSE).await;
        }
    }

    /// Whether the placement group of `tree` still exists. After a change of factors, peers call it busy forever.
    fn has_group_of(&self, tree: MerkleTreeId) -> bool {
        !self.cluster.view().keyspaces_of(tree.sets).is_empty()
    }

    /// Joins the `holdings` that have an exact local copy outside the damage, as if the peer had sent them. That makes them durable
    /// above the damage. Returns the keys of the others.
    async fn join_intact(
        &self,
        holdings: Vec<Holding>,
        repaired: &mut Repaired,
    ) -> Result<Vec<Bytes>, RepairError> {
        let (mut left, mut missing) = (holdings.into_iter(), Vec::new());
        while !left.as_slice().is_empty() {
            let replica = self.local.replica.clone();
            let read = move || (intact_copies(&replica, &mut left, &mut missing), left, missing);
            let intact;
            (intact, left, missing) = self.env.background(read).await;
            repaired.received.note(&intact);
            repaired.step.work.reads += intact.len();
            repaired.step.work.writes += intact.len();
            self.local.join_records(intact).await?;
        }
        Ok(missing)
    }

    fn by_tree(&self, leaves: Leaves) -> BTreeMap<MerkleTreeId, Remaining> {
        let mut leaves: Vec<_> = leaves.into_iter().collect();
        sort::by_key(&mut leaves, |((peer, _), _)| self.is_remote(*peer));
        let mut trees = BTreeMap::<_, Remaining>::new();
        for ((peer, tree), leaves) in leaves {
            trees
                .entry(tree)
                .or_default()
                .sources
                .push_back((peer, leaves.into_iter().collect::<Vec<_>>()));
        }
        trees
    }

    /// Fetches the peer's `wanted` records in `leaves`, except those that another replica has sent.
    async fn fetch_new(
        &self,
        (peer, tree): (NodeIndex, MerkleTreeId),
        leaves: &[Leaf],
        wanted: &[KeyRange],
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        if repaired.received.records.is_empty() && !self.is_remote(peer) {
            return self
                .fetch_everything((peer, tree), leaves.to_vec(), Some(wanted), repaired)
                .await;
        }
        let mut after = None;
        loop {
            let (mut holdings, more) = self.holdings_of((peer, tree), leaves, after).await?;
            after = holdings.last().filter(|_| more).map(|last| last.key.clone());
            repaired.step.calls += 1;
            repaired.step.work.keys += holdings.len();
            holdings.retain(|holding| {
                is_within(wanted, &holding.key) && !repaired.received.has(holding)
            });
            let missing: Vec<Bytes> = self.join_intact(holdings, repaired).await?;
            self.fetch(peer, missing, repaired).await?;
            if after.is_none() {
                return Ok(());
            }
            self.rest(peer, &mut repaired.step).await;
        }
    }
}

/// Takes `holdings` until their exact local copies would fill a message. Adds the keys without such a copy to `missing`.
fn intact_copies(
    replica: &Replica,
    holdings: &mut impl Iterator<Item = Holding>,
    missing: &mut Vec<Bytes>,
) -> Vec<(Bytes, Bytes)> {
    let (mut intact, mut bytes) = (Vec::new(), 0);
    for Holding { key, digest } in holdings.take(RECORDS_MAX) {
        match replica.readable_remains(&key) {
            Some(record) if record.len() <= PIECE_BYTES_MAX && record_digest(&record) == digest => {
                bytes += record.len();
                intact.push((key, record));
            }
            _ => missing.push(key),
        }
        if bytes >= RECORDS_BYTES_MAX {
            break;
        }
    }
    intact
}
