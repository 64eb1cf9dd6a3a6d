//! Sends a change to the proposers that `route.rs` has chosen, one at a time.
//!
//! As with puts and gets, the thread that receives the reply continues the work. Only a probe needs a task.
//!
//! Invariant: an attempt ends once, with its reply, the loss of its link, or its deadline, whichever comes first.

use std::sync::Arc;

use atoll_protocol::codec;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::limits::Limit;
use atoll_protocol::record::Record;
use atoll_protocol::serial::Action;
use atoll_protocol::wire::{Extensions, Failure, Invalid, PeerReply, PeerRequest, SerialRequest};
use parking_lot::Mutex;

use super::{Decided, KeyChange, KeyChanges, Pending, Preparation};
use crate::cluster::net::{CallError, ForwardAnswer, ForwardCall};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::overloaded;
use crate::request::coordinator::{Deadlines, OnTimer};

/// A change and the proposers that it has not tried yet.
struct Route {
    pending: Pending,
    candidates: Vec<NodeIndex>,
    /// The failure of the last proposer that declined the change.
    refusal: Option<Failure>,
}

/// A change that was sent to one peer.
struct Attempt {
    changes: KeyChanges,
    /// The change, its call in flight and its timer; `None` once the attempt has ended.
    state: Mutex<Option<(Route, ForwardCall, Deadlines)>>,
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
        self.try_next_proposer(Route { pending, candidates, refusal });
    }

    fn try_next_proposer(&self, mut route: Route) {
        let proposer = self.coordinator.candidate_without_probe(&mut route.candidates);
        if proposer.is_some() || route.candidates.is_empty() {
            return self.try_proposer(proposer, route);
        }
        let node = self.clone();
        self.tasks.spawn("forward-change", async move {
            let deadline = route.pending.request.deadline;
            let proposer = node.coordinator.next_candidate(&mut route.candidates, deadline).await;
            node.try_proposer(proposer, route);
        });
    }

    /// Gives the change to `proposer`, or fails it if no proposer is left.
    fn try_proposer(&self, proposer: Option<NodeIndex>, route: Route) {
        match proposer {
            None => {
                let KeyChange { target, level, .. } = &route.pending.request;
                let failure = route
                    .refusal
                    .unwrap_or_else(|| self.coordinator.no_coordinator(target, *level));
                (route.pending.answer)(Err(failure));
            }
            Some(proposer) if proposer == self.cluster.own() => {
                self.propose_or_forward(route.pending, route.candidates);
            }
            Some(proposer) if self.peers.is_full(proposer) => {
                (route.pending.answer)(Err(overloaded(Limit::OutboxFrames)));
            }
            Some(proposer) => self.propose_at(proposer, route),
        }
    }

    /// Proposes a change that `forward` has routed to this node. If local storage fails, the remaining `candidates` are tried.
    fn propose_or_forward(&self, mut pending: Pending, candidates: Vec<NodeIndex>) {
        let request = KeyChange {
            target: pending.request.target.clone(),
            value: pending.request.value.clone(),
            // Undo the hop to this node, because `forward` increments the count again if the change is retried.
            hops: pending.request.hops - 1,
            ..pending.request
        };
        let (preparation, step) = (pending.preparation.clone(), pending.step.clone());
        let (node, answer) = (self.clone(), pending.answer);
        pending.answer = Box::new(move |result: Result<Decided, Failure>| match result {
            Err(failure @ Failure::Storage { .. }) if !candidates.is_empty() => {
                let Ok(slot) = node.coordinator.enter() else { return answer(Err(failure)) };
                let pending =
                    Pending { request, answer, preparation, fetched: None, step, _slot: slot };
                node.forward(pending, candidates, Some(failure));
            }
            result => answer(result),
        });
        self.propose(pending);
    }

    fn propose_at(&self, proposer: NodeIndex, route: Route) {
        let KeyChange { ref target, level, change, ref value, hops, deadline, arrival } =
            route.pending.request;
        let (keyspace, key) = (target.keyspace.name.clone(), target.key.clone());
        let request = SerialRequest { keyspace, key, level, change, trace: arrival.trace };
        let request = PeerRequest::Propose { request, keyspace: target.keyspace.id, hops };
        let preparation = route.pending.preparation.clone();
        let extensions = preparation.map_or(Extensions::NONE, Preparation::into_extensions);
        let attempt = Arc::new(Attempt { changes: self.clone(), state: Mutex::new(None) });
        let receiver: Arc<Attempt> = attempt.clone();
        // Lock before sending, because another thread may receive the reply at once.
        let mut state = attempt.state.lock();
        let call = self.peers.invoke(proposer, &request, deadline).extensions(&extensions);
        let call = call.planned(target.planned()).payload(value.clone());
        let Ok(call) = self.peers.begin_forward(call, move |answer| receiver.end(answer)) else {
            drop(state);
            return self.try_next_proposer(route);
        };
        let mut deadlines = Deadlines::default();
        deadlines.add(deadline);
        deadlines.set_timer(self.coordinator.timer_queue(target.partition), &attempt);
        *state = Some((route, call, deadlines));
    }

    /// The result that a peer's `answer` gives for `pending`; `None` if it may be sent to another peer instead.
    fn forwarded_result(
        &self,
        pending: &Pending,
        answer: ForwardAnswer,
    ) -> Option<Result<Decided, Failure>> {
        let (request, action) = (&pending.request, pending.request.change.action);
        let unknown = || self.coordinator.unknown_outcome(&request.target, request.level);
        match answer {
            Ok((PeerReply::Decided(reply), payload)) if matches!(action, Action::Redis(_)) => {
                let replies = codec::decode_payload(&payload).map_err(|_| unknown());
                Some(replies.map(|replies| Decided { reply, record: None, replies }))
            }
            Ok((PeerReply::Decided(reply), record)) => Some(Ok(Decided {
                reply,
                record: Record::decode(record).ok(),
                replies: Vec::new(),
            })),
            Ok((PeerReply::Failed(Failure::Invalid(Invalid::UnknownKeyspace { .. })), _)) => None,
            Ok((PeerReply::Failed(failure), _)) => Some(Err(failure)),
            Err(CallError::Lost)
                if pending.is_read()
                    || pending.ends_transaction()
                    || seeded_bug(Mutant::AddRepeatedByForwarder) =>
            {
                None
            }
            Ok(_) | Err(_) => Some(Err(unknown())),
        }
    }
}

impl Attempt {
    fn end(&self, answer: ForwardAnswer) {
        let Some((mut route, call, mut deadlines)) = self.state.lock().take() else { return };
        let edits = &self.changes;
        deadlines.clear(edits.coordinator.timer_queue(route.pending.request.target.partition));
        call.finish(&answer);
        match edits.forwarded_result(&route.pending, answer) {
            None => {}
            Some(Err(refusal)) if is_of_one_node(&refusal) => route.refusal = Some(refusal),
            Some(result) => return (route.pending.answer)(result),
        }
        edits.try_next_proposer(route);
    }
}

impl OnTimer for Attempt {
    fn on_timer(self: Arc<Self>) {
        self.end(Err(CallError::Deadline));
    }
}

/// Whether the failure is specific to one proposer, so that another may succeed.
pub(super) fn is_of_one_node(failure: &Failure) -> bool {
    matches!(
        failure,
        Failure::Storage { .. } | Failure::NotServing { .. } | Failure::Unavailable { .. }
    )
}
