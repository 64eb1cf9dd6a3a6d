//! Moves votes to other nodes when that lets the majority survive the loss of more datacenters or racks.
//!
//! Invariants
//! - Votes move only to live nodes, and only if the tolerance strictly improves, so they never move back and forth.
//! - Nothing moves before cluster version 2: nodes of earlier releases must compute the same epoch.

use std::cmp::Reverse;

use super::{ClusterVersion, Node, Topology};
use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};

/// A kind of failure domain: a set of nodes that can fail together.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Domain {
    Datacenter,
    Rack,
}

impl Topology {
    /// Chooses new voters among the `alive` nodes; `None` unless they tolerate more failures than the current ones.
    pub(super) fn better_voters(&self, alive: &[NodeIndex]) -> Option<Vec<NodeIndex>> {
        if !self.spreads_voters() {
            return None;
        }
        let mut candidates = alive.to_vec();
        candidates.retain(|&node| {
            self.has(node)
                && self.member(node).directory.is_some()
                && self.node(node).is_some_and(Node::holds_data)
        });
        self.most_tolerant_voters(&candidates, self.voters().len())
            .filter(|voters| self.tolerance(voters) > self.tolerance(self.voters()))
    }

    /// Chooses `count` of the `candidates`, or three if those tolerate more failures; `None` if there are too few.
    pub(super) fn most_tolerant_voters(
        &self,
        candidates: &[NodeIndex],
        count: usize,
    ) -> Option<Vec<NodeIndex>> {
        // Also try just three voters. In datacenters of 3, 1 and 1 nodes, three voters survive the loss of any one, and five do
        // not.
        let counts = [count.min(3), count];
        // Try both orders of balancing, because with two datacenters, balancing racks first can tolerate more failures. On a tie,
        // `max_by_key` takes the last, which balances datacenters first.
        [[Domain::Rack, Domain::Datacenter], [Domain::Datacenter, Domain::Rack]]
            .into_iter()
            .flat_map(|order| counts.map(|count| self.balanced_voters(candidates, order, count)))
            .flatten()
            .max_by_key(|voters| self.tolerance(voters))
    }

    /// Whether `chosen` has more nodes than the current voters. From cluster version 2, it must also tolerate more failures.
    pub(super) fn improves_by_number(&self, chosen: &[NodeIndex]) -> bool {
        chosen.len() > self.voters().len()
            && (!self.spreads_voters() || self.tolerance(chosen) > self.tolerance(self.voters()))
    }

    fn spreads_voters(&self) -> bool {
        (self.cluster_version() >= ClusterVersion::V2 || seeded_bug(Mutant::VotersSpreadEarly))
            && !seeded_bug(Mutant::VotersNeverSpread)
    }

    /// Picks each voter from the domains with the fewest voters so far, preferring the current ones.
    fn balanced_voters(
        &self,
        candidates: &[NodeIndex],
        order: [Domain; 2],
        count: usize,
    ) -> Option<Vec<NodeIndex>> {
        let mut chosen = Vec::new();
        while chosen.len() < count {
            let left = candidates.iter().copied().filter(|node| !chosen.contains(node));
            let next = left.min_by_key(|&node| {
                let votes = order.map(|domain| self.votes_in(domain, node, &chosen));
                (votes, Reverse(self.voters().contains(&node)), node)
            });
            chosen.push(next?);
        }
        chosen.sort_unstable();
        Some(chosen)
    }

    /// How many datacenters, nodes and racks can fail in the worst case while a majority of `voters` remains, in order of priority.
    fn tolerance(&self, voters: &[NodeIndex]) -> [usize; 3] {
        let [datacenters, racks] = [Domain::Datacenter, Domain::Rack].map(|domain| {
            let mut left = voters.to_vec();
            let remaining = std::iter::from_fn(|| {
                let worst = *left.iter().max_by_key(|node| self.votes_in(domain, **node, &left))?;
                left.retain(|node| !self.fail_together(domain, *node, worst));
                Some(left.len())
            });
            remaining.take_while(|count| *count > voters.len() / 2).count()
        });
        [datacenters, voters.len() / 2, racks]
    }

    /// The number of `voters` in the domain of `node`.
    fn votes_in(&self, domain: Domain, node: NodeIndex, voters: &[NodeIndex]) -> usize {
        voters.iter().filter(|voter| self.fail_together(domain, node, **voter)).count()
    }

    fn fail_together(&self, domain: Domain, a: NodeIndex, b: NodeIndex) -> bool {
        let place = |index| {
            self.node(index).map(|node| (node.dc, (domain == Domain::Rack).then_some(&node.rack)))
        };
        place(a) == place(b)
    }
}
