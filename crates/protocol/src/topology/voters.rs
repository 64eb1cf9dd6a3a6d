//! Selects the voters that decide on the next epoch: a few nodes, spread over datacenters and racks.
//!
//! 1. One voter for one or two nodes, three for up to four, five for more. The number is odd because an even one tolerates no more
//!    failures than the odd one below it.
//! 2. Voters are assigned to datacenters round-robin, largest first. Within a datacenter, racks without a voter are preferred.
//! 3. Voters change as nodes join and leave: the voters of an epoch need not have voted on the previous one. From cluster
//!    version 6, `electorate` chooses them.
//!
//! Invariant: the choice depends only on the topology and its edits, so all nodes choose the same voters. A forced
//! change is exempt: one node computes it, and the others fetch the result.

use super::{ClusterVersion, DirectoryVersion, Edit, Member, Refusal, Topology};
use crate::collections::sort;
use crate::ids::{DcIndex, Epoch, Name, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};

/// The maximum number of voters, which tolerates two failures.
const VOTERS_MAX: usize = 5;

/// A forced change skips to a multiple of this epoch number, chosen at random from the next `FORCED_CHANCES` multiples.
const FORCED_STEP: u64 = 1_000_000;
const FORCED_CHANCES: u64 = 1_000;

impl Epoch {
    /// A number that increases whenever voters are replaced by force ([`Topology::forced`]), and in no other topology change.
    pub fn era(self) -> u64 {
        self.0 / FORCED_STEP
    }
}

impl Topology {
    /// The nodes that vote on the next epoch.
    pub fn voters(&self) -> &[NodeIndex] {
        &self.membership.voters
    }

    /// How many voters must agree: normally a majority. The first change, which records their data directories, needs all of
    /// them, because until then a voter that has lost its votes cannot be detected.
    pub fn votes_needed(&self) -> usize {
        let voters = self.voters().len();
        if self.has_known_voters() { voters / 2 + 1 } else { voters }
    }

    /// Whether the data directories of all voters are known.
    pub fn has_known_voters(&self) -> bool {
        self.voters().iter().all(|&voter| self.member(voter).directory.is_some())
    }

    /// Whether the cluster has a member that its topology file does not list.
    #[doc(hidden)]
    pub fn has_grown(&self) -> bool {
        self.node_indices().any(|node| self.member(node).added.is_some())
    }

    /// Whether too many voters have had their data directories replaced for a quorum to remain. Such voters may have lost their
    /// votes. `present` lists the nodes' current directories, where known.
    pub fn has_forgotten(&self, present: &[(NodeIndex, DirectoryVersion)]) -> bool {
        let is_replaced = |voter: &&NodeIndex| {
            let named = self.member(**voter).directory;
            present.iter().any(|(node, directory)| node == *voter && Some(*directory) != named)
        };
        let replaced = self.voters().iter().filter(is_replaced).count();
        self.has_known_voters() && self.voters().len() - replaced < self.votes_needed()
    }

    /// Forces a new epoch with new voters, without a vote, because the `lost` nodes will never vote again. The voters
    /// are chosen among the `serving` nodes, because a node that refills may wait for the very change that needs its vote. If
    /// none of them remains, they are chosen among the others.
    ///
    /// The epoch jumps far enough to override anything that the lost nodes may still decide. `chance` is a random number, so that
    /// concurrent forced changes get different epochs, and the higher one wins.
    ///
    /// # Errors
    /// A node name is unknown, or no remaining node holds data.
    pub fn forced_preferring(
        &self,
        serving: &[NodeIndex],
        lost: &[Name],
        directories: &[(NodeIndex, DirectoryVersion)],
        chance: u64,
    ) -> Result<Self, Refusal> {
        self.force(lost, directories, chance, |next, excluded| {
            let mut left: Vec<_> = next.node_indices().collect();
            left.retain(|node| !excluded.contains(node) && next.stays(*node));
            if left.iter().any(|node| serving.contains(node))
                && !seeded_bug(Mutant::ForcePicksFillingVoter)
            {
                left.retain(|node| serving.contains(node));
            }
            next.best_voters(&left, &[]).unwrap_or_default()
        })
    }

    /// Like [`forced_preferring`](Self::forced_preferring), but chooses the voters as for a new cluster, as releases up to 0.1.2 do.
    ///
    /// # Errors
    /// A node name is unknown, or no remaining node holds data.
    pub fn forced(
        &self,
        lost: &[Name],
        directories: &[(NodeIndex, DirectoryVersion)],
        chance: u64,
    ) -> Result<Self, Refusal> {
        self.force(lost, directories, chance, Self::choose_voters_without)
    }

    /// `choose` gets the forced topology and the nodes that must not vote, and returns the voters.
    fn force(
        &self,
        lost: &[Name],
        directories: &[(NodeIndex, DirectoryVersion)],
        chance: u64,
        choose: impl FnOnce(&Self, &[NodeIndex]) -> Vec<NodeIndex>,
    ) -> Result<Self, Refusal> {
        let lost = lost.iter().map(|name| match self.node_by_name(name) {
            Some((index, _)) => Ok(index),
            None => Err(self.unknown(name)),
        });
        let mut lost = lost.collect::<Result<Vec<NodeIndex>, Refusal>>()?;
        let era = self.epoch.era() + 1 + chance % FORCED_CHANCES;
        let mut next = self.after(&[Edit::Directories(directories.to_vec())])?;
        next.epoch = Epoch(era * FORCED_STEP);
        assert!(next.epoch > self.epoch, "it overrules this one");
        // Exclude nodes that were added but never started: the next decision would need their vote.
        lost.extend(next.node_indices().filter(|node| next.member(*node).never_came()));
        next.membership.voters = choose(&next, &lost);
        if next.voters().is_empty() {
            Err(Refusal::new(
                "no node would be left to vote",
                "name only nodes that are gone for good",
            ))
        } else {
            Ok(next)
        }
    }

    /// The voters of a new cluster.
    pub(super) fn choose_voters(&self) -> Vec<NodeIndex> {
        self.choose_voters_without(&[])
    }

    /// Whether choosing among the `alive` nodes would give better voters.
    pub fn lacks_voters(&self, alive: &[NodeIndex]) -> bool {
        if !self.has_known_voters() {
            return false;
        }
        if self.chooses_serving_voters() {
            return self.next_voters(alive).is_some();
        }
        self.improves_by_number(&self.choose_voters_among(alive))
            || self.better_voters(alive).is_some()
    }

    /// Whether votes go only to the nodes that an [`Electorate`](super::InternalEdit::Electorate) names.
    #[doc(hidden)]
    pub fn chooses_serving_voters(&self) -> bool {
        self.cluster_version() >= ClusterVersion::V6 && !seeded_bug(Mutant::VotesGoToDeadNodes)
    }

    /// Chooses voters from the current voters, the `alive` nodes, and the nodes added since the last forced change. Any other
    /// node may have been declared lost in that change. Nodes whose data directory is unknown are excluded too.
    fn choose_voters_among(&self, alive: &[NodeIndex]) -> Vec<NodeIndex> {
        let may_vote = |node: &NodeIndex| {
            let Member { directory, added, .. } = self.member(*node);
            let is_new = added.is_some_and(|added| added.era() == self.epoch.era());
            let is_alive = alive.contains(node) && !seeded_bug(Mutant::FounderNeverVotes);
            directory.is_some() && (is_new || is_alive || self.voters().contains(node))
        };
        let others: Vec<NodeIndex> = self.node_indices().filter(|node| !may_vote(node)).collect();
        self.choose_voters_without(&others)
    }

    /// Replaces voters that are removed or being drained, and adds voters as nodes join.
    pub(super) fn renew_voters(&mut self, alive: &[NodeIndex]) {
        if !self.has_known_voters() {
            return;
        }
        if self.chooses_serving_voters() {
            if let Some(next) = self.next_voters(alive) {
                self.membership.voters = next;
            }
            return;
        }
        let chosen = self.choose_voters_among(alive);
        let are_all_there = self.voters().iter().all(|voter| self.stays(*voter));
        if !chosen.is_empty() && (!are_all_there || self.improves_by_number(&chosen)) {
            self.membership.voters = chosen;
            assert!(self.has_known_voters(), "a majority goes on deciding");
        }
        if let Some(better) = self.better_voters(alive) {
            self.membership.voters = better;
        }
    }

    fn choose_voters_without(&self, lost: &[NodeIndex]) -> Vec<NodeIndex> {
        let nodes = |dc| self.candidates(dc).into_iter().map(|candidate| candidate.node);
        let holders = |dc| nodes(dc).filter(|node| !lost.contains(node)).collect();
        let mut dcs: Vec<(DcIndex, Vec<NodeIndex>)> =
            self.dc_indices().map(|dc| (dc, holders(dc))).collect();
        sort::by_key(&mut dcs, |(dc, nodes)| (std::cmp::Reverse(nodes.len()), *dc));
        let wanted = voter_count(dcs.iter().map(|(_, nodes)| nodes.len()).sum());
        let mut voters = Vec::with_capacity(wanted);
        while voters.len() < wanted {
            for (_, nodes) in &mut dcs {
                if voters.len() < wanted && !nodes.is_empty() {
                    voters.push(nodes.remove(self.least_covered(nodes, &voters)));
                }
            }
        }
        assert_eq!(voters.len(), wanted, "there are as many nodes as voters");
        sort::ascending(&mut voters);
        debug_assert!(voters.is_sorted_by(|a, b| a < b), "no node has two votes");
        assert!(voters.len() <= VOTERS_MAX && voters.len() % 2 == usize::from(wanted > 0));
        voters
    }

    /// The position of the first node whose rack has the fewest voters.
    fn least_covered(&self, nodes: &[NodeIndex], voters: &[NodeIndex]) -> usize {
        let place = |node: NodeIndex| self.node(node).map(|node| (node.dc, &node.rack));
        let covered = |at: &usize| -> usize {
            let here: Option<(DcIndex, &Name)> = nodes.get(*at).copied().and_then(place);
            voters.iter().filter(|&&voter| place(voter) == here).count()
        };
        (0..nodes.len()).min_by_key(covered).unwrap_or(0)
    }
}

/// The number of voters for this many eligible nodes.
pub(super) fn voter_count(nodes: usize) -> usize {
    match nodes {
        0 => 0,
        1 | 2 => 1,
        3 | 4 => 3,
        _ => VOTERS_MAX,
    }
}
