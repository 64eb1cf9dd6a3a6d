//! How long repair rests: by how long a step has worked, not by how far away the peer is.
//!
//! What one side works for the other is paced by the one who asks, because its requests are usually those of both. But who takes data
//! over may have no requests yet: then the one who gives ([`Responder::rest_for_requests`]) rests by itself, before it answers, and
//! the one who asks counts its own work only.

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerRequest, RepairRequest};
use atoll_seeded_bug::{Mutant, seeded_bug};

use super::state::{Initiator, Responder};
use crate::throttle::StepTime;

/// Longest rest of a node that gives data away, in times of its work: others take it over to relieve this one, which must not wait
/// until it is calm.
const GIVING_REST_MAX: u32 = 6;

/// Longest rest before an answer: who asks waits for it.
const ANSWER_REST_MAX: Duration = Duration::from_secs(1);

/// How a comparison shares the node with requests and other comparisons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// It waits for its turn, and rests after each partition.
    Paced,
    /// It does neither: little is left, and until it ends, requests need one replica more.
    Urgent,
}

/// A step with one peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    peer: NodeIndex,
    time: StepTime,
}

impl Initiator {
    /// A step with `peer` begins now.
    pub(super) fn step(&self, peer: NodeIndex) -> Step {
        Step { peer, time: self.times.begin(peer, self.env.mono()) }
    }

    /// `peer` was asked for `request` at `began`, and has answered.
    pub(super) fn note_answer(&self, peer: NodeIndex, request: &PeerRequest, began: MonoTime) {
        let took = self.env.mono().since(began);
        let waited = match request {
            PeerRequest::Tree(RepairRequest::Everything { .. }) => took,
            _ => took.min(self.peers.rtt(peer).unwrap_or_default()),
        };
        self.times.add_wait(peer, waited);
    }

    /// Ends a step: lets requests go before the next one.
    pub(super) async fn rest_after(&self, step: Step) {
        let worked = self.worked(step);
        self.sleep(step, worked, self.local.replica.rest_after(worked)).await;
    }

    /// The same for a replica that is being filled: where there are no requests to speak of, it does not rest.
    pub(super) async fn rest_beside_requests(&self, step: Step) {
        let worked = self.worked(step);
        let rest = self.local.replica.rest_after(worked);
        if rest > worked {
            self.sleep(step, worked, rest).await;
        }
    }

    fn worked(&self, step: Step) -> Duration {
        self.times.worked(step.time, self.env.mono())
    }

    /// Rests for what was `worked`. A longer step that this one is part of does not rest for it again.
    async fn sleep(&self, step: Step, worked: Duration, rest: Duration) {
        self.times.add_wait(step.peer, worked + rest);
        self.env.sleep(rest).await;
    }
}

impl Responder {
    /// Rests for what this node has worked since `began` to give data away, if it has requests that need the room.
    pub(super) async fn rest_for_requests(&self, began: MonoTime) {
        let replica = &self.local.replica;
        if !replica.has_requests() {
            return;
        }
        let worked = self.local.env.mono().since(began);
        let rest = replica.rest_in_turn_after(began);
        self.local.env.sleep(giving_rest(worked, rest)).await;
    }
}

/// How long a node rests after it has `worked` to give data away, if the throttle asks for `wanted`.
fn giving_rest(worked: Duration, wanted: Duration) -> Duration {
    let most = if seeded_bug(Mutant::ReliefStarves) { wanted } else { worked * GIVING_REST_MAX };
    wanted.min(most).min(ANSWER_REST_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn giving_data_away_has_a_seventh_of_the_time_at_least() {
        let millis = Duration::from_millis;
        for (worked, wanted, rest) in [(10, 30, 30), (10, 320, 60), (500, 2_000, 1_000)] {
            assert_eq!(giving_rest(millis(worked), millis(wanted)), millis(rest));
        }
    }
}
