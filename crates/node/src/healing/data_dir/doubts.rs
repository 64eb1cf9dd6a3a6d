//! Holds back a replica that has lost data of serial keys, if too few intact replicas were left (`protocol::topology::Doubts`).
//!
//! 1. A refill or the repair of a damaged file raises the doubt. This node's replica then takes no part in requests for these keys.
//! 2. The node serves all other keys, and votes on the topology. But it stays stored and announced as refilling, and hands no
//!    partition over. So a restart finds the doubt again, and no other replica counts this one as intact.
//! 3. The voters record the doubt (`control/changes/finish.rs`). From then on all nodes refuse the keys, also after a move.
//!
//! Before cluster version 8, a possible loss is only reported.

use atoll_protocol::directory::ServingState;
use atoll_protocol::topology::{ClusterVersion, Doubts};

use super::Directory;
use crate::mutants::{Mutant, seeded_bug};

impl Directory {
    /// Raises `doubts`, and returns once that is durable.
    pub(crate) async fn raise_doubts(&self, doubts: &Doubts) {
        let cluster = &self.inner.deps.cluster;
        if doubts.is_empty() || cluster.view().topology.cluster_version() < ClusterVersion::V8 {
            return;
        }
        tracing::error!("ALARM: serial keys may have lost acknowledged writes; see `atoll status`");
        let storing = self.inner.storing.lock().await;
        cluster.add_doubts(doubts);
        self.store(ServingState::Filling, self.own().generation).await;
        drop(storing);
        self.introduce_again().await;
    }

    /// Lets the watcher store and announce that the voters have recorded this node's doubts.
    pub(crate) fn note_doubts_recorded(&self) {
        self.inner.changed.notify_one();
    }

    /// Persists the end of a refill under `generation`, or its postponement by a doubt.
    pub(super) async fn store_filled(&self, generation: u64) {
        let _storing = self.inner.storing.lock().await;
        let is_held = self.inner.deps.cluster.unrecorded_doubts().is_some()
            && !seeded_bug(Mutant::RestartClearsDoubt);
        self.store(if is_held { ServingState::Filling } else { ServingState::Serving }, generation)
            .await;
    }

    /// Persists the end of a refill once its doubts are recorded.
    pub(super) async fn store_released(&self) {
        let stored = self.inner.own.lock().directory;
        if stored.standing == ServingState::Filling
            && self.inner.deps.replica.standing() == ServingState::Serving
            && self.inner.deps.cluster.unrecorded_doubts().is_none()
        {
            self.store_filled(stored.generation).await;
        }
    }
}
