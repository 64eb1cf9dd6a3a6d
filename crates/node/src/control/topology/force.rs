//! Replaces permanently lost voters without a vote, as a last resort.
//!
//! Every node not declared lost must reply, so that no decision known to a survivor is lost. Nodes that were added but never
//! joined are exempt, because they know none. If the lost voters return, the much higher new epoch overrides anything they
//! decide.
//!
//! If all survivors refill, none can vote, and their refills wait until a vote declares the others lost. This node then completes
//! its refill without them, and a second forced change gives it the vote.

use std::sync::Arc;

use atoll_protocol::ballot::{Accepted, Ballot, BallotReply, BallotRequest, Parent};
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{
    ClusterVersion, DirectoryVersion, Edit, Loss, Refusal, SectionEdit, Topology,
};
use atoll_protocol::wire::{PeerReply, PeerRequest};

use super::{ChangeError, Epochs};
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;

impl Epochs {
    /// Replaces the `lost` voters with other nodes, preferably serving ones, and returns the resulting topology.
    ///
    /// # Errors
    /// [`ChangeError`]; nothing was changed, unless it could not be stored.
    pub async fn replace_voters(
        &self,
        lost: &[Name],
        deadline: MonoTime,
    ) -> Result<Arc<Topology>, ChangeError> {
        let Deps { env, cluster, .. } = &self.inner.deps;
        let own = cluster.view().topology.clone();
        let is_left = |&node: &NodeIndex| {
            let name = own.node(node).map(|node| &node.name);
            let is_awaited = !own.member(node).never_came() && !own.is_lost(node);
            node != cluster.own() && is_awaited && name.is_some_and(|name| !lost.contains(name))
        };
        let others = own.node_indices().filter(is_left);
        let fetched = join_all(others.map(|node| self.topology_of(node, deadline))).await;
        let mut newest = own.clone();
        for topology in fetched {
            let topology = topology?;
            if topology.epoch() > newest.epoch() {
                newest = Arc::new(topology);
            }
        }
        let before = newest.clone();
        if let Some(accepted) = self.accepted_by_others_than(lost, &newest, deadline).await
            && let Ok(decided) = env.blocking(move || before.after_accepted(&accepted.edits)).await
        {
            newest = Arc::new(decided);
        }
        let directories = self.inner.directory.directories();
        let mut left = directories.clone();
        left.retain(|(node, _)| newest.node(*node).is_some_and(|node| !lost.contains(&node.name)));
        let unable = self.unable_to_vote(&left).await;
        let serving = left.iter().map(|(node, _)| *node).filter(|node| !unable.contains(node));
        let serving: Vec<_> = serving.collect();
        let mut forced =
            newest.forced_preferring(&serving, lost, &directories, env.random_u64())?;
        if let Some(edit) = self.closing_at_founding(&newest) {
            forced = forced.after(&[edit])?;
        }
        if lost.is_empty()
            && let Some(edit) = lost_votes(&newest, &directories)
        {
            forced = forced.after(&[edit])?;
        }
        let forced = self.install(forced).await?.topology.clone();
        if !left
            .iter()
            .any(|(node, _)| forced.holds_data(*node) && self.inner.directory.serves(*node))
        {
            let lost = lost.iter().filter_map(|name| Some(forced.node_by_name(name)?.0));
            self.inner.directory.refill_without(lost.collect());
        }
        Ok(forced)
    }

    /// The latest change of `topology` accepted by a surviving voter. If the `lost` voters accepted it too, it is decided and may
    /// have been acknowledged to a client.
    async fn accepted_by_others_than(
        &self,
        lost: &[Name],
        topology: &Topology,
        deadline: MonoTime,
    ) -> Option<Accepted> {
        let parent = Parent { epoch: topology.epoch(), digest: topology.digest() };
        let is_lost =
            |voter: &NodeIndex| topology.node(*voter).is_none_or(|node| lost.contains(&node.name));
        let mut last: Option<Accepted> = None;
        for &voter in topology.voters().iter().filter(|voter| !is_lost(voter)) {
            let mut ballot = Ballot { round: 1, nonce: self.inner.deps.env.random_u64() };
            loop {
                let request = BallotRequest::Prepare { parent, ballot };
                match self.ask(voter, request, deadline).await.1 {
                    Some(BallotReply::Outbid { promised }) => ballot.round = promised.round + 1,
                    Some(BallotReply::Promised { accepted }) => {
                        last =
                            last.into_iter().chain(accepted).max_by_key(|proposal| proposal.ballot);
                        break;
                    }
                    _ => break,
                }
            }
        }
        last
    }

    /// Fetches the topology of `node`.
    async fn topology_of(
        &self,
        node: NodeIndex,
        deadline: MonoTime,
    ) -> Result<Topology, ChangeError> {
        let Deps { cluster, peers, .. } = &self.inner.deps;
        let answer = peers.invoke(node, &PeerRequest::Topology, deadline).await;
        if let Ok((PeerReply::Topology, document)) = answer
            && let Ok(topology) = Topology::from_document(&document)
        {
            return Ok(topology);
        }
        let view = cluster.view();
        let name = view.node_name(node).map_or("?", Name::as_str);
        let found = format!("node `{name}` does not answer, and is not named as lost");
        let fix = "start it, or name it if it is gone for good".to_owned();
        Err(Refusal { found, fix }.into())
    }
}

/// The record that several voters of `topology` have other `directories` now. Changes that only they had stored are gone.
fn lost_votes(topology: &Topology, directories: &[(NodeIndex, DirectoryVersion)]) -> Option<Edit> {
    let replaced = directories.iter().filter(|(node, directory)| {
        topology.voters().contains(node) && topology.member(*node).directory != Some(*directory)
    });
    let nodes: Vec<_> =
        replaced.filter_map(|(node, _)| Some(topology.node(*node)?.name.clone())).collect();
    let is_due = nodes.len() > 1
        && topology.cluster_version() >= ClusterVersion::V8
        && !seeded_bug(Mutant::LostVotesNotRecorded);
    is_due.then(|| SectionEdit::LostMajority(Loss { nodes, keyspaces: Vec::new() }).to_edit())
}
