//! Plans with nodes of older releases. They are drawn only on request.

use atoll_prng::Prng;

use crate::plan::{DataFeatures, Fault, FaultKind, Healers, OldNode, Plan, Release};

/// The `--with` name for plans in which nodes run different releases, and are upgraded when they restart.
pub const MIXED: &str = "mixed";

/// Share of the founders that start with an older release. At least one always does.
const OLD_PER_MILLE: u32 = 600;

/// Share of the old nodes that are upgraded during the faults.
const UPGRADED_PER_MILLE: u32 = 600;

/// Share of the upgraded nodes that are rolled back.
const ROLLED_BACK_PER_MILLE: u32 = 400;

/// The seed modulo this number selects the releases that old nodes may run. It is odd so that each selection occurs with both
/// even seeds, whose runs end with a power loss, and odd seeds.
const RELEASE_CYCLE: u64 = 9;

impl Plan {
    pub(super) fn draw_mixed(&mut self) {
        let mut prng = Prng::stream(self.seed, "plan/mixed");
        let mut releases =
            vec![Release::First, Release::Second, Release::Third, Release::Fourth, Release::Fifth];
        releases.retain(|release| *release >= self.oldest_release());
        // Drop a random number of the oldest releases. If all were kept, nearly every large cluster would have a node with the
        // oldest release, and be limited to its features.
        releases.drain(..prng.index(releases.len()));
        match self.seed % RELEASE_CYCLE {
            1 | 7 => releases = vec![Release::Sixth],
            4 => releases = vec![Release::Sixth, Release::Seventh],
            2 | 5 => releases = vec![Release::Seventh],
            _ => {}
        }
        let may_restart = self.knobs.healers == Healers::All && !self.has_clone();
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
        self.faults.sort_by_key(|fault| fault.at_ms);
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
        if data.serial_clients + data.redis_clients + data.publish_burst + data.feeds + data.backups
            > 0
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
        let replaces_disks =
            self.has_clone() || self.faults.iter().any(|fault| fault.kind.loses_data());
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
