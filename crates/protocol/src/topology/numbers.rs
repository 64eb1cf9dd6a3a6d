//! Numbers of nodes and datacenters beyond what releases up to `4bece52` can read.
//!
//! Those releases count removed nodes and empty datacenters against the limits. With [`InternalEdit::IgnoreRemoved`] only present ones
//! count: a node gets a number above [`NODES_MAX`], and a datacenter takes the number of an empty one. The number of a node is never
//! reused, because hints and the tables of running nodes are indexed by it. Clients get such a topology without its removed nodes.

use std::sync::Arc;

use super::edit::{Edit, Refusal};
use super::{ClusterVersion, Dc, InternalEdit, Topology};
use crate::ids::{DcIndex, Name, NodeIndex};
use crate::limits::{DCS_MAX, NODE_NUMBERS_MAX, NODES_MAX};
use crate::scale::Stage;

/// Whether removed nodes and empty datacenters count against the limits on nodes and datacenters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Counting {
    AllEver,
    Present,
}

impl Counting {
    pub(super) fn of(edits: &[Edit]) -> Self {
        if edits.contains(&Edit::Internal(InternalEdit::IgnoreRemoved)) {
            Self::Present
        } else {
            Self::AllEver
        }
    }
}

impl Topology {
    /// Whether `edits` could exceed a limit without [`InternalEdit::IgnoreRemoved`].
    pub fn is_out_of_numbers(&self, edits: &[Edit]) -> bool {
        let nodes = edits.iter().filter(|edit| matches!(edit, Edit::Add { .. })).count();
        let dcs = edits.iter().filter(|edit| matches!(edit, Edit::AddDc { .. })).count();
        (nodes > 0 && self.nodes.len() + nodes > NODES_MAX) || self.dcs.len() + dcs > DCS_MAX
    }

    /// Checks that another node can be added.
    pub(super) fn make_room_for_node(&mut self, counting: Counting) -> Result<(), Refusal> {
        if self.nodes.len() < NODES_MAX {
            return Ok(());
        }
        if self.membership.present.len() >= NODES_MAX {
            return Err(Refusal::new(
                format!("the cluster has {NODES_MAX} nodes, which is the limit"),
                "remove one first",
            ));
        }
        if counting == Counting::AllEver {
            let found = format!(
                "the cluster has had {NODES_MAX} nodes, and older releases count removed ones"
            );
            return Err(Refusal::new(found, "upgrade all nodes first"));
        }
        if self.nodes.len() >= NODE_NUMBERS_MAX {
            let found = format!("the cluster has had {NODE_NUMBERS_MAX} nodes, which is the limit");
            return Err(Refusal::new(
                found,
                "start the new machine under the name of a present node, with an empty data directory",
            ));
        }
        if self.cluster_version() >= ClusterVersion::V3 {
            return Ok(());
        }
        // Clear the addresses and directories of removed nodes to keep the document small. Cluster version 3 uses placeholders
        // instead.
        for (node, member) in self.nodes.iter_mut().zip(&mut self.membership.members) {
            if member.removed.is_some() {
                (node.address, member.directory) = (None, None);
            }
        }
        Ok(())
    }

    pub(super) fn add_dc(&mut self, name: &Name, counting: Counting) -> Result<(), Refusal> {
        if self.dc_by_name(name).is_some() {
            return Ok(());
        }
        let added = Dc { name: name.clone(), replication_factor: 0 };
        if self.dcs.len() < DCS_MAX {
            self.dcs.push(added);
            return Ok(());
        }
        let is_vacant =
            |dc: &DcIndex| self.nodes_in(*dc).next().is_none() && !self.is_shrinking(*dc);
        let had_nodes = |dc: &DcIndex| self.nodes.iter().any(|node| node.dc == *dc);
        let found = format!("the cluster has {DCS_MAX} datacenters, which is the limit");
        let Some(vacant) = self.dc_indices().filter(is_vacant).min_by_key(|dc| !had_nodes(dc))
        else {
            return Err(Refusal::new(found, "remove one first: atoll topology remove-dc DC"));
        };
        if counting == Counting::AllEver {
            return Err(Refusal::new(
                found,
                "upgrade all nodes first: then empty ones do not count",
            ));
        }
        self.remove_link_settings(vacant);
        self.links.retain(|link| link.between.0 != vacant && link.between.1 != vacant);
        if let Some(slot) = self.dcs.get_mut(usize::from(vacant.0)) {
            let old = std::mem::replace(slot, added);
            assert_eq!(old.replication_factor, 0, "a datacenter without nodes has no replicas");
            Arc::make_mut(&mut self.scaling).dcs.remove(&old.name);
        }
        Ok(())
    }

    /// Drops the removed nodes and renumbers the others. The result is for clients only: nodes must agree on numbers.
    pub(super) fn drop_removed(&mut self) {
        let kept: Vec<NodeIndex> = self.node_indices().collect();
        let renumber = |node: NodeIndex| {
            NodeIndex(
                kept.binary_search(&node)
                    .ok()
                    .and_then(|at| at.try_into().ok())
                    .unwrap_or(u16::MAX),
            )
        };
        self.nodes = kept.iter().filter_map(|node| self.node(*node).cloned()).collect();
        self.membership.members = kept.iter().map(|node| self.member(*node)).collect();
        self.membership.reindex();
        self.membership.voters.iter_mut().for_each(|voter| *voter = renumber(*voter));
        self.owners = Arc::new(self.owners.renumbered(self.partitions, renumber));
        Arc::make_mut(&mut self.aims).keep_only(&kept);
        for dc in Arc::make_mut(&mut self.scaling).dcs.values_mut() {
            for server in &mut dc.servers {
                if let Stage::Joined(node) | Stage::Leaving(node) = &mut server.stage {
                    *node = renumber(*node);
                }
            }
        }
        assert!(self.nodes.len() <= NODES_MAX, "released clients read it");
    }
}
