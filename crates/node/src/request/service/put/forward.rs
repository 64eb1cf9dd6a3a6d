//! Puts that arrive at a node which does not replicate their key, or should not coordinate them.
//!
//! 1. Candidates are the key's replicas, nearest first; for a local level only those of the local datacenter.
//! 2. The coordinator's driver tries them (`coordinator/forward.rs`). A put is never sent twice.
//! 3. A forwarded put occupies an operation slot, like one that is coordinated here.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::forward::Resend;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::Kind;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{
    Acknowledged, Extensions, Failure, PeerReply, PeerRequest, PutRequest, QuorumKind,
};
use bytes::Bytes;

use super::PutRouter;
use crate::cluster::net::Answered;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{
    Answer, Forward, Message, OperationSlot, Reached, Route, Target,
};
use crate::request::parts::ServiceParts;
use crate::request::service::params::RequestParams;
use crate::telemetry::{OpenSpan, Span, SpanKind};

/// A put on its way to a replica.
struct ForwardedPut {
    parts: Arc<ServiceParts>,
    target: Target,
    level: Level,
    deadline: MonoTime,
    message: Message,
    span: Option<OpenSpan>,
    /// The replica that it was last sent to.
    asked: Option<NodeIndex>,
    answer: Answer<Acknowledged>,
    _slot: OperationSlot,
}

impl PutRouter {
    /// Wraps `answer`, so that another replica coordinates the put if local storage fails, for example on a damaged record.
    /// [`Failure::Storage`] means that nothing was minted.
    pub(super) fn forward_on_storage_failure(
        self: &Arc<Self>,
        target: &Target,
        put: PutRequest,
        value: Bytes,
        params: RequestParams,
        answer: impl FnOnce(Result<Acknowledged, Failure>) + Send + 'static,
    ) -> Answer<Acknowledged> {
        if target.replicas.nodes.len() == 1 || seeded_bug(Mutant::DamagedPutNotForwarded) {
            return Box::new(answer);
        }
        let router = self.clone();
        Box::new(move |result: Result<Acknowledged, Failure>| match result {
            Err(failure @ Failure::Storage { .. }) => {
                // Locate the key again instead of capturing `target`, which would cost every successful put a clone.
                let Ok(target) =
                    Target::locate(&router.parts.deps.cluster, &put.keyspace, put.key.clone())
                else {
                    return answer(Err(failure));
                };
                router.forward(target, put, value, params, Some(failure), Box::new(answer));
            }
            result => answer(result),
        })
    }

    /// Tries the other replicas in turn. `refused` is this node's own failure, if it has tried the put.
    pub(super) fn forward(
        &self,
        target: Target,
        put: PutRequest,
        value: Bytes,
        RequestParams { local, deadline, arrival, expected, expiry_bound }: RequestParams,
        refused: Option<Failure>,
        answer: Answer<Acknowledged>,
    ) {
        let coordinator = &self.parts.coordinator;
        let slot = match coordinator.enter() {
            Ok(slot) => slot,
            Err(failure) => return answer(Err(failure)),
        };
        let span = arrival.trace.map(|trace| self.parts.deps.tracer.open(trace, arrival.at));
        let mut extensions = Extensions::traced(span.map(|span| span.context()));
        extensions.expected_keyspace = expected;
        extensions.expiry_bound = expiry_bound;
        let resend = if seeded_bug(Mutant::ForwardRetried) { Resend::Read } else { Resend::Never };
        let route = Route::new(self.forward_candidates(&target, local), resend, refused);
        let (level, request) = (put.level, PeerRequest::Forward { request: put, local });
        let put = ForwardedPut {
            parts: self.parts.clone(),
            target,
            level,
            deadline,
            message: Message { request, extensions, payload: value, traffic: None },
            span,
            asked: None,
            answer,
            _slot: slot,
        };
        coordinator.forward(put, route);
    }

    /// Whether another replica should mint `put`. In a merged keyspace, only the minting replica can refuse a stale context, so
    /// each datacenter uses one. A put that this node could acknowledge alone stays here.
    pub(super) fn belongs_elsewhere(
        &self,
        put: &PutRequest,
        context: &Context,
        target: &Target,
        local: DcIndex,
    ) -> bool {
        !context.is_empty()
            && !context.is_backfill()
            && put.quorum == QuorumKind::Strict
            && !matches!(put.level, Level::One | Level::LocalOne)
            && self
                .preferred_replica(target, local)
                .is_some_and(|node| node != self.parts.deps.cluster.own())
    }

    /// The first healthy replica in the datacenter `local`, if the keyspace is merged.
    fn preferred_replica(&self, target: &Target, local: DcIndex) -> Option<NodeIndex> {
        if target.kind != Kind::Merged || seeded_bug(Mutant::AnyReplicaChecksContext) {
            return None;
        }
        let Deps { cluster, peers, env, .. } = &self.parts.deps;
        let mut near =
            target.replicas.complete().filter(|(_, dc)| *dc == local).map(|(node, _)| node);
        near.find(|&node| {
            node == cluster.own()
                || peers.liveness(node) == Liveness::Alive && !peers.is_avoided(node, env.mono())
        })
    }

    /// The live replicas, nearest first. A remote replica coordinates only if no local one is healthy; it then reports if too few
    /// replicas are up for the level.
    fn forward_candidates(&self, target: &Target, local: DcIndex) -> Vec<NodeIndex> {
        let peers = &self.parts.deps.peers;
        let now = self.parts.deps.env.mono();
        let live =
            target.replicas.complete().filter(|(node, _)| peers.liveness(*node) == Liveness::Alive);
        let preferred = self.preferred_replica(target, local);
        let mut candidates: Vec<_> = live
            .map(|(node, dc)| {
                let rtt = peers.rtt(node).unwrap_or(Duration::MAX);
                (peers.is_avoided(node, now), dc != local, Some(node) != preferred, rtt, node)
            })
            .collect();
        sort::ascending(&mut candidates);
        candidates.into_iter().map(|(.., node)| node).collect()
    }
}

impl Forward for ForwardedPut {
    type Reply = Acknowledged;

    fn scope(&self) -> (&Target, Level, MonoTime) {
        (&self.target, self.level, self.deadline)
    }

    fn message(&mut self, to: NodeIndex) -> Result<Message, Failure> {
        self.asked = Some(to);
        Ok(self.message.clone())
    }

    fn decode(&self, answered: Answered) -> Option<Result<Acknowledged, Failure>> {
        let PeerReply::Forwarded(acknowledged) = answered.reply else { return None };
        Some(Ok(acknowledged))
    }

    fn end(self, reached: Reached<Acknowledged>) {
        let (asked, result) = match reached {
            Reached::Peer(node, acknowledged) => (Some(node), Ok(acknowledged)),
            Reached::Failed(failure) => (self.asked, Err(failure)),
            // This node has already declined the put.
            Reached::Own(route) => return self.parts.coordinator.clone().forward(self, route),
        };
        if let (Some(span), Some(node)) = (self.span, asked) {
            let to = self.target.view.node_name(node).map(ToString::to_string).unwrap_or_default();
            let error = result.as_ref().err().map(ToString::to_string);
            let describe = |span: Span| span.named("forward").of_kind(SpanKind::Client);
            let describe = |span| describe(span).with("atoll.replica", to).failed(error);
            self.parts.deps.tracer.close(&span, describe);
        }
        (self.answer)(result);
    }
}
