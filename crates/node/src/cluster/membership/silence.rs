//! Silence reports: which nodes have not heard from which peers. Marking a node down requires these as well as failed probes.
//!
//! 1. Each node tracks the peers that have been silent on all links for [`QUIET_AFTER`]. Gossip arrives once a second and probes
//!    more often, so a live peer is never silent for that long.
//! 2. It gossips this list, its *silence report*, to its peers. A report counts only while its sender is not silent itself.
//! 3. Marking a node down takes at least [`observers_needed`] observers. A node that hears no peer marks none down, because it
//!    may be the one that is cut off.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;

use crate::cluster::net::QUIET_AFTER;

/// The number of observers needed to mark a node down, if the cluster is large enough.
const OBSERVERS_NEEDED: usize = 2;

/// The maximum number of observers listed for one silent node. `atoll status` shows no more than this.
const OBSERVERS_MAX: usize = 8;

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
    /// The peers that this node does not hear, and for how long.
    silent: VecMap<NodeIndex, Duration>,
    /// The latest report of each peer.
    reports: VecMap<NodeIndex, BTreeSet<NodeIndex>>,
    /// An index of `reports`, as (silent node, reporter) pairs.
    reported: BTreeSet<(NodeIndex, NodeIndex)>,
}

impl SilenceReports {
    /// Creates the state in which no node is silent.
    pub(super) fn new(own: NodeIndex, now: MonoTime) -> Self {
        Self {
            own,
            counted_from: now,
            silent: VecMap::new(),
            reports: VecMap::new(),
            reported: BTreeSet::new(),
        }
    }

    /// Clears the local observations, and measures silence starting at `from`.
    pub(super) fn restart(&mut self, from: MonoTime) {
        self.counted_from = from;
        self.silent.clear();
    }

    /// Updates whether `node`, which was last `heard` at that time, is silent.
    pub(super) fn listen(&mut self, node: NodeIndex, heard: MonoTime, now: MonoTime) {
        let silence = now.since(heard.max(self.counted_from));
        if silence > QUIET_AFTER {
            self.silent.insert(node, silence);
        } else {
            self.hear(node);
        }
    }

    /// Records a message from `node`.
    pub(super) fn hear(&mut self, node: NodeIndex) {
        self.silent.remove(&node);
    }

    /// Replaces the silence report of `reporter`, and returns whether it has changed.
    pub(super) fn report(&mut self, reporter: NodeIndex, silent: &[NodeIndex]) -> bool {
        let after = BTreeSet::from_iter(silent.iter().copied().filter(|node| *node != reporter));
        let before = self.reports.entry(reporter).or_default();
        for node in before.difference(&after) {
            self.reported.remove(&(*node, reporter));
        }
        self.reported.extend(after.difference(before).map(|node| (*node, reporter)));
        std::mem::replace(before, after) != *before
    }

    /// Forgets a removed node and its report.
    pub(super) fn forget(&mut self, node: NodeIndex) {
        self.report(node, &[]);
        self.reports.remove(&node);
        self.silent.remove(&node);
    }

    /// The time since the last contact with `node`, if it is silent.
    pub(super) fn silent_for(&self, node: NodeIndex) -> Option<Duration> {
        self.silent.get(&node).copied()
    }

    /// The nodes that this node does not hear, in order.
    pub(super) fn silent(&self) -> Vec<NodeIndex> {
        self.silent.keys().copied().collect()
    }

    /// The first observers of the silence of `node`, possibly including this node. Silent reporters are excluded.
    pub(super) fn observers(&self, node: NodeIndex) -> Vec<NodeIndex> {
        let reported = self.reported.range((node, NodeIndex(0))..=(node, NodeIndex(u16::MAX)));
        let reporters = reported.map(|(_, reporter)| *reporter);
        let heard = reporters.filter(|reporter| !self.silent.contains_key(reporter));
        let own = self.silent.contains_key(&node).then_some(self.own);
        let mut observers: Vec<_> = own.into_iter().chain(heard).take(OBSERVERS_MAX).collect();
        sort::ascending(&mut observers);
        observers
    }
}
