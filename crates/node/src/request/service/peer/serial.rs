//! Handles Paxos prepares, accepts and forwarded changes of serial keys.

use std::sync::Arc;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::Epoch;
use atoll_protocol::redis::encode_replies;
use atoll_protocol::serial::Vote;
use atoll_protocol::wan::{Scope, Traffic};
use atoll_protocol::wire::{Failure, PeerNotice, PeerReply, SerialRequest};
use bytes::Bytes;
use tokio::sync::oneshot;

use super::PeerService;
use super::apply::Incoming;
use super::asker::Asker;
use crate::cluster::net::PeerLink;
use crate::request::coordinator::Decided;
use crate::request::service::params::RequestParams;
use crate::request::service::put::Forwarded;
use crate::store::replica::Ballot;
use crate::telemetry::{OpenSpan, SpanKind};

impl PeerService {
    /// Votes on a prepare or an accept. A replica that has handed the partition over abstains.
    pub(super) fn on_offer(self: &Arc<Self>, offer: Incoming, span: Option<OpenSpan>) {
        let Incoming { operation, coordinator, keyspace, key, record, planned, class, .. } = offer;
        let answer = move |service: &Self, ballot: Ballot| {
            if let Some(span) = span {
                let error = ballot.as_ref().err().map(ToString::to_string);
                service.parts.deps.tracer.close_write(&span, |span| {
                    span.named("vote").of_kind(SpanKind::Server).failed(error)
                });
            }
            let (vote, record) = ballot.unwrap_or((Vote::Abstained, Bytes::new()));
            let send = |vote, record| {
                let peers = &service.parts.deps.peers;
                let notice = PeerNotice::Voted { operation, vote };
                peers.notify_extended(
                    coordinator,
                    peers.epoch(),
                    (&notice).into(),
                    record,
                    Traffic::new(class, Scope::Keyspace(keyspace)),
                )
            };
            // If the vote cannot be sent, abstain instead. That notice carries no record, so even a full outbox accepts it.
            if let Err(error) = send(vote, record).or_else(|_| send(Vote::Abstained, Bytes::new()))
            {
                tracing::debug!(%coordinator, %error, "vote not sent");
            }
        };
        match self.admitted_key(keyspace, &key, planned) {
            Ok((key, request)) => {
                let service = self.clone();
                self.parts.deps.replica.vote_then(key, record, move |ballot| {
                    answer(&service, service.check_admitted(request).and(ballot))
                });
            }
            Err(error) => answer(self, Err(error)),
        }
    }

    /// Proposes a change that another node has forwarded.
    pub(super) async fn propose(
        &self,
        from: &PeerLink,
        request: SerialRequest,
        value: Bytes,
        by: Forwarded,
        params: RequestParams,
        planned: Epoch,
    ) -> (PeerReply, Bytes) {
        // A node that is still starting abstains from votes, so the sender must try another proposer in time.
        let deps = &self.parts.deps;
        let now = deps.env.mono();
        self.parts.wait_for_peers(now.after(params.deadline.since(now) / 4)).await;
        if deps.replica.standing() == ServingState::Undecided {
            return reply_of(Err(self.parts.not_serving("it is starting")));
        }
        self.catch_up_with(from, planned, params.deadline).await;
        let (sender, decided) = oneshot::channel();
        let unknown = Failure::nothing_acked(request.level);
        self.puts.change(
            request,
            value,
            params,
            Some(by),
            Box::new(|result| drop(sender.send(result))),
        );
        reply_of(decided.await.unwrap_or(Err(unknown)))
    }

    /// Proposes inline, without spawning a task, if the node has nothing to wait for.
    pub(super) fn propose_now(
        &self,
        to: Asker,
        request: SerialRequest,
        value: Bytes,
        by: Forwarded,
        params: RequestParams,
    ) {
        let parts = self.parts.clone();
        let answer = move |result| {
            let (reply, payload) = reply_of(result);
            to.tell_eventually(&parts.deps, reply, payload);
        };
        self.puts.change(request, value, params, Some(by), Box::new(answer));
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
