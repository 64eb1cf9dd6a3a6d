//! The first message on a peer link, and the rule for whether two nodes may exchange anything else.
//!
//! It is sent as a call without a reply. Releases up to 0.1.1 answer it with an error, and announce their features in their
//! introduction instead.

use serde::{Deserialize, Serialize};

use super::{Call, Features, PeerRequest, to_json};
use crate::ids::{Epoch, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::{Ancestry, Topology};

/// A node's cluster and release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Hello {
    /// Identifies its topology.
    pub ancestry: Ancestry,
    /// The features of its release.
    pub features: Features,
    /// The features that the members of its cluster need.
    pub required: Features,
    /// Its index in its topology. A name gets a new index when it is removed and added again.
    pub index: Option<NodeIndex>,
    /// Whether the sender is founding a cluster, on a data directory that no older release has used.
    pub is_founding: bool,
    /// Whether nodes were added to the sender's cluster. If two clusters have the same name, this decides which stops serving.
    pub growth: Growth,
    /// The number of nodes in the sender's cluster. Sent only while it refuses another cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<usize>,
    /// A lower bound on the age of the sender's cluster. Sent only while it refuses another cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_seconds: Option<u64>,
}

/// Whether a cluster has more nodes than its topology file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Growth {
    /// The cluster has only the nodes of its topology file.
    None,
    /// Nodes were added to the cluster. The sender may be its only surviving node.
    Grown,
    /// Nodes were added, and the sender reaches a majority of the voters.
    GrownAndLive,
}

/// Why two nodes must not work together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Incompatible {
    /// They belong to different clusters with the same name.
    OtherCluster,
    /// The peer cannot read this node's topology.
    PeerTooOld,
    /// This node cannot read the peer's topology.
    SelfTooOld,
}

impl Hello {
    /// The name of the call.
    pub const METHOD: &str = "node.hello";

    /// The message of a node with `topology` and `features`.
    pub fn new(topology: &Topology, features: Features) -> Self {
        let (ancestry, required) = (topology.ancestry(), Features::required_by(topology));
        let has_grown = topology.node_indices().any(|node| topology.member(node).added.is_some());
        let growth = if has_grown { Growth::Grown } else { Growth::None };
        Self { ancestry, required, growth, ..Self::of_older_release(ancestry.epoch, features) }
    }

    /// A substitute hello for a peer whose release sends none.
    pub fn of_older_release(epoch: Epoch, features: Features) -> Self {
        let ancestry = Ancestry { epoch, id: None };
        Self {
            ancestry,
            features,
            required: Features::NONE,
            index: None,
            is_founding: false,
            growth: Growth::None,
            nodes: None,
            age_seconds: None,
        }
    }

    /// The request that carries this hello.
    pub fn to_request(&self) -> PeerRequest {
        PeerRequest::Call(Call { method: Self::METHOD.to_owned(), params: to_json(self) })
    }

    /// Whether the sender must stop serving, because it has created a second cluster beside the running one of `peer`.
    pub fn yields_to(&self, peer: &Self) -> bool {
        self.ancestry.conflicts_with(peer.ancestry)
            && (self.growth, peer.growth) == (Growth::None, Growth::GrownAndLive)
    }

    /// Checks that the sender may work with `peer`.
    ///
    /// # Errors
    /// The nodes belong to different clusters, or one lacks a required feature. The cluster is compared first, so that the
    /// requirements of another cluster cannot take a node out of service.
    pub fn check(&self, peer: &Self) -> Result<(), Incompatible> {
        if self.ancestry.conflicts_with(peer.ancestry) && !seeded_bug(Mutant::ClusterIdIgnored) {
            Err(Incompatible::OtherCluster)
        } else if !peer.features.includes(self.required) && !seeded_bug(Mutant::OldPeerAdmitted) {
            Err(Incompatible::PeerTooOld)
        } else if !self.features.includes(peer.required) {
            Err(Incompatible::SelfTooOld)
        } else {
            Ok(())
        }
    }
}
