//! Which protocol features the members support. Ask with `Peers::supports`, or refuse a request with [`FeatureTable::require`].
//!
//! | a member supports a feature | answer |
//! |---|---|
//! | that this node lacks | no |
//! | that the cluster version implies | yes, even before any handshake |
//! | according to itself, or else to a peer that has met it (`negotiation.rs`) | yes or no |
//! | otherwise | unknown, unless it was added and so has the oldest features |
//!
//! The cluster supports what all members do. An unknown member does not count if it is lost, or was added and has never started.
//!
//! Invariant: a member that was never met does not count as an old release.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::change::{Reason, Rejection};
use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::wire::{Failure, Feature, Features, Invalid};
use parking_lot::RwLock;

use crate::mutants::{Mutant, seeded_bug};

/// The features that change message formats. Once the cluster supports them, they are used without checking the receiver.
const MESSAGE_FORMATS: Features = Features::NONE
    .with(Feature::Traces)
    .with(Feature::Extensions)
    .with(Feature::Wan)
    .with(Feature::Health)
    .with(Feature::ReadBatches);

/// The features of the releases that cannot report on other nodes. The cluster assumes them of an added node.
const BEFORE_REPORTS: Features = Features((1 << Feature::Changes as u8) - 1);

/// Whose support is in question.
#[derive(Clone, Copy)]
pub(crate) enum Party {
    /// The process at the other end of the current link. What the node supported before a restart does not count.
    Link(NodeIndex),
    /// A member, which may be down, or be this node.
    Node(NodeIndex),
    /// All members, including those that are down.
    Cluster,
}

/// Whether a feature can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Support {
    Yes,
    No,
    Unknown,
}

/// The features of all members.
#[derive(Default)]
pub(crate) struct FeatureTable {
    state: RwLock<State>,
    /// The cluster's [`Bounds`], which requests read without a lock.
    certain: AtomicU64,
    possible: AtomicU64,
}

#[derive(Default)]
struct State {
    own: Features,
    /// This node's index, and its topology.
    members: Option<(NodeIndex, Arc<Topology>)>,
    announced: VecMap<NodeIndex, Features>,
    reported: VecMap<NodeIndex, Features>,
    connected: BTreeSet<NodeIndex>,
}

/// The features that are supported for certain, and those that may be.
#[derive(Clone, Copy)]
struct Bounds {
    certain: Features,
    possible: Features,
}

/// Some members prevent the use of a feature.
#[derive(Debug)]
pub(crate) struct Unsupported {
    detail: String,
    /// This node's name, if it has only yet to learn their features. Another node may know them.
    uninformed: Option<Name>,
}

impl Support {
    pub(crate) fn is_yes(self) -> bool {
        self == Self::Yes
    }
}

impl FeatureTable {
    /// Checks that all members support `feature`, except those that are lost, or that `edits` remove or declare lost.
    pub(crate) fn require(&self, feature: Feature, edits: &[Edit]) -> Result<(), Unsupported> {
        if self.common().has(feature) {
            return Ok(());
        }
        let lacking = self.lacking(feature, edits);
        let state = self.state.read();
        let Some((own, topology)) = state.members.as_ref().filter(|_| !lacking.is_empty()) else {
            return Ok(());
        };
        let name = |node: &NodeIndex| topology.node(*node).map(|node| &node.name);
        let detail = format!(
            "this is not possible while nodes run a release that does not know it, or were never connected: {}; upgrade or \
             start them first",
            lacking.iter().filter_map(name).map(Name::as_str).collect::<Vec<_>>().join(", ")
        );
        let is_open = lacking.iter().all(|node| state.known(*node).is_none());
        Err(Unsupported { detail, uninformed: name(own).filter(|_| is_open).cloned() })
    }

    /// The members that [`require`](Self::require) names.
    pub(crate) fn lacking(&self, feature: Feature, edits: &[Edit]) -> Vec<NodeIndex> {
        let state = self.state.read();
        let Some((own, topology)) = &state.members else { return Vec::new() };
        if !state.own.has(feature) {
            return vec![*own];
        }
        let mut nodes = BTreeSet::from_iter(topology.node_indices());
        for edit in edits {
            if let Edit::Lose { node } | Edit::Remove { node } = edit {
                nodes.retain(|index| {
                    topology.node(*index).is_none_or(|member| member.name != *node)
                });
            }
        }
        let lacks = |node: &NodeIndex| {
            state.counted(topology, *node).is_some_and(|features| !features.certain.has(feature))
        };
        nodes.into_iter().filter(|node| !topology.is_lost(*node)).filter(lacks).collect()
    }

    /// The features that all members support, which decide how a message is encoded.
    pub(crate) fn common(&self) -> Features {
        Features(self.certain.load(Ordering::Acquire))
    }

    /// Overrides [`common`](Self::common) until the next change.
    pub(crate) fn set_common(&self, common: Features) {
        self.certain.store(common.0, Ordering::Release);
    }

    /// The peers whose features were announced or reported.
    pub(crate) fn known(&self) -> Vec<(NodeIndex, Features)> {
        let state = self.state.read();
        let Some((own, topology)) = &state.members else { return Vec::new() };
        let peers = topology.node_indices().filter(|node| node != own);
        peers.filter_map(|node| Some((node, state.known(node)?))).collect()
    }

    /// Records the stored announcements at startup, with one pass over the members.
    pub(crate) fn load_announced(&self, announced: Vec<(NodeIndex, Features)>) {
        self.update(|state| {
            state.announced.extend(announced);
            true
        });
    }

    /// Records what `node` has said about itself.
    pub(crate) fn announce(&self, node: NodeIndex, features: Features) {
        self.update(|state| state.announced.insert(node, features) != Some(features));
    }

    /// Records what a peer has said about other nodes.
    pub(crate) fn report(&self, reports: &[(NodeIndex, Features)]) {
        self.update(|state| {
            let is_new = |&&(node, bits): &&_| state.reported.insert(node, bits) != Some(bits);
            reports.iter().filter(is_new).count() > 0
        });
    }

    /// The answer for `party`, given what it has `announced` on its current link.
    pub(super) fn answer(
        &self,
        party: Party,
        announced: Option<Features>,
        feature: Feature,
    ) -> Support {
        let Bounds { certain, possible } = match party {
            Party::Cluster => Bounds {
                certain: self.common(),
                possible: Features(self.possible.load(Ordering::Acquire)),
            },
            Party::Link(_) => self.state.read().bounds(announced, Features::NONE),
            Party::Node(_) if seeded_bug(Mutant::PeerFeaturesAssumed) => {
                self.state.read().bounds(None, Features::OWN)
            }
            Party::Node(node) => {
                let state = self.state.read();
                state.bounds(announced.or(state.known(node)), state.if_added(node, Features::ADDED))
            }
        };
        match (certain.has(feature), possible.has(feature)) {
            (true, _) => Support::Yes,
            (false, true) => Support::Unknown,
            (false, false) => Support::No,
        }
    }

    /// Whether `node` has announced its features itself.
    pub(super) fn has_announced(&self, node: NodeIndex) -> bool {
        self.state.read().announced.contains_key(&node)
    }

    /// Whether a member that counts is unknown.
    pub(super) fn has_unknown_member(&self) -> bool {
        let state = self.state.read();
        let Some((_, topology)) = &state.members else { return false };
        topology
            .node_indices()
            .any(|node| state.known(node).is_none() && state.counted(topology, node).is_some())
    }

    pub(super) fn set_own(&self, features: Features) {
        self.update(|state| std::mem::replace(&mut state.own, features) != features);
    }

    pub(super) fn set_members(&self, own: NodeIndex, topology: Arc<Topology>) {
        self.update(|state| {
            let before = state.members.replace((own, topology.clone()));
            before.is_none_or(|(_, before)| !Arc::ptr_eq(&before, &topology))
        });
    }

    pub(super) fn on_connected(&self, node: NodeIndex) {
        self.update(|state| state.connected.insert(node) && state.known(node).is_none());
    }

    pub(super) fn on_disconnected(&self, node: NodeIndex) {
        self.update(|state| state.connected.remove(&node) && state.known(node).is_none());
    }

    /// Runs `change`. If it returns true, computes the cluster's features again.
    fn update(&self, change: impl FnOnce(&mut State) -> bool) {
        let state = &mut *self.state.write();
        let (true, Some((_, topology))) = (change(state), &state.members) else { return };
        let (mut certain, mut possible) = (state.own, state.own);
        for node in topology.node_indices().filter(|_| !seeded_bug(Mutant::ClusterFeaturesAssumed))
        {
            // A node that does not count can still connect, and must be able to decode what it then receives.
            let assumed = Features(!MESSAGE_FORMATS.0).union(state.if_added(node, Features::ADDED));
            let if_connected = || state.connected.get(&node).map(|_| state.bounds(None, assumed));
            if let Some(of) = state.counted(topology, node).or_else(if_connected) {
                (certain, possible) = (certain.common(of.certain), possible.common(of.possible));
            }
        }
        self.possible.store(possible.0, Ordering::Release);
        self.set_common(certain);
    }
}

impl State {
    fn known(&self, node: NodeIndex) -> Option<Features> {
        let own = self.members.as_ref().filter(|(own, _)| *own == node).map(|_| &self.own);
        own.or(self.announced.get(&node)).or(self.reported.get(&node)).copied()
    }

    /// The bounds of a peer with the `known` features, or else with at least the `assumed` ones.
    fn bounds(&self, known: Option<Features>, assumed: Features) -> Bounds {
        let implied =
            self.members.as_ref().map(|(_, topology)| topology.cluster_version().features());
        let certain = known.unwrap_or(assumed).union(implied.unwrap_or_default()).common(self.own);
        Bounds { certain, possible: if known.is_some() { certain } else { self.own } }
    }

    /// What `node` allows the cluster to use; `None` if it does not count.
    fn counted(&self, topology: &Topology, node: NodeIndex) -> Option<Bounds> {
        let known = self.known(node);
        (known.is_some() || !is_absent(topology, node) || seeded_bug(Mutant::AbsentNodeCountsAsOld))
            .then(|| self.bounds(known, self.if_added(node, BEFORE_REPORTS)))
    }

    fn if_added(&self, node: NodeIndex, features: Features) -> Features {
        let added = self.members.as_ref().and_then(|(_, topology)| topology.member(node).added);
        added.map_or(Features::NONE, |_| features)
    }
}

impl From<Unsupported> for Failure {
    fn from(Unsupported { detail, uninformed }: Unsupported) -> Self {
        match uninformed {
            Some(node) => Self::NotServing { node, reason: detail },
            None => Invalid::Message { detail }.into(),
        }
    }
}

impl From<Unsupported> for Rejection {
    fn from(unsupported: Unsupported) -> Self {
        Self::new(Reason::NeedsUpgrade, unsupported.detail)
    }
}

/// Whether `node` was added and has never started, or was declared lost.
pub(super) fn is_absent(topology: &Topology, node: NodeIndex) -> bool {
    topology.member(node).never_came() || topology.is_lost(node)
}
