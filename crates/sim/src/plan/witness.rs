//! Whether the cluster can know that a node came back with an older copy of its disk.
//!
//! A restored copy looks like the disk of a restarted node. Only a peer that was connected after the copy was taken can detect
//! the rollback, and it must be reachable when the copy starts. Without such a peer the rollback is undetectable: waiting for all
//! peers at every restart would keep a node from serving whenever another one is down.

use super::{Fault, FaultKind, Plan};

/// How long a peer must stay reachable after a disk rollback to detect it. This covers the node's startup and the verification of
/// its data directory.
const RETURN_MS: u64 = 4_000;

/// The maximum downtime of a node after a fault that has no duration.
const RESTART_MS: u64 = 2_000;

impl Plan {
    /// Whether a peer can detect fault `number`, a [`FaultKind::Restore`]: it is reachable from the snapshot until after the
    /// rollback.
    pub fn has_witness(&self, number: usize) -> bool {
        let Some(restore) = self.faults.get(number) else { return false };
        let FaultKind::Restore { node, .. } = restore.kind else { return false };
        let disturbs = |witness: u16| {
            self.faults.iter().any(|fault| {
                let is_meanwhile = overlaps(restore, fault.at_ms, fault.for_ms);
                let is_between = match &fault.kind {
                    FaultKind::Cut { from, to } => {
                        (from.contains(&witness) && to.contains(&node))
                            || (from.contains(&node) && to.contains(&witness))
                    }
                    FaultKind::Degrade { .. }
                    | FaultKind::ClockJump { .. }
                    | FaultKind::Churn { .. } => false,
                    kind => kind.nodes().contains(&witness),
                };
                is_meanwhile && is_between
            })
        };
        (0..self.shape.nodes()).any(|witness| witness != node && !disturbs(witness))
    }

    /// Whether an additional fault at this time could keep a peer from detecting a rollback.
    pub(crate) fn may_hide_rollback(&self, at_ms: u64, for_ms: u64) -> bool {
        self.faults.iter().any(|restore| {
            matches!(restore.kind, FaultKind::Restore { .. }) && overlaps(restore, at_ms, for_ms)
        })
    }
}

/// Whether a fault at this time falls in the period in which the witness of `restore` must be reachable.
fn overlaps(restore: &Fault, at_ms: u64, for_ms: u64) -> bool {
    at_ms < restore.at_ms + restore.for_ms + RETURN_MS
        && restore.at_ms < at_ms + for_ms + RESTART_MS
}

#[cfg(test)]
mod tests {
    use crate::plan::{DcShape, Fault, FaultKind, Plan, Shape, Tier};

    #[test]
    fn who_was_cut_off_or_away_tells_nothing() {
        let mut plan = Plan::draw(1, Tier::Messages);
        let dc = DcShape { nodes: 3, racks: 3, replication_factor: 3 };
        plan.shape = Shape { dcs: vec![dc], rtt_ms: 1, partitions: 8 };
        let fault = |at_ms, for_ms, kind| Fault { at_ms, for_ms, kind };
        let restore = fault(1_000, 2_000, FaultKind::Restore { node: 0, stopped: false });
        let cut = fault(0, 3_000, FaultKind::Cut { from: vec![1], to: vec![0, 2] });
        let kill = fault(3_500, 500, FaultKind::Kill { node: 2, power: true });
        let early = fault(20_000, 500, FaultKind::Kill { node: 2, power: true });
        let table = [
            (vec![], true),
            (vec![cut.clone()], true),
            (vec![kill.clone()], true),
            (vec![cut.clone(), early], true),
            (vec![cut, kill], false),
        ];
        for (others, expected) in table {
            plan.faults = [vec![restore.clone()], others].concat();
            assert_eq!(plan.has_witness(0), expected, "{:?}", plan.faults);
        }
    }
}
