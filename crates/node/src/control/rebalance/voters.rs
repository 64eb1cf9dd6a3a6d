//! RPC helpers for rebalancing: poll nodes for their progress, and propose topology edits to the voters.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Edit;
use atoll_protocol::wire::{MoveReply, MoveRequest, PeerReply, PeerRequest};
use futures_util::future::join_all;

use super::Moves;
use crate::control::topology::ChangeError;
use crate::deps::Deps;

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
        peers.query(node, &request, until, read).await
    }

    /// Sends `request` to all `nodes` concurrently, and omits those that do not reply.
    pub(super) async fn ask_all<T>(
        &self,
        nodes: impl IntoIterator<Item = NodeIndex>,
        request: &MoveRequest,
        read: impl Fn(MoveReply) -> Option<T>,
    ) -> BTreeMap<NodeIndex, T> {
        let until = self.inner.deps.env.mono().after(REPLY_TIMEOUT);
        let asked = nodes.into_iter().map(async |node| {
            let response = self.ask(node, request, until, &read).await;
            response.ok().map(|response| (node, response))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Proposes `edits` to the voters, unless there are none.
    pub(super) async fn decide(&self, edits: Vec<Edit>) -> Result<(), ChangeError> {
        if edits.is_empty() {
            return Ok(());
        }
        let until = self.inner.deps.env.mono().after(REPLY_TIMEOUT);
        self.inner.epochs.change(edits, until).await.map(drop)
    }
}
