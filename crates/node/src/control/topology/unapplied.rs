//! Reports decided topology changes that this node cannot apply. Until it has applied them, it cannot commit any later change.
//!
//! Older releases vote for topologies that they cannot store. Such a change is applied once all nodes are upgraded; until then
//! any node can still be rolled back.

use std::fmt::Display;
use std::sync::atomic::Ordering;

use atoll_protocol::ids::Epoch;
use atoll_protocol::topology::{Edit, Refusal, Topology};
use atoll_protocol::wire::Feature;

use super::Epochs;
use atoll_protocol::report::ConditionKind;

impl Epochs {
    /// Checks that every node can store the decided topology `next`, except those that `edits` remove or declare lost.
    pub(super) async fn check_decided(
        &self,
        next: Topology,
        edits: &[Edit],
    ) -> Result<Topology, Refusal> {
        let deps = &self.inner.deps;
        if self.inner.deps.cluster.features.require(Feature::LargeClusters, edits).is_ok()
            || deps.cluster.view().prevents_rollback()
        {
            return Ok(next);
        }
        let check = move || match next.to_document() {
            Ok(document) if next.prevents_rollback(document.len()) => Err(Refusal {
                found: "the voters have decided a topology that is too large for older releases"
                    .to_owned(),
                fix: "upgrade all nodes; the change then completes, and they cannot be rolled back"
                    .to_owned(),
            }),
            _ => Ok(next),
        };
        deps.env.blocking(check).await
    }

    /// Reports that the decided topology of `epoch` is not in use here.
    pub(super) fn report_unapplied(&self, epoch: Epoch, cause: &impl Display) {
        self.inner.unapplied.store(epoch.0, Ordering::Relaxed);
        let detail = format!("epoch {epoch} of the topology is not applied: {cause}");
        self.inner.deps.conditions.raise(ConditionKind::TopologyNotApplied, "", detail);
        self.clear_unapplied();
    }

    /// Clears the `topology-not-applied` condition once this node has reached the epoch that it failed to apply.
    pub(super) fn clear_unapplied(&self) {
        if self.inner.deps.peers.epoch().0 >= self.inner.unapplied.load(Ordering::Relaxed) {
            self.inner.deps.conditions.clear(ConditionKind::TopologyNotApplied, "");
        }
    }
}
