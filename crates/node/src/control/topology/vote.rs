//! This node as a voter.

use atoll_protocol::ballot::{BallotReply, BallotRequest, Parent, Vote};
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::Epoch;
use atoll_protocol::topology::Topology;

use super::Epochs;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::meta::{Meta, MetaError};

impl Epochs {
    /// Answers a proposer. The vote is durable before the reply is sent.
    pub async fn vote(&self, request: BallotRequest) -> BallotReply {
        let Deps { env, cluster, meta, .. } = &self.inner.deps;
        let _alone = self.inner.voting.lock().await;
        let view = cluster.view();
        let epoch = view.topology.epoch();
        if request.parent() != (Parent { epoch, digest: view.topology_digest() })
            || !self.may_vote(&view.topology)
        {
            return BallotReply::NoVote { epoch };
        }
        let meta = meta.clone();
        match env.blocking(move || answer(&meta, request)).await {
            Ok(reply) => reply,
            // A full disk is temporary. The next request rereads the vote from disk, whether or not this write succeeded.
            Err(error) => {
                tracing::warn!(%error, "this node cannot vote");
                BallotReply::NoVote { epoch: Epoch(0) }
            }
        }
    }

    /// Whether this node is a voter of `topology`, cannot have lost an earlier vote, and has not learned of its own removal.
    fn may_vote(&self, topology: &Topology) -> bool {
        let Deps { cluster, replica, .. } = &self.inner.deps;
        let known = topology.member(cluster.own()).directory;
        let is_own = known.is_none_or(|directory| directory == self.inner.directory.own());
        topology.voters().contains(&cluster.own())
            && is_own
            && (!cluster.is_removed() || seeded_bug(Mutant::RemovedNodeVotes))
            && replica.standing() == ServingState::Serving
    }
}

fn answer(meta: &Meta, request: BallotRequest) -> Result<BallotReply, MetaError> {
    let before = meta.vote()?;
    let (vote, reply) = Vote::answer(before.clone(), request);
    if before.as_ref() != Some(&vote) && !seeded_bug(Mutant::VoteNotStored) {
        meta.store_vote(&vote)?;
    }
    Ok(reply)
}
