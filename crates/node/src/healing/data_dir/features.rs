//! Feature negotiation: which protocol features each peer supports, and which peers prevent the cluster from using one.
//!
//! A node lists its features in its introduction. If a peer has been down so long that this node has never met it, this node asks
//! the other peers for that peer's features. Both are stored, so a restart changes nothing.
//!
//! | peer | features that it allows the cluster to use |
//! |---|---|
//! | its features are known | those |
//! | unknown, and never started or declared lost | all; while it is connected, no newer message formats |
//! | any other unknown one | those of the oldest release that it can run |

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::{Epoch, Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::wire::{Feature, Features, PeerReply, PeerRequest};
use futures_util::future::join_all;

use super::{Directory, INTRODUCE_EVERY, POLL_UNDECIDED, REPLY_TIMEOUT};
use crate::healing::repair::Transfer;
use crate::mutants::{Mutant, seeded_bug};

/// The features that change message formats. Once the cluster allows them, they are used without checking the receiver's
/// features.
const MESSAGE_FORMATS: Features = Features::NONE
    .with(Feature::Traces)
    .with(Feature::Extensions)
    .with(Feature::Wan)
    .with(Feature::Health)
    .with(Feature::ReadBatches);

/// How many peers a node in a large cluster asks at once for the features of other nodes. Replies are large: they list every
/// node.
const ASKED_MAX: usize = 2;
/// The minimum interval between requests for the features of other nodes in a large cluster.
const ASK_INTERVAL: Duration = Duration::from_secs(2);

/// How long after its start a node expects to learn the features of all peers, also on a busy machine.
const LEARNING_PERIOD: Duration = Duration::from_secs(15);

/// The features that each peer allows, and the number of peers per feature set. The counts let the cluster's common features be
/// updated after one peer's change without visiting every peer.
#[derive(Default)]
pub(super) struct FeatureTally {
    /// The epoch whose members are counted.
    epoch: Option<Epoch>,
    peers: BTreeMap<NodeIndex, Allowed>,
    counts: BTreeMap<Allowed, usize>,
}

/// The bits of the features that a peer allows the cluster to use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Allowed {
    Announced(u64),
    Assumed(u64),
}

impl Directory {
    /// Whether `feature` can be used with a peer: this node supports it, and the peer is known to.
    pub fn knows(&self, node: NodeIndex, feature: Feature) -> bool {
        self.inner.deps.env.features().has(feature)
            && (self.inner.others.features(node).has(feature)
                || seeded_bug(Mutant::PeerFeaturesAssumed))
    }

    /// The fastest transfer that `node` supports.
    pub(crate) fn transfer_from(&self, node: NodeIndex) -> Transfer {
        if self.knows(node, Feature::PackedPieces) {
            Transfer::Packed
        } else if self.knows(node, Feature::Bulk) {
            Transfer::Bulk
        } else {
            Transfer::Records
        }
    }

    /// The features of each peer whose features are known.
    pub fn known_features(&self) -> Vec<(NodeIndex, Features)> {
        let (others, view) = (&self.inner.others, self.inner.deps.cluster.view());
        let known = view.topology.node_indices().filter(|node| others.is_known(*node));
        known.map(|node| (node, others.features(node))).collect()
    }

    /// The nodes that may not support `feature`, except those that are lost, or that `edits` remove or declare lost.
    pub fn lacking(&self, feature: Feature, edits: &[Edit]) -> Vec<NodeIndex> {
        let cluster = &self.inner.deps.cluster;
        if !self.inner.deps.env.features().has(feature) {
            return vec![cluster.own()];
        }
        let view = cluster.view();
        let is_named = |name: &Name| {
            edits.iter().any(
                |edit| matches!(edit, Edit::Lose { node } | Edit::Remove { node } if node == name),
            )
        };
        let counts = |node: &NodeIndex| {
            let member = view.topology.member(*node);
            let is_gone =
                view.topology.is_lost(*node) || view.node_name(*node).is_some_and(is_named);
            // Older releases cannot report the features of other nodes, so an added node that was never seen is assumed to
            // support the features of those releases. A node that has never started cannot join with a release that cannot read
            // the topology.
            let may_be_older = match feature {
                Feature::Changes
                | Feature::Passwords
                | Feature::Redis
                | Feature::Extensions
                | Feature::Pipelines
                | Feature::Feeds
                | Feature::LargeClusters
                | Feature::Quotas
                | Feature::DataTypes
                | Feature::Wan => !member.never_came(),
                _ => member.added.is_none(),
            };
            !is_gone && (self.inner.others.is_known(*node) || may_be_older)
        };
        let others = view.topology.node_indices().filter(|node| *node != cluster.own());
        others.filter(counts).filter(|node| !self.knows(*node, feature)).collect()
    }

    /// Whether the features of `node` are known.
    pub fn is_known(&self, node: NodeIndex) -> bool {
        node == self.inner.deps.cluster.own() || self.inner.others.is_known(node)
    }

    /// Whether this node has just started in an existing cluster, and does not know the features of all its peers yet.
    pub(crate) fn expects_features(&self) -> bool {
        let deps = &self.inner.deps;
        let topology = &deps.cluster.view().topology;
        deps.env.mono().since(self.inner.started) < LEARNING_PERIOD
            && topology.epoch() > Epoch(1)
            && self.has_unknown_peer(topology)
    }

    /// Waits while this node [expects features](Self::expects_features), for at most half the time until `deadline`.
    pub(crate) async fn wait_for_features(&self, deadline: MonoTime) {
        let env = &self.inner.deps.env;
        let limit = env.mono().after(deadline.since(env.mono()) / 2);
        while self.expects_features() && env.mono() < limit {
            env.sleep_until(limit.min(env.mono().after(POLL_UNDECIDED))).await;
        }
    }

    fn has_unknown_peer(&self, topology: &Topology) -> bool {
        topology.node_indices().any(|node| !self.is_known(node) && !is_absent(topology, node))
    }

    /// Asks a peer that has just connected about the nodes that this one has never met.
    pub(super) async fn ask_new_peer_for_features(&self, peer: NodeIndex) {
        if self.is_large() {
            let (mut asked, now) = (self.inner.features_asked.lock(), self.inner.deps.env.mono());
            if asked.is_some_and(|asked| now.since(asked) < ASK_INTERVAL) {
                return;
            }
            *asked = Some(now);
        }
        self.ask_for_features(peer).await;
    }

    async fn ask_for_features(&self, peer: NodeIndex) {
        let deps = &self.inner.deps;
        let mut others = deps.cluster.view().topology.node_indices();
        let has_unmet =
            others.any(|node| node != deps.cluster.own() && node != peer && !self.has_met(node));
        if !has_unmet
            || !self.knows(peer, Feature::Changes)
            || seeded_bug(Mutant::UnmetNodeCountsAsOld)
        {
            return;
        }
        let read = |reply| match reply {
            PeerReply::Features(features) => Some(features),
            _ => None,
        };
        let reported = deps
            .peers
            .query(peer, &PeerRequest::Features, deps.env.mono().after(REPLY_TIMEOUT), read)
            .await;
        self.take_reports(reported.unwrap_or_default()).await;
    }

    /// Records what a peer knows of the features of other nodes.
    pub(super) async fn take_reports(&self, mut reports: Vec<(NodeIndex, Features)>) {
        let deps = &self.inner.deps;
        reports.retain(|(node, _)| deps.cluster.view().topology.has(*node));
        for &(node, features) in &reports {
            self.inner.others.note_reported(node, features);
        }
        self.note_features();
        // Store only the reports about disconnected nodes. A connected node is about to announce its features itself.
        let absent = reports.into_iter().filter(|(node, _)| !deps.peers.is_connected(*node));
        let stores =
            Vec::from_iter(absent.map(|(node, _)| self.inner.others.store_reported(deps, node)));
        join_all(stores).await;
    }

    /// Keeps the cluster's features current as nodes join and leave. Never returns.
    pub(super) async fn watch_features(self) {
        let deps = &self.inner.deps;
        loop {
            let topology = deps.cluster.view().topology.clone();
            let mut pause = INTRODUCE_EVERY;
            if self.has_unknown_peer(&topology) {
                let mut peers = Vec::from_iter(topology.node_indices());
                peers.retain(|node| deps.peers.is_connected(*node));
                if self.is_large() {
                    peers.sort_by_cached_key(|_| deps.env.random_u64());
                    peers.truncate(ASKED_MAX);
                    pause = ASK_INTERVAL;
                }
                join_all(peers.into_iter().map(|peer| self.ask_for_features(peer))).await;
            }
            self.note_features();
            let next = deps.env.mono().after(pause);
            deps.env.until(next, deps.cluster.later_epoch(topology.epoch())).await;
        }
    }

    /// Publishes the features that the cluster can use.
    pub(super) fn note_features(&self) {
        self.count_features(None);
    }

    /// Like `note_features`, after a change that concerns only `peer`.
    pub(super) fn note_features_of(&self, peer: NodeIndex) {
        self.count_features(Some(peer));
    }

    fn count_features(&self, only: Option<NodeIndex>) {
        let mut tally = self.inner.features.lock();
        let deps = &self.inner.deps;
        let topology = &deps.cluster.view().topology;
        let epoch = Some(topology.epoch());
        if tally.epoch != epoch {
            *tally = FeatureTally { epoch, ..FeatureTally::default() };
        }
        let changed = match only {
            Some(peer) if !tally.peers.is_empty() => vec![peer],
            _ => topology.node_indices().collect(),
        };
        for node in changed {
            if node != deps.cluster.own() && topology.has(node) {
                tally.set(node, self.allowed_by(topology, node));
            }
        }
        let mut announced = deps.env.features();
        let mut assumed = announced;
        for allowed in tally.counts.keys().filter(|_| !seeded_bug(Mutant::ClusterFeaturesAssumed)) {
            match *allowed {
                Allowed::Announced(bits) => announced = announced.common(Features(bits)),
                Allowed::Assumed(bits) => assumed = assumed.common(Features(bits)),
            }
        }
        deps.cluster.set_announced(announced);
        deps.cluster.set_common(announced.common(assumed));
    }

    fn allowed_by(&self, topology: &Topology, node: NodeIndex) -> Allowed {
        // Read `is_known` first, so that a known node is never paired with the default features.
        let is_known = self.inner.others.is_known(node);
        let Features(bits) = self.inner.others.features(node);
        if is_known {
            Allowed::Announced(bits)
        } else if !is_absent(topology, node) || seeded_bug(Mutant::AbsentNodeCountsAsOld) {
            Allowed::Assumed(bits)
        } else if self.inner.deps.peers.is_connected(node) {
            Allowed::Assumed(bits | !MESSAGE_FORMATS.0)
        } else {
            Allowed::Assumed(u64::MAX)
        }
    }
}

impl FeatureTally {
    fn set(&mut self, peer: NodeIndex, allowed: Allowed) {
        *self.counts.entry(allowed).or_default() += 1;
        if let Some(before) = self.peers.insert(peer, allowed) {
            self.counts.entry(before).and_modify(|count| *count -= 1);
            self.counts.retain(|_, count| *count > 0);
        }
    }
}

/// Whether `node` has never started or was declared lost.
pub(super) fn is_absent(topology: &Topology, node: NodeIndex) -> bool {
    topology.member(node).never_came() || topology.is_lost(node)
}
