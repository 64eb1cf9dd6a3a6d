//! What a node tells clients about its cluster, and the rule for whether a client may send it requests.
//!
//! The claim is the payload of [`Reply::Features`](super::Reply::Features). Every link starts with that exchange, before the client
//! knows whether the node accepts extensions. Older clients ignore the payload, and later releases may append to it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Features;
use crate::codec::{self, CodecError};
use crate::ids::{DirectoryId, Epoch, NodeIndex};
use crate::topology::{Ancestry, ClusterId, Topology};

/// The cluster that a node belongs to, according to that node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterClaim {
    /// Identifies its topology.
    pub ancestry: Ancestry,
    /// The features of its release. They are sent in the reply message, not in this payload.
    #[serde(skip)]
    pub features: Features,
    /// The version of its cluster.
    pub required: Features,
    /// Whether it lacks links to a majority of the voters.
    pub is_isolated: bool,
    /// Its data directory; `None` for a release that sends no claim.
    pub directory: Option<DirectoryId>,
    /// The data directories of the cluster's founding nodes. If a node still reports epoch 1, only its directory tells whether it
    /// is a member that lags behind or was reinstalled.
    pub founders: Vec<DirectoryId>,
}

/// Why a client must not use a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterMismatch {
    /// The node belongs to another cluster.
    #[error(
        "it belongs to another cluster with the same name; if the cluster was rebuilt, start all its nodes or restart this client"
    )]
    OtherCluster,
    /// The node has not joined this cluster, and may be about to create another one with the same name.
    #[error("its data directory is new, and it has not joined the cluster that this client uses")]
    NotJoined,
    /// The node's release is too old to read the cluster's grants and owners.
    #[error("its release is too old for the cluster; upgrade it")]
    TooOld,
}

impl ClusterClaim {
    /// The claim of a node with `topology` and `directory`. `reaches` is true for the node itself and its connected peers.
    pub fn new(
        topology: &Topology,
        directory: DirectoryId,
        reaches: impl Fn(NodeIndex) -> bool,
    ) -> Self {
        let voters = topology.voters();
        let reached = voters.iter().filter(|voter| reaches(**voter)).count();
        let members = topology.node_indices().map(|node| topology.member(node));
        let founders = members.filter(|member| member.added.is_none());
        Self {
            ancestry: topology.ancestry(),
            features: Features::OWN,
            required: topology.cluster_version().features(),
            is_isolated: reached <= voters.len() / 2,
            directory: Some(directory),
            founders: founders.filter_map(|member| Some(member.directory?.id)).collect(),
        }
    }

    /// Decodes the payload of a reply with `features`.
    ///
    /// # Errors
    /// The payload is malformed.
    pub fn decode(payload: &[u8], features: Features) -> Result<Self, CodecError> {
        Ok(Self { features, ..codec::decode_prefix::<Self>(payload)?.0 })
    }

    /// Encodes the payload.
    ///
    /// # Errors
    /// It exceeds the size limit of a message.
    pub fn encode(&self) -> Result<Bytes, CodecError> {
        codec::encode(self)
    }

    /// The cluster ID; `None` until the node knows of the first finalization.
    pub fn id(&self) -> Option<ClusterId> {
        self.ancestry.id.map(|(id, _)| id)
    }

    /// Whether the node has a cluster ID or an epoch after the first, rather than just the contents of its topology file.
    pub fn is_established(&self) -> bool {
        self.id().is_some() || self.ancestry.epoch > Epoch(1)
    }

    /// Checks that a client of this cluster may use `node`. If this claim has an ID, a success holds for as long as the node runs.
    ///
    /// # Errors
    /// The reason why it may not.
    pub fn check(&self, node: &Self) -> Result<(), ClusterMismatch> {
        let is_founder = node.directory.is_some_and(|directory| self.founders.contains(&directory));
        if self.ancestry.conflicts_with(node.ancestry) {
            Err(ClusterMismatch::OtherCluster)
        } else if !node.features.includes(self.required) {
            Err(ClusterMismatch::TooOld)
        } else if self.id().is_some() && !node.is_established() && !is_founder {
            Err(ClusterMismatch::NotJoined)
        } else {
            Ok(())
        }
    }
}
