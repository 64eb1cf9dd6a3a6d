//! Reports decided topology changes that this node cannot apply. Until it has applied them, it cannot commit any later change.

use std::fmt::Display;
use std::sync::atomic::Ordering;

use atoll_protocol::ids::Epoch;
use atoll_protocol::report::ConditionKind;

use super::Epochs;

impl Epochs {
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
