//! Background loads: links that are nearly full, and more requests than the cluster can handle.

use atoll_prng::Prng;

use super::features::{OVERLOAD, STEADY_TRAFFIC, WAN};
use super::selection::Selection;
use crate::plan::{
    Bottleneck, DataFeatures, DcShape, Flood, Healers, Knobs, Overload, Plan, Shape, WanLinks,
    Workload,
};

/// The range of a flood's duration, in milliseconds. Nodes begin to shed within two seconds.
const FLOOD_MS: (u64, u64) = (2_500, 4_000);

/// In one of this many seeds, the bottleneck is the disks instead of a link. Such runs have a higher throughput, so they take
/// longer to simulate.
const DISK_CYCLE: u64 = 4;

/// The share of plans in which a node joins.
const JOIN_PER_MILLE: u32 = 250;

impl Plan {
    pub(super) fn draw_loads(&mut self, chosen: &Selection) {
        if let Some(mut prng) = self.details(chosen, WAN) {
            let start = prng.between(0, self.safety_ms);
            let slow_ms = start..prng.between(start, self.safety_ms);
            self.knobs.wan =
                Some(WanLinks::new(prng.between(100_000, 200_000), prng.between(20, 60), slow_ms));
        }
        if let Some(mut prng) = self.details(chosen, STEADY_TRAFFIC) {
            // A node paces its background work from 50 requests per second.
            self.knobs.steady_puts = prng.between(80, 160).try_into().ok();
        }
        if let Some(mut prng) = self.details(chosen, OVERLOAD) {
            let bottleneck = match &self.knobs.wan {
                Some(wan) => Bottleneck::Link { bytes_per_second: wan.bytes_per_second },
                None => Bottleneck::Disk { sync_ms: prng.between(400, 500) },
            };
            let for_ms = prng.between(FLOOD_MS.0, FLOOD_MS.1);
            let start = prng.between(0, self.safety_ms - for_ms);
            self.knobs.flood = Some(Flood::new(bottleneck, start..start + for_ms));
        }
    }

    /// Makes this a plan without faults, whose throughput is measured.
    pub(super) fn draw_measured_overload(&mut self) {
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
