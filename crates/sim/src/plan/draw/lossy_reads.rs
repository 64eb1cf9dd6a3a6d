//! Plans that exhaust the budget for speculative reads. They are drawn only on request.

use crate::plan::{Fault, FaultKind, Mix, Plan};

/// The `--with` name for plans that send many quorum reads over links that lose a fifth of their frames.
pub const LOSSY_READS: &str = "lossy_reads";

impl Plan {
    pub(super) fn draw_lossy_reads(&mut self) {
        if self.shape.nodes() < 3 {
            return;
        }
        let all = Vec::from_iter(0..self.shape.nodes());
        let kind = FaultKind::Degrade {
            from: all.clone(),
            to: all,
            loss_per_mille: 200,
            duplicate_per_mille: 0,
            jitter_ms: 0,
            bytes_per_second: 0,
        };
        self.faults = vec![Fault { at_ms: 0, for_ms: self.safety_ms, kind }];
        self.workload.levels = vec!["QUORUM".to_owned()];
        self.workload.mix = Mix { get: 20, modify: 1, follow: 0, blind: 0, delete: 0 };
        self.workload.clients = 8;
        self.workload.operations = 800;
        self.workload.think_ms = 5;
    }
}
