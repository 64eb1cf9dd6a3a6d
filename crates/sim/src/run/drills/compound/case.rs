//! The cluster of a compound failure, and the nodes that fail.

use clap::ValueEnum;

use crate::plan::{
    DataFeatures, DcShape, Fault, FaultKind, Knobs, Mix, Plan, Shape, Tier, Workload,
};

/// Up to three failures that overlap, each at another node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CompoundFailure {
    layout: Layout,
    kinds: Vec<FailureKind>,
    seed: u64,
}

/// A cluster in which every node replicates every key. If it would lose all its datacenters, it gets three of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Layout {
    /// Three nodes
    ThreeNodes,
    /// Two datacenters of three nodes
    TwoDcs,
}

/// One part of a compound failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum FailureKind {
    /// A machine is permanently lost
    DeadNode,
    /// A node restarts on an empty disk
    NewDisk,
    /// A node restarts on an older snapshot of its disk
    RestoredDisk,
    /// A disk is full until the operator enlarges it
    FullDisk,
    /// A bit flips in a table
    DamagedTable,
    /// All machines of a datacenter are permanently lost
    LostDc,
    /// A running node is replaced
    Move,
}

impl FailureKind {
    /// Whether it lasts until the operator acts.
    pub(super) fn needs_operator(self) -> bool {
        matches!(self, Self::DeadNode | Self::FullDisk | Self::LostDc)
    }
}

impl CompoundFailure {
    /// The failures `kinds`, in this order. `seed` selects the failing nodes and the schedule.
    ///
    /// # Panics
    /// If there are more than three.
    pub fn new(layout: Layout, kinds: &[FailureKind], seed: u64) -> Self {
        assert!(kinds.len() <= 3, "each failure needs its own node");
        Self { layout, kinds: kinds.to_vec(), seed }
    }

    /// All ordered pairs of failures.
    pub fn pairs(layout: Layout, seed: u64) -> impl Iterator<Item = Self> {
        let all = FailureKind::value_variants();
        all.iter().flat_map(move |first| {
            all.iter().map(move |second| Self::new(layout, &[*first, *second], seed))
        })
    }

    /// The arguments of `cargo xtask sim` that run it.
    pub fn command(&self) -> String {
        let (layout, kinds) = (word(&self.layout), self.kinds.iter().map(word).collect::<Vec<_>>());
        format!("recover --layout {layout} --seed {} {}", self.seed, kinds.join(" "))
    }

    /// Each failure with its node. Nodes fail in the same datacenter if possible, but not in one that is lost.
    pub(super) fn strikes(&self) -> impl Iterator<Item = (FailureKind, usize)> {
        let (dcs, nodes) = self.size();
        let rotation = (self.seed % 6) as usize;
        let loses_dc = self.kinds.contains(&FailureKind::LostDc);
        self.kinds.iter().zip(rotation..).map(move |(kind, turn)| {
            let dc = match dcs {
                3 => turn,
                _ => rotation + usize::from(loses_dc && *kind != FailureKind::LostDc),
            };
            let nodes = usize::from(nodes);
            (*kind, dc % dcs * nodes + turn % nodes)
        })
    }

    /// The cluster and its settings. The script replaces the workload, and injects the faults itself.
    pub(in crate::run) fn plan(&self) -> Plan {
        let (dcs, nodes) = self.size();
        let dc = DcShape { nodes: nodes.into(), racks: 1, replication_factor: nodes };
        let shape = Shape { dcs: vec![dc; dcs], rtt_ms: 10, partitions: 4 };
        // Most keys are in tables, and not in a cache.
        let knobs = Knobs {
            memtable_bytes: 2 << 10,
            cache_bytes: 1 << 10,
            purge_after_ms: Some(3_000),
            ..Knobs::plain(shape.nodes())
        };
        // A plan with this fault has a short scrub cycle.
        let damage = Fault { at_ms: 0, for_ms: 0, kind: FaultKind::TableDamage { node: 0 } };
        let faults: Vec<_> =
            self.kinds.contains(&FailureKind::DamagedTable).then_some(damage).into_iter().collect();
        let (seed, tier) = (self.seed, Tier::Messages);
        Plan { seed, tier, shape, knobs, workload: no_workload(), faults, safety_ms: 0 }
    }

    /// The number of datacenters, and of the nodes in each.
    fn size(&self) -> (usize, u8) {
        match (self.layout, self.kinds.iter().filter(|kind| **kind == FailureKind::LostDc).count())
        {
            (Layout::ThreeNodes, 0) => (1, 3),
            (Layout::ThreeNodes, _) => (3, 1),
            (Layout::TwoDcs, 0 | 1) => (2, 3),
            (Layout::TwoDcs, _) => (3, 3),
        }
    }
}

fn word(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|possible| possible.get_name().to_owned()).unwrap_or_default()
}

fn no_workload() -> Workload {
    Workload {
        clients: 0,
        sessions: 0,
        operations: 0,
        think_ms: 0,
        deadline_ms: 1_000,
        sloppy_per_mille: 0,
        keys: 0,
        lww_keys: 0,
        hot_per_mille: 0,
        mix: Mix { get: 1, modify: 0, follow: 0, blind: 0, delete: 0 },
        levels: Vec::new(),
        value_bytes: 0,
        oversize_per_mille: 0,
        ttl_per_mille: 0,
        keyspaces: 0,
        topology_changes: 0,
        newcomers: 0,
        factor_changes: 0,
        elastic: 0,
        lost_machines: 0,
        incident: None,
        data: DataFeatures::default(),
    }
}
