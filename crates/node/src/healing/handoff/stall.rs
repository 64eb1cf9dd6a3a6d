//! Reports hints that are not delivered although their target is connected.

use std::sync::atomic::Ordering;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

use super::Handoff;
use crate::healing::repair::STALLED_AFTER;

/// Since when hints have waited for one connected target without any delivery.
#[derive(Default)]
pub(super) struct StallWatch(Mutex<Option<MonoTime>>);

impl StallWatch {
    /// Raises `hints-stalled` if the hints for `target` have waited too long.
    pub(super) fn check(&self, handoff: &Handoff, target: NodeIndex) {
        let (inner, now) = (&handoff.inner, handoff.inner.env.mono());
        self.0.lock().get_or_insert(now);
        if !self.is_stalled(now) {
            return;
        }
        let cause = if inner.backlogs.of(target).is_refusing.load(Ordering::Relaxed) {
            "it cannot store them; check whether its disk is full or failing"
        } else if inner.store.failing_files().is_empty() {
            "it does not answer in time, or one of the two nodes cannot read the records; see the logs"
        } else {
            "this node cannot read its hints; check its disk"
        };
        let (name, count) = (inner.cluster.view().label(target), handoff.waiting_for(target));
        let detail = format!("{count} hint(s) for {name} are not being delivered: {cause}");
        inner.conditions.raise(ConditionKind::HintsStalled, &target.to_string(), detail);
    }

    /// Whether hints have waited too long without any delivery.
    pub(super) fn is_stalled(&self, now: MonoTime) -> bool {
        self.0.lock().is_some_and(|since| now.since(since) >= STALLED_AFTER)
    }

    /// Notes that a hint was delivered, or that none can be.
    pub(super) fn reset(&self, handoff: &Handoff, target: NodeIndex) {
        let (inner, since) = (&handoff.inner, self.0.lock().take());
        if since.is_some_and(|since| inner.env.mono().since(since) >= STALLED_AFTER) {
            inner.conditions.clear(ConditionKind::HintsStalled, &target.to_string());
        }
    }
}
