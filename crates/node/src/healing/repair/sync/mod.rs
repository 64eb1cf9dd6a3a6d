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

use super::state::Initiator;
use crate::cluster::net::PeerMethod;
use crate::deps::Deps;

use jobs::Jobs;
pub(crate) use lead::Lead;
pub(crate) use probe::Probe;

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

    async fn call_peer<T, M: PeerMethod<Reply = Result<T, String>>>(
        &self,
        peer: NodeIndex,
        params: &M,
        deadline: MonoTime,
    ) -> Result<T, String> {
        if !self.deps.lives(peer) {
            return Err("it is down or unreachable".to_owned());
        }
        self.deps.peers.invoke(peer, params, deadline).await?
    }
}
