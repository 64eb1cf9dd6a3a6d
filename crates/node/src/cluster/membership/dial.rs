//! Keeps a connection to every other node, also to those that join later.
//!
//! One task per peer dials while there is no link, and exits when the peer is removed from the topology. The node with the lower
//! index dials immediately and the other waits briefly, so that two nodes that start together open only one connection. A node
//! whose certificate has changed opens new links (`net/renewal`).

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::{Epoch, NodeIndex};
use bytes::Bytes;

use super::Membership;
use crate::cluster::net::{LinkClose, PeerAddress};

/// The initial and maximum reconnect delays, for exponential backoff with jitter. A healed partition is noticed within the
/// maximum delay plus a handshake.
const REDIAL_FIRST: Duration = Duration::from_millis(100);
const REDIAL_LONGEST: Duration = Duration::from_secs(1);

/// The connect timeout: four 200 ms round trips, doubled for a busy machine. It is shorter than QUIC's own timeout, so that an
/// attempt started during a partition does not outlast it by much.
pub(super) const DIAL_DEADLINE: Duration = Duration::from_secs(2);

/// How long the node with the higher index waits for the other to dial: one handshake within a datacenter. A longer wait would
/// delay a restarted node, whose peers may be backing off. With longer round trips, two nodes that start together open two
/// connections, which is harmless.
const YIELD_TO_SMALLER: Duration = Duration::from_millis(50);

/// How long links to a removed node stay open, so that it can learn of its removal.
const REMOVED_LINGER: Duration = Duration::from_secs(5);

/// How often a connected peer's links are checked, in addition to change notifications.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Membership {
    /// Connects to nodes that join, until this one stops.
    pub(super) async fn follow_topology(&self, mut known: BTreeSet<NodeIndex>) {
        let mut epoch = Epoch(0);
        loop {
            tokio::select! {
                biased;
                () = self.tasks.cancelled() => return,
                later = self.cluster.later_epoch(epoch) => epoch = later,
            }
            self.connect_to_new(&mut known);
        }
    }

    /// Starts a dial task for each node that is not yet in `known`, and inserts it.
    pub(super) fn connect_to_new(&self, known: &mut BTreeSet<NodeIndex>) {
        let nodes = self.cluster.view().topology.node_indices();
        for node in nodes.filter(|&node| known.insert(node)) {
            let membership = self.clone();
            self.tasks.spawn("dial", async move { membership.keep_connected(node).await });
        }
    }

    async fn keep_connected(&self, peer: NodeIndex) {
        if self.cluster.own() > peer && !self.pause(YIELD_TO_SMALLER).await {
            return;
        }
        let mut pause = REDIAL_FIRST;
        while let Some(address) = self.address_of(peer) {
            if self.peers.is_connected(peer) {
                pause = REDIAL_FIRST;
                if self.peers.needs_renewal(peer) {
                    self.dial(peer, &address).await;
                }
                self.peers.close_outdated(peer);
                // Wait for a link change or the next periodic check.
                let changed = self.peers.changed(peer);
                tokio::select! {
                    biased;
                    () = self.tasks.cancelled() => return,
                    () = changed => {}
                    () = self.env.sleep(CHECK_INTERVAL) => {}
                }
                continue;
            }
            self.dial(peer, &address).await;
            if self.peers.is_connected(peer) {
                continue;
            }
            if !self.pause(self.env.jitter(pause)).await {
                return;
            }
            pause = (pause * 2).min(REDIAL_LONGEST);
        }
        if self.cluster.view().topology.has(peer) {
            return;
        }
        // The gossip carries the epoch of the removal, which makes the peer fetch the topology.
        let is_notified = self.peers.notify(peer, &self.gossip(), Bytes::new()).is_ok();
        if is_notified && !self.pause(REMOVED_LINGER).await {
            return;
        }
        let reason = "the node was removed from the cluster".to_owned();
        self.peers.close(peer, &LinkClose::Denied(reason));
    }

    /// Connects, and runs the handshake. Returns `Ok` early if the node is stopping.
    pub(super) async fn connect(&self, address: &PeerAddress) -> Result<(), String> {
        let deadline = self.env.mono().after(DIAL_DEADLINE);
        let attempt = async {
            match self.env.until(deadline, self.transport.connect(address.clone())).await {
                Some(Ok(link)) => self.links.open_peer(link).await,
                Some(Err(failure)) => Err(failure.detail),
                None => Err(format!("{} did not answer within {DIAL_DEADLINE:?}", address.address)),
            }
        };
        tokio::select! {
            biased;
            () = self.tasks.cancelled() => Ok(()),
            outcome = attempt => outcome,
        }
    }

    async fn dial(&self, peer: NodeIndex, address: &PeerAddress) {
        let Err(trouble) = self.connect(address).await else { return };
        self.links.on_dial_failed(&trouble);
        if self.peers.note_trouble(peer, &trouble) {
            tracing::warn!(peer = %address.identity, trouble, "cannot connect");
        }
    }

    /// The address of `peer`; `None` if it or this node was removed.
    fn address_of(&self, peer: NodeIndex) -> Option<PeerAddress> {
        let are_members = self.cluster.view().topology.has(peer) && !self.cluster.is_removed();
        self.last_address_of(peer).filter(|_| are_members)
    }

    /// The address of `peer`, even if it was removed.
    pub(super) fn last_address_of(&self, peer: NodeIndex) -> Option<PeerAddress> {
        let view = self.cluster.view();
        let node = view.topology.node(peer)?;
        let role = Role::Node {
            dc: view.dc_name(node.dc)?.clone(),
            rack: node.rack.clone(),
            node: node.name.clone(),
        };
        let identity = Identity { cluster: view.topology.cluster().clone(), role };
        let address = view.topology.address_from(self.cluster.own_dc(), peer)?.to_owned();
        Some(PeerAddress { address, identity })
    }
}
