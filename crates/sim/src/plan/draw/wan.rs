//! Plans whose datacenters share links with a limited rate.

use atoll_prng::Prng;

use super::Share;
use crate::plan::{DataFeatures, Plan, WanLinks};

/// The `--with` name for plans whose links between datacenters have a limited rate and a background load.
pub const WAN: &str = "wan";

/// The share of eligible plans, per 1 000, with rate-limited links between datacenters.
const WAN_PER_MILLE: u32 = 250;

impl Plan {
    /// May limit the links between datacenters. Excludes moves and scans, whose traffic is not bounded by the write load.
    pub(super) fn draw_wan(&mut self, share: Share) {
        let mut prng = Prng::stream(self.seed, "plan/wan");
        let workload = &mut self.workload;
        if share == Share::All {
            workload.topology_changes = 0;
            workload.factor_changes = 0;
            workload.elastic = 0;
            workload.lost_machines = 0;
            workload.incident = None;
            workload.data = DataFeatures { scans: 0, backups: 0, ..workload.data };
        }
        let others = workload.topology_changes
            + workload.factor_changes
            + workload.elastic
            + workload.lost_machines
            + workload.data.scans
            + workload.data.backups;
        if !share.draws(&mut prng, WAN_PER_MILLE)
            || self.shape.dcs.len() < 2
            || others > 0
            || workload.incident.is_some()
        {
            return;
        }
        let start = prng.between(0, self.safety_ms);
        let slow_ms = start..prng.between(start, self.safety_ms);
        self.knobs.wan =
            Some(WanLinks::new(prng.between(100_000, 200_000), prng.between(20, 60), slow_ms));
        self.knobs.disk_bytes = crate::plan::Knobs::plain(0).disk_bytes;
    }
}
