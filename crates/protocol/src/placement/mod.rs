//! Which nodes of a datacenter replicate each partition: the whole table at once, not a ring walk.
//!
//! Called when a topology changes; the tables then travel with their epoch. Every node that starts from the same
//! topology and the same previous table computes the same bytes. The computation is confined to one datacenter.
//!
//! 1. Count what each node holds now and compute its target by water-filling (`target.rs`).
//! 2. Meet the targets with the cheapest flow partition → rack → node, where a replica that stays costs 0 and one
//!    that moves costs 1 (`flow.rs`). With RF = nodes there is nothing to choose and the flow is skipped.
//! 3. Order each *row*, the list of one partition's replicas: remaining nodes keep their positions, and new nodes replace
//!    departed ones. Then balance the first positions across nodes, with as few changes as possible (`order.rs`).
//!
//! Invariants
//! - A row has min(RF, nodes) distinct nodes, at most `rack_cap` of one rack: 1 when there are RF racks or more,
//!   otherwise ⌈RF / racks⌉ (more only where racks have too few nodes for that; `target.rs`).
//! - A node holds exactly its target, which is less than one partition away from its weighted share.
//! - The same arguments give the same table in every release, because each node computes it for itself (golden hashes in the tests).
//! - No table that meets the targets moves fewer replicas (the flow is the cheapest). Only `assign` and `reassign` with more than 32
//!   nodes can need a few more, because each partition chooses among some of them (`draft.rs`). The lower bound to compare with
//!   is gaps + max(above, stuck): *gaps* are the places in the rows of `previous` left by departed nodes, by breaches
//!   of the rack rule and by a raised RF; *above* is Σ max(0, held − target); *stuck* counts the gains that no gap can
//!   take, because the rows with gaps have that node, or `rack_cap` of its rack, already. One change to a datacenter
//!   of equal nodes and racks stays within 10 % of it (tested); very uneven ones can need up to twice the bound.
//! - A node is first in at most ⌈its load / RF⌉ rows.
//!
//! To stay deterministic, the code uses no floats, hash maps, randomness or clocks.
//! Cost (release, RF 3, a 2 GHz Xeon): 16 384 partitions × 200 nodes 0.2 s, 32 768 × 333 0.4 s, 65 536 × 1 024 1.2 s and 60 MB.
//! RF 15 or very uneven racks take about five times as long.
//! Source: Garage's layout optimisation (max-flow with costs of moving); Dynamo, SOSP 2007, §6.2, strategy 3.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::ids::{Name, NodeIndex};
use crate::limits::REPLICATION_FACTOR_MAX;
use crate::token::{Partition, Partitions};

mod bits;
mod draft;
mod flow;
mod order;
mod target;
#[cfg(test)]
mod tests;

use draft::{Draft, Rule};

/// A node that may hold replicas of its datacenter's partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The node.
    pub node: NodeIndex,
    /// Its rack.
    pub rack: Name,
    /// Relative capacity, at least 1 (0 counts as 1). Only ratios within the datacenter matter.
    pub capacity: u32,
}

/// The replicas of every partition in one datacenter at one replication factor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "RawTable", into = "RawTable")]
pub struct Table {
    partitions: Partitions,
    replication_factor: u8,
    /// The replica lists of all partitions, concatenated. Each has `replication_factor` nodes.
    rows: Vec<NodeIndex>,
}

/// An error from validating a decoded table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// The number of entries is not the declared number of partitions times the replication factor.
    #[error(
        "a table of {partitions} partitions and {replication_factor} replicas has {got} entries"
    )]
    Shape {
        /// The declared number of partitions.
        partitions: u32,
        /// The declared number of replicas of each partition.
        replication_factor: u8,
        /// Entries that were decoded.
        got: usize,
    },
    /// A node replicates a partition twice.
    #[error("the row of partition {partition} repeats a node")]
    Repeats {
        /// The first such partition.
        partition: Partition,
    },
}

/// How nodes above their target choose the partitions to hand over. Both strategies move the same number of replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handing {
    /// All nodes hand over the same partitions. Nodes that join together then share partitions only with each other, so a failed
    /// node's load falls on those few. Edits without `Edit::Scatter` are replayed this way.
    Together,
    /// Each node hands over different partitions. Every node then shares partitions with many others, so a failed node's load is
    /// spread widely.
    Scattered,
}

/// Computes the table of one datacenter, with [`Handing::Together`].
///
/// `nodes` may come in any order. A `replication_factor` above their number counts as their number.
/// `previous` is the table that now holds the data; its replication factor may differ. A table with another number of partitions is ignored.
///
/// Cost: see the module; call it when the topology changes, never per request.
///
/// # Panics
/// If two candidates have the same index.
pub fn assign(
    nodes: &[Candidate],
    partitions: Partitions,
    replication_factor: u8,
    previous: Option<&Table>,
) -> Table {
    let draft = Draft::new(nodes, partitions, replication_factor, previous);
    table_of(&draft, Rule::Shortlist(Handing::Together))
}

/// Computes the table that follows `previous`. Arguments, cost and panics are those of [`assign`].
pub fn reassign(
    nodes: &[Candidate],
    replication_factor: u8,
    previous: &Table,
    handing: Handing,
) -> Table {
    let draft = Draft::new(nodes, previous.partitions, replication_factor, Some(previous));
    table_of(&draft, Rule::Shortlist(handing))
}

/// Computes the table that follows `previous` from cluster version 3 on. Arguments and panics are those of [`assign`].
///
/// It scatters like [`Handing::Scattered`], but moves the fewest replicas at any size, and reorders the replicas of few other
/// partitions. A table that meets the module's invariants is returned unchanged.
pub(crate) fn replan(nodes: &[Candidate], replication_factor: u8, previous: &Table) -> Table {
    let draft = Draft::new(nodes, previous.partitions, replication_factor, Some(previous));
    table_of(&draft, Rule::FewestChanges)
}

fn table_of(draft: &Draft, rule: Rule) -> Table {
    let mut rows = draft.solve(rule);
    order::order(draft, &mut rows, rule);
    let rows: Vec<NodeIndex> = rows.iter().flatten().map(|&member| draft.node(member)).collect();
    let (partitions, replication_factor) = (draft.partitions(), draft.replication_factor_u8());
    assert_eq!(rows.len(), expected_len(partitions, replication_factor), "all rows are full");
    Table { partitions, replication_factor, rows }
}

/// How many replicas [`assign`] gives to each node for the same arguments, in index order.
pub fn targets(
    nodes: &[Candidate],
    partitions: Partitions,
    replication_factor: u8,
    previous: Option<&Table>,
) -> Vec<(NodeIndex, u32)> {
    let draft = Draft::new(nodes, partitions, replication_factor, previous);
    let targets = draft.targets();
    targets.into_iter().enumerate().map(|(member, target)| (draft.node(member), target)).collect()
}

/// The fallbacks for a sloppy quorum: the datacenter's `nodes` without `primaries`, in a per-partition order.
///
/// Nodes are sorted by `xxh3_64_with_seed(node name, seed = partition)`. Adding or removing one therefore does not reorder the
/// others, and one node's partitions fall back to many different nodes.
#[doc(alias = "preference list")]
pub fn fallbacks<'a>(
    partition: Partition,
    primaries: &[NodeIndex],
    nodes: impl IntoIterator<Item = (NodeIndex, &'a Name)>,
) -> Vec<NodeIndex> {
    let rank = |name: &Name| xxh3_64_with_seed(name.as_str().as_bytes(), u64::from(partition.0));
    let mut ranked: Vec<(u64, NodeIndex)> = nodes
        .into_iter()
        .filter(|(node, _)| !primaries.contains(node))
        .map(|(node, name)| (rank(name), node))
        .collect();
    ranked.sort_unstable();
    ranked.into_iter().map(|(_, node)| node).collect()
}

impl Table {
    /// The replicas of `partition` in preference order; empty if there is no such partition or no node.
    pub fn row(&self, partition: Partition) -> &[NodeIndex] {
        let length = usize::from(self.replication_factor);
        let start = partition.0 as usize * length;
        self.rows.get(start..start + length).unwrap_or(&[])
    }

    /// The number of partitions.
    pub fn partitions(&self) -> Partitions {
        self.partitions
    }

    /// The number of replicas of each partition: the replication factor, or the number of nodes where that is less.
    pub fn replication_factor(&self) -> u8 {
        self.replication_factor
    }

    /// Replaces the replicas of `partition` by the same number of nodes.
    pub(crate) fn set_row(&mut self, partition: Partition, row: &[NodeIndex]) {
        let length = usize::from(self.replication_factor);
        let start = partition.0 as usize * length;
        assert_eq!(row.len(), length, "a row keeps its length");
        if let Some(held) = self.rows.get_mut(start..start + length) {
            held.copy_from_slice(row);
        }
    }

    /// The replicas of all partitions, in partition order.
    pub(crate) fn nodes(&self) -> impl ExactSizeIterator<Item = NodeIndex> {
        self.rows.iter().copied()
    }

    /// The number of partitions that `node` replicates. Scans the whole table.
    pub fn load(&self, node: NodeIndex) -> u32 {
        u32::try_from(self.rows.iter().filter(|&&held| held == node).count()).unwrap_or(u32::MAX)
    }

    /// Builds a table from the partitions' concatenated replica lists; `None` if the length is wrong or a list repeats a node.
    pub(crate) fn from_rows(
        partitions: Partitions,
        replication_factor: u8,
        rows: Vec<NodeIndex>,
    ) -> Option<Self> {
        Self::try_from(RawTable { partitions, replication_factor, rows }).ok()
    }
}

/// The serialized form, which is validated after decoding.
#[derive(Serialize, Deserialize)]
struct RawTable {
    partitions: Partitions,
    replication_factor: u8,
    rows: Vec<NodeIndex>,
}

impl From<Table> for RawTable {
    fn from(table: Table) -> Self {
        let Table { partitions, replication_factor, rows } = table;
        Self { partitions, replication_factor, rows }
    }
}

impl TryFrom<RawTable> for Table {
    type Error = TableError;
    fn try_from(raw: RawTable) -> Result<Self, TableError> {
        let RawTable { partitions, replication_factor, rows } = raw;
        let expected = expected_len(partitions, replication_factor);
        if rows.len() != expected || replication_factor > REPLICATION_FACTOR_MAX {
            return Err(TableError::Shape {
                partitions: partitions.count(),
                replication_factor,
                got: rows.len(),
            });
        }
        let table = Self { partitions, replication_factor, rows };
        let repeats = |row: &[NodeIndex]| {
            let earlier = |place| row.iter().take(place);
            row.iter().enumerate().any(|(place, node)| earlier(place).any(|e| e == node))
        };
        match partitions.iter().find(|p| repeats(table.row(*p))) {
            Some(partition) => Err(TableError::Repeats { partition }),
            None => Ok(table),
        }
    }
}

fn expected_len(partitions: Partitions, replication_factor: u8) -> usize {
    partitions.count() as usize * usize::from(replication_factor)
}
