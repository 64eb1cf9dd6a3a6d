//! Pending comparisons: partitions of which a peer missed a write, and which are compared before the next round.
//!
//! Not persisted, because a restart triggers a full comparison anyway.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Repair;
use super::owned::MerkleTreeId;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::per_node::PerNode;

/// The comparisons that are scheduled because a peer missed writes. Each tree is listed at most once per peer.
pub(super) struct PendingComparisons {
    peers: PerNode<PeerComparisons>,
}

#[derive(Default)]
struct PeerComparisons {
    trees: Mutex<BTreeSet<MerkleTreeId>>,
    gaps: Mutex<BTreeMap<MerkleTreeId, Gap>>,
    orphans: Mutex<Option<Orphans>>,
    /// The last seen value of `View::regroupings`. It changes when a keyspace moves to another placement group, and `gaps` must
    /// then be updated.
    regroupings: AtomicU64,
    added: Notify,
    /// Until when hints for the peer are being delivered, in nanoseconds of `MonoTime`.
    deferred_until: AtomicU64,
}

/// Writes to one tree that a peer in another datacenter may lack, and that have no hint. They count as replication lag.
struct Gap {
    /// The time of the oldest missed write.
    since: WallTime,
    /// The time of the oldest write missed since the last comparison began.
    uncovered: Option<WallTime>,
}

/// The gaps of one peer in partitions that this node has handed over (`handoff/orphans.rs`).
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Orphans {
    since: WallTime,
    /// Counts the additions, so that an answer about earlier ones is not taken for all.
    additions: u64,
    pub(crate) partitions: BTreeSet<Partition>,
    /// What each current owner has answered to the first request of an epoch.
    pub(crate) tickets: VecMap<(Epoch, NodeIndex), WallTime>,
}

impl PendingComparisons {
    pub(super) fn new(peers: usize) -> Self {
        Self { peers: PerNode::of_defaults(peers) }
    }

    pub(super) fn add(&self, peer: NodeIndex, tree: MerkleTreeId) {
        let comparisons = &self.peers[peer];
        if comparisons.trees.lock().insert(tree) {
            comparisons.added.notify_one();
        }
    }

    pub(super) fn add_gap(&self, peer: NodeIndex, tree: MerkleTreeId, since: WallTime) {
        let mut gaps = self.peers[peer].gaps.lock();
        let gap = gaps.entry(tree).or_insert(Gap { since, uncovered: None });
        gap.since = gap.since.min(since);
        gap.uncovered = gap.uncovered.into_iter().chain([since]).min();
        drop(gaps);
        self.add(peer, tree);
    }

    pub(super) fn add_orphan(&self, peer: NodeIndex, partition: Partition, since: WallTime) {
        let mut orphans = self.peers[peer].orphans.lock();
        let (since, additions, mut partitions) = match orphans.take() {
            Some(old) => (since.min(old.since), old.additions + 1, old.partitions),
            None => (since, 0, BTreeSet::new()),
        };
        partitions.insert(partition);
        *orphans = Some(Orphans { since, additions, partitions, tickets: VecMap::new() });
    }

    pub(super) fn gaps(&self, peer: NodeIndex) -> Vec<(MerkleTreeId, WallTime)> {
        self.peers[peer].gaps.lock().iter().map(|(tree, gap)| (*tree, gap.since)).collect()
    }

    /// Records `count`, the current value of `View::regroupings`. Returns whether it has changed, which means that a keyspace has
    /// moved to another placement group.
    pub(super) fn note_regroupings(&self, peer: NodeIndex, count: u64) -> bool {
        self.peers[peer].regroupings.swap(count, Ordering::Relaxed) != count
    }

    pub(super) fn oldest_gap(&self, peer: NodeIndex) -> Option<WallTime> {
        let oldest = self.peers[peer].gaps.lock().values().map(|gap| gap.since).min();
        let orphaned = self.peers[peer].orphans.lock().as_ref().map(|orphans| orphans.since);
        oldest
            .into_iter()
            .chain(orphaned)
            .min()
            .filter(|_| !seeded_bug(Mutant::LagIgnoresDroppedHints))
    }

    /// Records the start of a comparison of `trees`, which covers all writes missed so far. Only the worker of `peer` calls this.
    pub(super) fn begin(&self, peer: NodeIndex, trees: &[MerkleTreeId]) {
        let mut gaps = self.peers[peer].gaps.lock();
        for tree in trees {
            gaps.entry(*tree).and_modify(|gap| gap.uncovered = None);
        }
    }

    /// Records a successful comparison: `peer` now has every write that it lacked when the comparison began.
    pub(super) fn complete(&self, peer: NodeIndex, tree: MerkleTreeId) {
        let mut gaps = self.peers[peer].gaps.lock();
        if let Some(since) = gaps.remove(&tree).and_then(|gap| gap.uncovered) {
            gaps.insert(tree, Gap { since, uncovered: Some(since) });
        }
    }

    pub(super) fn take(&self, peer: NodeIndex) -> BTreeSet<MerkleTreeId> {
        std::mem::take(&mut *self.peers[peer].trees.lock())
    }

    /// Defers comparisons with `peer` until `until`.
    pub(super) fn defer(&self, peer: NodeIndex, until: MonoTime) {
        self.peers[peer].deferred_until.store(until.as_nanos(), Ordering::Relaxed);
    }

    /// Until when comparisons with `peer` wait.
    pub(super) fn deferred_until(&self, peer: NodeIndex) -> MonoTime {
        MonoTime::from_nanos(self.peers[peer].deferred_until.load(Ordering::Relaxed))
    }

    /// The number of pending comparisons with the peers that `counts` selects.
    pub(super) fn len(&self, counts: impl Fn(NodeIndex) -> bool) -> u64 {
        self.peers
            .used()
            .filter(|(peer, _)| counts(*peer))
            .map(|(_, comparisons)| comparisons.trees.lock().len() as u64)
            .sum()
    }

    /// Resolves once a comparison has been added since the previous wait.
    pub(super) async fn added(&self, peer: NodeIndex) {
        self.peers[peer].added.notified().await;
    }
}

impl Repair {
    /// The time of the oldest write to `tree` that only a comparison can bring to `peer`.
    pub(crate) fn gap_since(&self, peer: NodeIndex, tree: MerkleTreeId) -> Option<WallTime> {
        self.schedule().pending.peers[peer].gaps.lock().get(&tree).map(|gap| gap.since)
    }

    pub(crate) fn add_orphan(&self, peer: NodeIndex, partition: Partition, since: WallTime) {
        self.schedule().pending.add_orphan(peer, partition, since);
    }

    pub(crate) fn orphans(&self) -> Vec<(NodeIndex, Orphans)> {
        let peers = self.schedule().pending.peers.used();
        peers.filter_map(|(peer, pending)| Some((peer, pending.orphans.lock().clone()?))).collect()
    }

    /// Replaces the orphans of `peer`, unless more were added since `before`.
    pub(crate) fn replace_orphans(
        &self,
        peer: NodeIndex,
        before: &Orphans,
        after: Option<Orphans>,
    ) {
        let mut orphans = self.schedule().pending.peers[peer].orphans.lock();
        if orphans.as_ref() == Some(before) {
            *orphans = after;
        }
    }
}
