//! Silence reports: which nodes have not been heard, and by which others. Needed, besides unanswered probes, to mark a node down.
//!
//! 1. Each node notes which others it has not heard of for [`QUIET_AFTER`], over whatever link. Gossip comes once a second
//!    and probes more often, so that a live node is heard all the time.
//! 2. It tells all nodes in its gossip (its *silence report*). A report counts while its reporter is heard itself.
//! 3. A node is marked down only by [`observers_needed`] observers or more: one that hears no other node marks none down, since it is
//!    as likely as not the one that is cut off.

use std::collections::BTreeSet;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;

use crate::cluster::net::{LastContact, QUIET_AFTER};
use crate::runtime::per_node::PerNode;

/// Observers of a node's silence before it may be marked down, where there are so many.
const OBSERVERS_NEEDED: usize = 2;

/// Observers that are needed to mark a node down in a cluster of `nodes`: of two nodes, the other one has to do.
pub(super) fn observers_needed(nodes: usize) -> usize {
    OBSERVERS_NEEDED.min(nodes.saturating_sub(1))
}

/// What this node has against each other one.
#[derive(Debug)]
pub(super) struct SilenceReports {
    own: NodeIndex,
    /// Silence is counted from here: what was not heard while this process stood still says nothing.
    counted_from: MonoTime,
    subjects: PerNode<Subject>,
}

#[derive(Debug, Default)]
struct Subject {
    is_silent: bool,
    /// The nodes that report that they do not hear it.
    reporters: BTreeSet<NodeIndex>,
}

impl SilenceReports {
    /// Nothing against `nodes` nodes.
    pub(super) fn new(own: NodeIndex, nodes: usize, now: MonoTime) -> Self {
        Self { own, counted_from: now, subjects: PerNode::of_defaults(nodes) }
    }

    /// Forgets what this node has observed itself, and counts silence anew from `from`.
    pub(super) fn restart(&mut self, from: MonoTime) {
        self.counted_from = from;
        self.subjects.iter_mut().for_each(|(_, subject)| subject.is_silent = false);
    }

    /// From when on silence counts.
    pub(super) fn counted_from(&self) -> MonoTime {
        self.counted_from
    }

    /// Looks whether `node` has fallen silent.
    pub(super) fn listen(&mut self, node: NodeIndex, last_contact: LastContact, now: MonoTime) {
        let heard = last_contact.heard.max(self.counted_from);
        self.subjects[node].is_silent = now.since(heard) > QUIET_AFTER;
    }

    /// `node` has said something.
    pub(super) fn hear(&mut self, node: NodeIndex) {
        self.subjects[node].is_silent = false;
    }

    /// Takes the silence report of `reporter`: the nodes that it does not hear.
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

    /// The nodes that do not hear `node`: this one, and reporters that are heard themselves.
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
