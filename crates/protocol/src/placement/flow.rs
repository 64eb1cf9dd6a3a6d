//! Assigns nodes to partitions at the least cost: a minimum-cost maximum flow, used by `draft.rs` and `order.rs`. A *row* is the
//! list of nodes chosen for one partition.
//!
//! ```text
//!          length       rack cap               1, cost 0 or 1        quota
//!   source ──────► row ─────────► (row, rack) ───────────────► node ───────► sink
//! ```
//!
//! A rack is *capped* if it has more nodes than the cap. Rows connect directly to the nodes of other racks.
//!
//! This network is never built. An augmenting path is a chain of *steps*: a node fills a gap in a row, a second node replaces it in
//! another row, and so on, until a node is below its quota. So only the nodes and the source need distances. Each phase does this:
//!
//! 1. Collect which node can replace which other one in any row, and at what cost.
//! 2. Compute the distances to the sink (Bellman-Ford): by cost, then by the number of edges in the network above.
//! 3. Augment along shortest paths, depth first, until none is left (Dinic's blocking flow).
//!
//! Invariants
//! - No flow of the same size is cheaper, so no cycle has a negative cost.
//! - Distances never decrease, so a node or row that leads nowhere can be skipped for the rest of the phase.
//! - Each augmentation takes the first shortest path: rows are tried in ascending order, and nodes as in `Ranking::best`.
//!   Released tables depend on this order and on the edge counts.
//!
//! Cost: three bits per row and node. A phase takes about replicas × nodes / 64 + nodes² operations.
//! Source: Ahuja, Magnanti, Orlin, "Network Flows", 1993, §9.7 (successive shortest paths); Dinitz, 1970.

#![expect(clippy::indexing_slicing, reason = "rows, members and racks are below their counts")]

use super::bits::{self, Sets};

/// A node, identified by its position in the sorted candidates. In `Step::from`, the position after the last node stands for the
/// source of the flow network.
pub(super) type Member = usize;

/// A sort key with which a partition breaks ties between equally cheap nodes. The lowest wins, and no two nodes have the same.
pub(super) type Rank = u128;

/// The cost of a path times `COST_UNIT`, plus its number of edges.
type Distance = i64;

/// The distance of one unit of cost. It exceeds the edge count of any path (at most 4 for each of 2^16 nodes), so the edge count
/// only breaks ties between paths of equal cost.
const COST_UNIT: Distance = 1 << 20;

/// The possible costs of a step: the new node's cost minus the replaced node's.
const STEP_COSTS: [Distance; 3] = [-COST_UNIT, 0, COST_UNIT];

/// Adjacency sets, indexed by the position in `STEP_COSTS` and then by node: the nodes that can replace that node at that cost.
type Successors = [Sets; 3];

/// A partial assignment of nodes to partitions (one row of nodes for each), and the rules for completing it.
pub(super) struct Flow {
    rows: Vec<Vec<Member>>,
    length: usize,
    /// For each node, how many more partitions it may be assigned.
    room: Vec<u32>,
    /// For each partition, the nodes that it may choose and does not have.
    offered: Sets,
    /// For each partition, the nodes that it can choose at no cost.
    free: Sets,
    /// For each partition, the nodes that it cannot add because it already has the maximum from their rack.
    blocked: Sets,
    rack_cap: usize,
    /// The rack of each node, if that rack has more nodes than `rack_cap`. The extra last entry is for the flow's source.
    racks: Vec<Option<usize>>,
    /// For each node whose rack has more nodes than `rack_cap`, all nodes of that rack. The extra last set is for the flow's
    /// source.
    rack_mates: Sets,
}

/// One step of an augmenting path: node `to` replaces `from` in partition `row`, or fills a vacancy if `from` is the source.
#[derive(Clone, Copy)]
struct Step {
    from: Member,
    row: usize,
    to: Member,
}

/// The state of the search for paths of one distance.
struct Phase {
    /// The replacements of one node by another that lie on a shortest path to the sink.
    successors: Successors,
    /// For each node, and for the flow's source, the partitions that the path search has yet to try, taken from the end.
    untried: Vec<Vec<usize>>,
    /// The nodes that may still lead to the sink.
    alive: Vec<u64>,
    /// A reusable bit set for the nodes to which the current path can be extended.
    ends: Vec<u64>,
}

/// Breaks ties between nodes. It caches the nodes' sort keys for one partition, whose vacancies are filled in succession.
struct Ranking<F> {
    rank: F,
    row: Option<usize>,
    by_node: Vec<Rank>,
    /// The lowest sort key in each rack that has more nodes than one partition may use.
    by_rack: Vec<Rank>,
}

impl Flow {
    /// Creates an empty assignment for `rows` partitions that need `length` nodes each. `quotas` limits the partitions of each
    /// node. No node can be chosen until it is offered.
    pub(super) fn new(rows: usize, length: usize, quotas: Vec<u32>) -> Self {
        let nodes = quotas.len();
        Self {
            rows: (0..rows).map(|_| Vec::with_capacity(length)).collect(),
            length,
            room: quotas,
            offered: Sets::new(rows, nodes),
            free: Sets::new(rows, nodes),
            blocked: Sets::new(rows, nodes),
            rack_cap: length,
            racks: vec![None; nodes + 1],
            rack_mates: Sets::new(nodes + 1, nodes),
        }
    }

    /// Limits every partition to `cap` nodes of each of `racks`.
    pub(super) fn with_racks(mut self, racks: &[Vec<Member>], cap: usize) -> Self {
        self.rack_cap = cap;
        for (rack, members) in racks.iter().filter(|members| members.len() > cap).enumerate() {
            for &member in members {
                self.racks[member] = Some(rack);
                let mates = self.rack_mates.get_mut(member);
                members.iter().for_each(|&mate| bits::insert(mates, mate));
            }
        }
        self
    }

    /// Lets partition `row` choose the node `member`, at a cost of 1 unless it is also offered for free.
    pub(super) fn offer(&mut self, row: usize, member: Member) {
        bits::insert(self.offered.get_mut(row), member);
    }

    /// Lets every partition choose any node.
    pub(super) fn offer_all(&mut self) {
        let all = bits::full(self.room.len());
        (0..self.rows.len()).for_each(|row| self.offered.get_mut(row).copy_from_slice(&all));
    }

    /// Lets partition `row` choose the node `member` at no cost.
    pub(super) fn offer_free(&mut self, row: usize, member: Member) {
        self.offer(row, member);
        bits::insert(self.free.get_mut(row), member);
    }

    /// Whether partition `row`, which has no nodes yet, may choose from enough racks to get all that it needs.
    pub(super) fn can_fill(&self, row: usize) -> bool {
        let mut racks = Vec::with_capacity(self.length);
        bits::for_each(self.offered.get(row), |member| {
            let rack = self.racks[member];
            let in_rack = || racks.iter().filter(|&&other| other == rack).count();
            if racks.len() < self.length && (rack.is_none() || in_rack() < self.rack_cap) {
                racks.push(rack);
            }
        });
        racks.len() == self.length
    }

    /// Assigns a zero-cost node to partition `row` if the limits allow it. Call it after all offers. [`solve`](Self::solve) may
    /// replace the node.
    pub(super) fn prefill(&mut self, row: usize, member: Member) {
        assert!(bits::contains(self.free.get(row), member), "the flow stays the cheapest");
        let has_room = self.room[member] > 0 && self.rows[row].len() < self.length;
        if has_room && !bits::contains(self.blocked.get(row), member) {
            self.apply(Step { from: self.source(), row, to: member });
            self.room[member] -= 1;
        }
    }

    /// Returns each partition's nodes in the cheapest complete assignment, in no particular order; `None` if there is none.
    pub(super) fn solve(
        mut self,
        rank: impl Fn(usize, Member) -> Rank,
    ) -> Option<Vec<Vec<Member>>> {
        let racks = self.racks.iter().flatten().max().map_or(0, |last| last + 1);
        let (by_node, by_rack) = (vec![0; self.room.len()], vec![0; racks]);
        let mut ranking = Ranking { rank, row: None, by_node, by_rack };
        while self.rows.iter().any(|row| row.len() < self.length) {
            let filled = self.augment(self.next_phase()?, &mut ranking);
            assert!(filled > 0, "a phase begins with a path to the sink");
        }
        Some(self.rows)
    }

    fn source(&self) -> Member {
        self.room.len()
    }

    /// Finds the shortest paths; `None` if the source cannot reach the sink.
    fn next_phase(&self) -> Option<Phase> {
        let nodes = self.room.len();
        let mut all: Successors = STEP_COSTS.map(|_| Sets::new(nodes + 1, nodes));
        let mut successors = all.clone();
        let mut untried = vec![Vec::new(); nodes + 1];
        for (row, members) in self.rows.iter().enumerate().rev() {
            // A path ends at the first node with spare capacity: extending it cannot lower its cost.
            let full = members.iter().copied().filter(|&member| self.room[member] == 0);
            for from in full.chain((members.len() < self.length).then_some(self.source())) {
                untried[from].push(row);
                let (lower, higher) = all.split_at_mut(self.free_step(from, row) + 1);
                let to_free = lower[lower.len() - 1].get_mut(from);
                let words = to_free.iter_mut().zip(higher[0].get_mut(from));
                for ((to_free, to_paid), (free, paid)) in words.zip(self.ends(from, row)) {
                    *to_free |= free;
                    *to_paid |= paid;
                }
            }
        }
        let distances = self.distances(&all);
        distances[self.source()]?;
        for (from, &shortest) in distances.iter().enumerate() {
            self.for_each_path(&all, &distances, from, |cost, to, distance| {
                if Some(distance) == shortest {
                    bits::insert(successors[cost].get_mut(from), to);
                }
            });
        }
        Some(Phase { successors, untried, alive: bits::full(nodes), ends: bits::full(nodes) })
    }

    /// The nodes that can replace `from` in partition `row`, as pairs of bit mask words: (nodes of cost 0, nodes of cost 1).
    fn ends(&self, from: Member, row: usize) -> impl Iterator<Item = (u64, u64)> {
        let racks = self.blocked.get(row).iter().zip(self.rack_mates.get(from));
        let offers = self.offered.get(row).iter().zip(self.free.get(row));
        offers.zip(racks).map(|((offered, free), (blocked, mates))| {
            let allowed = offered & (!blocked | mates);
            (allowed & free, allowed & !free)
        })
    }

    /// The index in `STEP_COSTS` for replacing `from` by a node of cost 0. For a node of cost 1, the index is one higher.
    fn free_step(&self, from: Member, row: usize) -> usize {
        usize::from(from == self.source() || bits::contains(self.free.get(row), from))
    }

    /// The distance to the sink from each node and from the source; `None` without a path.
    fn distances(&self, successors: &Successors) -> Vec<Option<Distance>> {
        let mut distances: Vec<_> =
            self.room.iter().map(|&room| (room > 0).then_some(0)).chain([None]).collect();
        loop {
            let before = distances.clone();
            for from in 0..distances.len() {
                let mut shortest = distances[from];
                self.for_each_path(successors, &distances, from, |_, _, distance| {
                    shortest = Some(shortest.unwrap_or(distance).min(distance));
                });
                distances[from] = shortest;
            }
            if distances == before {
                return distances;
            }
        }
    }

    /// Calls `visit` for each node that can replace `from` and can reach the sink. The arguments are the index of the step's cost
    /// in `STEP_COSTS`, that node, and the distance from `from` to the sink through it.
    fn for_each_path(
        &self,
        successors: &Successors,
        distances: &[Option<Distance>],
        from: Member,
        mut visit: impl FnMut(usize, Member, Distance),
    ) {
        for (cost, ends) in successors.iter().enumerate() {
            bits::for_each(ends.get(from), |to| {
                if let Some(rest) = distances[to] {
                    visit(cost, to, STEP_COSTS[cost] + self.edges(from, to) + rest);
                }
            });
        }
    }

    /// The number of edges in the flow network (see the module header) for replacing node `from` by `to`. Within one capped rack
    /// it is only two, because the path passes through the partition's vertex for that rack alone.
    fn edges(&self, from: Member, to: Member) -> Distance {
        match (self.racks[from], self.racks[to]) {
            (from, to) if from == to => 2,
            (Some(_), Some(_)) => 4,
            _ => 3,
        }
    }

    /// Sends flow along the shortest paths of `phase` until none is left. Returns the number of replicas that it has placed.
    fn augment(
        &mut self,
        mut phase: Phase,
        ranking: &mut Ranking<impl Fn(usize, Member) -> Rank>,
    ) -> usize {
        let mut path: Vec<Step> = Vec::new();
        let mut filled = 0;
        loop {
            let from = path.last().map_or(self.source(), |step| step.to);
            if from != self.source() && self.room[from] > 0 {
                self.room[from] -= 1;
                path.drain(..).for_each(|step| self.apply(step));
                filled += 1;
            } else if let Some(row) = self.next_row(&mut phase, from) {
                path.push(Step { from, row, to: ranking.best(self, from, row, &phase.ends) });
            } else if path.pop().is_some() {
                bits::remove(&mut phase.alive, from);
            } else {
                return filled;
            }
        }
    }

    /// The first partition through which a shortest path can continue from `from`. Leaves the possible next nodes in
    /// `phase.ends`.
    fn next_row(&self, phase: &mut Phase, from: Member) -> Option<usize> {
        loop {
            let row = *phase.untried[from].last()?;
            let members = &self.rows[row];
            if (from == self.source() && members.len() < self.length) || members.contains(&from) {
                let cost = self.free_step(from, row);
                let to_free = phase.successors[cost].get(from);
                let to_paid = phase.successors[cost + 1].get(from);
                for (word, (free, paid)) in self.ends(from, row).enumerate() {
                    let shortest = (free & to_free[word]) | (paid & to_paid[word]);
                    phase.ends[word] = shortest & phase.alive[word];
                }
                if phase.ends.iter().any(|&word| word != 0) {
                    return Some(row);
                }
            }
            phase.untried[from].pop();
        }
    }

    fn apply(&mut self, Step { from, row, to }: Step) {
        debug_assert!(bits::contains(self.offered.get(row), to), "a row has a node once");
        if from != self.source() {
            self.rows[row].retain(|&member| member != from);
            self.offer(row, from);
            self.update_blocked(row, from);
        }
        self.rows[row].push(to);
        bits::remove(self.offered.get_mut(row), to);
        self.update_blocked(row, to);
    }

    /// Records whether partition `row` has reached its limit of nodes from the rack of `member`.
    fn update_blocked(&mut self, row: usize, member: Member) {
        let mates = self.rack_mates.get(member);
        let in_rack = self.rows[row].iter().filter(|&&other| bits::contains(mates, other)).count();
        for (blocked, mates) in self.blocked.get_mut(row).iter_mut().zip(mates) {
            *blocked = if in_rack < self.rack_cap { *blocked & !mates } else { *blocked | mates };
        }
    }
}

impl<F: Fn(usize, Member) -> Rank> Ranking<F> {
    /// Chooses the node that replaces `from` in partition `row`, from the non-empty bit set `ends`.
    ///
    /// Nodes are tried in the partition's order of preference. Those of a capped rack (one with more nodes than a partition may
    /// use) come together, at the position of its best offered node. The capped rack of `from` comes last.
    fn best(&mut self, flow: &Flow, from: Member, row: usize, ends: &[u64]) -> Member {
        // Compute this partition's sort keys only if there are several candidates. A single one wins whatever is cached.
        if self.row != Some(row) && ends.iter().map(|word| word.count_ones()).sum::<u32>() > 1 {
            self.load(flow, row);
        }
        let mut best = (Rank::MAX, Rank::MAX, Member::MAX);
        bits::for_each(ends, |to| {
            let group = match flow.racks[to] {
                None => self.by_node[to],
                rack if rack == flow.racks[from] => Rank::MAX,
                Some(rack) => self.by_rack[rack],
            };
            best = best.min((group, self.by_node[to], to));
        });
        best.2
    }

    fn load(&mut self, flow: &Flow, row: usize) {
        self.row = Some(row);
        self.by_rack.fill(Rank::MAX);
        let mut record = |member: Member| {
            let rank = (self.rank)(row, member);
            self.by_node[member] = rank;
            if let Some(rack) = flow.racks[member] {
                self.by_rack[rack] = self.by_rack[rack].min(rank);
            }
        };
        bits::for_each(flow.offered.get(row), &mut record);
        flow.rows[row].iter().copied().for_each(record);
    }
}
