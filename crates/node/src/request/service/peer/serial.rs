//! Handles forwarded changes of serial keys.

use atoll_protocol::directory::ServingState;
use atoll_protocol::types::encode_replies;
use atoll_protocol::wire::{Failure, PeerReply, SerialRequest};
use bytes::Bytes;

use super::asker::Asker;
use super::{Asked, PeerService};
use crate::request::changes::{Decided, Preparation};
use crate::request::coordinator::answer_of;
use crate::request::service::params::RequestParams;
use crate::request::service::put::Forwarded;

impl PeerService {
    /// Proposes a change that another node has forwarded.
    pub(super) async fn propose(
        &self,
        request: SerialRequest,
        by: Forwarded,
        preparation: Option<Preparation>,
        Asked { from, payload: value, params, planned }: Asked<'_>,
    ) -> (PeerReply, Bytes) {
        // A node that is still starting cannot vote. Wait only a quarter of the remaining time for its start, so that the sender
        // can still try another proposer.
        let deps = &self.parts.deps;
        let now = deps.env.mono();
        self.parts.wait_for_peers(now.after(params.deadline.since(now) / 4)).await;
        if deps.replica.standing() == ServingState::Undecided {
            return reply_of(Err(self.parts.not_serving("it is starting")));
        }
        if let Err(failure) = self.catch_up_or_decline(from, planned, params.deadline).await {
            return reply_of(Err(failure));
        }
        let unknown = Failure::nothing_acked(request.level);
        let decided = answer_of(|answer| {
            self.puts.change(request, value, params, Some(by), preparation, answer)
        });
        reply_of(decided.await.unwrap_or(Err(unknown)))
    }

    /// Proposes inline, without spawning a task, if the node has nothing to wait for.
    pub(super) fn propose_now(
        &self,
        to: Asker,
        request: SerialRequest,
        value: Bytes,
        by: Forwarded,
        preparation: Option<Preparation>,
        params: RequestParams,
    ) {
        let parts = self.parts.clone();
        let answer = move |result| {
            let (reply, payload) = reply_of(result);
            to.tell_eventually(&parts.deps, reply, payload);
        };
        self.puts.change(request, value, params, Some(by), preparation, Box::new(answer));
    }
}

fn reply_of(result: Result<Decided, Failure>) -> (PeerReply, Bytes) {
    match result {
        Ok(Decided { reply, replies, .. }) if !replies.is_empty() => {
            (PeerReply::Decided(reply), encode_replies(replies))
        }
        Ok(Decided { reply, record, .. }) => {
            (PeerReply::Decided(reply), record.map(|record| record.encode()).unwrap_or_default())
        }
        Err(failure) => (PeerReply::Failed(failure), Bytes::new()),
    }
}
