//! The plan of a large cluster: three datacenters of three racks, a light workload, and the failure of one rack.

use super::{DataFeatures, DcShape, Fault, FaultKind, Knobs, Mix, Plan, Shape, Tier, Workload};

/// The number of datacenters, and of racks in each. The nodes of a datacenter are assigned to its racks in turn.
const SPREAD: u16 = 3;

/// How long the rack is down: remote datacenters mark a node down after about 8 s.
const OUTAGE_MS: u64 = 12_000;

/// The scale-out adds one node for this many initial nodes.
const FOUNDERS_PER_NEWCOMER: u32 = 16;

/// The maximum number of added nodes, so that a cluster of 1,000 stays within 1,024 nodes.
const NEWCOMERS_MAX: u32 = 24;

impl Plan {
    /// The plan for [`run_large`](crate::run::run_large) and [`run_scripted`](crate::run::run_scripted), with at least nine `nodes`. The
    /// number of partitions is rounded up to a power of two.
    pub fn large(seed: u64, nodes: u16, partitions_per_node: u16) -> Self {
        let dc = |dc| DcShape {
            nodes: nodes.saturating_sub(dc).div_ceil(SPREAD),
            racks: SPREAD,
            replication_factor: 3,
        };
        let partitions = u32::from(nodes) * u32::from(partitions_per_node);
        let partitions = partitions.checked_next_power_of_two().unwrap_or(partitions);
        let shape = Shape { dcs: (0..SPREAD).map(dc).collect(), rtt_ms: 20, partitions };
        let knobs = Knobs {
            memtable_bytes: 16 << 10,
            segment_bytes: 32 << 10,
            cache_bytes: 16 << 10,
            purge_after_ms: Some(4_000),
            ..Knobs::plain(nodes)
        };
        let workload = Workload {
            clients: 8,
            sessions: 2,
            operations: 5_000,
            think_ms: 600,
            deadline_ms: 1_000,
            sloppy_per_mille: 100,
            keys: 40,
            lww_keys: 8,
            hot_per_mille: 0,
            mix: Mix { get: 3, modify: 4, follow: 1, blind: 1, delete: 1 },
            levels: ["LOCAL_QUORUM", "QUORUM", "EACH_QUORUM"].map(str::to_owned).into(),
            value_bytes: 200,
            oversize_per_mille: 0,
            ttl_per_mille: 0,
            keyspaces: 0,
            topology_changes: 0,
            newcomers: (u32::from(nodes) / FOUNDERS_PER_NEWCOMER).clamp(1, NEWCOMERS_MAX),
            factor_changes: 0,
            elastic: 0,
            lost_machines: 0,
            incident: None,
            data: DataFeatures::default(),
        };
        let rack = (0..dc(0).nodes).step_by(SPREAD.into());
        let kill = |node| Fault {
            at_ms: 0,
            for_ms: OUTAGE_MS,
            kind: FaultKind::Kill { node, power: true },
        };
        let faults = rack.map(kill).collect();
        Self { seed, tier: Tier::Messages, shape, knobs, workload, faults, safety_ms: OUTAGE_MS }
    }
}
