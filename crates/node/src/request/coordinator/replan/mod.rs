//! Replans a request that failed because its topology is stale.
//!
//! Replicas refuse requests whose plan counts the wrong owners. That is harmless while all other replicas answer. If one of them is
//! down, the level is missed, although the present owners could meet it.
//!
//! 1. The refusal carries the epoch of the replica, and this node fetches that topology (`control/topology`).
//! 2. The request waits for it, and restarts with the current owners. Replies to the first attempt are not counted.
//! 3. A put sends the record that it has minted, and mints no second one.
//!
//! Invariants
//! - Each attempt has a later epoch than the one before, and all have one deadline.
//! - Once its record has been sent, a put never reports that nothing was written.

#[cfg(test)]
mod tests;

use std::time::Duration;

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;

use super::driver::{Operation, Run};
use super::slots::OperationSlot;
use super::{Answer, Coordinator, Target};
use crate::mutants::{Mutant, seeded_bug};
use crate::telemetry::counters::Counter;

/// Longest wait for a topology that another node has: a round trip between datacenters and a sync, both slow.
pub(super) const TOPOLOGY_WAIT_MAX: Duration = Duration::from_secs(1);

/// The state needed to retry a request.
pub(super) struct Attempt<T> {
    pub(super) target: Target,
    pub(super) slot: OperationSlot,
    pub(super) answer: Answer<T>,
}

impl Coordinator {
    /// If a newer topology than that of `target` exists, waits for it and calls `again`. Otherwise answers with `failure`.
    pub(super) fn fail_or_replan<O: Operation>(
        &self,
        run: &mut Run<O>,
        (target, deadline): (&Target, MonoTime),
        failure: Failure,
        again: impl FnOnce(&Self, Attempt<O::Output>) + Send + 'static,
    ) {
        let may_replan = self.is_outdated(target) && self.inner.env.mono() < deadline;
        let Some(slot) = may_replan.then(|| self.enter().ok()).flatten() else {
            return run.answer(Err(failure));
        };
        let Some(answer) = run.take_answer(Some(&failure)) else { return };
        let (coordinator, old) = (self.clone(), target.clone());
        self.inner.tasks.spawn("replan", async move {
            let Some(target) = coordinator.relocate(&old, deadline).await else {
                return answer(Err(failure));
            };
            coordinator.inner.counters.increment(Counter::Replanned);
            again(&coordinator, Attempt { target, slot, answer });
        });
    }

    fn is_outdated(&self, target: &Target) -> bool {
        self.inner.peers.latest_epoch() > target.planned() && !seeded_bug(Mutant::OldPlanKept)
    }

    /// Locates the key of `old` in a newer topology. Returns `None` on a timeout, or if the keyspace was dropped, since its name
    /// may have been reused.
    async fn relocate(&self, old: &Target, deadline: MonoTime) -> Option<Target> {
        let (env, cluster) = (&self.inner.env, &self.inner.cluster);
        let until = deadline.min(env.mono().after(TOPOLOGY_WAIT_MAX));
        env.until(until, cluster.later_epoch(old.planned())).await?;
        let target = Target::locate(cluster, &old.keyspace.name, old.key.clone()).ok()?;
        let id = old.keyspace.id;
        let is_dropped = target.view.topology.is_dropped_since(id, old.planned());
        (target.keyspace.id == id && !is_dropped).then_some(target)
    }
}
