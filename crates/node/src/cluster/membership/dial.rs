//! Keeps a connection to every other node, also to those that join later.
//!
//! One task per peer dials while there is no link, and exits when the peer is removed from the topology. The node with the lower
//! index dials immediately and the other waits briefly, so that two nodes that start together open only one connection. A node
//! whose certificate has changed opens new links (`net/renewal`).
//!
//! A large cluster paces its attempts (`dial_pacer`), gives each more time, and abandons one when the peer connects first.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::collections::VecMap;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_quic::CONNECT_DEADLINE;
use bytes::Bytes;
use tokio::sync::Notify;

use super::Membership;
use super::dial_pacer::{Attempt, DialPacer};
use crate::cluster::net::{Link, LinkClose, PeerAddress};
use crate::mutants::{Mutant, seeded_bug};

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

/// How often the links to all peers are checked, in addition to change notifications.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The signal that wakes the dial task of each peer.
type DialTasks = VecMap<NodeIndex, Arc<Notify>>;

impl Membership {
    /// Starts the dial tasks, and the task that supervises them.
    pub(super) fn start_dialling(&self) {
        let pacer = Arc::new(DialPacer::new(self.env.clone()));
        let (membership, mut tasks) = (self.clone(), DialTasks::new());
        let mut epoch = self.check_dial_tasks(&pacer, &mut tasks);
        self.tasks.spawn_until_stopped("dial-new-nodes", async move {
            let Self { env, cluster, .. } = &membership;
            loop {
                env.until(env.mono().after(CHECK_INTERVAL), cluster.later_epoch(epoch)).await;
                epoch = membership.check_dial_tasks(&pacer, &mut tasks);
            }
        });
    }

    /// Wakes the tasks that have work, and starts one for each new peer. Returns the epoch that was used.
    fn check_dial_tasks(&self, pacer: &Arc<DialPacer>, tasks: &mut DialTasks) -> Epoch {
        let (topology, own) = (&self.cluster.view().topology, self.cluster.own());
        tasks.retain(|&peer, wake| {
            if !topology.has(peer) || !self.peers.has_only_current_links(peer) {
                wake.notify_one();
            }
            topology.has(peer)
        });
        let mut peers: Vec<_> = topology.node_indices().filter(|node| *node != own).collect();
        pacer.set_peers(peers.len());
        // Each node starts with a different peer, so that none receives all handshakes at once.
        let next = peers.partition_point(|peer| *peer < own);
        peers.rotate_left(next);
        peers.retain(|peer| !tasks.contains_key(peer));
        for peer in peers {
            let wake = tasks.entry(peer).or_default().clone();
            let (membership, pacer) = (self.clone(), pacer.clone());
            self.tasks.spawn_until_stopped("dial", async move {
                membership.keep_connected(peer, &pacer, &wake).await;
                membership.disconnect_removed(peer).await;
            });
        }
        topology.epoch()
    }

    /// Keeps a connection to `peer`, and replaces it after a certificate renewal. Returns when `peer` or this node is removed.
    async fn keep_connected(&self, peer: NodeIndex, pacer: &DialPacer, wake: &Notify) {
        if self.cluster.own() > peer {
            self.env.sleep(YIELD_TO_SMALLER).await;
        }
        // A peer can accept each link and then close it, for example if its full disk cannot store the topology that lists this
        // node. So back off from the second link in a row that was short-lived.
        let (mut stable_from, mut short_links) = (MonoTime::ZERO, 0_u32);
        while self.address_of(peer).is_some() {
            if !self.peers.is_connected(peer) {
                let was_short =
                    self.env.mono() < stable_from && !seeded_bug(Mutant::RedialWithoutBackoff);
                short_links = if was_short { short_links.saturating_add(1) } else { 0 };
                if let Some(retries) = short_links.checked_sub(2) {
                    let pause = Backoff::new(REDIAL_FIRST, REDIAL_LONGEST).delay(retries);
                    self.env.sleep(self.env.jitter(pause)).await;
                }
                if !self.peers.is_connected(peer) {
                    self.reconnect(peer, pacer).await;
                }
                stable_from = self.env.mono().after(REDIAL_LONGEST);
                continue;
            }
            if self.peers.needs_renewal(peer) {
                self.dial(peer, pacer, Attempt::Retry).await;
            }
            self.peers.close_outdated(peer);
            tokio::select! {
                biased;
                () = self.peers.changed(peer) => {}
                () = wake.notified() => {}
            }
        }
    }

    /// Dials until `peer` is connected, or either node is removed.
    async fn reconnect(&self, peer: NodeIndex, pacer: &DialPacer) {
        let is_over = || self.peers.is_connected(peer) || self.address_of(peer).is_none();
        self.dial(peer, pacer, Attempt::First).await;
        let _unreachable = (!is_over()).then(|| pacer.count_unreachable());
        let mut pause = REDIAL_FIRST;
        while !is_over() {
            self.env.sleep(self.env.jitter(pause.min(REDIAL_LONGEST))).await;
            if pause > REDIAL_LONGEST {
                tokio::select! {
                    biased;
                    () = self.peers.connected(peer) => {}
                    () = pacer.recovered.notified() => {}
                    () = self.env.sleep(self.env.jitter(pause - REDIAL_LONGEST)) => {}
                }
            }
            if !is_over() {
                self.dial(peer, pacer, Attempt::Retry).await;
            }
            pause = Backoff::new(REDIAL_FIRST, REDIAL_LONGEST + pacer.backoff_max()).after(pause);
        }
    }

    async fn disconnect_removed(&self, peer: NodeIndex) {
        if self.cluster.view().topology.has(peer) {
            return;
        }
        // Send the removed peer one last gossip message. It carries the epoch of the removal, which makes the peer fetch the
        // topology.
        if self.peers.notify(peer, &self.gossip(), Bytes::new()).is_ok() {
            self.env.sleep(REMOVED_LINGER).await;
        }
        let reason = "the node was removed from the cluster".to_owned();
        self.peers.close(peer, &LinkClose::Denied(reason));
    }

    /// Makes one attempt, and records its failure.
    async fn dial(&self, peer: NodeIndex, pacer: &DialPacer, attempt: Attempt) {
        // The future is boxed, so that it takes no memory in the dial task while the peer is connected.
        let dial = Box::pin(async {
            let Some(address) = self.address_of(peer) else { return };
            let outcome = if pacer.is_active() && !self.peers.needs_renewal(peer) {
                self.connect_unless_called(peer, &address, pacer).await
            } else {
                self.connect(&address).await
            };
            let Err(trouble) = outcome else { return };
            self.links.on_dial_failed(&trouble);
            if self.peers.note_trouble(peer, &trouble) {
                tracing::warn!(peer = %address.identity, trouble, "cannot connect");
            }
        });
        if pacer.is_active() { pacer.run(attempt, dial).await } else { dial.await }
    }

    /// Connects, and runs the handshake.
    pub(super) async fn connect(&self, address: &PeerAddress) -> Result<(), String> {
        self.links.open_peer(self.open_link(address, DIAL_DEADLINE).await?).await
    }

    /// Like `connect`, but gives up if `peer` connects first, because a second connection would double the idle traffic. Only the
    /// node with the higher index gives way to a connection that is still in its handshake, so they never both give up.
    async fn connect_unless_called(
        &self,
        peer: NodeIndex,
        address: &PeerAddress,
        pacer: &DialPacer,
    ) -> Result<(), String> {
        let began = self.env.mono();
        let link = tokio::select! {
            biased;
            () = self.peers.connected(peer) => return Ok(()),
            link = self.open_link_patiently(peer, address) => link?,
        };
        if self.cluster.own() > peer && self.peers.is_calling(peer) {
            link.close(LinkClose::Replaced);
            return Ok(());
        }
        let greeted = self.env.mono();
        self.links.open_peer(link).await?;
        if self.peers.wan.path_to(peer).is_none() {
            // Report how long connecting took. That may include waiting for the peer to start listening, so cap it at four times
            // the hello exchange, which is about a quarter of a handshake.
            let now = self.env.mono();
            pacer.note_handshake(now.since(began).min(now.since(greeted) * 4));
        }
        Ok(())
    }

    /// Opens a link with the transport's own, longer timeout. Restarting a handshake that lacks CPU time would only add work.
    async fn open_link_patiently(
        &self,
        peer: NodeIndex,
        address: &PeerAddress,
    ) -> Result<Arc<dyn Link>, String> {
        let mut opening = pin!(self.open_link(address, CONNECT_DEADLINE));
        if let Some(opened) =
            self.env.until(self.env.mono().after(DIAL_DEADLINE), &mut opening).await
        {
            return opened;
        }
        // Record the peer as unreachable for now, so that a starting node stops waiting for it to check the data directory.
        if !self.peers.was_tried(peer) {
            self.peers.note_trouble(peer, &no_answer(address, DIAL_DEADLINE));
        }
        opening.await
    }

    async fn open_link(
        &self,
        address: &PeerAddress,
        timeout: Duration,
    ) -> Result<Arc<dyn Link>, String> {
        let deadline = self.env.mono().after(timeout);
        let opened = self.env.until(deadline, self.transport.connect(address.clone())).await;
        opened.ok_or_else(|| no_answer(address, timeout))?.map_err(|failure| failure.detail)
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

fn no_answer(to: &PeerAddress, waited: Duration) -> String {
    format!("{} did not answer within {waited:?}", to.address)
}
