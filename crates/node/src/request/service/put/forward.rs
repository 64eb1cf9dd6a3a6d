//! Puts that arrive at a node which does not replicate their key, or should not coordinate them.
//!
//! 1. Candidates are the key's replicas, nearest first; for a local level only those of the local datacenter.
//! 2. A candidate is skipped if the request cannot be sent to it or its outbox is full. Once the request has left this node, the
//!    outcome is the candidate's reply or `Unknown`.
//! 3. A put cannot be sent twice, so a candidate that has not just been heard must answer a probe first. If it is slow, all candidates
//!    are probed: it may have died, and not be marked down yet.
//! 4. A forwarded put occupies an operation slot, like one that is coordinated here.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::limits::Limit;
use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::Level;
use atoll_protocol::types::Kind;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{
    Acknowledged, Extensions, Failure, Invalid, PeerReply, PeerRequest, PutRequest, QuorumKind,
};
use bytes::Bytes;

use super::PutRouter;
use crate::cluster::net::CallError;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{Answer, Target, overloaded};
use crate::request::service::params::RequestParams;
use crate::telemetry::{Span, SpanKind};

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
                let parts = router.parts.clone();
                // Locate the key again instead of capturing `target`, which would cost every successful put a clone.
                let Ok(target) =
                    Target::locate(&parts.deps.cluster, &put.keyspace, put.key.clone())
                else {
                    return answer(Err(failure));
                };
                let answer: Answer<Acknowledged> = Box::new(answer);
                parts.deps.tasks.spawn("forward-put", async move {
                    router.forward(target, put, value, params, Some(failure), answer).await;
                });
            }
            result => answer(result),
        })
    }

    /// Tries the other replicas in turn. `refused` is this node's own failure, if it has tried the put.
    pub(super) async fn forward(
        &self,
        target: Target,
        put: PutRequest,
        value: Bytes,
        RequestParams { local, deadline, arrival, expected, expiry_bound }: RequestParams,
        mut refused: Option<Failure>,
        answer: Answer<Acknowledged>,
    ) {
        let coordinator = &self.parts.coordinator;
        let _place = match coordinator.enter() {
            Ok(place) => place,
            Err(failure) => return answer(Err(failure)),
        };
        let level = put.level;
        let Deps { tracer, peers, .. } = &self.parts.deps;
        let span = arrival.trace.map(|trace| tracer.open(trace, arrival.at));
        let trace = span.map(|span| span.context());
        let request = PeerRequest::Forward { request: put, local };
        let mut extensions = Extensions::traced(trace);
        extensions.expected_keyspace = expected;
        extensions.expiry_bound = expiry_bound;
        let mut candidates = self.forward_candidates(&target, local);
        while let Some(node) = coordinator.next_candidate(&mut candidates, deadline).await {
            if self.parts.deps.peers.is_full(node) {
                refused.get_or_insert(overloaded(Limit::OutboxFrames));
                continue;
            }
            let call = peers.invoke(node, &request, deadline).planned(target.planned());
            let call = call.extensions(&extensions).payload(value.clone());
            let result = match peers.forward(call).await {
                Ok((PeerReply::Forwarded(acknowledged), _)) => Ok(acknowledged),
                // The peer does not know the keyspace yet and has written nothing, so try the next replica.
                Ok((PeerReply::Failed(Failure::Invalid(Invalid::UnknownKeyspace { .. })), _))
                    if !candidates.is_empty() =>
                {
                    continue;
                }
                // The peer has written nothing, for example because its disk is full, so try the next replica.
                Ok((
                    PeerReply::Failed(
                        failure @ (Failure::Storage { .. } | Failure::NotServing { .. }),
                    ),
                    _,
                )) => {
                    refused = Some(failure);
                    continue;
                }
                Ok((PeerReply::Failed(failure), _)) => Err(failure),
                Err(CallError::NotSent) => continue,
                Err(CallError::Lost) if seeded_bug(Mutant::ForwardRetried) => continue,
                Ok(_) | Err(CallError::Lost | CallError::Deadline | CallError::Malformed) => {
                    Err(coordinator.unknown_outcome(&target, level))
                }
            };
            if let Some(span) = span {
                let to = target.view.node_name(node).map(ToString::to_string).unwrap_or_default();
                let error = result.as_ref().err().map(ToString::to_string);
                let describe = |span: Span| span.named("forward").of_kind(SpanKind::Client);
                let describe = |span| describe(span).with("atoll.replica", to).failed(error);
                tracer.close(&span, describe);
            }
            return answer(result);
        }
        answer(Err(refused.unwrap_or_else(|| coordinator.no_coordinator(&target, level))));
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
