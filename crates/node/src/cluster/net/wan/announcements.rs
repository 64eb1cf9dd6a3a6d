//! The latest gossip of each peer about reachability, bandwidth and backlogs, and this node's own backlogs.

use std::collections::BTreeMap;

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::wire::WanGossip;
use parking_lot::Mutex;

/// The state of the hints that a node has accumulated while their target was unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OutageBacklog {
    Waiting,
    Delivering,
}

#[derive(Default)]
pub(crate) struct Announcements {
    own: Mutex<BTreeMap<NodeIndex, OutageBacklog>>,
    peers: Mutex<BTreeMap<NodeIndex, Announced>>,
}

struct Announced {
    silent: Vec<NodeIndex>,
    wan: WanGossip,
}

impl Announcements {
    /// Replaces what `peer` has announced.
    pub(crate) fn receive(&self, peer: NodeIndex, silent: Vec<NodeIndex>, wan: WanGossip) {
        self.peers.lock().insert(peer, Announced { silent, wan });
    }

    /// Sets the state of this node's backlog for `target`.
    pub(crate) fn set_backlog(&self, target: NodeIndex, state: Option<OutageBacklog>) {
        let mut own = self.own.lock();
        own.remove(&target);
        own.extend(state.map(|state| (target, state)));
    }

    /// This node's announcement, without demands.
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

    /// The backlogs for `target`, with their holders. This node is `None`.
    pub(crate) fn backlogs_for(
        &self,
        target: NodeIndex,
    ) -> Vec<(Option<NodeIndex>, OutageBacklog)> {
        let mut backlogs = Vec::from_iter(self.own.lock().get(&target).map(|state| (None, *state)));
        for (peer, Announced { wan, .. }) in &*self.peers.lock() {
            if wan.delivering_to.contains(&target) {
                backlogs.push((Some(*peer), OutageBacklog::Delivering));
            } else if wan.waiting_for.contains(&target) {
                backlogs.push((Some(*peer), OutageBacklog::Waiting));
            }
        }
        backlogs
    }

    /// Whether `peer` heard `node` when it last reported.
    pub(crate) fn hears(&self, peer: NodeIndex, node: NodeIndex) -> bool {
        self.peers.lock().get(&peer).is_some_and(|announced| !announced.silent.contains(&node))
    }

    /// The bytes per second that `peer` wants to send to `dc`, if it has announced them.
    pub(crate) fn demand(&self, peer: NodeIndex, dc: DcIndex) -> Option<u64> {
        let peers = self.peers.lock();
        peers.get(&peer)?.wan.demands.iter().find(|(of, _)| *of == dc).map(|(_, demand)| *demand)
    }
}
