//! Tracks the progress and reachability of peers in other datacenters.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::{Class, PROBE_INTERVAL, PeerProgress, Traffic};
use atoll_protocol::wire::{self, Envelope, PeerRequest};
use bytes::Bytes;

use super::peer_state::QUIET_AFTER;
use super::peers::Peers;
use super::wan::{HeardBy, OutageBacklog};

/// The time within which all nodes of a datacenter reconnect after an outage. It covers a dial that times out, the pause before
/// the next dial, and a round of gossip.
const RECONNECT_SPREAD: Duration = Duration::from_secs(6);

/// A probe is overdue after two round trips plus this time, which allows for a retransmission on a busy machine.
const PROBE_SLACK: Duration = Duration::from_millis(300);

impl Peers {
    /// Whether frames to `peer` are flow-controlled and their delivery is confirmed. That applies only between datacenters.
    pub(crate) fn has_receipts(&self, peer: NodeIndex) -> bool {
        let Some(path) = self.wan.path_to(peer) else { return false };
        self.newest_link(peer).is_some_and(|id| path.is_enabled(id))
    }

    /// Returns when `peer` was last heard and probed, and since when a frame of `class` has been waiting for delivery to it.
    pub(crate) fn progress(&self, peer: NodeIndex, class: Class) -> PeerProgress {
        let mut progress = self.slots[peer].probes.lock().progress;
        progress.heard = self.last_heard(peer);
        progress.undelivered_since =
            self.wan.path_to(peer).and_then(|path| path.undelivered_since(peer, class));
        progress
    }

    /// Like `progress`, for a peer that relays a put. A copy that a client waits for counts as in transit only on the current
    /// link, because the peer may have dropped a replaced link while it answers probes on the new one. A copy on a replaced link
    /// is sent again unless it is acknowledged soon.
    pub(crate) fn relay_progress(&self, peer: NodeIndex, class: Class) -> PeerProgress {
        let mut progress = self.progress(peer, class);
        if self.is_contested(peer) {
            // What is heard may come from the successor of the process that got the copy.
            progress.heard = MonoTime::ZERO;
        }
        if class == Class::Request
            && let Some(id) = self.newest_link(peer)
        {
            progress.undelivered_since =
                self.wan.path_to(peer).and_then(|path| path.undelivered_on(id, class));
        }
        progress
    }

    /// Whether `peer` has been silent since it was probed, or may have restarted. Another node is then a better relay.
    pub(crate) fn is_doubted(&self, peer: NodeIndex) -> bool {
        let probed = self.slots[peer].probes.lock().progress.probed_since;
        probed.is_some_and(|probed| probed > self.last_heard(peer) || self.is_contested(peer))
    }

    /// Whether `peer` is disconnected, or has been silent since a probe that is overdue.
    pub(crate) fn is_unresponsive(&self, peer: NodeIndex, now: MonoTime) -> bool {
        let Some(rtt) = self.rtt(peer) else { return true };
        let probed = self.slots[peer].probes.lock().progress.probed_since;
        probed.is_some_and(|probed| {
            now.since(probed.max(self.last_heard(peer))) > PROBE_SLACK + rtt * 2
        })
    }

    /// Like `is_unresponsive`, for use while this node is isolated. Silence also counts, because a probe is forgotten when its
    /// connection times out, even if a second connection to `peer` is still open.
    pub(crate) fn is_still_unresponsive(&self, peer: NodeIndex, now: MonoTime) -> bool {
        self.is_unresponsive(peer, now) || now.since(self.last_heard(peer)) > QUIET_AFTER
    }

    /// Sends a probe, unless one is recent or in flight.
    pub(crate) fn probe(self: &Arc<Self>, peer: NodeIndex) {
        let Some(open) = self.newest(peer) else { return };
        let now = self.env.mono();
        let mut probes = self.slots[peer].probes.lock();
        let pause = PROBE_INTERVAL
            + probes.progress.probed_since.map_or(Duration::ZERO, |_| open.link.rtt());
        if now.since(probes.last_sent) < pause {
            return;
        }
        probes.last_sent = now;
        probes.progress.probed_since.get_or_insert(now);
        drop(probes);
        let peers = Arc::downgrade(self);
        let on_reply = move |reply: Option<_>| {
            let Some(peers) = peers.upgrade() else { return };
            let progress = &mut peers.slots[peer].probes.lock().progress;
            progress.probed_since = None;
            progress.confirmed = progress.confirmed.max(reply.map(|_| now));
        };
        let request = self.calls.register(open.id, Box::new(on_reply));
        let frame = wire::to_frame(
            &PeerRequest::Probe,
            Bytes::new(),
            Envelope { request, epoch: self.epoch(), budget: None },
        );
        if !frame.is_ok_and(|frame| {
            self.wan.send(peer, open.id, &*open.link, frame, Traffic::CONTROL).is_ok()
        }) {
            self.calls.forget(request);
        }
    }

    /// Whether this node reaches `relay`, and `relay` reaches `target`.
    pub(crate) fn reaches_through(&self, relay: NodeIndex, target: NodeIndex) -> bool {
        relay != target
            && self.liveness(relay) == Liveness::Alive
            && !self.is_quiet(relay, self.env.mono())
            && self.wan.announcements.hears(relay, target)
    }

    /// Whether this node hears `peer`, but `peer` is not known to hear `target`. The health of `peer` is ignored, because the
    /// nodes that it cannot reach raise suspicions against it.
    pub(crate) fn is_cut_off_from(
        &self,
        peer: NodeIndex,
        target: NodeIndex,
        now: MonoTime,
    ) -> bool {
        self.is_connected(peer)
            && now.since(self.last_heard(peer)) <= QUIET_AFTER
            && !self.wan.announcements.hears(peer, target)
    }

    /// Whether this node reaches `target` through any peer that `is_relay`. That function must not call `Peers`.
    pub(crate) fn has_relay(
        &self,
        target: NodeIndex,
        is_relay: impl Fn(NodeIndex) -> bool,
    ) -> bool {
        let now = self.env.mono();
        self.wan.announcements.is_heard(target, |peer| is_relay(peer) && !self.is_quiet(peer, now))
    }

    /// How many of the peers that this node hears report hearing `node`.
    pub(crate) fn heard_by(&self, node: NodeIndex, now: MonoTime) -> HeardBy {
        let is_heard = |peer| now.since(self.last_heard(peer)) <= QUIET_AFTER;
        self.wan.announcements.heard_by(node, self.env.thresholds().small_nodes_max, is_heard)
    }

    /// Whether `peer` is in another datacenter and some node is about to deliver the writes that it missed during an outage.
    /// Repair would send them a second time. It also yields to the backlogs of other nodes that share the link to `peer`.
    pub(crate) fn awaits_backlog(&self, peer: NodeIndex) -> bool {
        let Some(path) = self.wan.path_to(peer) else { return false };
        let is_near =
            |holder| self.wan.path_to(holder).is_none() && self.liveness(holder) == Liveness::Alive;
        let shares_link = |(holder, target): (Option<NodeIndex>, NodeIndex)| {
            self.wan.path_to(target).is_some_and(|other| Arc::ptr_eq(&other, &path))
                && holder.is_none_or(is_near)
        };
        if self.wan.announcements.deliveries().into_iter().any(shares_link) {
            return true;
        }
        let mut backlogs = self.wan.announcements.backlogs_for(peer);
        backlogs.retain(|(holder, _)| {
            holder.is_none_or(|holder| self.liveness(holder) == Liveness::Alive)
        });
        match backlogs.into_iter().map(|(_, state)| state).max() {
            Some(OutageBacklog::Delivering) => true,
            Some(OutageBacklog::Waiting) => self.state(peer).since < RECONNECT_SPREAD,
            None => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::net::fake_link::FakeLink;
    use crate::runtime::env::RealEnv;

    #[tokio::test]
    async fn a_restarted_peer_is_no_relay_while_copies_go_to_its_predecessor() {
        let peers = Arc::new(Peers::new(RealEnv::create(), Arc::default(), 2, || 0));
        let peer = NodeIndex(1);
        let old = peers.adopt(peer, FakeLink::create());
        peers.learn_boot(peer, old, 7);
        peers.slots[peer].probes.lock().progress.probed_since = Some(MonoTime::ZERO);
        peers.heard(peer);
        assert!(!peers.is_doubted(peer));
        peers.adopt(peer, FakeLink::create());
        peers.heard(peer);
        assert!(peers.is_doubted(peer));
        assert_eq!(peers.relay_progress(peer, Class::Request).heard, MonoTime::ZERO);
    }

    #[tokio::test]
    async fn losing_one_of_two_silent_connections_does_not_end_an_isolation() {
        let peers = Arc::new(Peers::new(RealEnv::create(), Arc::default(), 2, || 0));
        let peer = NodeIndex(1);
        peers.adopt(peer, FakeLink::create());
        let newest = peers.adopt(peer, FakeLink::create());
        peers.heard(peer);
        let heard = peers.last_heard(peer);
        assert!(!peers.is_still_unresponsive(peer, heard));
        peers.probe(peer);
        peers.drop_link(peer, newest, "timed out");
        assert!(peers.is_still_unresponsive(peer, heard.after(Duration::from_secs(4))));
    }
}
