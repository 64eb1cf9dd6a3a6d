//! Replans a request that failed because this node is behind: its topology is stale, or it is still connecting to a replica.
//!
//! Replicas refuse requests whose plan counts the wrong owners. That is harmless while all other replicas answer. If one of them is
//! down, the level is missed, although the present owners could meet it.
//!
//! 1. The refusal carries the epoch of the replica, and this node fetches that topology (`control/topology`).
//! 2. The request waits for it, and restarts with the current owners. Replies to the first attempt are not counted.
//! 3. A put sends the record that it has minted, and mints no second one.
//! 4. A request that lacks a replica which other nodes already hear waits for the connection in the same way.
//! 5. If the wait fails, `Unavailable` becomes `NotServing`, so that the client asks another node.
//!
//! Invariants
//! - Each attempt has a later epoch or fewer missing connections than the one before, and all have one deadline.
//! - Once its record has been sent, a put never reports that nothing was written.

#[cfg(test)]
mod tests;

use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;

use super::driver::{Operation, Run};
use super::slots::OperationSlot;
use super::{Answer, Coordinator, Inner, Target};
use crate::mutants::{Mutant, seeded_bug};
use crate::telemetry::counters::Counter;

/// Longest wait for a topology that another node has: a round trip between datacenters and a sync, both slow.
pub(super) const TOPOLOGY_WAIT_MAX: Duration = Duration::from_secs(1);

/// A put or get with a long deadline waits up to this long instead. On busy machines, nodes lag by more than two seconds.
const PATIENT_WAIT_MAX: Duration = Duration::from_secs(4);

/// Longest wait for a connection, and how often it is checked.
const CONNECTION_WAIT_MAX: Duration = Duration::from_secs(1);
const CONNECTION_POLL: Duration = Duration::from_millis(20);

/// A replica that is still unreachable after this time is behind a broken link.
const CONNECTING_MAX: Duration = Duration::from_secs(60);

/// The state needed to retry a request.
pub(super) struct Attempt<T> {
    pub(super) target: Target,
    pub(super) slot: OperationSlot,
    pub(super) answer: Answer<T>,
}

impl Coordinator {
    /// If this node is behind, waits until it has caught up and calls `again`. Otherwise answers with `failure`.
    pub(super) fn fail_or_replan<O: Operation>(
        &self,
        run: &mut Run<O>,
        (target, deadline): (&Target, MonoTime),
        failure: Failure,
        again: impl FnOnce(&Self, Attempt<O::Output>) + Send + 'static,
    ) {
        let may_replan = self.may_replan(target, &failure, deadline);
        let Some(slot) = may_replan.then(|| self.enter().ok()).flatten() else {
            return run.answer(Err(failure));
        };
        let Some(answer) = run.take_answer(Some(&failure)) else { return };
        self.replan(Attempt { target: target.clone(), slot, answer }, deadline, failure, again);
    }

    /// Whether `failure` may be due to this node being behind, and there is time to catch up.
    pub(super) fn may_replan(
        &self,
        target: &Target,
        failure: &Failure,
        deadline: MonoTime,
    ) -> bool {
        matches!(failure, Failure::Unavailable { .. } | Failure::Unknown { .. })
            && (self.is_outdated(target) || self.connecting(target, failure) > 0)
            && self.inner.env.mono() < deadline
    }

    /// Calls `again` once this node has caught up, or answers that the attempt has failed.
    pub(super) fn replan<T: 'static>(
        &self,
        Attempt { target: old, slot, answer }: Attempt<T>,
        deadline: MonoTime,
        failure: Failure,
        again: impl FnOnce(&Self, Attempt<T>) + Send + 'static,
    ) {
        let coordinator = self.clone();
        self.inner.tasks.spawn("replan", async move {
            if coordinator.wait_until_current(&old, &failure, deadline).await.is_none() {
                return answer(Err(coordinator.blame_lag(&old, failure)));
            }
            let Some(target) = coordinator.relocate(&old) else { return answer(Err(failure)) };
            coordinator.inner.counters.increment(Counter::Replanned);
            again(&coordinator, Attempt { target, slot, answer });
        });
    }

    /// Replaces `Unavailable` with `NotServing` if this node is behind, and so cannot tell how many replicas are alive.
    pub(super) fn blame_lag(&self, target: &Target, failure: Failure) -> Failure {
        if target.keyspace.id.is_serial() {
            // After `Unavailable`, the request continues at the key's proposer.
            failure
        } else if matches!(failure, Failure::Unavailable { .. }) && self.is_outdated(target) {
            self.not_serving("it has not stored the latest topology yet")
        } else if self.connecting(target, &failure) > 0 {
            self.not_serving("it is still connecting to the replicas")
        } else {
            failure
        }
    }

    fn is_outdated(&self, target: &Target) -> bool {
        self.inner.peers.latest_epoch() > target.planned() && !seeded_bug(Mutant::OldPlanKept)
    }

    /// How many of the replicas that `failure` counts as down are probably alive. Another node hears them, and this one has never
    /// been connected to them, or still has them marked down. A new node that has no peer yet presumes all to be alive.
    fn connecting(&self, target: &Target, failure: &Failure) -> usize {
        let Inner { peers, cluster, replica, .. } = &*self.inner;
        let Failure::Unavailable { dc: short, .. } = failure else { return 0 };
        if seeded_bug(Mutant::ConnectingCountsAsDown) || seeded_bug(Mutant::UnconnectedCountsAsDown)
        {
            return 0;
        }
        let (topology, replicas) = (&target.view.topology, &target.replicas.nodes);
        let is_joining = topology.member(cluster.own()).never_came()
            && matches!(replica.standing(), ServingState::Undecided | ServingState::Unconfirmed);
        let witnesses = || replicas.iter().map(|(node, _)| node).chain(topology.voters());
        let connecting = replicas.iter().filter(|&&(node, dc)| {
            node != cluster.own()
                && (short.is_none() || short.as_ref() == target.view.dc_name(dc))
                && peers.liveness(node) == Liveness::Down
                && (peers.last_heard(node) == MonoTime::ZERO || peers.is_connected(node))
                && peers.state(node).since < CONNECTING_MAX
                && (is_joining || witnesses().any(|witness| peers.reaches_through(*witness, node)))
        });
        connecting.count()
    }

    /// Waits for a newer topology than that of `old` if there is one, or else for a connection. Returns `None` on a timeout.
    async fn wait_until_current(
        &self,
        old: &Target,
        failure: &Failure,
        deadline: MonoTime,
    ) -> Option<()> {
        let Inner { env, cluster, .. } = &*self.inner;
        let now = env.mono();
        let left = deadline.since(now);
        if self.is_outdated(old) {
            let wait = (left * 3 / 4).clamp(TOPOLOGY_WAIT_MAX, PATIENT_WAIT_MAX).min(left);
            return env.until(now.after(wait), cluster.later_epoch(old.planned())).await.map(drop);
        }
        let missing = self.connecting(old, failure).max(1);
        let connected = async {
            // A new epoch may have rolled the move back.
            while self.connecting(old, failure) >= missing
                && cluster.view().topology.epoch() == old.planned()
            {
                env.sleep(CONNECTION_POLL).await;
            }
        };
        // The rest of the time is for another coordinator.
        env.until(now.after(CONNECTION_WAIT_MAX.min(left / 2)), connected).await
    }

    /// Locates the key of `old` again. Returns `None` if the keyspace was dropped, since its name may have been reused.
    fn relocate(&self, old: &Target) -> Option<Target> {
        let cluster = &self.inner.cluster;
        let target = Target::locate(cluster, &old.keyspace.name, old.key.clone()).ok()?;
        let id = old.keyspace.id;
        let is_dropped = target.view.topology.is_dropped_since(id, old.planned());
        (target.keyspace.id == id && !is_dropped).then_some(target)
    }
}
