//! Plans that start during an upgrade: a rolling one from the previous release, or one with a full stop from an older release.

use atoll_prng::Prng;
use atoll_protocol::topology::ClusterVersion;

use crate::plan::{Fault, FaultKind, Healers, OldNode, Plan};

/// Share of the plans that start at an old cluster version, if the workload allows one.
const OLD_VERSION_PER_MILLE: u32 = 600;

/// Share of the founders that start with the previous release. At least one always does.
const OLD_PER_MILLE: u32 = 600;

/// Share of the old nodes that are upgraded during the faults.
const UPGRADED_PER_MILLE: u32 = 600;

/// Share of the upgraded nodes that are rolled back.
const ROLLED_BACK_PER_MILLE: u32 = 400;

impl Plan {
    pub(super) fn draw_mixed(&mut self) {
        let mut prng = Prng::stream(self.seed, "plan/mixed");
        let versions: Vec<_> =
            (self.version_min().0..ClusterVersion::PEER_MIN.0).map(ClusterVersion).collect();
        if prng.per_mille(OLD_VERSION_PER_MILLE)
            && let Some(&version) = prng.pick(&versions)
        {
            self.knobs.cluster_version = Some(version);
            return;
        }
        let may_restart =
            self.knobs.healers == Healers::All && !self.has_clone() && !self.knobs.applications;
        let always_old = prng.below(self.shape.nodes().into());
        for node in 0..self.shape.nodes() {
            if !prng.per_mille(OLD_PER_MILLE) && u64::from(node) != always_old {
                continue;
            }
            let is_upgraded = may_restart && prng.per_mille(UPGRADED_PER_MILLE);
            let upgrade_ms = is_upgraded.then(|| prng.below(self.safety_ms));
            self.knobs.old_nodes.push(OldNode { node, upgrade_ms, rollback_ms: None });
            let restart = |at_ms| Fault { at_ms, for_ms: 0, kind: FaultKind::Stop { node } };
            self.faults.extend(upgrade_ms.map(restart));
        }
        self.draw_rollbacks();
    }

    fn draw_rollbacks(&mut self) {
        let losses = self.faults.iter().filter(|fault| fault.kind.loses_data());
        let emptied: Vec<u16> = losses.flat_map(|fault| fault.kind.nodes()).collect();
        // Add no rollbacks if all nodes lose their data: they then form a new cluster, which finalizes its version by itself.
        if (0..self.shape.nodes()).all(|node| emptied.contains(&node)) {
            return;
        }
        let mut prng = Prng::stream(self.seed, "plan/rollbacks");
        for old in &mut self.knobs.old_nodes {
            if let Some(upgrade_ms) = old.upgrade_ms
                && prng.per_mille(ROLLED_BACK_PER_MILLE)
            {
                let at_ms = self.safety_ms - prng.below(self.safety_ms - upgrade_ms);
                old.rollback_ms = Some(at_ms);
                self.faults.push(Fault {
                    at_ms,
                    for_ms: 0,
                    kind: FaultKind::Stop { node: old.node },
                });
            }
        }
    }

    /// The lowest cluster version that supports the workload.
    fn version_min(&self) -> ClusterVersion {
        let data = self.workload.data;
        if data.resident_pause_ms > 0 {
            ClusterVersion::V7
        } else if data.counter_clients > 0 {
            ClusterVersion::V5
        } else if data.quota_values > 0 || self.knobs.applications {
            ClusterVersion::V4
        } else {
            ClusterVersion::V1
        }
    }

    fn has_clone(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Clone { .. }))
    }
}
