//! The latest gossip of each peer about reachability, bandwidth and backlogs, and this node's own backlogs.
//!
//! Peers with the same silence report share one copy. A peer that sent only the digest of its report thereby gets the list from
//! any other that sent it, and a question about one node visits each distinct report once.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::wire::{Extensions, WanGossip};
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

/// The state of the hints that a node has accumulated while their target was unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OutageBacklog {
    Waiting,
    Delivering,
}

/// How many live peers hear a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeardBy {
    /// All peers report it as silent.
    None,
    Few,
    /// At least `Thresholds::small_nodes_max` peers hear the node, counting those whose silence report is unknown.
    Many,
}

#[derive(Default)]
pub(crate) struct Announcements {
    own: Mutex<VecMap<NodeIndex, OutageBacklog>>,
    received: Mutex<Received>,
}

#[derive(Default)]
struct Received {
    peers: VecMap<NodeIndex, Announced>,
    /// The distinct lists of silent nodes that peers have reported, keyed by their digests.
    reports: VecMap<NonZeroU64, SharedReport>,
    /// The announced hint backlogs, keyed by target and by the node that holds the hints.
    backlogs: BTreeMap<(NodeIndex, NodeIndex), OutageBacklog>,
}

#[derive(PartialEq)]
struct Announced {
    digest: NonZeroU64,
    wan: WanGossip,
}

#[derive(Default)]
struct SharedReport {
    /// The nodes that the senders do not hear; `None` while only the digest of this list is known.
    silent: Option<BTreeSet<NodeIndex>>,
    senders: BTreeSet<NodeIndex>,
}

/// The digest of a silence report.
pub(crate) fn silence_digest(silent: &[NodeIndex]) -> NonZeroU64 {
    let bytes: Vec<_> = silent.iter().flat_map(|node| node.0.to_le_bytes()).collect();
    NonZeroU64::new(xxh3_64(&bytes)).unwrap_or(NonZeroU64::MIN)
}

impl Announcements {
    /// Replaces what `peer` has announced.
    pub(crate) fn receive(&self, peer: NodeIndex, silent: &[NodeIndex], extensions: Extensions) {
        let digest = extensions.silence_digest.unwrap_or_else(|| silence_digest(silent));
        let announced =
            Announced { digest, wan: extensions.wan.map(|wan| *wan).unwrap_or_default() };
        let mut received = self.received.lock();
        // Take the report out first, so that its list survives if `peer` is its only sender.
        let mut report = received.reports.remove(&digest).unwrap_or_default();
        if received.peers.get(&peer) != Some(&announced) {
            received.remove(peer);
            received
                .backlogs
                .extend(announced.backlogs().map(|(target, state)| ((target, peer), state)));
            received.peers.insert(peer, announced);
            report.senders.insert(peer);
        }
        if extensions.silence_digest.is_none() {
            report.silent.get_or_insert_with(|| silent.iter().copied().collect());
        }
        received.reports.insert(digest, report);
    }

    /// Forgets a peer that has disconnected.
    pub(crate) fn forget(&self, peer: NodeIndex) {
        self.received.lock().remove(peer);
    }

    /// Sets the state of this node's backlog for `target`.
    pub(crate) fn set_backlog(&self, target: NodeIndex, state: Option<OutageBacklog>) {
        let mut own = self.own.lock();
        own.remove(&target);
        own.extend(state.map(|state| (target, state)));
    }

    /// The gossip about this node's hint backlogs. It does not include bandwidth demands.
    pub(crate) fn own(&self) -> WanGossip {
        let mut gossip = WanGossip::default();
        for (target, state) in &*self.own.lock() {
            match state {
                OutageBacklog::Waiting => gossip.waiting_for.push(*target),
                OutageBacklog::Delivering => gossip.delivering_to.push(*target),
            }
        }
        gossip
    }

    /// The hint backlogs for `target`, each with the node that holds the hints. A holder of `None` means this node.
    pub(crate) fn backlogs_for(
        &self,
        target: NodeIndex,
    ) -> Vec<(Option<NodeIndex>, OutageBacklog)> {
        let mut backlogs: Vec<_> =
            self.own.lock().get(&target).map(|state| (None, *state)).into_iter().collect();
        let received = self.received.lock();
        let held = received.backlogs.range((target, NodeIndex(0))..=(target, NodeIndex(u16::MAX)));
        backlogs.extend(held.map(|((_, holder), state)| (Some(*holder), *state)));
        backlogs
    }

    /// The holders and targets of all backlogs that are being delivered. A holder of `None` means this node.
    pub(crate) fn deliveries(&self) -> Vec<(Option<NodeIndex>, NodeIndex)> {
        let is_delivering = |state: &OutageBacklog| *state == OutageBacklog::Delivering;
        let mut found: Vec<_> = self
            .own
            .lock()
            .iter()
            .filter(|(_, state)| is_delivering(state))
            .map(|(target, _)| (None, *target))
            .collect();
        let received = self.received.lock();
        let held = received.backlogs.iter().filter(|(_, state)| is_delivering(state));
        found.extend(held.map(|((target, holder), _)| (Some(*holder), *target)));
        found
    }

    /// Whether `peer` is known to have heard `node` when it last reported.
    pub(crate) fn hears(&self, peer: NodeIndex, node: NodeIndex) -> bool {
        let received = self.received.lock();
        let report =
            received.peers.get(&peer).and_then(|announced| received.reports.get(&announced.digest));
        report.and_then(|report| report.hears(node)) == Some(true)
    }

    /// Whether a peer selected by `counts` is known to hear `node`. The function must take no lock of a peer.
    pub(crate) fn is_heard(&self, node: NodeIndex, counts: impl Fn(NodeIndex) -> bool) -> bool {
        self.received.lock().senders(node, Some(true)).any(counts)
    }

    /// How many of the peers that `counts` accepts hear `node`. The function must take no lock of a peer.
    pub(crate) fn heard_by(
        &self,
        node: NodeIndex,
        many: usize,
        counts: impl Fn(NodeIndex) -> bool,
    ) -> HeardBy {
        let received = self.received.lock();
        let [known, unknown] = [Some(true), None].map(|hears| {
            received.senders(node, hears).filter(|peer| counts(*peer)).take(many).count()
        });
        match known {
            _ if known + unknown >= many => HeardBy::Many,
            0 if unknown == 0 => HeardBy::None,
            _ => HeardBy::Few,
        }
    }

    /// The bytes per second that `peer` wants to send to `dc`, if it has announced them.
    pub(crate) fn demand(&self, peer: NodeIndex, dc: DcIndex) -> Option<u64> {
        let peers = &self.received.lock().peers;
        peers
            .get(&peer)?
            .wan
            .demands
            .iter()
            .find(|(demand_dc, _)| *demand_dc == dc)
            .map(|(_, demand)| *demand)
    }
}

impl Received {
    fn remove(&mut self, peer: NodeIndex) {
        let Some(announced) = self.peers.remove(&peer) else { return };
        for (target, _) in announced.backlogs() {
            self.backlogs.remove(&(target, peer));
        }
        if let Some(report) = self.reports.get_mut(&announced.digest)
            && report.senders.remove(&peer)
            && report.senders.is_empty()
        {
            self.reports.remove(&announced.digest);
        }
    }

    /// The peers that report hearing `node` (`Some(true)`), that report it as silent (`Some(false)`), or whose list of silent
    /// nodes is unknown (`None`), as selected by `hears`.
    fn senders(&self, node: NodeIndex, hears: Option<bool>) -> impl Iterator<Item = NodeIndex> {
        let reports = self.reports.values().filter(move |report| report.hears(node) == hears);
        reports.flat_map(|report| &report.senders).copied().filter(move |peer| *peer != node)
    }
}

impl Announced {
    fn backlogs(&self) -> impl Iterator<Item = (NodeIndex, OutageBacklog)> {
        let waiting = self.wan.waiting_for.iter().map(|node| (*node, OutageBacklog::Waiting));
        waiting.chain(self.wan.delivering_to.iter().map(|node| (*node, OutageBacklog::Delivering)))
    }
}

impl SharedReport {
    fn hears(&self, node: NodeIndex) -> Option<bool> {
        Some(!self.silent.as_ref()?.contains(&node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_stands_for_the_list_that_another_peer_sent() {
        let announcements = Announcements::default();
        let [witnessed, dead, live] = [20, 21, 22].map(NodeIndex);
        let mut abridged = Extensions::NONE;
        abridged.silence_digest = Some(silence_digest(&[dead]));
        (0..20).for_each(|peer| announcements.receive(NodeIndex(peer), &[], abridged.clone()));
        assert!(!announcements.is_heard(live, |_| true), "an unknown report makes no relay");
        assert_eq!(announcements.heard_by(dead, 16, |_| true), HeardBy::Many);

        announcements.receive(witnessed, &[dead], Extensions::NONE);
        announcements.forget(witnessed);
        assert_eq!([live, dead].map(|node| announcements.hears(NodeIndex(0), node)), [true, false]);
        assert_eq!(announcements.heard_by(dead, 16, |_| true), HeardBy::None);
        announcements.receive(NodeIndex(0), &[], Extensions::NONE);
        assert_eq!(announcements.heard_by(dead, 16, |_| true), HeardBy::Few);

        (0..20).for_each(|peer| announcements.forget(NodeIndex(peer)));
        assert!(announcements.received.lock().reports.is_empty());
    }
}
