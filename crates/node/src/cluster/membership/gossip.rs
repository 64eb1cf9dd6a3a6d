//! Tells every peer once a second what this node believes; and at once when a peer falls silent or is heard again, or when the
//! topology has changed.

use std::time::Duration;

use atoll_protocol::ids::Epoch;
use atoll_protocol::wire::PeerNotice;
use bytes::Bytes;

use super::Membership;
use crate::runtime::workers::{Next, Report, Worker};

/// Pause between gossip rounds: keyspaces created during a partition spread within a second of its end.
const GOSSIP_PERIOD: Duration = Duration::from_secs(1);

/// Gossips with all peers.
pub(super) struct Gossiper {
    membership: Membership,
    /// The epoch that the peers have been told.
    told: Epoch,
}

impl Gossiper {
    pub(super) fn new(membership: Membership) -> Self {
        let told = membership.cluster.view().topology.epoch();
        Self { membership, told }
    }
}

impl Membership {
    /// What this node tells its peers now.
    pub(super) fn gossip(&self) -> PeerNotice {
        self.cluster.view().gossip(self.boot, self.detection.suspicions().silent.clone())
    }
}

impl Worker for Gossiper {
    async fn step(&mut self, _report: &Report) -> Next {
        let Membership { cluster, peers, .. } = &self.membership;
        let notice = self.membership.gossip();
        for peer in cluster.view().topology.node_indices().filter(|&peer| peer != cluster.own()) {
            // A peer without a connection hears the next round.
            let _ = peers.notify(peer, &notice, Bytes::new());
        }
        Next::Wait(GOSSIP_PERIOD)
    }

    async fn woken(&mut self) -> Duration {
        tokio::select! {
            biased;
            () = self.membership.detection.silence_changed() => {}
            epoch = self.membership.cluster.later_epoch(self.told) => self.told = epoch,
        }
        Duration::ZERO
    }
}
