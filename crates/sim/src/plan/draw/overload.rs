//! Plans with a load beyond the capacity, and no faults. They are drawn only on request.

use atoll_prng::Prng;

use crate::plan::{
    Bottleneck, DataFeatures, DcShape, Healers, Knobs, Overload, Plan, Shape, Workload,
};

/// The `--with` name for plans in which clients send several times as many requests as the cluster can handle.
pub const OVERLOAD: &str = "overload";

/// In one of this many seeds, the bottleneck is the disks instead of a link. Such runs have a higher throughput, so they take
/// longer to simulate.
const DISK_CYCLE: u64 = 4;

/// The share of plans in which a node joins.
const JOIN_PER_MILLE: u32 = 250;

impl Plan {
    pub(super) fn draw_overload(&mut self) {
        let mut prng = Prng::stream(self.seed, "plan/overload");
        let bottleneck = match self.seed % DISK_CYCLE {
            0 => Bottleneck::Disk { sync_ms: prng.between(170, 210) },
            // At these rates, each of the three nodes has enough puts in flight to start shedding (`admission::QUEUE_MIN`) before
            // they miss their deadlines.
            _ => Bottleneck::Link { bytes_per_second: prng.between(180_000, 300_000) },
        };
        let multiple = if prng.per_mille(500) { 2 } else { prng.between(3, 5) };
        let has_join = prng.per_mille(JOIN_PER_MILLE);
        self.shape.rtt_ms = prng.between(10, 150);
        self.set_overload(Overload { bottleneck, multiple, has_join });
    }

    /// Replaces the cluster and the faults with those for `overload`. A few ordinary operations run beside it.
    pub fn set_overload(&mut self, overload: Overload) {
        let dcs = if matches!(overload.bottleneck, Bottleneck::Link { .. }) { 2 } else { 1 };
        let dcs = vec![DcShape { nodes: 3, racks: 3, replication_factor: 3 }; dcs];
        self.shape = Shape { dcs, rtt_ms: self.shape.rtt_ms, partitions: 8 };
        // Disable anti-entropy: with the simulator's short repair cycle, it would use an unrealistic share of the capacity.
        let (healers, plain) = (Healers::Hints, Knobs::plain(self.shape.nodes()));
        self.knobs = Knobs { overload: Some(overload), healers, ..plain };
        self.workload = Workload {
            clients: 2,
            sessions: 0,
            operations: 60,
            think_ms: 400,
            deadline_ms: 1_000,
            levels: vec!["QUORUM".to_owned()],
            value_bytes: 100,
            oversize_per_mille: 0,
            keyspaces: 0,
            topology_changes: 0,
            factor_changes: 0,
            elastic: 0,
            lost_machines: 0,
            incident: None,
            data: DataFeatures::default(),
            ..self.workload.clone()
        };
        self.faults.clear();
        self.safety_ms = Overload::SPAN_MS_MIN;
    }
}
