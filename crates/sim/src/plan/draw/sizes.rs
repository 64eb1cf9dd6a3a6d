//! Small clusters with many partitions, retired nodes or cores. These are rare, because they cost CPU time.

use atoll_prng::Prng;

use super::Share;
use crate::plan::{Fault, FaultKind, Incident, Knobs, Plan, Tier};

/// The `--with` name for plans whose cluster has 256 to 4,096 partitions.
pub const MANY_PARTITIONS: &str = "many_partitions";

/// The `--with` name for plans that add and remove hundreds of nodes. It applies only to plans with topology changes.
pub const RETIRED_NODES: &str = "retired_nodes";

/// The probability of each of these two features, among the plans that allow it.
const MANY_PARTITIONS_PER_MILLE: u32 = 20;
const RETIRED_NODES_PER_MILLE: u32 = 60;

/// Nodes have the stripes, shards and workers of a large machine.
pub const MANY_CORES: &str = "many_cores";
const MANY_CORES_PER_MILLE: u32 = 30;
const CORES: u8 = 64;

/// The maximum round-trip time in plans with many partitions. Moves, and the scans of older releases, need round trips for each
/// partition, and must still end within the time limits of a run.
const RTT_MS_MAX: u64 = 10;

impl Plan {
    pub(super) fn draw_many_partitions(&mut self, share: Share) {
        let mut prng = Prng::stream(self.seed, "plan/partitions");
        let workload = &self.workload;
        if !share.draws(&mut prng, MANY_PARTITIONS_PER_MILLE)
            || !self.has_room_for_metadata()
            || workload.incident == Some(Incident::Regrouping)
        {
            return;
        }
        let moves_data = workload.topology_changes + workload.elastic + workload.lost_machines > 0
            || workload.incident.is_some();
        self.shape.partitions = 256 << prng.below(if moves_data { 3 } else { 5 });
        self.shape.rtt_ms = self.shape.rtt_ms.min(RTT_MS_MAX);
    }

    pub(super) fn draw_retired_nodes(&mut self, share: Share) {
        let mut prng = Prng::stream(self.seed, "plan/retired");
        if !share.draws(&mut prng, RETIRED_NODES_PER_MILLE)
            || !self.has_room_for_metadata()
            || self.workload.topology_changes == 0
        {
            return;
        }
        let node = u16::try_from(prng.below(self.shape.nodes().into())).unwrap_or(0);
        // Usually retire 1,200 nodes, because a topology replaces retired nodes with placeholders only beyond 1,024 nodes.
        let kind = FaultKind::Churn { node, count: if prng.per_mille(250) { 300 } else { 1_200 } };
        self.faults.push(Fault { at_ms: prng.below(self.safety_ms), for_ms: 0, kind });
        self.faults.sort_by_key(|fault| fault.at_ms);
    }

    pub(super) fn draw_many_cores(&mut self, share: Share) {
        let mut prng = Prng::stream(self.seed, "plan/cores");
        // The load of an overload plan is calibrated for nodes of the usual size.
        if share.draws(&mut prng, MANY_CORES_PER_MILLE) && self.knobs.overload.is_none() {
            self.knobs.cores = Some(CORES);
        }
    }

    /// Whether the plan can afford a large topology. Tiny disks and rate-limited links only have room for the workload.
    fn has_room_for_metadata(&self) -> bool {
        self.tier == Tier::Messages
            && self.knobs.wan.is_none()
            && self.knobs.disk_bytes >= Knobs::plain(0).disk_bytes
    }
}
