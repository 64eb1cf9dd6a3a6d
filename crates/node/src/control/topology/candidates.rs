//! Confirms that nodes can vote before votes move to them. Gossip needs seconds to notice a dead node, and a vote that it gains
//! meanwhile could block all further changes.

use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::topology::DirectoryVersion;
use serde::{Deserialize, Serialize};

use super::Epochs;
use crate::cluster::net::PeerMethod;
use crate::deps::Deps;
use crate::runtime::join::join_all;

/// The timeout of the question: three round trips between distant regions.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks a node whether it could vote in a topology that has this data directory for it.
#[derive(Serialize, Deserialize)]
pub(crate) struct MayVote {
    directory: DirectoryVersion,
}

impl PeerMethod for MayVote {
    const NAME: &'static str = "topology.may_vote";
    type Reply = bool;
}

impl Epochs {
    pub(crate) fn could_vote(&self, question: &MayVote) -> bool {
        let Deps { cluster, replica, conditions, .. } = &self.inner.deps;
        question.directory == self.inner.directory.own()
            && replica.standing() == ServingState::Serving
            && !cluster.is_removed()
            && !conditions.has(ConditionKind::DiskFull)
            && !conditions.has(ConditionKind::DiskStalled)
    }

    /// The `candidates` that do not confirm that they could vote.
    pub(super) async fn unable_to_vote(
        &self,
        candidates: &[(NodeIndex, DirectoryVersion)],
    ) -> Vec<NodeIndex> {
        let Deps { env, cluster, peers, .. } = &self.inner.deps;
        let deadline = env.mono().after(REPLY_TIMEOUT);
        let answers = candidates.iter().copied().map(|(node, directory)| async move {
            let question = MayVote { directory };
            let is_able = if node == cluster.own() {
                self.could_vote(&question)
            } else {
                matches!(peers.invoke(node, &question, deadline).await, Ok(true))
            };
            (!is_able).then_some(node)
        });
        join_all(answers).await.into_iter().flatten().collect()
    }
}
