//! Which features a plan has, judging only by its contents. This is also an independent check of the draw.

use std::collections::BTreeSet;

use super::draw::features::{
    ALTERATIONS, BACKUPS, BAD_LINKS, CLOCK_STEPS, CLONE, COLD_KEYS, CORRUPTION, DATA_TYPES,
    DISK_ERRORS, DISK_FULL, DISK_STALL, ELASTIC, EMPTIED_FOUNDER, EMPTY_DISKS, FACTORS, FEEDS,
    FULL_INDEXES, HINTS_ALONE, INDEXES, LARGE_CLUSTER, LARGE_DC, LOCAL_READS, LOSSY_READS, LOST_DC,
    LOST_MACHINES, LOST_NODE, MAJORITY_LOSS, MANY_CORES, MANY_PARTITIONS, MIXED, MOVES,
    NEW_KEYSPACES, OVERLOAD, PARTITIONS, PERIODIC, POWER_CUTS, PUBSUB, PURGES, QUOTAS, REDIS,
    REGROUPING, REQUEST_IDS, RESIDENCY, RESTARTS, RESTORE, RETIRED_NODES, SCANS, SECOND_FAULTS,
    SERIAL, SICK, SICK_DISK, SKEWED_CLOCKS, SLOPPY, STALLS, STEADY_TRAFFIC, TABLE_DAMAGE,
    THREE_REGIONS, TINY_DISKS, TOUCHES, WAN,
};
use super::{Fault, FaultKind, Healers, Incident, Knobs, Plan};

impl Plan {
    /// The `--with` names of the plan's features, in alphabetical order.
    pub fn features(&self) -> Vec<&'static str> {
        let set = self.workload_features().into_iter().chain(self.cluster_features());
        let mut names: Vec<_> = set.filter_map(|(name, is_set)| is_set.then_some(name)).collect();
        names.extend(self.faults.iter().map(class_of));
        names.extend(self.workload.incident.map(|incident| match incident {
            Incident::LostNode => LOST_NODE,
            Incident::LostDc => LOST_DC,
            Incident::Regrouping => REGROUPING,
            Incident::EmptiedFounder => EMPTIED_FOUNDER,
        }));
        names.sort_unstable();
        names.dedup();
        names
    }

    fn workload_features(&self) -> Vec<(&'static str, bool)> {
        let (workload, data) = (&self.workload, self.workload.data);
        vec![
            (SERIAL, data.serial_clients > 0),
            (LOCAL_READS, data.serial_clients > 0 && data.local_readers > 0),
            (REDIS, data.redis_clients > 0),
            (DATA_TYPES, data.counter_clients > 0),
            (REQUEST_IDS, data.final_additions > 0),
            (PUBSUB, data.publish_burst > 0),
            (QUOTAS, data.quota_values > 0),
            (RESIDENCY, data.resident_pause_ms > 0),
            (INDEXES, data.document_clients > 0),
            (SCANS, data.scans > 0),
            (FEEDS, data.feeds > 0),
            (BACKUPS, data.backups > 0),
            (TOUCHES, data.touch_per_mille > 0),
            (ALTERATIONS, data.keyspace_changes > 0),
            (SLOPPY, workload.sloppy_per_mille > 0),
            (COLD_KEYS, workload.keys.saturating_add(workload.lww_keys) >= 30),
            (LOSSY_READS, workload.mix.get >= 20),
            (MOVES, workload.topology_changes > 0),
            (FACTORS, workload.factor_changes > 0),
            (ELASTIC, workload.elastic > 0),
            (LOST_MACHINES, workload.lost_machines > 0),
            (NEW_KEYSPACES, workload.keyspaces > 0),
        ]
    }

    fn cluster_features(&self) -> Vec<(&'static str, bool)> {
        let (knobs, shape) = (&self.knobs, &self.shape);
        let emptied = self.faults.iter().filter(|fault| class_of(fault) == EMPTY_DISKS);
        let emptied = BTreeSet::from_iter(emptied.flat_map(|fault| fault.kind.nodes()));
        vec![
            (THREE_REGIONS, shape.replicas() == [3, 3, 3]),
            (LARGE_DC, shape.dcs.iter().any(|dc| dc.nodes >= 9)),
            (MANY_PARTITIONS, shape.partitions >= 256),
            (MAJORITY_LOSS, emptied.len() >= usize::from(shape.nodes()).min(2)),
            (SICK, knobs.applications),
            (
                SICK_DISK,
                knobs.applications
                    && self
                        .faults
                        .iter()
                        .any(|fault| matches!(class_of(fault), DISK_FULL | DISK_STALL)),
            ),
            (HINTS_ALONE, knobs.healers == Healers::Hints),
            (MANY_CORES, knobs.cores.is_some()),
            (OVERLOAD, knobs.overload.is_some() || knobs.flood.is_some()),
            (WAN, knobs.wan.is_some()),
            (STEADY_TRAFFIC, knobs.steady_puts.is_some()),
            (PERIODIC, knobs.periodic_ms.is_some()),
            (TINY_DISKS, knobs.disk_bytes < Knobs::plain(0).disk_bytes),
            (PURGES, knobs.purge_after_ms.is_some()),
            (MIXED, knobs.is_upgrading()),
            (LARGE_CLUSTER, knobs.small_nodes_max.is_some()),
            (FULL_INDEXES, knobs.key_index_bytes.is_some()),
            (SKEWED_CLOCKS, knobs.skew_ms.iter().any(|skew| skew.unsigned_abs() > 50)),
            (SECOND_FAULTS, knobs.second_faults.is_some()),
        ]
    }
}

fn class_of(fault: &Fault) -> &'static str {
    match fault.kind {
        FaultKind::Kill { .. } | FaultKind::Stop { .. } => RESTARTS,
        FaultKind::KillAtDiskCall { .. } => POWER_CUTS,
        FaultKind::Wipe { .. } | FaultKind::LosePart { .. } => EMPTY_DISKS,
        FaultKind::Restore { .. } => RESTORE,
        FaultKind::Clone { .. } => CLONE,
        FaultKind::Pause { .. } | FaultKind::Slow { .. } | FaultKind::Suspend { .. } => STALLS,
        FaultKind::Cut { .. } => PARTITIONS,
        FaultKind::Degrade { .. } => BAD_LINKS,
        FaultKind::DiskErrors { .. } => DISK_ERRORS,
        FaultKind::DiskFull { .. } => DISK_FULL,
        FaultKind::DiskStall { .. } | FaultKind::DiskHang { .. } => DISK_STALL,
        FaultKind::BitRot { .. } | FaultKind::Misdirect { .. } => CORRUPTION,
        FaultKind::TableDamage { .. } | FaultKind::BadSector { .. } => TABLE_DAMAGE,
        FaultKind::ClockJump { .. } => CLOCK_STEPS,
        FaultKind::Churn { .. } => RETIRED_NODES,
    }
}
