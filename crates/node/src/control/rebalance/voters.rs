//! RPC helpers for rebalancing: poll nodes for their progress, and propose topology edits to the voters.

use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::wire::{MoveReply, MoveRequest, PeerReply, PeerRequest};

use super::Moves;
use crate::control::topology::{ChangeError, Source};
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;

/// The timeout for progress requests and for proposals.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

impl Moves {
    /// Sends `request` to `node`, which may be this node, and extracts the reply with `read`.
    pub(super) async fn ask<T>(
        &self,
        node: NodeIndex,
        request: &MoveRequest,
        until: MonoTime,
        read: impl FnOnce(MoveReply) -> Option<T>,
    ) -> Result<T, String> {
        let Deps { cluster, peers, .. } = &self.inner.deps;
        if node == cluster.own() {
            let response = read(self.answer(request.clone()).await);
            return response.ok_or_else(|| "it answered something else".to_owned());
        }
        let request = PeerRequest::Moves(request.clone());
        let read = |reply| match reply {
            PeerReply::Moves(reply) => read(reply),
            _ => None,
        };
        peers.invoke(node, &request, until).read(read).await
    }

    /// Sends `request` to all `nodes` concurrently, and omits those that do not reply.
    pub(super) async fn ask_all<T: Send + 'static>(
        &self,
        nodes: impl IntoIterator<Item = NodeIndex>,
        request: &MoveRequest,
        read: impl Fn(MoveReply) -> Option<T> + Sync,
    ) -> VecMap<NodeIndex, T> {
        let until = self.inner.deps.env.mono().after(REPLY_TIMEOUT);
        let asked = nodes.into_iter().map(async |node| {
            let response = self.ask(node, request, until, &read).await;
            response.ok().map(|response| (node, response))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Proposes the `steps` that were chosen for `planned`. They are dropped if another change makes them stale.
    pub(super) async fn decide(
        &self,
        planned: &Topology,
        steps: Vec<Edit>,
    ) -> Result<(), ChangeError> {
        if steps.is_empty() {
            return Ok(());
        }
        let until = self.inner.deps.env.mono().after(REPLY_TIMEOUT);
        let are_valid = |current: &Topology| {
            current.epoch() == planned.epoch()
                || steps.iter().all(|step| is_still_valid(step, planned, current))
        };
        self.inner.epochs.change_if(steps.clone(), Source::New, until, are_valid).await
    }
}

/// Whether `step` concerns the same owners in `current` as in `planned`. Adding nodes can reassign a move to an owner that has
/// not started, and making it joint would then fail requests. Other steps need no check, because they name the epoch they apply
/// to.
pub(super) fn is_still_valid(step: &Edit, planned: &Topology, current: &Topology) -> bool {
    match step {
        _ if seeded_bug(Mutant::StaleStepProposed) => true,
        Edit::Join(places) => {
            places.iter().all(|place| planned.move_of(*place) == current.move_of(*place))
        }
        Edit::JoinKeyspace(_) => planned.holders().eq(current.holders()),
        _ => true,
    }
}
