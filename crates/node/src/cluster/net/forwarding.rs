//! Forwarded writes: which peers should not get them, and how many are in flight to each.
//!
//! Invariant: after [`Peers::end_forwarding`] returns, no write is in flight to that peer, and none is sent until it reconnects.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};

use atoll_protocol::health::Avoidance;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Extended, Extensions, Failure, PeerReply, PeerRequest};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::peers::Peers;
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
}

/// Counts a write until it ends or is cancelled.
struct InFlight<'a>(&'a Forwarding);

impl Forwarding {
    /// Forgets what was learned on earlier connections.
    pub(super) fn on_reconnected(&self) {
        let mut state = self.state.lock();
        *state = State { in_flight: state.in_flight, ..State::default() };
    }

    fn begin(&self) -> Option<InFlight<'_>> {
        let mut state = Some(self.state.lock()).filter(|state| !state.is_stopping)?;
        state.in_flight += 1;
        Some(InFlight(self))
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.in_flight -= 1;
        if state.in_flight == 0 && state.is_stopping {
            self.0.drained.notify_waiters();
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

    /// Whether `peer` is impaired or has failed recent writes. It is then the last choice as a coordinator.
    pub(crate) fn is_avoided(&self, peer: NodeIndex, now: MonoTime) -> bool {
        self.is_impaired(peer, now)
            || self.slots[peer].forwarding.state.lock().avoidance.is_active(now)
    }

    /// Forwards a write, and records the result for outlier detection.
    pub(crate) async fn forward(
        &self,
        to: NodeIndex,
        planned: Epoch,
        request: Extended<&PeerRequest>,
        payload: Bytes,
        deadline: MonoTime,
    ) -> Result<(PeerReply, Bytes), CallError> {
        let forwarding = &self.slots[to].forwarding;
        let _in_flight = forwarding.begin().ok_or(CallError::NotSent)?;
        let result = self.call_extended(to, planned, request, payload, deadline).await;
        let avoidance = &mut forwarding.state.lock().avoidance;
        match &result {
            Ok((
                PeerReply::Failed(
                    Failure::Storage { .. }
                    | Failure::NotServing { .. }
                    | Failure::Unavailable { .. },
                ),
                _,
            ))
            | Err(CallError::Deadline) => avoidance.on_failure(self.env.mono()),
            Ok((PeerReply::Failed(_), _)) | Err(_) => {}
            Ok(_) => avoidance.on_success(),
        }
        result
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
