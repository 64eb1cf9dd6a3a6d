//! Placeholders for long-retired nodes, from cluster version 3.
//!
//! A placeholder keeps only its index and datacenter, which hints for the node need, and takes one byte in the document. Peers
//! refuse its data directory by that index.
//!
//! Invariant: these keep their full entries: founders, whose addresses are still contacted; the most recent removals; and nodes
//! that a revert could name.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use super::{ClusterVersion, Member, Node, Topology};
use crate::collections::sort;
use crate::ids::{DcIndex, Epoch, Name, NodeIndex};
use crate::limits::{NODE_NUMBERS_MAX, NODES_MAX};

/// How many of the most recently removed nodes keep their names in the topology, for messages and the audit log.
const NAMED_MIN: usize = 128;

/// The membership record of a placeholder. It is unambiguous, because no real node is added or removed in epoch 0.
const PLACEHOLDER: Member =
    Member { directory: None, added: Some(Epoch(0)), removed: Some(Epoch(0)) };

/// In the output of `placeholder_map`, this byte marks a node with a full entry. Any other byte is the datacenter of a node that
/// was removed long ago.
const FULL_ENTRY: u8 = u8::MAX;

impl Member {
    /// Whether the node was removed so long ago that its name is forgotten.
    #[doc(hidden)]
    pub fn is_placeholder(&self) -> bool {
        *self == PLACEHOLDER
    }
}

impl Topology {
    /// Whether the name of any removed node is forgotten.
    #[doc(hidden)]
    pub fn has_placeholders(&self) -> bool {
        self.membership.members.iter().any(Member::is_placeholder)
    }

    /// Turns long-retired nodes into placeholders. This starts only above `NODES_MAX` node indices, when clients are no longer
    /// sent removed nodes.
    pub(super) fn forget_retired(&mut self) {
        if self.cluster_version() < ClusterVersion::V3 || self.nodes.len() <= NODES_MAX {
            return;
        }
        let named = self.membership.members.iter().filter(|member| !member.is_placeholder());
        let mut removals: Vec<Epoch> = named.filter_map(|member| member.removed).collect();
        sort::by_key(&mut removals, |epoch| Reverse(*epoch));
        let Some(&oldest_kept) = removals.get(NAMED_MIN - 1) else { return };
        let revertible = self.aims.nodes();
        let entries = self.nodes.iter_mut().zip(&mut self.membership.members);
        for (index, (node, member)) in (0..).map(NodeIndex).zip(entries) {
            if member.removed.is_some_and(|epoch| (Epoch(1)..oldest_kept).contains(&epoch))
                && member.added.is_some()
                && !revertible.contains(&index)
            {
                (*node, *member) = (placeholder(node.dc), PLACEHOLDER);
            }
        }
    }

    /// The entries that are not placeholders.
    pub(super) fn full_entries(&self) -> (Vec<Node>, Vec<Member>) {
        let entries = self.nodes.iter().zip(&self.membership.members);
        let full = entries.filter(|(_, member)| !member.is_placeholder());
        full.map(|(node, member)| (node.clone(), *member)).unzip()
    }

    /// Encodes one byte per node index: the datacenter of a placeholder, or `FULL_ENTRY` for any other node.
    pub(super) fn placeholder_map(&self) -> Vec<u8> {
        let entries = self.nodes.iter().zip(&self.membership.members);
        entries
            .map(|(node, member)| if member.is_placeholder() { node.dc.0 } else { FULL_ENTRY })
            .collect()
    }

    /// Inserts the placeholders of `map` between the full entries; `None` if the two do not match.
    pub(super) fn insert_placeholders(&mut self, map: &[u8]) -> Option<()> {
        if map.len() > NODE_NUMBERS_MAX || self.nodes.len() != self.membership.members.len() {
            return None;
        }
        let members = std::mem::take(&mut self.membership.members);
        let mut full = std::mem::take(&mut self.nodes).into_iter().zip(members);
        let template = placeholder(DcIndex(0));
        for &byte in map {
            let (node, member) = match byte {
                FULL_ENTRY => full.next()?,
                dc => (Node { dc: DcIndex(dc), ..template.clone() }, PLACEHOLDER),
            };
            self.nodes.push(node);
            self.membership.members.push(member);
        }
        self.membership.reindex();
        full.next().is_none().then_some(())
    }
}

fn placeholder(dc: DcIndex) -> Node {
    let name = Name::new("retired").expect("it is a legal name");
    Node { name: name.clone(), dc, rack: name, address: None, capacity: 0 }
}
