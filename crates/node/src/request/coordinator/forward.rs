//! Forwards a put, a change or a transaction to one replica after another, by the rule of `protocol::forward`.
//!
//! 1. `candidates.rs` chooses the next node. Only a probe needs a task: the thread that receives a reply continues the work.
//! 2. While other candidates are left, the node is watched. If nothing arrives from it for one patience, it is probed. After a
//!    second one it counts as silent: later requests try it last, and this one leaves it if it is safe to repeat. A node that is
//!    merely slow, for example behind a lock, is never left.
//!
//! Invariant: an attempt ends once, with its reply, the loss of its link, its node's silence or its deadline.

use std::sync::Arc;

use atoll_protocol::forward::{Miss, Resend, Sendings, Sequel};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::limits::Limit;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::Traffic;
use atoll_protocol::wire::{Call, Extensions, Failure, PeerReply, PeerRequest};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{Coordinator, Deadlines, Inner, OnTimer, Target, overloaded};
use crate::cluster::net::{Answered, CallError, ForwardAnswer, ForwardCall, PeerMethod};

/// A request that can be forwarded.
pub(crate) trait Forward: Send + 'static {
    type Reply;

    /// Its key, its level and its deadline.
    fn scope(&self) -> (&Target, Level, MonoTime);

    /// The message for `to`. A failure ends the request.
    fn message(&mut self, to: NodeIndex) -> Result<Message, Failure>;

    /// Reads a reply other than [`PeerReply::Failed`]; `None` if it is malformed.
    fn decode(&self, answered: Answered) -> Option<Result<Self::Reply, Failure>>;

    /// Takes the result. It must not block.
    fn end(self, reached: Reached<Self::Reply>);
}

/// A forwarded request as it is sent.
#[derive(Clone)]
pub(crate) struct Message {
    pub(crate) request: PeerRequest,
    pub(crate) extensions: Extensions,
    pub(crate) payload: Bytes,
    /// The priority between datacenters, if it is not that of the request.
    pub(crate) traffic: Option<Traffic>,
}

/// The nodes that a request has not tried yet, the best first, and what the others have shown.
pub(crate) struct Route {
    pub(crate) candidates: Vec<NodeIndex>,
    pub(crate) sendings: Sendings,
}

/// How the forwarding of a request has ended.
pub(crate) enum Reached<T> {
    /// This peer has replied.
    Peer(NodeIndex, T),
    /// The next candidate is this node. If it fails too, its failure must pass [`Sendings::on_miss`] or [`Sendings::report`].
    Own(Route),
    /// The request has failed.
    Failed(Failure),
}

/// A request that was sent to one peer.
struct Attempt<F> {
    coordinator: Coordinator,
    to: NodeIndex,
    /// `None` once the attempt has ended.
    state: Mutex<Option<InFlight<F>>>,
}

struct InFlight<F> {
    request: F,
    route: Route,
    call: ForwardCall,
    deadlines: Deadlines,
    watch: Watch,
}

/// Since when the peer must have been heard.
#[derive(Clone, Copy)]
enum Watch {
    Waiting(MonoTime),
    Probing(MonoTime),
}

/// A named call whose caller awaits the result.
struct MethodCall<T> {
    target: Target,
    deadline: MonoTime,
    message: Message,
    decode: fn(PeerReply, Bytes) -> Option<Result<T, Failure>>,
    caller: oneshot::Sender<Reached<T>>,
}

impl Route {
    /// `refusal` is this node's own failure, if it has tried the request.
    pub(crate) fn new(
        candidates: Vec<NodeIndex>,
        resend: Resend,
        refusal: Option<Failure>,
    ) -> Self {
        Self { candidates, sendings: Sendings::new(resend, refusal) }
    }
}

impl Coordinator {
    /// Tries the candidates of `route` until one accepts `request`. Returns at once.
    pub(crate) fn forward<F: Forward>(&self, request: F, mut route: Route) {
        let next = self.candidate_without_probe(&mut route.candidates, route.sendings.resend());
        if next.is_some() || route.candidates.is_empty() {
            return self.forward_to(next, request, route);
        }
        let (coordinator, (.., deadline)) = (self.clone(), request.scope());
        self.inner.tasks.spawn("forward", async move {
            let next = coordinator.probe_candidates(&mut route.candidates, deadline).await;
            coordinator.forward_to(next, request, route);
        });
    }

    /// Forwards a named call. `target` gives its topology, and with `QUORUM` the details of its failures.
    pub(crate) async fn forward_call<T: Send + 'static, M>(
        &self,
        method: &M,
        payload: Bytes,
        target: &Target,
        route: Route,
        deadline: MonoTime,
    ) -> Reached<T>
    where
        M: PeerMethod<Reply = Result<T, Failure>>,
    {
        let request = PeerRequest::Call(Call::named(M::NAME, method));
        let message =
            Message { request, extensions: Extensions::NONE, payload, traffic: method.traffic() };
        let (caller, reached) = oneshot::channel();
        let decode = M::decode_reply;
        self.forward(
            MethodCall { target: target.clone(), deadline, message, decode, caller },
            route,
        );
        reached
            .await
            .unwrap_or_else(|_| Reached::Failed(self.unknown_outcome(target, Level::Quorum)))
    }

    /// Continues after a node has given no result.
    pub(crate) fn forward_after<F: Forward>(&self, miss: Miss, request: F, mut route: Route) {
        match route.sendings.on_miss(miss) {
            Sequel::Next => self.forward(request, route),
            Sequel::Answer(failure) => self.fail_forward(request, Some(failure)),
            Sequel::Unknown => self.fail_forward(request, None),
        }
    }

    /// Ends `request` with `failure`, or else with an unknown outcome.
    fn fail_forward<F: Forward>(&self, request: F, failure: Option<Failure>) {
        let (target, level, _) = request.scope();
        let failure = failure.unwrap_or_else(|| self.unknown_outcome(target, level));
        request.end(Reached::Failed(failure));
    }

    fn forward_to<F: Forward>(&self, next: Option<NodeIndex>, mut request: F, route: Route) {
        let Inner { env, cluster, peers, .. } = &*self.inner;
        let ((target, level, deadline), now) = (request.scope(), env.mono());
        let Some(to) = next else {
            let failure = route.sendings.end(|| self.no_coordinator(target, level));
            return self.fail_forward(request, failure);
        };
        if to == cluster.own() {
            return request.end(Reached::Own(route));
        }
        if peers.is_full(to) {
            return self.forward_after(Miss::Full(overloaded(Limit::OutboxFrames)), request, route);
        }
        let rtt = peers.rtt(to);
        if !route.sendings.has_time_for(rtt.unwrap_or_default(), deadline.since(now)) {
            return self.forward_after(Miss::NotSent, request, route);
        }
        let (planned, partition) = (target.planned(), target.partition);
        let message = match request.message(to) {
            Ok(message) => message,
            Err(failure) => return self.forward_after(Miss::Failed(failure), request, route),
        };
        let mut call = peers.invoke(to, &message.request, deadline).planned(planned);
        call = call.extensions(&message.extensions).payload(message.payload);
        if let Some(traffic) = message.traffic {
            call = call.traffic(traffic);
        }
        let attempt = Arc::new(Attempt { coordinator: self.clone(), to, state: Mutex::new(None) });
        let receiver = attempt.clone();
        // Lock before sending, because another thread may receive the reply at once.
        let mut state = attempt.state.lock();
        let Ok(call) = peers.begin_forward(call, move |answer| receiver.end(answer)) else {
            drop(state);
            return self.forward_after(Miss::NotSent, request, route);
        };
        let mut deadlines = Deadlines::default();
        deadlines.add(deadline);
        if !route.candidates.is_empty() {
            deadlines.add(now.after(Self::patience_with(rtt)));
        }
        deadlines.set_timer(self.timer_queue(partition), &attempt);
        *state = Some(InFlight { request, route, call, deadlines, watch: Watch::Waiting(now) });
    }

    /// Returns how to watch `peer` for another patience; `None` if it is silent.
    fn check_watched(&self, peer: NodeIndex, watch: Watch, now: MonoTime) -> Option<Watch> {
        let Inner { peers, tasks, .. } = &*self.inner;
        let (Watch::Waiting(since) | Watch::Probing(since)) = watch;
        if peers.last_heard(peer) > since && !peers.is_contested(peer) {
            return Some(Watch::Waiting(now));
        }
        if matches!(watch, Watch::Probing(_)) {
            peers.note_silent(peer, now);
            return None;
        }
        let (peers, deadline) = (peers.clone(), now.after(Self::patience_with(peers.rtt(peer))));
        tasks.spawn_until_stopped("watch-forward", async move {
            // The reply counts by its arrival, like any other frame.
            drop(peers.invoke(peer, &PeerRequest::Probe, deadline).await);
        });
        Some(Watch::Probing(since))
    }
}

impl<F: Forward> Attempt<F> {
    fn end(&self, answer: ForwardAnswer) {
        let Some(InFlight { request, route, call, mut deadlines, .. }) = self.state.lock().take()
        else {
            return;
        };
        deadlines.clear(self.coordinator.timer_queue(request.scope().0.partition));
        let result = match answer {
            Ok(Answered { reply: PeerReply::Failed(failure), .. }) => Err(Miss::Failed(failure)),
            Ok(answered) => request
                .decode(answered)
                .map_or(Err(Miss::Malformed), |result| result.map_err(Miss::Failed)),
            Err(CallError::NotSent) => Err(Miss::NotSent),
            Err(CallError::Lost) => Err(Miss::Lost),
            Err(CallError::Deadline) => Err(Miss::Late),
            Err(CallError::Malformed) => Err(Miss::Malformed),
        };
        call.finish(result.as_ref().err());
        match result {
            Ok(reply) => request.end(Reached::Peer(self.to, reply)),
            Err(miss) => self.coordinator.forward_after(miss, request, route),
        }
    }

    /// Sets the next timer, or returns why the attempt must end.
    fn check(self: &Arc<Self>) -> Option<CallError> {
        let mut state = self.state.lock();
        let InFlight { request, route, deadlines, watch, .. } = state.as_mut()?;
        let Inner { env, peers, .. } = &*self.coordinator.inner;
        let ((target, _, deadline), now) = (request.scope(), env.mono());
        deadlines.on_timer();
        if now >= deadline {
            return Some(CallError::Deadline);
        }
        deadlines.drop_passed(now);
        match self.coordinator.check_watched(self.to, *watch, now) {
            Some(next) => {
                *watch = next;
                deadlines.add(now.after(Coordinator::patience_with(peers.rtt(self.to))));
            }
            None if route.sendings.resend() == Resend::Never => {}
            None => return Some(CallError::Lost),
        }
        deadlines.set_timer(self.coordinator.timer_queue(target.partition), self);
        None
    }
}

impl<F: Forward> OnTimer for Attempt<F> {
    fn on_timer(self: Arc<Self>) {
        if let Some(error) = self.check() {
            self.end(Err(error));
        }
    }
}

impl<T: Send + 'static> Forward for MethodCall<T> {
    type Reply = T;

    fn scope(&self) -> (&Target, Level, MonoTime) {
        (&self.target, Level::Quorum, self.deadline)
    }

    fn message(&mut self, _: NodeIndex) -> Result<Message, Failure> {
        Ok(self.message.clone())
    }

    fn decode(&self, answered: Answered) -> Option<Result<T, Failure>> {
        (self.decode)(answered.reply, answered.payload)
    }

    fn end(self, reached: Reached<T>) {
        // The caller may have stopped waiting.
        drop(self.caller.send(reached));
    }
}
