//! Reports the work time of repair steps to the pacer, excluding network waits.
//!
//! Normally the initiator pauses for the work of both sides. The receiver of a transfer may serve no requests yet, and would then
//! never pause. So in a transfer the sender pauses before it answers, and the initiator counts only its own work.

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerRequest, RepairRequest};

use super::state::Initiator;
use crate::runtime::pacer::WorkClass;
use crate::runtime::throttle::StepTime;

/// How a comparison shares the node with requests and other comparisons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// Waits for a permit, and pauses after each partition.
    Paced,
    /// Runs immediately and without pauses. Used when little is left to copy, and requests need an extra replica until it is
    /// done.
    Urgent,
}

/// The timer for one step of repair work with a peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    peer: NodeIndex,
    time: StepTime,
}

impl Initiator {
    /// Starts timing a step with `peer`.
    pub(super) fn step(&self, peer: NodeIndex) -> Step {
        Step { peer, time: self.times.begin(peer, self.env.mono()) }
    }

    /// Records the time spent waiting for the reply to `request`, which was sent at `began`.
    pub(super) fn note_answer(&self, peer: NodeIndex, request: &PeerRequest, began: MonoTime) {
        let took = self.env.mono().since(began);
        let waited = match request {
            PeerRequest::Tree(RepairRequest::Everything { .. } | RepairRequest::Piece { .. }) => {
                took
            }
            _ => took.min(self.peers.rtt(peer).unwrap_or_default()),
        };
        self.times.add_wait(peer, waited);
    }

    /// Pauses after a step of anti-entropy. While a replica is lost or refilling, the step gets the higher priority of a
    /// transfer, because another failure could lose data.
    pub(super) async fn rest_after(&self, step: Step) {
        let topology = self.cluster.view().topology.clone();
        let is_missing = topology.holders().any(|node| topology.is_lost(node))
            || self.local.replica.standing() == ServingState::Filling;
        self.pace(if is_missing { WorkClass::Transfer } else { WorkClass::Repair }, step).await;
    }

    /// Ends a step of `class`. An enclosing step does not count its time again.
    pub(super) async fn pace(&self, class: WorkClass, step: Step) {
        let now = self.env.mono();
        let worked = self.times.worked(step.time, now);
        let pause = self.local.replica.pacer().pause(class, now, worked);
        self.times.add_wait(step.peer, worked + pause);
        if !pause.is_zero() {
            self.env.sleep(pause).await;
        }
    }
}
