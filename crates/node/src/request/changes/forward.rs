//! Sends a change to the proposers that `route.rs` has chosen, through the coordinator's driver.

use std::time::Duration;

use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::forward::{Miss, Resend};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::serial::{Action, Outcome};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Extensions, Failure, Invalid, PeerReply, PeerRequest, SerialRequest};

use super::{Decided, KeyChange, KeyChanges, Pending, Preparation};
use crate::cluster::net::Answered;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{Forward, Message, Reached, Route, Target};

/// A change on its way to a proposer.
struct ForwardedChange {
    changes: KeyChanges,
    pending: Pending,
}

impl KeyChanges {
    /// Tries `candidates` in order until one accepts the change. `refusal` is this node's own failure, if it has tried the change.
    pub(super) fn forward(
        &self,
        mut pending: Pending,
        candidates: Vec<NodeIndex>,
        refusal: Option<Failure>,
    ) {
        pending.request.hops += 1;
        let resend = if pending.is_read() || seeded_bug(Mutant::AddRepeatedByForwarder) {
            Resend::Read
        } else if pending.ends_transaction() {
            Resend::Idempotent
        } else {
            Resend::Never
        };
        let change = ForwardedChange { changes: self.clone(), pending };
        self.coordinator.forward(change, Route::new(candidates, resend, refusal));
    }

    /// Proposes a change whose `route` has led to this node. A failure here counts like that of a peer.
    fn propose_on_route(&self, mut pending: Pending, route: Route) {
        let request = KeyChange {
            target: pending.request.target.clone(),
            value: pending.request.value.clone(),
            ..pending.request
        };
        let (preparation, step) = (pending.preparation.clone(), pending.step.clone());
        let (node, answer) = (self.clone(), pending.answer);
        pending.answer = Box::new(move |result: Result<Decided, Failure>| {
            let Err(failure) = result else { return answer(result) };
            let Ok(slot) = node.enter(step.as_deref()) else {
                let unknown = || node.coordinator.unknown_outcome(&request.target, request.level);
                return answer(Err(route.sendings.report(failure).unwrap_or_else(unknown)));
            };
            let pending = Pending::new(request, preparation, step, answer, slot);
            let change = ForwardedChange { changes: node.clone(), pending };
            node.coordinator.forward_after(Miss::Failed(failure), change, route);
        });
        self.propose(pending);
    }
}

impl Forward for ForwardedChange {
    type Reply = Decided;

    fn scope(&self) -> (&Target, Level, MonoTime) {
        let KeyChange { target, level, deadline, .. } = &self.pending.request;
        (target, *level, *deadline)
    }

    fn message(&mut self, _: NodeIndex) -> Result<Message, Failure> {
        let Pending { request, preparation, step, .. } = &self.pending;
        let KeyChange { ref target, level, change, ref value, hops, arrival, .. } = *request;
        let payload = match step {
            Some(step) if value.is_empty() => encode_payload(&**step)
                .map_err(|error| Invalid::Message { detail: error.to_string() })?,
            _ => value.clone(),
        };
        let (keyspace, key) = (target.keyspace.name.clone(), target.key.clone());
        let request = SerialRequest { keyspace, key, level, change, trace: arrival.trace };
        let request = PeerRequest::Propose { request, keyspace: target.keyspace.id, hops };
        let mut extensions =
            preparation.clone().map_or(Extensions::NONE, Preparation::into_extensions);
        extensions.contended_ms = self.changes.contended_ms(target.stored.token());
        Ok(Message { request, extensions, payload, traffic: None })
    }

    fn decode(&self, answered: Answered) -> Option<Result<Decided, Failure>> {
        let PeerReply::Decided(reply) = answered.reply else { return None };
        let request = &self.pending.request;
        if let Some(millis) = answered.extensions.contended_ms {
            let (key, now) = (request.target.stored.token(), self.changes.env.mono());
            let left = Duration::from_millis(millis.get().into());
            self.changes.queues.contention(key).extend(key, left, now);
        }
        let has_replies = match request.change.action {
            Action::Redis(_) => true,
            Action::Patch(_) => matches!(reply.outcome, Outcome::Applied(_)),
            _ => false,
        };
        Some(Ok(if has_replies {
            Decided { reply, record: None, replies: decode_payload(&answered.payload).ok()? }
        } else {
            Decided { reply, record: Record::decode(answered.payload).ok(), replies: Vec::new() }
        }))
    }

    fn end(self, reached: Reached<Decided>) {
        match reached {
            Reached::Peer(_, decided) => (self.pending.answer)(Ok(decided)),
            Reached::Own(route) => self.changes.propose_on_route(self.pending, route),
            Reached::Failed(failure) => (self.pending.answer)(Err(failure)),
        }
    }
}
