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

use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::wire::{Feature, Features, PeerReply, PeerRequest};
use futures_util::future::join_all;

use super::{Directory, INTRODUCE_EVERY, REPLY_TIMEOUT};
use crate::healing::repair::Transfer;
use crate::mutants::{Mutant, seeded_bug};

/// The features that change the messages to a peer without a check of that peer's own features.
const MESSAGE_FORMATS: Features = Features::NONE
    .with(Feature::Traces)
    .with(Feature::Extensions)
    .with(Feature::Wan)
    .with(Feature::Health)
    .with(Feature::ReadBatches);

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

    /// The nodes that may not support `feature`, and still count once `edits` are applied.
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

    /// Asks `peer` about the nodes that this one has never met.
    pub(super) async fn ask_for_features(&self, peer: NodeIndex) {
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
        for (node, _) in reports {
            // A connected node is about to introduce itself.
            if !deps.peers.is_connected(node) {
                self.inner.others.store_reported(deps, node).await;
            }
        }
    }

    /// Keeps the cluster's features current as nodes join and leave. Never returns.
    pub(super) async fn watch_features(self) {
        let deps = &self.inner.deps;
        loop {
            let topology = deps.cluster.view().topology.clone();
            if topology
                .node_indices()
                .any(|node| !self.is_known(node) && !is_absent(&topology, node))
            {
                let peers = topology.node_indices().filter(|node| deps.peers.is_connected(*node));
                join_all(peers.map(|peer| self.ask_for_features(peer))).await;
            }
            self.note_features();
            let next = deps.env.mono().after(INTRODUCE_EVERY);
            deps.env.until(next, deps.cluster.later_epoch(topology.epoch())).await;
        }
    }

    /// Publishes the features that the cluster can use.
    pub(super) fn note_features(&self) {
        let _alone = self.inner.publishing.lock();
        let deps = &self.inner.deps;
        let topology = &deps.cluster.view().topology;
        let mut announced = deps.env.features();
        let mut assumed = announced;
        for node in topology.node_indices().filter(|node| *node != deps.cluster.own()) {
            if seeded_bug(Mutant::ClusterFeaturesAssumed) {
                break;
            }
            // In this order: the features of a known node are never the default.
            let is_known = self.inner.others.is_known(node);
            let features = self.inner.others.features(node);
            if is_known {
                announced = announced.common(features);
            } else if !is_absent(topology, node) || seeded_bug(Mutant::AbsentNodeCountsAsOld) {
                assumed = assumed.common(features);
            } else if deps.peers.is_connected(node) {
                assumed = assumed.common(Features(features.0 | !MESSAGE_FORMATS.0));
            }
        }
        deps.cluster.set_announced(announced);
        deps.cluster.set_common(announced.common(assumed));
    }
}

/// Whether `node` has never started or was declared lost.
fn is_absent(topology: &Topology, node: NodeIndex) -> bool {
    topology.member(node).never_came() || topology.is_lost(node)
}
