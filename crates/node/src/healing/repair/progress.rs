//! The progress and pause state of anti-entropy.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

use crate::runtime::per_node::PerNode;

/// Shared by the tasks of all peers.
pub(super) struct RepairProgress {
    is_paused: AtomicBool,
    /// The number of full comparisons requested.
    starts: AtomicU64,
    peers: PerNode<Mutex<PeerProgress>>,
}

#[derive(Clone, Copy, Default)]
struct PeerProgress {
    pending: usize,
    /// When the last complete round began.
    round_began: Option<MonoTime>,
    /// Whether a comparison has failed since the last complete round.
    has_failed: bool,
}

impl RepairProgress {
    pub(super) fn new(peers: usize) -> Self {
        Self {
            is_paused: AtomicBool::default(),
            starts: AtomicU64::default(),
            peers: PerNode::of_defaults(peers),
        }
    }

    pub(super) fn pause(&self) {
        self.is_paused.store(true, Ordering::Relaxed);
    }

    /// Resumes anti-entropy and requests a full comparison.
    pub(super) fn start(&self) {
        self.starts.fetch_add(1, Ordering::Relaxed);
        self.is_paused.store(false, Ordering::Relaxed);
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Relaxed)
    }

    /// The number of full comparisons requested. Workers start one when it changes.
    pub(super) fn starts(&self) -> u64 {
        self.starts.load(Ordering::Relaxed)
    }

    /// Sets the number of comparisons with `peer` that are queued outside the regular round.
    pub(super) fn note_pending(&self, peer: NodeIndex, pending: usize) {
        self.peers[peer].lock().pending = pending;
    }

    /// Records the completion of the round with `peer` that started at `began`.
    pub(super) fn complete(&self, peer: NodeIndex, began: MonoTime) {
        let mut progress = self.peers[peer].lock();
        progress.round_began = Some(began);
        progress.has_failed = false;
    }

    /// Records a failed comparison with `peer`. Returns true for the first failure of a round. Only that one is logged, because a
    /// full disk fails every comparison.
    pub(super) fn note_failure(&self, peer: NodeIndex) -> bool {
        !std::mem::replace(&mut self.peers[peer].lock().has_failed, true)
    }

    /// The number of queued comparisons with the peers that `counts` selects.
    pub(super) fn pending(&self, counts: impl Fn(NodeIndex) -> bool) -> u64 {
        self.peers
            .used()
            .filter(|(peer, _)| counts(*peer))
            .map(|(_, progress)| progress.lock().pending as u64)
            .sum()
    }

    /// The time since the start of the last complete round, for the peer that is furthest behind; `None` if any of `peers` has
    /// not completed one.
    pub(super) fn last_round(
        &self,
        peers: impl IntoIterator<Item = NodeIndex>,
        now: MonoTime,
    ) -> Option<Duration> {
        let began = |peer| self.peers[peer].lock().round_began.map(|began| now.since(began));
        let spans: Option<Vec<Duration>> = peers.into_iter().map(began).collect();
        spans?.into_iter().max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_round_is_that_of_the_peer_furthest_behind() {
        let progress = RepairProgress::new(3);
        let at = MonoTime::from_nanos;
        let peers = [NodeIndex(0), NodeIndex(2)];
        assert_eq!(progress.last_round(peers, at(100)), None);
        progress.complete(peers[0], at(90));
        assert_eq!(progress.last_round(peers, at(100)), None, "none with the other one");
        progress.complete(peers[1], at(40));
        assert_eq!(progress.last_round(peers, at(100)), Some(Duration::from_nanos(60)));
        assert_eq!(progress.last_round([], at(100)), None);
        let failures = [(); 3].map(|()| progress.note_failure(peers[0]));
        assert_eq!(failures, [true, false, false], "one line a round");
        progress.complete(peers[0], at(100));
        assert!(progress.note_failure(peers[0]));
        progress.note_pending(peers[0], 4);
        progress.note_pending(peers[1], 3);
        assert_eq!(progress.pending(|_| true), 7);
    }
}
