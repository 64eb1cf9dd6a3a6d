//! Gossip on a peer link: the first message, and what this node does with the gossip that it receives.

use atoll_protocol::wire::{self, Envelope, Gossip};
use bytes::Bytes;

use super::PeerService;
use super::gossip_order::Stamp;
use crate::cluster::membership::Input;
use crate::cluster::net::{Greeting, PeerLink};

impl PeerService {
    /// Sends gossip on a new link immediately, rather than within a second. The peer learns this node's boot ID, so after a
    /// restart it closes the dead links instead of sending on them.
    pub(in crate::request::service) fn introduce(&self, to: &PeerLink) {
        let view = self.cluster.view();
        // In a large cluster, truncate the list of silent nodes, since the peer's features are not known yet. It gets the rest
        // with the next round of gossip.
        let thresholds = self.env.thresholds();
        let listed = if thresholds.is_large(&view.topology) {
            thresholds.listed_nodes_max
        } else {
            usize::MAX
        };
        let silent =
            self.parts.detection.suspicions().silent.iter().take(listed).copied().collect();
        let notice = view.gossip(self.parts.facts.boot, silent);
        let envelope = Envelope { request: 0, epoch: view.topology.epoch(), budget: None };
        if let Ok(frame) = wire::to_frame(&notice, Bytes::new(), envelope) {
            // Ignore a failure: a link that has already closed needs no gossip.
            let _ = to.link.send(frame);
        }
    }

    /// Compares a peer's digests with ours; on a difference exchanges keyspaces with it.
    pub(super) fn on_gossip(&self, from: &PeerLink, stamp: Stamp, gossip: Gossip) {
        let (view, peer) = (self.cluster.view(), from.peer);
        if self.peers.learn_boot(peer, from.id, gossip.boot) == Greeting::First {
            self.parts.detection.tell(Input::Greeted(peer));
        }
        let is_same_epoch = stamp.epoch == view.topology.epoch();
        if is_same_epoch && gossip.topology != view.founding_digest() {
            tracing::error!(
                peer = %view.label(peer),
                "other nodes hold data in the peer's topology; compare the files that both nodes were founded with"
            );
        }
        if self.gossip_order.accept(peer, gossip.boot, stamp) {
            self.parts.detection.tell(Input::Silence { from: peer, silent: gossip.silent });
        }
        if gossip.keyspaces == view.gossiped_digest() {
            return;
        }
        self.keyspaces.start_exchange(peer, gossip.keyspaces);
    }
}
