//! This node as a voter.

use atoll_protocol::ballot::{BallotReply, BallotRequest, Parent, Vote};
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::Epoch;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::topology::Topology;

use super::Epochs;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::meta::{Meta, MetaError};

/// The condition message of a voter whose data directory is not the one in the topology.
const REPLACED: &str = "this voter's data directory was replaced. It votes again once it is filled and the cluster has recorded \
                        that. If this lasts, start all nodes that are down, even drained ones, or name those that are permanently \
                        gone in `atoll topology force --lost`";

/// The subject and message of the condition after a vote could not be stored.
const DISK: &str = "disk";
const NOT_STORED: &str = "this voter could not store its last vote: free some disk space";

impl Epochs {
    /// Answers a proposer. The vote is durable before the reply is sent.
    pub async fn vote(&self, request: BallotRequest) -> BallotReply {
        let Deps { env, cluster, meta, conditions, .. } = &self.inner.deps;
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
            Ok(reply) => {
                if matches!(reply, BallotReply::Promised { .. } | BallotReply::Accepted) {
                    conditions.clear(ConditionKind::CannotVote, DISK);
                }
                reply
            }
            // A full disk is temporary. The next request rereads the vote from disk, whether or not this write succeeded.
            Err(error) => {
                tracing::warn!(%error, "this node cannot vote");
                if conditions.has(ConditionKind::DiskFull) {
                    conditions.raise(ConditionKind::CannotVote, DISK, NOT_STORED);
                }
                BallotReply::NoVote { epoch: Epoch(0) }
            }
        }
    }

    /// Updates the `cannot-vote` condition. A node that refills or was removed cannot vote either, but has a condition for that.
    pub(crate) fn report_vote(&self) {
        let Deps { cluster, conditions, .. } = &self.inner.deps;
        let view = cluster.view();
        let is_voter = view.topology.voters().contains(&cluster.own()) && !cluster.is_removed();
        if is_voter && self.is_directory_replaced(&view.topology) {
            conditions.raise(ConditionKind::CannotVote, "", REPLACED);
        } else {
            conditions.clear(ConditionKind::CannotVote, "");
        }
        // There may be no further vote to show that the disk has room again.
        if !is_voter || !conditions.has(ConditionKind::DiskFull) {
            conditions.clear(ConditionKind::CannotVote, DISK);
        }
    }

    /// Whether `topology` has another data directory for this node. That of a new cluster has none.
    fn is_directory_replaced(&self, topology: &Topology) -> bool {
        let known = topology.member(self.inner.deps.cluster.own()).directory;
        known.is_some_and(|directory| directory != self.inner.directory.own())
    }

    /// Whether this node is a voter of `topology`, cannot have lost an earlier vote, and has not learned of its own removal.
    fn may_vote(&self, topology: &Topology) -> bool {
        let Deps { cluster, replica, .. } = &self.inner.deps;
        topology.voters().contains(&cluster.own())
            && !self.is_directory_replaced(topology)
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
