//! Pending comparisons: partitions of which a peer missed a write, and which are compared before the next round.
//!
//! In memory: a restart compares everything once anyway.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::plan::MerkleTreeId;
use crate::runtime::per_node::PerNode;

/// One entry per peer and partition at most.
pub(super) struct PendingComparisons {
    peers: PerNode<PeerComparisons>,
}

#[derive(Default)]
struct PeerComparisons {
    trees: Mutex<BTreeSet<MerkleTreeId>>,
    added: Notify,
    /// Until when hints for the peer are being delivered, in nanoseconds of `MonoTime`.
    deferred_until: AtomicU64,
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

    pub(super) fn take(&self, peer: NodeIndex) -> BTreeSet<MerkleTreeId> {
        std::mem::take(&mut *self.peers[peer].trees.lock())
    }

    /// Has comparisons with `peer` wait until then.
    pub(super) fn defer(&self, peer: NodeIndex, until: MonoTime) {
        self.peers[peer].deferred_until.store(until.as_nanos(), Ordering::Relaxed);
    }

    /// Until when comparisons with `peer` wait.
    pub(super) fn deferred_until(&self, peer: NodeIndex) -> MonoTime {
        MonoTime::from_nanos(self.peers[peer].deferred_until.load(Ordering::Relaxed))
    }

    /// How many there are, of all peers.
    pub(super) fn len(&self) -> u64 {
        self.peers.values().map(|comparisons| comparisons.trees.lock().len() as u64).sum()
    }

    /// Resolves once something was added since it resolved last.
    pub(super) async fn added(&self, peer: NodeIndex) {
        self.peers[peer].added.notified().await;
    }
}
