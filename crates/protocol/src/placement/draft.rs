//! The working state of one `assign` call: numbered nodes and racks, and the previous table in those numbers.
//!
//! It connects the public functions (`mod.rs`) to the solvers (`target.rs`, `flow.rs`, `order.rs`), which see only positions.
//!
//! 1. Sort the candidates by index, number the racks by name, translate the previous rows into positions.
//! 2. `targets` asks `target.rs` for each node's load.
//! 3. `solve` builds the network and reads the rows from the solved flow:
//!
//! ```text
//!            rf              rack_cap                1, cost 0 if it stays       target
//!   source ──────► partition ──────► (partition, rack) ──────────────► node ──────────► sink
//! ```
//!
//! Invariants
//! - The result depends on the set of candidates, not on their order.
//! - If every partition may choose any node, the flow places all replicas: spreading the shares evenly over the partitions gives
//!   a fractional flow of that size, and integer capacities then guarantee an integer flow.
//!
//! Partitions and nodes enter the network in hash order. That decides between equally cheap flows: a fresh table
//! pairs every node with many others, so that the work of a dead node spreads, and successive changes do not
//! always disturb the same partitions. With [`Handing::Scattered`] each node first keeps the partitions that come first in a hash
//! order of its own, so that a table that has grown does the same.

#![expect(clippy::indexing_slicing, reason = "positions and rack numbers are minted in this file")]

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::flow::{EdgeId, Network, Vertex};
use super::target::{self, Weighted};
use super::{Candidate, Handing, Table};
use crate::ids::{Name, NodeIndex};
use crate::limits::REPLICATION_FACTOR_MAX;
use crate::token::{Partition, Partitions};

/// Keeps products of weights within u64 (`target.rs`); far above 1 000.00 in hundredths.
const WEIGHT_MAX: u32 = 1 << 24;

/// How many nodes a partition initially considers besides its current owners. In large datacenters this is almost always enough,
/// and much faster than considering all.
const BREADTH: usize = 32;

/// A node by its position in the sorted candidates.
pub(super) type Member = usize;

/// A node that a partition may choose.
#[derive(Clone)]
struct Choice {
    member: Member,
    /// From the partition to its rack, where the rack rule binds.
    through_rack: Option<EdgeId>,
    to_node: EdgeId,
}

/// The inputs of one placement computation.
pub(super) struct Draft {
    nodes: Vec<NodeIndex>,
    weighted: Vec<Weighted>,
    rack_sizes: Vec<usize>,
    replication_factor: usize,
    partitions: Partitions,
    /// Rows of the previous table; `None` marks the place of a departed node. Empty without a previous table.
    previous: Vec<Vec<Option<Member>>>,
}

impl Draft {
    pub(super) fn new(
        candidates: &[Candidate],
        partitions: Partitions,
        replication_factor: u8,
        previous: Option<&Table>,
    ) -> Self {
        let mut sorted: Vec<&Candidate> = candidates.iter().collect();
        sorted.sort_by_key(|candidate| candidate.node);
        let nodes: Vec<NodeIndex> = sorted.iter().map(|candidate| candidate.node).collect();
        assert!(nodes.is_sorted_by(|a, b| a < b), "every node is a candidate once");
        let mut racks: Vec<&Name> = sorted.iter().map(|candidate| &candidate.rack).collect();
        racks.sort();
        racks.dedup();

        let previous = previous.filter(|table| table.partitions == partitions);
        let member = |node: &NodeIndex| nodes.binary_search(node).ok();
        let previous_row =
            |table: &Table, partition| table.row(partition).iter().map(member).collect();
        let previous: Vec<Vec<Option<Member>>> = previous
            .map(|table| partitions.iter().map(|p| previous_row(table, p)).collect())
            .unwrap_or_default();

        let mut rack_sizes = vec![0; racks.len()];
        let mut weighted = Vec::with_capacity(nodes.len());
        for candidate in sorted {
            let rack = racks.partition_point(|&name| name < &candidate.rack);
            rack_sizes[rack] += 1;
            let weight = u64::from(candidate.capacity.clamp(1, WEIGHT_MAX));
            weighted.push(Weighted { rack, weight, held: 0 });
        }
        for &member in previous.iter().flatten().flatten() {
            weighted[member].held += 1;
        }
        let replication_factor =
            usize::from(replication_factor.min(REPLICATION_FACTOR_MAX)).min(nodes.len());
        Self { nodes, weighted, rack_sizes, replication_factor, partitions, previous }
    }

    /// The index of the node at a position.
    pub(super) fn node(&self, member: Member) -> NodeIndex {
        self.nodes[member]
    }

    /// How many nodes there are.
    pub(super) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// The number of rows.
    pub(super) fn partitions(&self) -> Partitions {
        self.partitions
    }

    /// Length of a row.
    pub(super) fn replication_factor(&self) -> usize {
        self.replication_factor
    }

    /// Length of a row, as a table stores it.
    pub(super) fn replication_factor_u8(&self) -> u8 {
        u8::try_from(self.replication_factor).unwrap_or(REPLICATION_FACTOR_MAX)
    }

    /// The previous row of a partition; empty without a previous table.
    pub(super) fn previous_row(&self, partition: Partition) -> &[Option<Member>] {
        self.previous.get(partition.0 as usize).map_or(&[], Vec::as_slice)
    }

    /// Target load of each node.
    pub(super) fn targets(&self) -> Vec<u32> {
        let partitions = u64::from(self.partitions.count());
        let targets = target::targets(&self.weighted, partitions, self.replication_factor);
        targets.into_iter().map(|target| u32::try_from(target).unwrap_or(u32::MAX)).collect()
    }

    /// The members of every row, in the partition's hash order.
    pub(super) fn solve(&self, handing: Handing) -> Vec<Vec<Member>> {
        if self.replication_factor == self.nodes.len() {
            return self.partitions.iter().map(|p| self.hash_order(p, self.nodes.len())).collect();
        }
        let mut breadth = BREADTH;
        loop {
            if let Some(rows) = self.solve_among(breadth, handing) {
                return rows;
            }
            assert!(breadth < self.nodes.len(), "with all nodes to choose from the flow is full");
            breadth *= 4;
        }
    }

    /// Like `solve`, but each partition considers only its previous owners and the first `breadth` nodes in its hash order.
    /// `None` if that leaves replicas unplaced.
    fn solve_among(&self, breadth: usize, handing: Handing) -> Option<Vec<Vec<Member>>> {
        let mut network = Network::default();
        let source = network.add_vertex();
        let sink = network.add_vertex();
        let (mut node_vertices, mut to_sink) = (Vec::new(), Vec::new());
        for target in self.targets() {
            let vertex = network.add_vertex();
            to_sink.push(network.add_edge(vertex, sink, target, 0));
            node_vertices.push(vertex);
        }
        let mut choices: Vec<Vec<Choice>> = vec![Vec::new(); self.partitions.count() as usize];
        let mut stays: Vec<(u64, Vec<EdgeId>)> = Vec::new();
        for partition in self.shuffled_partitions() {
            let vertex = network.add_vertex();
            let from_source = network.add_edge(source, vertex, small(self.replication_factor), 0);
            let row = self.add_choices(&mut network, &node_vertices, (partition, vertex), breadth);
            let previous = self.previous_row(partition);
            let stays_first = |choice: &&Choice| {
                handing == Handing::Scattered && previous.contains(&Some(choice.member))
            };
            for stay in row.iter().filter(stays_first) {
                let path = [from_source, stay.to_node, to_sink[stay.member]];
                let path = path.into_iter().chain(stay.through_rack).collect();
                stays.push((self.hash(partition, stay.member), path));
            }
            choices[partition.0 as usize] = row;
        }
        stays.sort_by_key(|(hash, _)| *hash);
        let mut placed: u32 = stays.iter().map(|(_, path)| network.send_free(path)).sum();
        placed += network.solve(source, sink);
        if (placed as usize) < choices.len() * self.replication_factor {
            return None;
        }
        let chosen = |row: &Vec<Choice>| {
            row.iter().filter(|of| network.carries(of.to_node)).map(|of| of.member).collect()
        };
        Some(choices.iter().map(chosen).collect())
    }

    /// Connects a partition with the nodes that it may choose, through a vertex per rack where the rack rule binds.
    fn add_choices(
        &self,
        network: &mut Network,
        node_vertices: &[Vertex],
        (partition, vertex): (Partition, Vertex),
        breadth: usize,
    ) -> Vec<Choice> {
        let cap = target::rack_cap(&self.rack_sizes, self.replication_factor);
        let mut rack_vertices: Vec<Option<(Vertex, EdgeId)>> = vec![None; self.rack_sizes.len()];
        let previous = self.previous_row(partition);
        let mut members = self.hash_order(partition, breadth);
        let others = previous.iter().flatten().filter(|member| !members.contains(member));
        members.extend(others.copied().collect::<Vec<_>>());
        let mut choices = Vec::with_capacity(members.len());
        for member in members {
            let rack = self.weighted[member].rack;
            let through = (self.rack_sizes[rack] > cap).then(|| {
                *rack_vertices[rack].get_or_insert_with(|| {
                    let new = network.add_vertex();
                    (new, network.add_edge(vertex, new, small(cap), 0))
                })
            });
            let from = through.map_or(vertex, |(rack_vertex, _)| rack_vertex);
            let stays = previous.contains(&Some(member));
            let to_node = network.add_edge(from, node_vertices[member], 1, u8::from(!stays));
            choices.push(Choice { member, through_rack: through.map(|(_, edge)| edge), to_node });
        }
        choices
    }

    /// The first `count` nodes in this partition's hash order. Nodes with more capacity tend to come earlier.
    fn hash_order(&self, partition: Partition, count: usize) -> Vec<Member> {
        let rank = |member| (self.hash(partition, member) / self.weighted[member].weight, member);
        let mut ranked: Vec<(u64, Member)> = (0..self.nodes.len()).map(rank).collect();
        if count < ranked.len() {
            ranked.select_nth_unstable(count);
            ranked.truncate(count);
        }
        ranked.sort_unstable();
        ranked.into_iter().map(|(_, member)| member).collect()
    }

    fn hash(&self, partition: Partition, member: Member) -> u64 {
        xxh3_64_with_seed(&self.nodes[member].0.to_le_bytes(), u64::from(partition.0))
    }

    fn shuffled_partitions(&self) -> Vec<Partition> {
        let seed = self.nodes.len() as u64;
        let mut partitions: Vec<Partition> = self.partitions.iter().collect();
        partitions.sort_by_cached_key(|p| (xxh3_64_with_seed(&p.0.to_le_bytes(), seed), *p));
        partitions
    }
}

/// Row lengths are at most `REPLICATION_FACTOR_MAX`.
fn small(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
