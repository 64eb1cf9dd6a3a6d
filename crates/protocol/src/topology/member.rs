//! Membership records: each node's data directory, and when the node was added and removed.
//!
//! Invariant: every node has one [`Member`], including removed nodes.

use serde::{Deserialize, Serialize};

use super::{Node, Topology};
use crate::ids::{DirectoryId, Epoch, Name, NodeIndex};

/// Identifies one generation of a node's data directory, which stores the node's votes and acknowledged writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryVersion {
    /// The directory.
    pub id: DirectoryId,
    /// Incremented whenever the directory is refilled after losing data.
    pub generation: u64,
}

/// The membership record of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its data directory; `None` until the cluster has seen it.
    pub directory: Option<DirectoryVersion>,
    /// The epoch that added it; `None` for a node of the initial topology file.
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

/// The membership state of one epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Membership {
    /// Digest of the epoch before; 0 for the first.
    pub(super) parent: u64,
    /// Indexed by node.
    pub(super) members: Vec<Member>,
    /// The nodes that vote on the next epoch.
    pub(super) voters: Vec<NodeIndex>,
    /// The nodes that are not removed, ascending. Derived from `members`, so that walks skip retired nodes.
    #[serde(skip)]
    pub(super) present: Vec<NodeIndex>,
}

impl Membership {
    /// Appends the record of a node that is not removed.
    pub(super) fn push(&mut self, member: Member) {
        self.present.extend(u16::try_from(self.members.len()).map(NodeIndex));
        self.members.push(member);
    }

    /// Rebuilds `present`. Must be called after `members` was replaced.
    pub(super) fn reindex(&mut self) {
        let members = (0..=u16::MAX).map(NodeIndex).zip(&self.members);
        self.present =
            members.filter(|(_, member)| member.removed.is_none()).map(|(node, _)| node).collect();
    }
}

impl Node {
    /// Whether the node has a nonzero capacity. A node without one may still be handing data over: see [`Topology::holds_data`].
    pub fn holds_data(&self) -> bool {
        self.capacity > 0
    }
}

impl Topology {
    /// Whether the machine of the removed node `former` may become the `member` of the same name. It must not displace a member
    /// that runs at another address.
    #[doc(hidden)]
    pub fn may_return_as(&self, former: NodeIndex, member: NodeIndex) -> bool {
        let address = |node| self.node(node).map(|node| &node.address);
        self.member(member).never_came() || address(former) == address(member)
    }

    /// Whether the node at `index` owns partitions or has a nonzero capacity. Other nodes only coordinate requests.
    pub fn holds_data(&self, index: NodeIndex) -> bool {
        self.node(index).is_some_and(|node| node.capacity > 0) || self.owns(index)
    }

    /// Whether the member at `index` holds data or is known to have started. Such a node may have hints and requests in flight.
    #[doc(hidden)]
    pub fn is_participant(&self, index: NodeIndex) -> bool {
        self.holds_data(index) || !self.member(index).never_came()
    }

    /// The membership record of the node at `index`, or an empty record for an unknown index.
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
        let mut removed =
            nodes.filter(|(node, member)| !member.is_placeholder() && node.name == *name);
        removed.find_map(|(_, member)| member.removed)
    }

    /// The nodes that belong to the cluster.
    pub(super) fn present(&self) -> impl Iterator<Item = (NodeIndex, &Node)> {
        self.membership.present.iter().filter_map(|&index| Some((index, self.node(index)?)))
    }
}
