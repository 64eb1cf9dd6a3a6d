//! The digests of recent epochs. They tell a proposer that fell behind whether its proposal was the one decided.
//!
//! The history is in memory only. If no voter remembers an epoch, the outcome of the proposal stays unknown.

use atoll_protocol::ids::Epoch;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::methods::GetEpochDigest;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::Epochs;
use crate::cluster::net::OnNode;

/// Epochs that a node remembers: ten seconds at a hundred decisions per second.
const EPOCHS_MAX: usize = 1_000;

impl Epochs {
    /// The digest of `epoch`, if this node has recently installed it.
    pub(crate) fn remembered_digest(&self, epoch: Epoch) -> Option<u64> {
        self.inner.history.lock().get(&epoch).copied()
    }

    pub(super) fn remember(&self, decided: &Topology) {
        let digest = decided.digest();
        let mut history = self.inner.history.lock();
        history.insert(decided.epoch(), digest);
        if history.len() > EPOCHS_MAX {
            history.pop_first();
        }
    }

    /// The digest of the ancestor of `current` at `epoch`, from this node or a voter.
    pub(super) async fn ancestor_digest(
        &self,
        current: &Topology,
        epoch: Epoch,
        deadline: MonoTime,
    ) -> Option<u64> {
        // Replacing the voters by force may have discarded that epoch.
        if epoch.era() != current.epoch().era() {
            return None;
        }
        if let Some(digest) = self.remembered_digest(epoch) {
            return Some(digest);
        }
        let (deps, request) = (&self.inner.deps, OnNode(GetEpochDigest::new(epoch)));
        let mut replies = FuturesUnordered::new();
        for &voter in current.voters().iter().filter(|voter| **voter != deps.cluster.own()) {
            replies.push(deps.peers.invoke(voter, &request, deadline).into_future());
        }
        while let Some(reply) = replies.next().await {
            if let Ok(Some(digest)) = reply {
                return Some(digest);
            }
        }
        None
    }
}
