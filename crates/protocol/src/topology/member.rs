//! What the cluster notes of its nodes beside their places: their data directories, and which ones were removed.
//!
//! Invariant: there is one [`Member`] for each node that there ever was.

use serde::{Deserialize, Serialize};

use super::{Node, Topology};
use crate::ids::{DirectoryId, Epoch, Name, NodeIndex};

/// A data directory that remembers what its node has said.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryVersion {
    /// The directory.
    pub id: DirectoryId,
    /// How often it was filled again after it had lost something.
    pub generation: u64,
}

/// What the cluster notes of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its data directory; `None` until the cluster has seen it.
    pub directory: Option<DirectoryVersion>,
    /// The epoch that added it; `None` for a node of the founding file.
    pub added: Option<Epoch>,
    /// The epoch that removed it.
    pub removed: Option<Epoch>,
}

impl Member {
    /// Whether the node was added, and the cluster has not seen it since.
    pub fn never_came(&self) -> bool {
        self.added.is_some() && self.directory.is_none()
    }
}

/// What changes with the epochs, beside the places of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Membership {
    /// Digest of the epoch before; 0 for the first.
    pub(super) parent: u64,
    /// By node.
    pub(super) members: Vec<Member>,
    /// Who decides on the next epoch.
    pub(super) voters: Vec<NodeIndex>,
}

impl Node {
    /// Whether it is to hold data. It may hold some that it is handing over: [`Topology::holds_data`].
    pub fn holds_data(&self) -> bool {
        self.capacity > 0
    }
}

impl Topology {
    /// Whether the node at `index` replicates partitions, or is to. One that does not only coordinates requests.
    pub fn holds_data(&self, index: NodeIndex) -> bool {
        self.node(index).is_some_and(|node| node.capacity > 0) || self.owns(index)
    }

    /// What is noted of the node at `index`; nothing if there is none.
    pub fn member(&self, index: NodeIndex) -> Member {
        self.membership.members.get(usize::from(index.0)).copied().unwrap_or_default()
    }

    /// Whether the node at `index` belongs to the cluster.
    pub fn has(&self, index: NodeIndex) -> bool {
        self.membership
            .members
            .get(usize::from(index.0))
            .is_some_and(|member| member.removed.is_none())
    }

    /// The epoch in which the last node called `name` was removed; `None` if there was no such node.
    pub fn was_removed(&self, name: &Name) -> Option<Epoch> {
        let nodes = self.nodes.iter().zip(&self.membership.members).rev();
        let mut removed = nodes.filter(|(node, _)| node.name == *name);
        removed.find_map(|(_, member)| member.removed)
    }

    /// The nodes that belong to the cluster.
    pub(super) fn present(&self) -> impl Iterator<Item = (NodeIndex, &Node)> {
        (0..).map(NodeIndex).zip(&self.nodes).filter(|(index, _)| self.has(*index))
    }
}
