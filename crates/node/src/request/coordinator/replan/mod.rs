//! Replans a request that failed because this node is behind: its topology is stale, or it is still connecting to a replica.
//!
//! Replicas refuse requests whose plan counts the wrong owners. That is harmless while all other replicas answer. If one of them is
//! down, the level is missed, although the present owners could meet it.
//!
//! 1. The refusal carries the epoch of the replica, and this node fetches that topology (`control/topology`).
//! 2. The request waits for it, and restarts with the current owners. Replies to the first attempt are not counted.
//! 3. A put sends the record that it has minted, and mints no second one.
//! 4. A request that lacks a replica which is being dialled, or which other nodes already hear, waits for the connection.
//! 5. A get also uses a topology that this node cannot store, because the clients of a gateway have no other node to ask.
//!    If that gives it a replica which the stored topology lacks, a peer coordinates it (`forwarded_get.rs`).
//! 6. If the wait fails, `Unavailable` becomes `NotServing`, so that the client asks another node.
//!
//! Scans and feeds call the same wait (`wait.rs`) between their attempts.
//!
//! Invariants
//! - Each attempt has a later epoch or fewer missing connections than the one before, and all have one deadline.
//! - Once its record has been sent, a put never reports that nothing was written.

mod wait;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use atoll_protocol::dispatch::Access;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;

use super::driver::{Operation, Run};
use super::slots::OperationSlot;
use super::{Answer, Coordinator, Target};

use crate::cluster::state::View;
use wait::PlanBasis;

/// The state needed to retry a request.
pub(super) struct Attempt<T> {
    pub(super) target: Target,
    pub(super) slot: OperationSlot,
    pub(super) answer: Answer<T>,
}

impl Coordinator {
    /// Retries a failed request by calling `again`, once this node has the newer topology or the connection that it lacked. If it
    /// lacked neither, answers with `failure`.
    pub(super) fn fail_or_replan<O: Operation>(
        &self,
        run: &mut Run<O>,
        (target, deadline): (&Target, MonoTime),
        failure: Failure,
        access: Access,
        again: impl FnOnce(&Self, Attempt<O::Output>) + Send + 'static,
    ) {
        let basis = self.basis_to_replan(target, &failure, deadline);
        let Some((basis, slot)) = basis.and_then(|basis| Some((basis, self.enter().ok()?))) else {
            return run.answer(Err(failure));
        };
        let Some(answer) = run.take_answer(Some(&failure)) else { return };
        let attempt = Attempt { target: target.clone(), slot, answer };
        self.replan(attempt, basis, deadline, failure, access, again);
    }

    /// Returns the state on which the failed attempt was planned, if a retry is worthwhile: `failure` may be due to a stale
    /// topology or a pending connection, and the deadline has not passed.
    pub(super) fn basis_to_replan(
        &self,
        target: &Target,
        failure: &Failure,
        deadline: MonoTime,
    ) -> Option<PlanBasis> {
        let may_help = matches!(failure, Failure::Unavailable { .. } | Failure::Unknown { .. })
            && self.inner.env.mono() < deadline;
        let basis = may_help.then(|| self.basis_of(target));
        basis.filter(|basis| self.needs_new_plan(basis) || self.is_connecting(basis, failure))
    }

    /// Calls `again` once this node has caught up, or answers that the attempt has failed.
    pub(super) fn replan<T: 'static>(
        &self,
        Attempt { target: old, slot, answer }: Attempt<T>,
        basis: PlanBasis,
        deadline: MonoTime,
        failure: Failure,
        access: Access,
        again: impl FnOnce(&Self, Attempt<T>) + Send + 'static,
    ) {
        let coordinator = self.clone();
        self.inner.tasks.spawn("replan", async move {
            let view = match coordinator.wait_to_replan(&basis, failure.clone(), deadline).await {
                Ok(()) => coordinator.inner.cluster.view(),
                Err(_) if old.keyspace.id.is_serial() => return answer(Err(failure)),
                Err(blamed) => {
                    match coordinator.wait_for_unstored(&basis, access, deadline).await {
                        Some(view) => view,
                        None => return answer(Err(blamed)),
                    }
                }
            };
            let Some(target) = relocate_in(view, &old) else { return answer(Err(failure)) };
            again(&coordinator, Attempt { target, slot, answer });
        });
    }

    /// Applies [`blame_basis`](Self::blame_basis) to a request for one key. The failure of a serial key is left unchanged,
    /// because `Unavailable` makes that request continue at the key's proposer.
    pub(super) fn blame_lag(&self, target: &Target, failure: Failure) -> Failure {
        if target.keyspace.id.is_serial() {
            failure
        } else {
            self.blame_basis(&self.basis_of(target), failure)
        }
    }

    /// Locates the key of `old` again. Returns `None` if the keyspace was dropped, since its name may have been reused.
    pub(in crate::request) fn relocate(&self, old: &Target) -> Option<Target> {
        relocate_in(self.inner.cluster.view(), old)
    }
}

fn relocate_in(view: Arc<View>, old: &Target) -> Option<Target> {
    let (id, keyspace) = (old.keyspace.id, view.keyspace(&old.keyspace.name)?.clone());
    let is_same = keyspace.id == id && !view.topology.is_dropped_since(id, old.planned());
    is_same.then(|| Target::at((view, keyspace), old.key.clone(), old.stored.clone()))
}
