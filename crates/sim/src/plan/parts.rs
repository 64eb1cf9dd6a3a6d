//! Helpers that count, name and renumber the parts of a plan.
//!
//! Faults refer to nodes by number. Code that removes nodes must update the faults with [`FaultKind::renumbered`], the only
//! function that knows which fields hold node numbers.

use std::ops::Range;

use super::{DataFeatures, FaultKind, Healers, Incident, Knobs, Plan, Shape};

/// A capacity that no run exhausts. The simulated disk allocates memory only for written data.
const ROOMY_DISK_BYTES: u64 = 1 << 30;

/// The target of a fault.
#[derive(Debug)]
enum Target<'a> {
    Node(&'a mut u16),
    Links { from: &'a mut Vec<u16>, to: &'a mut Vec<u16> },
}

impl Shape {
    /// Nodes of all datacenters.
    pub fn nodes(&self) -> u16 {
        self.dcs.iter().fold(0, |sum, dc| sum.saturating_add(dc.nodes))
    }

    /// The nodes of each datacenter, by their numbers.
    pub fn ranges(&self) -> Vec<Range<u16>> {
        let mut next = 0u16;
        let range = |nodes: u16| {
            let first = next;
            next = next.saturating_add(nodes);
            first..next
        };
        self.dcs.iter().map(|dc| dc.nodes).map(range).collect()
    }

    /// Replicas of each key in each datacenter.
    pub fn replicas(&self) -> Vec<u8> {
        self.dcs.iter().map(|dc| dc.replication_factor).collect()
    }
}

impl Plan {
    /// Whether the cluster retires so many nodes that it may run out of the indices that older releases and clients accept.
    pub(crate) fn has_churn(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Churn { .. }))
    }

    /// Whether any fault may lose or corrupt stored data.
    pub(crate) fn loses_data(&self) -> bool {
        self.faults.iter().any(|fault| fault.kind.loses_data())
    }

    /// The fewest replicas that a keyspace with the founding factors has in the end. An incident loses some without a replacement.
    pub(crate) fn final_replicas(&self) -> usize {
        let replicas = self.shape.replicas();
        let given_up = match self.workload.incident {
            Some(Incident::LostNode) => 1,
            Some(Incident::LostDc) => replicas.last().copied().unwrap_or(0),
            _ => 0,
        };
        usize::from(replicas.iter().sum::<u8>() - given_up)
    }

    /// How many machines can be lost while each key keeps a replica. Replication factor changes leave at least two replicas.
    pub(super) fn lost_machines_max(&self) -> u32 {
        let replicas: u32 = self.shape.replicas().into_iter().map(u32::from).sum();
        let fewest = if self.workload.factor_changes > 0 { replicas.min(2) } else { replicas };
        fewest.saturating_sub(1)
    }

    /// Whether `incident` is possible in this cluster and conflicts with no other administrator.
    pub(super) fn allows(&self, incident: Incident) -> bool {
        let (shape, workload) = (&self.shape, &self.workload);
        let others = workload.topology_changes
            + workload.factor_changes
            + workload.elastic
            + workload.lost_machines;
        let is_alone =
            others + workload.keyspaces + workload.data.keyspace_changes + workload.data.backups
                == 0
                && self.knobs.healers == Healers::All;
        match incident {
            Incident::LostNode => is_alone && shape.nodes() >= 2,
            Incident::LostDc => is_alone && shape.dcs.len() >= 2,
            Incident::EmptiedFounder => is_alone && shape.nodes() == 1,
            Incident::Regrouping => shape.nodes() >= 3,
        }
    }
}

impl DataFeatures {
    /// `transaction_keyspaces`, or 0 if there are no transactions.
    pub(crate) fn linked_keyspaces(&self) -> u32 {
        let has_clients = self.serial_clients > 0 && self.transaction_clients > 0;
        if has_clients { self.transaction_keyspaces } else { 0 }
    }
}

impl Knobs {
    /// Shipped settings, disks that are never full and perfect clocks, for a cluster of `nodes`.
    pub fn plain(nodes: u16) -> Self {
        let options = atoll_storage::Options::default();
        Self {
            periodic_ms: None,
            memtable_bytes: options.memtable_bytes_max,
            segment_bytes: options.wal_segment_bytes_max,
            block_bytes: options.block_bytes as u64,
            table_bytes: options.table_bytes,
            level_bytes: options.level_bytes_base,
            l0_trigger: options.tables_l0_trigger as u64,
            separation_bytes: options.value_separation_bytes,
            cache_bytes: options.cache_bytes,
            healers: Healers::All,
            purge_after_ms: None,
            disk_bytes: ROOMY_DISK_BYTES,
            skew_ms: vec![0; usize::from(nodes)],
            old_nodes: Vec::new(),
            cluster_version: None,
            wan: None,
            overload: None,
            applications: false,
            cores: None,
            flood: None,
            steady_puts: None,
            small_nodes_max: None,
            key_index_bytes: None,
            second_faults: None,
            audit: super::Audit::Off,
            drift_ppm: vec![0; usize::from(nodes)],
        }
    }
}

/// The default for saved plans without `newcomers`.
pub(super) fn newcomers() -> u32 {
    1
}

/// The default for saved plans without `separation_bytes`.
pub(super) fn separation_bytes() -> u64 {
    atoll_storage::Options::default().value_separation_bytes
}

/// The default for saved plans without `cache_bytes`.
pub(super) fn cache_bytes() -> u64 {
    atoll_storage::Options::default().cache_bytes
}

impl FaultKind {
    /// The name of every kind that ordinary plans draw, as plan files and summaries write it.
    pub const NAMES: [&'static str; 18] = [
        "kill",
        "kill_at_disk_call",
        "stop",
        "wipe",
        "lose_part",
        "restore",
        "clone",
        "pause",
        "suspend",
        "slow",
        "cut",
        "degrade",
        "disk_errors",
        "disk_full",
        "disk_stall",
        "bit_rot",
        "misdirect",
        "clock_jump",
    ];

    /// The kind's name.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Kill { .. } => "kill",
            Self::KillAtDiskCall { .. } => "kill_at_disk_call",
            Self::Stop { .. } => "stop",
            Self::Wipe { .. } => "wipe",
            Self::LosePart { .. } => "lose_part",
            Self::Restore { .. } => "restore",
            Self::Clone { .. } => "clone",
            Self::Pause { .. } => "pause",
            Self::Suspend { .. } => "suspend",
            Self::Slow { .. } => "slow",
            Self::Cut { .. } => "cut",
            Self::Degrade { .. } => "degrade",
            Self::DiskErrors { .. } => "disk_errors",
            Self::DiskFull { .. } => "disk_full",
            Self::DiskStall { .. } => "disk_stall",
            Self::DiskHang { .. } => "disk_hang",
            Self::BitRot { .. } => "bit_rot",
            Self::Misdirect { .. } => "misdirect",
            Self::TableDamage { .. } => "table_damage",
            Self::BadSector { .. } => "bad_sector",
            Self::ClockJump { .. } => "clock_jump",
            Self::Churn { .. } => "churn",
        }
    }

    /// Whether the fault neither kills a process nor makes a disk fail.
    pub fn spares_nodes(&self) -> bool {
        match self {
            Self::Pause { .. }
            | Self::Suspend { .. }
            | Self::Slow { .. }
            | Self::Cut { .. }
            | Self::Degrade { .. }
            | Self::Churn { .. }
            | Self::ClockJump { .. } => true,
            Self::Kill { .. }
            | Self::KillAtDiskCall { .. }
            | Self::Stop { .. }
            | Self::Wipe { .. }
            | Self::LosePart { .. }
            | Self::Restore { .. }
            | Self::Clone { .. }
            | Self::DiskErrors { .. }
            | Self::DiskFull { .. }
            | Self::DiskStall { .. }
            | Self::DiskHang { .. }
            | Self::BitRot { .. }
            | Self::TableDamage { .. }
            | Self::BadSector { .. }
            | Self::Misdirect { .. } => false,
        }
    }

    /// Whether the fault may lose or corrupt stored data.
    pub fn loses_data(&self) -> bool {
        matches!(
            self,
            Self::Wipe { .. }
                | Self::LosePart { .. }
                | Self::Restore { .. }
                | Self::BitRot { .. }
                | Self::TableDamage { .. }
                | Self::BadSector { .. }
                | Self::Misdirect { .. }
        )
    }

    /// The affected nodes, sorted and deduplicated.
    pub fn nodes(&self) -> Vec<u16> {
        let mut named = match self.clone().target() {
            Target::Node(node) => vec![*node],
            Target::Links { from, to } => [from.as_slice(), to.as_slice()].concat(),
        };
        named.sort_unstable();
        named.dedup();
        named
    }

    /// Maps the fault's nodes through `number`. Returns `None` if the omitted nodes leave the fault without a target.
    pub fn renumbered(&self, number: impl Fn(u16) -> Option<u16>) -> Option<Self> {
        let mut kind = self.clone();
        match kind.target() {
            Target::Node(node) => *node = number(*node)?,
            Target::Links { from, to } => {
                *from = from.iter().filter_map(|&node| number(node)).collect();
                *to = to.iter().filter_map(|&node| number(node)).collect();
                if from.is_empty() || to.is_empty() {
                    return None;
                }
            }
        }
        Some(kind)
    }

    fn target(&mut self) -> Target<'_> {
        match self {
            Self::Kill { node, .. }
            | Self::KillAtDiskCall { node, .. }
            | Self::Stop { node }
            | Self::Wipe { node }
            | Self::LosePart { node, .. }
            | Self::Restore { node, .. }
            | Self::Clone { node }
            | Self::Pause { node }
            | Self::Suspend { node, .. }
            | Self::Slow { node, .. }
            | Self::DiskErrors { node, .. }
            | Self::DiskFull { node }
            | Self::DiskStall { node, .. }
            | Self::DiskHang { node }
            | Self::BitRot { node, .. }
            | Self::Misdirect { node }
            | Self::TableDamage { node }
            | Self::BadSector { node }
            | Self::Churn { node, .. }
            | Self::ClockJump { node, .. } => Target::Node(node),
            Self::Cut { from, to } | Self::Degrade { from, to, .. } => Target::Links { from, to },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FaultKind;

    #[test]
    fn renumbering_drops_what_is_left_of_nothing() {
        let without_one = |node: u16| (node != 1).then(|| if node > 1 { node - 1 } else { node });
        let cut = FaultKind::Cut { from: vec![0, 1], to: vec![2] };
        assert_eq!(
            cut.renumbered(without_one),
            Some(FaultKind::Cut { from: vec![0], to: vec![1] })
        );
        assert_eq!(FaultKind::Cut { from: vec![1], to: vec![2] }.renumbered(without_one), None);
        assert_eq!(FaultKind::Pause { node: 1 }.renumbered(without_one), None);
        assert_eq!(cut.nodes(), [0, 1, 2]);
    }

    #[test]
    fn names_are_those_of_plan_files() {
        let kind = FaultKind::KillAtDiskCall { node: 0, calls: 3 };
        let text = serde_json::to_string(&kind).unwrap();
        assert!(text.contains(kind.name()), "{text}");
        assert!(FaultKind::NAMES.contains(&kind.name()));
    }
}
