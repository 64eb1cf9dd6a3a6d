//! Chooses the voters from cluster version 6, and in forced changes. The edits name the *serving* nodes: those that could vote now.
//!
//! Invariants
//! - Only a serving node gains a vote, and the voters change only to a set in which a majority serves.
//! - A voter that is down or leaving keeps its vote until a serving node can take it, it is removed, or fewer voters are needed.
//! - The voters change only if fewer of them are then leaving, or they tolerate more failures. Votes never move back and forth.

#[cfg(test)]
mod tests;

use super::spread::ORDERS;
use super::voters::voter_count;
use super::{Node, Topology};
use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};

impl Topology {
    /// The voters that should replace the current ones, if any.
    pub(super) fn next_voters(&self, serving: &[NodeIndex]) -> Option<Vec<NodeIndex>> {
        let current = self.voters();
        let mut serving = serving.to_vec();
        serving.retain(|&node| self.member(node).directory.is_some() && !self.is_lost(node));
        let best = self.best_voters(&serving, current)?;
        let leaving =
            |voters: &[NodeIndex]| voters.iter().filter(|voter| !self.stays(**voter)).count();
        let is_more_tolerant = self.tolerance(&best) > self.tolerance(current)
            && (best.len() > current.len() || !seeded_bug(Mutant::VotersNeverSpread));
        let has_removed = current.iter().any(|voter| !self.has(*voter));
        // If a change is decided although too few voters seem to serve, the list is outdated.
        let is_plausible = spare_votes(current, &serving).is_some();
        let has_fewer_leaving = is_plausible && leaving(&best) < leaving(current);
        (has_removed || has_fewer_leaving || is_more_tolerant).then_some(best)
    }

    /// The best voters among the `serving` nodes that stay. If those are too few, `reserve` fills the remaining places.
    pub(super) fn best_voters(
        &self,
        serving: &[NodeIndex],
        reserve: &[NodeIndex],
    ) -> Option<Vec<NodeIndex>> {
        // Lower ranks are chosen first.
        let ranked: Vec<_> = self
            .node_indices()
            .filter_map(|node| {
                let rank = 2 * u8::from(!serving.contains(&node)) + u8::from(!self.stays(node));
                (rank == 0 || reserve.contains(&node)).then_some((rank, node))
            })
            .collect();
        let most = voter_count(self.node_indices().filter(|node| self.stays(*node)).count());
        let choices = ORDERS.into_iter().flat_map(|order| {
            let ranked = &ranked;
            (1..=most)
                .step_by(2)
                .filter_map(move |count| self.balanced_voters(ranked, order, count))
        });
        let scored = choices.filter_map(|voters| {
            let spare = spare_votes(&voters, serving)?;
            // Three serving voters survive another failure. Five, of which two are down, do not.
            Some(((spare > 0, self.tolerance(&voters)), voters))
        });
        scored.max_by_key(|(score, _)| *score).map(|(_, voters)| voters)
    }

    /// Whether `node` is a member with a share of the data.
    pub(super) fn stays(&self, node: NodeIndex) -> bool {
        self.has(node) && self.node(node).is_some_and(Node::holds_data)
    }
}

/// How many more of the `voters` serve than a majority needs; `None` without a serving majority.
fn spare_votes(voters: &[NodeIndex], serving: &[NodeIndex]) -> Option<usize> {
    voters.iter().filter(|voter| serving.contains(voter)).count().checked_sub(voters.len() / 2 + 1)
}
