//! Silence reports: which nodes have not heard from which peers. Marking a node down requires these as well as failed probes.
//!
//! 1. Each node tracks the peers that have been silent on all links for [`QUIET_AFTER`]. Gossip arrives once a second and probes
//!    more often, so a live peer is never silent for that long.
//! 2. It gossips this list, its *silence report*, to all nodes. A report counts only while its sender is not silent itself.
//! 3. Marking a node down takes at least [`observers_needed`] observers. A node that hears no peer marks none down, because it
//!    may be the one that is cut off.

use std::collections::BTreeSet;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;

use crate::cluster::net::{LastContact, QUIET_AFTER};
use crate::runtime::per_node::PerNode;

/// The number of observers needed to mark a node down, if the cluster is large enough.
const OBSERVERS_NEEDED: usize = 2;

/// The number of observers needed in a cluster of `nodes`. With two nodes, one must suffice.
pub(super) fn observers_needed(nodes: usize) -> usize {
    OBSERVERS_NEEDED.min(nodes.saturating_sub(1))
}

/// The observed and reported silence of each peer.
#[derive(Debug)]
pub(super) struct SilenceReports {
    own: NodeIndex,
    /// Silence before this time is ignored, because this process was not running.
    counted_from: MonoTime,
    subjects: PerNode<Subject>,
}

#[derive(Debug, Default)]
struct Subject {
    is_silent: bool,
    /// The nodes that report this peer as silent.
    reporters: BTreeSet<NodeIndex>,
}

impl SilenceReports {
    /// Creates the state for `nodes` nodes, none of them silent.
    pub(super) fn new(own: NodeIndex, nodes: usize, now: MonoTime) -> Self {
        Self { own, counted_from: now, subjects: PerNode::of_defaults(nodes) }
    }

    /// Clears the local observations, and measures silence starting at `from`.
    pub(super) fn restart(&mut self, from: MonoTime) {
        self.counted_from = from;
        self.subjects.iter_mut().for_each(|(_, subject)| subject.is_silent = false);
    }

    /// The time from which silence is measured.
    pub(super) fn counted_from(&self) -> MonoTime {
        self.counted_from
    }

    /// Updates whether `node` is silent.
    pub(super) fn listen(&mut self, node: NodeIndex, last_contact: LastContact, now: MonoTime) {
        let heard = last_contact.heard.max(self.counted_from);
        self.subjects[node].is_silent = now.since(heard) > QUIET_AFTER;
    }

    /// Records a message from `node`.
    pub(super) fn hear(&mut self, node: NodeIndex) {
        self.subjects[node].is_silent = false;
    }

    /// Replaces the silence report of `reporter`.
    pub(super) fn report(&mut self, reporter: NodeIndex, silent: &[NodeIndex]) {
        for (node, subject) in self.subjects.iter_mut() {
            if node != reporter && silent.contains(&node) {
                subject.reporters.insert(reporter);
            } else {
                subject.reporters.remove(&reporter);
            }
        }
    }

    /// Whether this node itself does not hear `node`.
    pub(super) fn is_silent(&self, node: NodeIndex) -> bool {
        self.subjects[node].is_silent
    }

    /// The nodes that this node does not hear.
    pub(super) fn silent(&self) -> Vec<NodeIndex> {
        let silent = self.subjects.iter().filter(|(_, subject)| subject.is_silent);
        silent.map(|(node, _)| node).collect()
    }

    /// The observers of the silence of `node`, possibly including this node. Silent reporters are excluded.
    pub(super) fn observers(&self, node: NodeIndex) -> Vec<NodeIndex> {
        let subject = &self.subjects[node];
        let mut observers: BTreeSet<NodeIndex> = subject
            .reporters
            .iter()
            .copied()
            .filter(|&reporter| !self.is_silent(reporter))
            .collect();
        if subject.is_silent {
            observers.insert(self.own);
        }
        observers.into_iter().collect()
    }
}
