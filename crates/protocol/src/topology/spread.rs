//! Moves votes to other nodes when that lets the majority survive the loss of more datacenters or racks.
//!
//! Invariants
//! - Votes move only to live nodes, and only if the tolerance strictly improves, so they never move back and forth.
//! - Nothing moves before cluster version 2: nodes of earlier releases must compute the same epoch.

use std::cmp::Reverse;

use super::{ClusterVersion, Topology};
use crate::collections::sort;
use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};

/// A kind of failure domain: a set of nodes that can fail together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Domain {
    Datacenter,
    Rack,
}

/// Both orders of balancing are tried, because with two datacenters, balancing racks first can tolerate more failures. On a tie,
/// the last one wins.
pub(super) const ORDERS: [[Domain; 2]; 2] =
    [[Domain::Rack, Domain::Datacenter], [Domain::Datacenter, Domain::Rack]];

impl Topology {
    /// New voters among the `alive` nodes, before cluster version 6; `None` unless they tolerate more failures than the current ones.
    pub(super) fn better_voters(&self, alive: &[NodeIndex]) -> Option<Vec<NodeIndex>> {
        if !self.spreads_voters() {
            return None;
        }
        let may_vote =
            |node: &&NodeIndex| self.stays(**node) && self.member(**node).directory.is_some();
        let candidates: Vec<_> = alive.iter().filter(may_vote).map(|node| (0, *node)).collect();
        // Also try just three voters. In datacenters of 3, 1 and 1 nodes, three voters survive the loss of any one, and five do
        // not.
        let counts = [self.voters().len().min(3), self.voters().len()];
        ORDERS
            .into_iter()
            .flat_map(|order| counts.map(|count| self.balanced_voters(&candidates, order, count)))
            .flatten()
            .max_by_key(|voters| self.tolerance(voters))
            .filter(|voters| self.tolerance(voters) > self.tolerance(self.voters()))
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

    /// Picks each voter from the candidates of the lowest rank, and from the domains with the fewest voters so far, preferring
    /// the current ones.
    pub(super) fn balanced_voters(
        &self,
        candidates: &[(u8, NodeIndex)],
        order: [Domain; 2],
        count: usize,
    ) -> Option<Vec<NodeIndex>> {
        let mut chosen = Vec::new();
        while chosen.len() < count {
            let left = candidates.iter().copied().filter(|(_, node)| !chosen.contains(node));
            let next = left.min_by_key(|&(rank, node)| {
                let votes = order.map(|domain| self.votes_in(domain, node, &chosen));
                (rank, votes, Reverse(self.voters().contains(&node)), node)
            });
            chosen.push(next?.1);
        }
        sort::ascending(&mut chosen);
        Some(chosen)
    }

    /// How many datacenters, nodes and racks can fail in the worst case while a majority of `voters` remains, in order of priority.
    pub(super) fn tolerance(&self, voters: &[NodeIndex]) -> [usize; 3] {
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
