//! Forwarded writes: which peers should not get them, and how many are in flight to each.
//!
//! Invariant: after [`Peers::end_forwarding`] returns, no write is in flight to that peer, and none is sent until it reconnects.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use atoll_protocol::forward::{Miss, is_of_one_node};
use atoll_protocol::health::Avoidance;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Extensions;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::peers::Peers;
use super::requests::{Answered, Invocation};
use super::rpc::CallError;

/// The state of one peer.
#[derive(Default)]
pub(super) struct Forwarding {
    /// Whether the peer's last gossip announced an impairment.
    is_impaired: AtomicBool,
    state: Mutex<State>,
    drained: Notify,
}

#[derive(Default)]
struct State {
    in_flight: usize,
    is_stopping: bool,
    avoidance: Avoidance,
    /// When it was last found silent.
    silent_at: Option<MonoTime>,
}

/// A forwarded write in flight. Dropping it abandons the call; the peer may still carry it out.
pub(crate) struct ForwardCall {
    peers: Arc<Peers>,
    to: NodeIndex,
    id: u64,
}

/// The reply to a forwarded write.
pub(crate) type ForwardAnswer = Result<Answered, CallError>;

impl Forwarding {
    /// Resets the peer's state after a reconnect, except for the number of forwarded writes in flight.
    pub(super) fn on_reconnected(&self) {
        let mut state = self.state.lock();
        *state = State { in_flight: state.in_flight, ..State::default() };
    }

    /// Counts a write, unless the peer is stopping.
    fn begin(&self) -> Result<(), CallError> {
        let mut state = self.state.lock();
        if state.is_stopping {
            return Err(CallError::NotSent);
        }
        state.in_flight += 1;
        Ok(())
    }
}

impl ForwardCall {
    /// Ends the call, and records its result for outlier detection. `miss` is `None` after a success.
    pub(crate) fn finish(self, miss: Option<&Miss>) {
        let avoidance = &mut self.peers.slots[self.to].forwarding.state.lock().avoidance;
        match miss {
            None => avoidance.on_success(),
            Some(Miss::Failed(failure)) if !is_of_one_node(failure) => {}
            Some(Miss::Failed(_) | Miss::Late) => avoidance.on_failure(self.peers.env.mono()),
            Some(_) => {}
        }
    }
}

impl Drop for ForwardCall {
    fn drop(&mut self) {
        self.peers.calls.forget(self.id);
        let forwarding: &Forwarding = &self.peers.slots[self.to].forwarding;
        let mut state = forwarding.state.lock();
        state.in_flight -= 1;
        if state.in_flight == 0 && state.is_stopping {
            forwarding.drained.notify_waiters();
        }
    }
}

impl Peers {
    /// Records the health in the gossip of `peer`.
    pub(crate) fn hear_health(&self, peer: NodeIndex, gossip: &Extensions) {
        self.slots[peer].forwarding.is_impaired.store(gossip.is_impaired, Ordering::Relaxed);
    }

    /// Whether `peer` is silent or has announced an impairment. It is then the last choice for reads and as a relay.
    pub(crate) fn is_impaired(&self, peer: NodeIndex, now: MonoTime) -> bool {
        self.slots[peer].forwarding.is_impaired.load(Ordering::Relaxed) || self.is_quiet(peer, now)
    }

    /// Whether `peer` is impaired, or has failed or ignored recent writes. It is then the last choice as a coordinator.
    pub(crate) fn is_avoided(&self, peer: NodeIndex, now: MonoTime) -> bool {
        self.is_impaired(peer, now) || {
            let state = self.slots[peer].forwarding.state.lock();
            state.avoidance.is_active(now)
                || state.silent_at.is_some_and(|at| self.last_heard(peer) < at)
        }
    }

    /// Records that `peer` has answered neither a forwarded request nor a probe. It is avoided until it is heard again.
    pub(crate) fn note_silent(&self, peer: NodeIndex, now: MonoTime) {
        self.slots[peer].forwarding.state.lock().silent_at = Some(now);
    }

    /// Forwards a write, or fails with [`CallError::NotSent`]. `then` runs on the task that receives the reply, and must not block.
    /// The caller needs its own timer for the deadline.
    pub(crate) fn begin_forward(
        self: &Arc<Self>,
        request: Invocation<'_>,
        then: impl FnOnce(ForwardAnswer) + Send + 'static,
    ) -> Result<ForwardCall, CallError> {
        let to = request.link().ok_or(CallError::NotSent)?;
        self.slots[to.peer].forwarding.begin()?;
        let then = move |frame| then(Answered::decode(frame, 0));
        let id = self.calls.register(to.id, Box::new(then));
        let call = ForwardCall { peers: self.clone(), to: to.peer, id };
        request.send(&to, id, self.env.mono()).map_err(|_| CallError::NotSent)?;
        Ok(call)
    }

    /// Stops forwarding to `peer`, and waits for the writes in flight.
    pub(crate) async fn end_forwarding(&self, peer: NodeIndex) {
        let forwarding = &self.slots[peer].forwarding;
        forwarding.is_impaired.store(true, Ordering::Relaxed);
        let drained = pin!(forwarding.drained.notified());
        let in_flight = {
            let mut state = forwarding.state.lock();
            state.is_stopping = true;
            state.in_flight
        };
        if in_flight > 0 {
            drained.await;
        }
    }
}
