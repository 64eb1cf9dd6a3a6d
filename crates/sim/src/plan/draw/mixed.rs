//! Plans with nodes of older releases.

use atoll_prng::Prng;

use crate::plan::{DataFeatures, Fault, FaultKind, Healers, OldNode, Plan, Release};

/// Share of the founders that start with an older release. At least one always does.
const OLD_PER_MILLE: u32 = 600;

/// Share of the old nodes that are upgraded during the faults.
const UPGRADED_PER_MILLE: u32 = 600;

/// Share of the upgraded nodes that are rolled back.
const ROLLED_BACK_PER_MILLE: u32 = 400;

impl Plan {
    pub(super) fn draw_mixed(&mut self) {
        let mut prng = Prng::stream(self.seed, "plan/mixed");
        let mut releases = Release::OLDER.to_vec();
        releases.retain(|release| *release >= self.oldest_release());
        // Keep a random range of releases. If all were kept, nearly every large cluster would have a node with the oldest one,
        // and be limited to its features. Few workloads permit the first release, so those that do prefer it.
        if releases.first() != Some(&Release::First) || prng.per_mille(500) {
            // No range starts at the last release. It has the cluster version of this build, so an upgrade from it changes little.
            releases.drain(..prng.index(releases.len() - 1));
        }
        releases.truncate(1 + prng.index(3));
        let may_restart =
            self.knobs.healers == Healers::All && !self.has_clone() && !self.knobs.applications;
        let always_old = prng.below(self.shape.nodes().into());
        for node in 0..self.shape.nodes() {
            if !prng.per_mille(OLD_PER_MILLE) && u64::from(node) != always_old {
                continue;
            }
            let Some(&release) = prng.pick(&releases) else { return };
            let is_upgraded = may_restart && prng.per_mille(UPGRADED_PER_MILLE);
            let upgrade_ms = is_upgraded.then(|| prng.below(self.safety_ms));
            self.knobs.old_nodes.push(OldNode::new(node, release, upgrade_ms));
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

    /// The oldest release that supports the workload and tolerates the faults.
    fn oldest_release(&self) -> Release {
        let workload = &self.workload;
        let data = workload.data;
        if data.counter_clients > 0 {
            return Release::Tenth;
        }
        if data.quota_values > 0 || self.knobs.applications {
            return Release::Ninth;
        }
        if data.feeds + data.publish_burst > 0 {
            return Release::Sixth;
        }
        if data.serial_clients + data.redis_clients + data.backups > 0
            || workload.incident.is_some()
            || self.has_churn()
        {
            return Release::Third;
        }
        let changes = workload.topology_changes
            + workload.factor_changes
            + workload.elastic
            + workload.lost_machines;
        // A replaced or cloned data directory requires the second release, because the first does not detect it.
        let replaces_disks = self.has_clone() || self.loses_data();
        if changes > 0
            || replaces_disks
            || data != DataFeatures::default()
            || self.knobs.healers != Healers::All
        {
            return Release::Second;
        }
        Release::First
    }

    fn has_clone(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Clone { .. }))
    }
}
