//! Handles forwarded changes of serial keys.

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::token::Token;
use atoll_protocol::types::encode_replies;
use atoll_protocol::wire::{Extended, Extensions, Failure, PeerReply, SerialRequest};
use bytes::Bytes;

use super::asker::Asker;
use super::{Asked, PeerService};
use crate::cluster::net::PeerLink;
use crate::request::changes::{Decided, KeyChanges, Preparation};
use crate::request::check::check_key;
use crate::request::coordinator::answer_of;
use crate::request::service::params::RequestParams;
use crate::request::service::put::Forwarded;
use crate::store::replica::StoredKey;

/// A change that a peer has forwarded.
pub(super) struct PeerChange {
    request: SerialRequest,
    by: Forwarded,
    preparation: Option<Preparation>,
    /// The key, if the peer has marked it as contended. The reply then renews that mark.
    contended: Option<Token>,
}

impl PeerService {
    /// Reads the extensions of a forwarded change.
    pub(super) fn receive_change(
        &self,
        from: &PeerLink,
        request: SerialRequest,
        keyspace: KeyspaceId,
        hops: u8,
        extensions: &Extensions,
    ) -> PeerChange {
        let contended = (extensions.contended_ms.is_some() && check_key(&request.key).is_ok())
            .then(|| StoredKey::new(keyspace, &request.key).token());
        if let Some(key) = contended {
            self.key_changes.track_writers(key, self.env.mono());
        }
        let dc = self.cluster.view().topology.node(from.peer).map(|node| node.dc);
        let (by, preparation) = (Forwarded { keyspace, hops, dc }, Preparation::of(extensions));
        PeerChange { request, by, preparation, contended }
    }

    /// Proposes a change that another node has forwarded.
    pub(super) async fn propose(
        &self,
        PeerChange { request, by, preparation, contended }: PeerChange,
        Asked { from, payload: value, params, planned }: Asked<'_>,
    ) -> (Extended<PeerReply>, Bytes) {
        let reply = |result| reply_of(&self.key_changes, contended, result);
        // A node that is still starting cannot vote. Wait only a quarter of the remaining time for its start, so that the sender
        // can still try another proposer.
        let now = self.env.mono();
        self.parts.wait_for_peers(now.after(params.deadline.since(now) / 4)).await;
        if self.replica.standing() == ServingState::Undecided {
            return reply(Err(self.parts.not_serving("it is starting")));
        }
        if let Err(failure) = self.catch_up_or_decline(from, planned, params.deadline).await {
            return reply(Err(failure));
        }
        let unknown = Failure::nothing_acked(request.level);
        let decided = answer_of(|answer| {
            self.puts.change(request, value, params, Some(by), preparation, answer)
        });
        reply(decided.await.unwrap_or(Err(unknown)))
    }

    /// Proposes inline, without spawning a task, if the node has nothing to wait for.
    pub(super) fn propose_now(
        &self,
        to: Asker,
        PeerChange { request, by, preparation, contended }: PeerChange,
        value: Bytes,
        params: RequestParams,
    ) {
        let parts = self.parts.clone();
        let answer = move |result| {
            let (reply, payload) = reply_of(&parts.key_changes, contended, result);
            to.tell_eventually(&parts.deps, reply, payload);
        };
        self.puts.change(request, value, params, Some(by), preparation, Box::new(answer));
    }
}

fn reply_of(
    changes: &KeyChanges,
    contended: Option<Token>,
    result: Result<Decided, Failure>,
) -> (Extended<PeerReply>, Bytes) {
    let (reply, payload) = match result {
        Ok(Decided { reply, replies, .. }) if !replies.is_empty() => {
            (PeerReply::Decided(reply), encode_replies(replies))
        }
        Ok(Decided { reply, record, .. }) => {
            (PeerReply::Decided(reply), record.map(|record| record.encode()).unwrap_or_default())
        }
        Err(failure) => (PeerReply::Failed(failure), Bytes::new()),
    };
    let mut reply = Extended::from(reply);
    reply.extensions.contended_ms = contended.and_then(|key| changes.contended_ms(key));
    (reply, payload)
}
