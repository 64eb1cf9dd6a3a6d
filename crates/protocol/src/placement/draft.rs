//! The working state of one `assign` call: numbered nodes and racks, and the previous table in those numbers.
//!
//! It connects the public functions (`mod.rs`) to the solvers (`target.rs`, `flow.rs`, `order.rs`), which see only positions.
//!
//! 1. Sort the candidates by index, number the racks by name, translate each partition's previous replicas into positions.
//! 2. `targets` asks `target.rs` for each node's load.
//! 3. `solve` offers nodes to each partition, its previous owners at no cost, and lets `flow.rs` choose.
//!
//! Invariants
//! - The result depends on the set of candidates, not on their order.
//! - If every partition may choose any node, the flow places all replicas: spreading each node's target evenly over the
//!   partitions gives a fractional flow of that size, and integer capacities then guarantee an integer flow.
//!
//! Partitions and nodes enter the network in hash order. That decides between equally cheap flows: a fresh table
//! pairs every node with many others, so that the work of a dead node spreads, and successive changes do not
//! always disturb the same partitions. Except with [`Handing::Together`], each node first keeps the partitions that come first in a hash
//! order of its own, so that a table that has grown does the same.

#![expect(clippy::indexing_slicing, reason = "positions and rack numbers are minted in this file")]

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::flow::{Flow, Member, Rank};
use super::target::{self, Weighted};
use super::{Candidate, Handing, Table};
use crate::collections::sort;
use crate::ids::{Name, NodeIndex};
use crate::limits::REPLICATION_FACTOR_MAX;
use crate::token::{Partition, Partitions};

/// The cap on a node's weight, in hundredths. It is far above a weight of 1,000, and keeps the products in `target.rs` within
/// u64.
const WEIGHT_MAX: u32 = 1 << 24;

/// How many nodes a partition initially considers besides its current owners, under [`Rule::Shortlist`].
const BREADTH: usize = 32;

/// A sentinel above every sort key that `Draft::rank` gives a node. Those have 64 bits of hash and 16 of position.
const UNLISTED: Rank = 1 << 80;

/// Which of the valid tables to compute.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// A partition chooses among its current owners and the first `BREADTH` nodes in its hash order. That number is quadrupled
    /// until all replicas can be placed.
    Shortlist(Handing),
    /// A partition chooses among all nodes. Where possible, the first replica changes only in partitions whose owners change
    /// anyway.
    FewestChanges,
}

/// The inputs of one placement computation.
pub(super) struct Draft {
    nodes: Vec<NodeIndex>,
    weighted: Vec<Weighted>,
    rack_members: Vec<Vec<Member>>,
    replication_factor: usize,
    partitions: Partitions,
    /// The previous replicas of each partition; `None` marks the place of a departed node. Empty without a previous table.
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
        sort::by_key(&mut sorted, |candidate| candidate.node);
        let nodes: Vec<NodeIndex> = sorted.iter().map(|candidate| candidate.node).collect();
        assert!(nodes.is_sorted_by(|a, b| a < b), "every node is a candidate once");
        let mut racks: Vec<&Name> = sorted.iter().map(|candidate| &candidate.rack).collect();
        sort::ascending(&mut racks);
        racks.dedup();

        let previous = previous.filter(|table| table.partitions == partitions);
        let member = |node: &NodeIndex| nodes.binary_search(node).ok();
        let previous_row =
            |table: &Table, partition| table.row(partition).iter().map(member).collect();
        let previous: Vec<Vec<Option<Member>>> = previous
            .map(|table| partitions.iter().map(|p| previous_row(table, p)).collect())
            .unwrap_or_default();

        let mut rack_members = vec![Vec::new(); racks.len()];
        let mut weighted = Vec::with_capacity(nodes.len());
        for candidate in sorted {
            let rack = racks.partition_point(|&name| name < &candidate.rack);
            rack_members[rack].push(weighted.len());
            let weight = u64::from(candidate.capacity.clamp(1, WEIGHT_MAX));
            weighted.push(Weighted { rack, weight, held: 0 });
        }
        for &member in previous.iter().flatten().flatten() {
            weighted[member].held += 1;
        }
        let replication_factor =
            usize::from(replication_factor.min(REPLICATION_FACTOR_MAX)).min(nodes.len());
        Self { nodes, weighted, rack_members, replication_factor, partitions, previous }
    }

    /// The index of the node at a position.
    pub(super) fn node(&self, member: Member) -> NodeIndex {
        self.nodes[member]
    }

    /// How many nodes there are.
    pub(super) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// The number of partitions.
    pub(super) fn partitions(&self) -> Partitions {
        self.partitions
    }

    /// The number of replicas of each partition.
    pub(super) fn replication_factor(&self) -> usize {
        self.replication_factor
    }

    /// The number of replicas of each partition, in the type that a table stores.
    pub(super) fn replication_factor_u8(&self) -> u8 {
        u8::try_from(self.replication_factor).unwrap_or(REPLICATION_FACTOR_MAX)
    }

    /// The previous replicas of a partition; empty without a previous table.
    pub(super) fn previous_row(&self, partition: Partition) -> &[Option<Member>] {
        self.previous.get(partition.0 as usize).map_or(&[], Vec::as_slice)
    }

    /// Target load of each node.
    pub(super) fn targets(&self) -> Vec<u32> {
        let partitions = u64::from(self.partitions.count());
        let targets = target::targets(&self.weighted, partitions, self.replication_factor);
        targets.into_iter().map(|target| u32::try_from(target).unwrap_or(u32::MAX)).collect()
    }

    /// The maximum number of partitions in which a node that holds `load` replicas may be the first replica.
    pub(super) fn first_places_max(&self, load: u32) -> u32 {
        load.div_ceil(u32::from(self.replication_factor_u8().max(1)))
    }

    /// Chooses the replicas of every partition, and lists them in that partition's hash order.
    pub(super) fn solve(&self, rule: Rule) -> Vec<Vec<Member>> {
        let shuffled = self.shuffled_partitions();
        let mut breadth = if rule == Rule::FewestChanges { self.nodes.len() } else { BREADTH };
        let chosen = loop {
            if let Some(chosen) = self.solve_among(&shuffled, breadth, rule) {
                break chosen;
            }
            assert!(breadth < self.nodes.len(), "with all nodes to choose from the flow is full");
            breadth *= 4;
        };
        let mut rows = vec![Vec::new(); chosen.len()];
        for (partition, mut row) in shuffled.into_iter().zip(chosen) {
            row.sort_by_cached_key(|&member| self.rank(partition, member));
            rows[partition.0 as usize] = row;
        }
        rows
    }

    /// Chooses the members of each of `partitions` among its previous owners and the first `breadth` nodes in its hash order.
    /// `None` if that leaves replicas unplaced.
    fn solve_among(
        &self,
        partitions: &[Partition],
        breadth: usize,
        rule: Rule,
    ) -> Option<Vec<Vec<Member>>> {
        if self.replication_factor == self.nodes.len() {
            return Some(vec![(0..self.nodes.len()).collect(); partitions.len()]);
        }
        let rack_sizes: Vec<usize> = self.rack_members.iter().map(Vec::len).collect();
        let cap = target::rack_cap(&rack_sizes, self.replication_factor);
        let mut flow = Flow::new(partitions.len(), self.replication_factor, self.targets())
            .with_racks(&self.rack_members, cap);
        self.owners(partitions).for_each(|(row, member)| flow.offer_free(row, member));
        let last_listed = self.offer_shortlists(&mut flow, partitions, breadth)?;
        if rule != Rule::Shortlist(Handing::Together) {
            self.keep_scattered(&mut flow, partitions, rule);
        }
        flow.solve(|row, member| {
            let rank = self.rank(partitions[row], member);
            if rank <= last_listed[row] {
                return rank;
            }
            let previous = self.previous_row(partitions[row]);
            UNLISTED + previous.iter().take_while(|&&owner| owner != Some(member)).count() as Rank
        })
    }

    /// The remaining previous owners of `partitions`, as pairs of (index in `partitions`, owner).
    fn owners(&self, partitions: &[Partition]) -> impl Iterator<Item = (usize, Member)> {
        partitions.iter().enumerate().flat_map(|(row, &partition)| {
            self.previous_row(partition).iter().flatten().map(move |&member| (row, member))
        })
    }

    /// Lets each node keep partitions in its own hash order, up to its target.
    ///
    /// Under [`Rule::FewestChanges`], a node first keeps the partitions whose first replica it is, as many as it may be first in.
    /// It considers the surplus ones last, so it hands those over, and no other partition's replicas have to be reordered.
    fn keep_scattered(&self, flow: &mut Flow, partitions: &[Partition], rule: Rule) {
        let with_hash = |(row, member)| (self.hash(partitions[row], member), row, member);
        let mut owners: Vec<(u64, usize, Member)> =
            self.owners(partitions).map(with_hash).collect();
        owners.sort_unstable();
        let mut surplus = Vec::new();
        if rule == Rule::FewestChanges {
            let targets = self.targets();
            let mut first_places = vec![0; targets.len()];
            let is_first = |&mut (_, row, member): &mut (u64, usize, Member)| {
                self.previous_row(partitions[row])[0] == Some(member)
            };
            for owner @ (_, row, member) in owners.extract_if(.., is_first) {
                first_places[member] += 1;
                if first_places[member] <= self.first_places_max(targets[member]) {
                    flow.prefill(row, member);
                } else {
                    surplus.push(owner);
                }
            }
        }
        owners.into_iter().chain(surplus).for_each(|(_, row, member)| flow.prefill(row, member));
    }

    /// Lets each partition choose among the first `breadth` nodes in its hash order, and returns the sort key of the last node of
    /// each list. Returns `None` as soon as a list cannot supply all replicas of its partition.
    fn offer_shortlists(
        &self,
        flow: &mut Flow,
        partitions: &[Partition],
        breadth: usize,
    ) -> Option<Vec<Rank>> {
        if breadth >= self.nodes.len() {
            flow.offer_all();
            return Some(vec![UNLISTED; partitions.len()]);
        }
        // Preselect about 1.5 times `breadth` nodes by hash, so that a partition rarely finds too few and has to compare all.
        let limits = self.hash_limits(breadth + breadth / 2);
        let mut last_listed = Vec::with_capacity(partitions.len());
        let mut ranked = Vec::new();
        for (row, &partition) in partitions.iter().enumerate() {
            let with_rank = |member| (self.rank(partition, member), member);
            let is_early = |&member: &Member| self.hash(partition, member) <= limits[member];
            ranked.clear();
            ranked.extend((0..self.nodes.len()).filter(is_early).map(with_rank));
            if ranked.len() < breadth {
                ranked = (0..self.nodes.len()).map(with_rank).collect();
            }
            ranked.select_nth_unstable_by_key(breadth - 1, |&(rank, _)| rank);
            last_listed.push(ranked[breadth - 1].0);
            ranked[..breadth].iter().for_each(|&(_, member)| flow.offer(row, member));
            if !flow.can_fill(row) {
                return None;
            }
        }
        Some(last_listed)
    }

    /// A limit for each node's hash. In any partition, about `count` nodes hash below their limit, and they come first in that
    /// partition's order of preference.
    fn hash_limits(&self, count: usize) -> Vec<u64> {
        let weights = || self.weighted.iter().map(|node| node.weight);
        let quotient = (u64::MAX / weights().sum::<u64>()).saturating_mul(count as u64);
        weights().map(|weight| quotient.saturating_mul(weight).saturating_add(weight - 1)).collect()
    }

    /// Orders a partition's nodes by hash. Nodes with more capacity tend to come earlier.
    #[inline]
    fn rank(&self, partition: Partition, member: Member) -> Rank {
        let weighted_hash = self.hash(partition, member) / self.weighted[member].weight;
        (Rank::from(weighted_hash) << u16::BITS) | member as Rank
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
