//! `atoll repair sync`: brings the writes that a majority in one datacenter has acknowledged to a majority in others.
//!
//! ```text
//! client ─polls─▶ any node: poll.rs ─▶ each target node: lead.rs ─starts─▶ copy.rs, in the background
//! ```
//!
//! 1. The polled node finds out which nodes are *ready*: reachable and serving reads. It keeps no state.
//! 2. Each tree has a *leader* among its ready owners in each target (`plan.rs`).
//! 3. The leader repairs the tree with a majority of the source's owners, and then with a majority of the target's.
//! 4. The sync is complete when, in a single poll, the leaders account for all trees.
//!
//! Invariants (I45)
//! - A repair counts only if afterwards the replica has synced its log, has lost nothing since it was found ready, and would still
//!   accept a request from the plan's epoch. Moves then preserve the result as they preserve a put.
//! - A leader that forgets its results only repeats work.
//!
//! Source: `docs/internals/decisions/0064-repair-sync.md`.

mod poll;
mod lead;
mod copy;
mod jobs;
mod probe;
mod plan;

use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Call, Failure, Method, PeerReply, PeerRequest, from_json, to_json};
use serde::de::DeserializeOwned;

use super::state::Initiator;
use crate::deps::Deps;

use jobs::Jobs;
use lead::Lead;
use probe::Probe;

/// The reason reported for a node whose answer is ignored because a topology change is still propagating.
const OTHER_TOPOLOGY: &str = "its topology or keyspaces differ; a change is still spreading";

/// This node's part in all syncs.
pub(crate) struct Syncs {
    deps: Deps,
    initiator: Arc<Initiator>,
    jobs: Jobs,
}

impl Syncs {
    pub(super) fn new(deps: &Deps, initiator: Arc<Initiator>) -> Self {
        Self { deps: deps.clone(), initiator, jobs: Jobs::default() }
    }

    /// Whether [`answer`](Self::answer) handles `call`.
    pub(crate) fn serves(call: &Call) -> bool {
        [Probe::NAME, Lead::NAME].contains(&call.method.as_str())
    }

    /// Answers the call of a peer.
    pub(crate) async fn answer(self: &Arc<Self>, call: &Call) -> PeerReply {
        let answer = async {
            Some(match call.method == Probe::NAME {
                true => to_json(&self.answer_probe(&from_json(&call.params).ok()?).await),
                false => to_json(&self.lead(&from_json(&call.params).ok()?).await),
            })
        };
        let malformed = || PeerReply::Failed(Failure::unsupported("malformed sync request"));
        answer.await.map_or_else(malformed, PeerReply::Call)
    }

    async fn call_peer<T: DeserializeOwned, M: Method<Reply = Result<T, String>>>(
        &self,
        peer: NodeIndex,
        params: &M,
        deadline: MonoTime,
    ) -> Result<T, String> {
        if !self.deps.lives(peer) {
            return Err("it is down or unreachable".to_owned());
        }
        let read = |reply: PeerReply| match reply {
            PeerReply::Call(json) => from_json::<M::Reply>(&json).ok(),
            _ => None,
        };
        self.deps.peers.query(peer, &PeerRequest::Call(Call::new(params)), deadline, read).await?
    }
}
