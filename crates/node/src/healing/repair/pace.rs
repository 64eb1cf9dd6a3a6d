//! How long repair rests: by how long a step has worked, not by how far away the peer is.
//!
//! What one side works for the other is paced by the one who asks, because its requests are usually those of both. But who takes data
//! over may have no requests yet: then the one who gives ([`LocalReplica::rest_for_requests`]) rests by itself, before it answers, and
//! the one who asks counts its own work only.
//!
//! While a replica is missing, repair has a guaranteed share of the time: the next failure may lose data.

use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerRequest, RepairRequest};

use super::state::{Initiator, LocalReplica};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::throttle::StepTime;

/// Longest rest of work that must not wait until requests are calm, in times of the work. Such work gives data to nodes that come to
/// relieve this one, or restores a replica.
const GUARANTEED_REST_MAX: u32 = 6;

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

/// Whether all replicas are there, as far as this node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Redundancy {
    Full,
    /// This node is being filled, or an owner is gone for good and not replaced yet.
    Reduced,
}

impl Redundancy {
    /// How long repair rests after it has `worked`, if the throttle asks for `wanted`.
    fn rest(self, worked: Duration, wanted: Duration) -> Duration {
        match self {
            Self::Full => wanted,
            Self::Reduced => guaranteed_rest(worked, wanted),
        }
    }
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
            PeerRequest::Tree(RepairRequest::Everything { .. } | RepairRequest::Piece { .. }) => {
                took
            }
            _ => took.min(self.peers.rtt(peer).unwrap_or_default()),
        };
        self.times.add_wait(peer, waited);
    }

    /// Ends a step: lets requests go before the next one.
    pub(super) async fn rest_after(&self, step: Step) {
        let worked = self.worked(step);
        self.sleep(step, worked, self.rest(worked)).await;
    }

    /// The same for a replica that is being filled: where there are no requests to speak of, it does not rest.
    pub(super) async fn rest_beside_requests(&self, step: Step) {
        let worked = self.worked(step);
        let rest = self.rest(worked);
        if rest > worked {
            self.sleep(step, worked, rest).await;
        }
    }

    fn rest(&self, worked: Duration) -> Duration {
        let (view, replica) = (self.cluster.view(), &self.local.replica);
        let has_lost = view.topology.holders().any(|node| view.topology.is_lost(node));
        let redundancy = match has_lost || replica.standing() == ServingState::Filling {
            true => Redundancy::Reduced,
            false => Redundancy::Full,
        };
        redundancy.rest(worked, replica.rest_after(worked))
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

impl LocalReplica {
    /// Pauses after the work on a transfer since `began`, if the node serves requests.
    pub(super) async fn rest_for_requests(&self, began: MonoTime) {
        if !self.replica.is_busy() {
            return;
        }
        let worked = self.env.mono().since(began);
        let rest = self.replica.rest_in_turn_after(began);
        self.env.sleep(giving_rest(worked, rest)).await;
    }
}

/// How long a node rests after it has `worked` to give data away, if the throttle asks for `wanted`.
fn giving_rest(worked: Duration, wanted: Duration) -> Duration {
    let rest =
        if seeded_bug(Mutant::ReliefStarves) { wanted } else { guaranteed_rest(worked, wanted) };
    rest.min(ANSWER_REST_MAX)
}

/// As much of the rest that is `wanted` as leaves the work its guaranteed share.
fn guaranteed_rest(worked: Duration, wanted: Duration) -> Duration {
    wanted.min(worked * GUARANTEED_REST_MAX)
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

    #[test]
    fn restoring_a_replica_has_a_seventh_of_the_time_at_least() {
        let millis = Duration::from_millis;
        let rest = |redundancy: Redundancy, wanted| redundancy.rest(millis(10), millis(wanted));
        assert_eq!(rest(Redundancy::Reduced, 320), millis(60));
        assert_eq!(rest(Redundancy::Reduced, 30), millis(30));
        assert_eq!(rest(Redundancy::Full, 320), millis(320));
    }
}
