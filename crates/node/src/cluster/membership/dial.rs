//! Keeps a connection to every other node, also to those that join later.
//!
//! One task per peer dials while there is no link, and ends when the peer is removed from the topology. The node with the smaller
//! index dials at once, the other one waits a moment, so that two nodes that start together make one connection, not two. A node
//! that has another certificate than its links show makes new ones (`net/renewal.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::{Epoch, NodeIndex};
use bytes::Bytes;

use super::Membership;
use crate::cluster::net::{LinkClose, PeerAddress};

/// First and longest pause between two attempts to connect; it doubles in between, with jitter. A healed partition is
/// noticed within the longest pause plus a handshake.
const REDIAL_FIRST: Duration = Duration::from_millis(100);
const REDIAL_LONGEST: Duration = Duration::from_secs(1);

/// How long an attempt may take: four round trips of 200 ms, and as much again for a busy machine. Below QUIC's own
/// patience, so that an attempt begun during a partition does not outlive it for long.
const DIAL_DEADLINE: Duration = Duration::from_secs(2);

/// How long the node with the greater index leaves the first attempt to the other one: a handshake within a datacenter. A node
/// that was restarted cannot leave it for longer, because the others may be pausing between two attempts. Where round trips are
/// longer, two nodes that start together make two connections, which does no harm.
const YIELD_TO_SMALLER: Duration = Duration::from_millis(50);

/// How long the links to a node stay open that was removed: it learns on them that it was.
const REMOVED_LINGER: Duration = Duration::from_secs(5);

/// How often a peer that is connected is looked after, besides being told of changes.
const LOOK_PERIOD: Duration = Duration::from_secs(1);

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

    /// Starts a task for each node that is not among those `known`, and adds it to them.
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
                // Registered before the second look, so that a change in between is not missed.
                let changed = self.peers.changed(peer);
                tokio::select! {
                    biased;
                    () = self.tasks.cancelled() => return,
                    () = changed => {}
                    () = self.env.sleep(LOOK_PERIOD) => {}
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
        // It hears the epoch that removed it, and fetches the topology.
        let is_told = self.peers.notify(peer, &self.gossip(), Bytes::new()).is_ok();
        if is_told && !self.pause(REMOVED_LINGER).await {
            return;
        }
        let reason = "the node was removed from the cluster".to_owned();
        self.peers.close(peer, &LinkClose::Denied(reason));
    }

    async fn dial(&self, peer: NodeIndex, address: &PeerAddress) {
        let deadline = self.env.mono().after(DIAL_DEADLINE);
        let attempt = self.env.until(deadline, self.transport.connect(address.clone()));
        let outcome = tokio::select! {
            biased;
            () = self.tasks.cancelled() => return,
            outcome = attempt => outcome,
        };
        let trouble = match outcome {
            Some(Ok(link)) => return self.links.serve_peer(peer, link),
            Some(Err(failure)) => failure.detail,
            None => format!("{} did not answer within {DIAL_DEADLINE:?}", address.address),
        };
        self.links.on_dial_failed(&trouble);
        if self.peers.note_trouble(peer, &trouble) {
            tracing::warn!(peer = %address.identity, trouble, "cannot connect");
        }
    }

    /// Where `peer` is; `None` if one of the two nodes was removed.
    fn address_of(&self, peer: NodeIndex) -> Option<PeerAddress> {
        let view = self.cluster.view();
        let are_members = view.topology.has(peer) && !self.cluster.is_removed();
        let node = view.topology.node(peer).filter(|_| are_members)?;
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
