//! The assignment tables of one topology: one per (datacenter, replication factor) in use.
//!
//! Published beside the topology; every request looks its replicas up here. Keyspaces with the same replication factor
//! in a datacenter share a table, so that partitions, Merkle trees and streams coincide.
//!
//! 1. Owners recorded in the topology (`owners`) are used unchanged. Other tables are computed from its nodes.
//! 2. `extend` adds the pair of a new keyspace. Copies share their tables, so only the new one is computed.
//!
//! Invariants
//! - A table's nodes all belong to the pair's datacenter in the topology that it was computed from.
//! - A table depends on the topology alone: a node that learns of a keyspace late computes the same.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Topology;
use crate::collections::VecMap;
use crate::ids::{DcIndex, NodeIndex};
use crate::placement::{Table, assign};
use crate::token::Partition;

/// The tables of one topology.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// By datacenter and *requested* replication factor; the table's own may be less where nodes are few.
    tables: VecMap<(DcIndex, u8), Arc<Table>>,
}

impl Topology {
    /// Evaluates `test` once per member, for a caller that asks once per partition.
    #[doc(hidden)]
    pub fn by_node(&self, test: impl Fn(NodeIndex) -> bool) -> impl Fn(NodeIndex) -> bool {
        let mut results = vec![false; self.nodes().len()];
        for node in self.node_indices() {
            if let Some(result) = results.get_mut(usize::from(node.0)) {
                *result = test(node);
            }
        }
        move |node| results.get(usize::from(node.0)) == Some(&true)
    }
}

impl Placement {
    /// Builds the tables for these (datacenter, replication factor) pairs.
    pub fn compute(topology: &Topology, pairs: impl IntoIterator<Item = (DcIndex, u8)>) -> Self {
        let mut placement = Self::default();
        for (dc, replication_factor) in pairs {
            placement.extend(topology, dc, replication_factor);
        }
        placement
    }

    /// The tables of `before` that were computed from its nodes, and are still valid in `after`. [`Self::extend`] adds the others.
    #[doc(hidden)]
    #[must_use]
    pub fn carried_over(&self, before: &Topology, after: &Topology) -> Self {
        let mut tables = self.tables.clone();
        tables.retain(|&(dc, factor), _| {
            before.owners(dc, factor).or(after.owners(dc, factor)).is_none()
                && before.partitions() == after.partitions()
                && before.candidates(dc) == after.candidates(dc)
        });
        Self { tables }
    }

    /// Adds the table of one pair unless it is there; a pair without nodes or replicas gets none.
    pub fn extend(&mut self, topology: &Topology, dc: DcIndex, replication_factor: u8) {
        if replication_factor == 0 || topology.nodes_in(dc).next().is_none() {
            return;
        }
        let table = || match topology.owners(dc, replication_factor) {
            Some(owners) => Arc::clone(owners),
            None => {
                let candidates = topology.candidates(dc);
                Arc::new(assign(&candidates, topology.partitions(), replication_factor, None))
            }
        };
        self.tables.entry((dc, replication_factor)).or_insert_with(table);
    }

    /// The replicas of `partition` in `dc` at this replication factor, in preference order. `None` if the pair has no table or
    /// the partition does not exist. Cost: one map lookup.
    pub fn replicas(
        &self,
        partition: Partition,
        dc: DcIndex,
        replication_factor: u8,
    ) -> Option<&[NodeIndex]> {
        let row = self.table(dc, replication_factor)?.row(partition);
        (!row.is_empty()).then_some(row)
    }

    /// Whether `topology` has the table of this pair, so that nothing needs to be computed.
    pub fn is_recorded(topology: &Topology, dc: DcIndex, replication_factor: u8) -> bool {
        topology.owners(dc, replication_factor).is_some()
    }

    /// The table of one pair.
    pub fn table(&self, dc: DcIndex, replication_factor: u8) -> Option<&Arc<Table>> {
        self.tables.get(&(dc, replication_factor))
    }

    /// The pairs that have a table, in order.
    pub fn pairs(&self) -> impl Iterator<Item = (DcIndex, u8)> {
        self.tables.keys().copied()
    }
}
