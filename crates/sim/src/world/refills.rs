//! Looks whether nodes have filled data directories again that had lost nothing (I9).

use super::World;
use crate::plan::{FaultKind, Plan};

impl World {
    /// Looks at every running node, if no fault may have cost one its data or its name.
    pub fn judge_refills(&self) {
        let Plan { knobs, faults, .. } = &self.plan;
        let may_lose = |kind: &FaultKind| {
            kind.loses_data()
                || matches!(kind, FaultKind::Clone { .. } | FaultKind::DiskErrors { .. })
        };
        if knobs.periodic_ms.is_some() || faults.iter().any(|fault| may_lose(&fault.kind)) {
            return;
        }
        // The others remember the lost directory of a founder that was added again under its name.
        let founders = self.nodes.iter().filter(|member| member.own.0.0 < self.plan.shape.nodes());
        let lives = founders.filter_map(|member| member.life.as_ref());
        let refills: Vec<u64> = lives.map(|(_, node)| node.refills()).collect();
        if refills.iter().any(|times| *times > 0) {
            let detail = format!("nodes have filled theirs {refills:?} times");
            self.recorder.find("I9 a sound data directory is not filled again", detail);
        }
    }
}
