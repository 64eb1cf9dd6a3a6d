//! Finds the outcome of a proposal whose key has moved to other nodes.
//!
//! Only a replica can run a Paxos round. A proposer that needs another round after it has handed the key over reads the key from
//! the new replicas instead: the record lists the rounds that took effect.
//!
//! Invariant: the proposal keeps the key's queue meanwhile, so no later round of this node replaces its entry in that list.

use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Decision, Next, Proposal, is_settled};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::Failure;
use parking_lot::Mutex;

use crate::mutants::{Mutant, seeded_bug};
use crate::request::changes::KeyChanges;
use crate::request::coordinator::PutParams;
use crate::request::coordinator::{Get, GetAnswer, Target, answer_of};
use crate::telemetry::Arrival;

/// The delays between reads that do not show the outcome: from about one sync at each end to a fraction of the default deadline.
const REREAD: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(128));

impl KeyChanges {
    /// The result of a proposal that has ended with `failure`: its decisions and the number of replicas that store them, if its key
    /// has moved and it took effect.
    pub(super) async fn resolve_if_moved(
        &self,
        proposal: &Mutex<Proposal>,
        target: &Target,
        params: PutParams,
        failure: Failure,
    ) -> Result<(Vec<Decision>, u16), Failure> {
        let is_unknown = proposal.lock().abandon() && !seeded_bug(Mutant::FormerReplicaGivesUp);
        match self.coordinator.retarget(target) {
            // A read at a higher level could wait for a sick replica, while writes at `QUORUM` wait for the queue.
            Err(moved @ Failure::NotServing { .. })
                if is_unknown && params.level == Level::Quorum =>
            {
                let reading = self.read_outcome(proposal, target, params);
                self.env.until(params.deadline, reading).await.flatten().ok_or(moved)
            }
            _ => Err(failure),
        }
    }

    /// A linearizable get, except that it does not wait for a lock, which may be that of the proposal itself.
    async fn read_past_lock(&self, get: &Get) -> Result<GetAnswer, Failure> {
        if get.target.view.topology.cluster_version() >= ClusterVersion::V7
            && let Ok(found) = self.coordinator.read_unsettled(get.clone()).await
            && found.record.promise().is_none()
            && (found.record.lock().is_some() || is_settled(&found.record, self.env.wall()))
        {
            return Ok(found);
        }
        self.coordinator.await_get(get.clone()).await
    }

    /// Reads the key until it shows the outcome. Returns `None` if the proposal had no effect, or if no read can tell.
    async fn read_outcome(
        &self,
        proposal: &Mutex<Proposal>,
        target: &Target,
        PutParams { level, local, deadline, arrival, .. }: PutParams,
    ) -> Option<(Vec<Decision>, u16)> {
        let (env, own) = (&self.env, self.cluster.own());
        let (mut pause, mut previous) = (Duration::ZERO, None);
        loop {
            // Stop if the key has returned, because a round for the get would wait in this node's queue.
            let current = self
                .coordinator
                .relocate(target)
                .filter(|moved| !moved.replicas.is_complete(own))?;
            let arrival = Arrival { at: env.mono(), ..arrival };
            let get = Get::plain(current, level, local, deadline, arrival);
            if let Ok(found) = self.read_past_lock(&get).await {
                let next = proposal.lock().resolve(&found.record);
                match next {
                    Next::Decided(decisions) => return Some((decisions, found.answered)),
                    Next::GiveUp => return None,
                    Next::Offer | Next::Retry | Next::Yield => {}
                }
                let accepted = found.record.accepted();
                if !found.record.rounds().is_empty() {
                    // Have the new proposer run a round. Its later term includes or excludes this proposal.
                    drop(answer_of(|answer| self.read_at_proposer(get, answer)).await);
                } else if previous.replace(accepted) == Some(accepted) {
                    // A proposer's answer always has a new round, so this is the stored record, and it has no history.
                    return None;
                }
            }
            pause = REREAD.after(pause);
            env.sleep(pause).await;
        }
    }
}
