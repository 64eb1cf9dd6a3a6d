//! The first message on a peer link, and the rule for whether two nodes may exchange anything else.
//!
//! It is sent as a call without a reply. Releases up to 0.1.1 send none, and answer it with an error.

use serde::{Deserialize, Serialize};

use super::{Call, Features, PeerRequest, to_json};
use crate::ids::{Epoch, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::{Ancestry, ClusterVersion, Topology};

/// A node's cluster and release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Hello {
    /// Identifies its topology.
    pub ancestry: Ancestry,
    /// The cluster version that its release supports.
    pub features: Features,
    /// The version of its cluster.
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
    /// The peer lacks the version of this cluster, or [`ClusterVersion::PEER_MIN`].
    PeerTooOld,
    /// This node cannot read the peer's topology.
    SelfTooOld,
}

impl Hello {
    /// The name of the call.
    pub const METHOD: &str = "node.hello";

    /// The message of a node with `topology` and `features`.
    pub fn new(topology: &Topology, features: Features) -> Self {
        let (ancestry, required) = (topology.ancestry(), topology.cluster_version().features());
        let growth = if topology.has_grown() { Growth::Grown } else { Growth::None };
        Self { ancestry, features, required, growth, ..Self::unsent(ancestry.epoch) }
    }

    /// All that is known of a peer at `epoch` whose release sends no hello.
    pub fn unsent(epoch: Epoch) -> Self {
        let ancestry = Ancestry { epoch, id: None };
        Self {
            ancestry,
            features: Features::default(),
            required: Features::default(),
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
    /// The nodes belong to different clusters, or one is too old. The cluster is compared first, so that the
    /// requirements of another cluster cannot take a node out of service.
    pub fn check(&self, peer: &Self) -> Result<(), Incompatible> {
        let is_recent = peer.features.includes(self.required)
            && peer.features.includes(ClusterVersion::PEER_MIN.features());
        if self.ancestry.conflicts_with(peer.ancestry) && !seeded_bug(Mutant::ClusterIdIgnored) {
            Err(Incompatible::OtherCluster)
        } else if !is_recent && !seeded_bug(Mutant::OldPeerAdmitted) {
            Err(Incompatible::PeerTooOld)
        } else if !self.features.includes(peer.required) {
            Err(Incompatible::SelfTooOld)
        } else {
            Ok(())
        }
    }
}
