//! Validates hand-written and shrunk plans, and reports all errors at once, each with its field.
//!
//! A plan that passes can be run: the cluster can be built, and every fault names a node that exists. It need not make
//! sense beyond that: requesting a level that the cluster can never satisfy is a valid test.

use std::fmt::{self, Display, Formatter};
use std::ops::RangeInclusive;

use atoll_protocol::limits::{NODES_MAX, RECORD_BYTES_MAX_DEFAULT};
use atoll_protocol::quorum::Level;
use atoll_protocol::token::Partitions;
use atoll_protocol::topology::ClusterVersion;
use atoll_storage::Options;

use super::{Bottleneck, Fault, FaultKind, Knobs, Overload, Plan, Shape, Workload};

/// The maximum round-trip time, well above that of any real WAN.
const RTT_MS_MAX: u64 = 2_000;

/// The longest safety phase. More than an hour of virtual time takes too long to simulate.
const SAFETY_MS_MAX: u64 = 3_600_000;

/// The maximum number of clients. They share the simulator's thread, so more would only wait for each other.
const CLIENTS_MAX: u64 = 64;

/// The maximum number of operations. Checking is quadratic in the operations of a key.
const OPERATIONS_MAX: u64 = 100_000;

/// The maximum number of keys per keyspace. Each key is read at every owner at the end.
const KEYS_MAX: u64 = 1_000;

/// The maximum number of keyspaces that a workload creates.
const KEYSPACES_MAX: u64 = 16;

/// The maximum number of changes of the topology by one administrator.
const TOPOLOGY_CHANGES_MAX: u64 = 100;

/// The maximum number of autoscaled servers per rack. Each is a full node to simulate.
const ELASTIC_MAX: u64 = 4;

/// The maximum number of nodes that join concurrently.
const NEWCOMERS_MAX: u64 = 60;

/// The maximum clock drift that a plan may specify: 10% fast or slow, a hundred times worse than any real clock.
const DRIFT_PPM_MAX: i64 = 100_000;

/// The smallest disk: about the size of an empty node's files.
const DISK_BYTES_MIN: u64 = 1 << 20;

/// A mistake in a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The field's path, such as `workload.clients` or `faults[3].node`.
    pub field: String,
    /// The problem, and the expected value.
    pub what: String,
}

/// Every mistake in a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanError {
    /// The mistakes in the order of the file; never empty.
    pub problems: Vec<Problem>,
}

impl Display for PlanError {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (index, Problem { field, what }) in self.problems.iter().enumerate() {
            let line_break = if index == 0 { "" } else { "\n" };
            write!(f, "{line_break}  {field}: {what}")?;
        }
        Ok(())
    }
}

impl std::error::Error for PlanError {}

impl Plan {
    /// Checks that the plan can be run.
    ///
    /// # Errors
    /// [`PlanError`] with every mistake.
    pub fn check(&self) -> Result<(), PlanError> {
        let mut check = Check::default();
        check.shape(&self.shape);
        check.knobs(&self.knobs, self.shape.nodes());
        check.workload(&self.workload);
        let most = u64::from(self.lost_machines_max());
        check.range("workload.lost_machines", self.workload.lost_machines, 0..=most);
        if let Some(incident) = self.workload.incident.filter(|incident| !self.allows(*incident)) {
            let what = format!(
                "{incident:?} does not fit the shape, the healers or the other changes of the topology"
            );
            check.problems.push(Problem { field: "workload.incident".to_owned(), what });
        }
        check.range("safety_ms", self.safety_ms, 1..=SAFETY_MS_MAX);
        check.faults(self);
        check.overload(self);
        check.flood(self);
        if check.problems.is_empty() { Ok(()) } else { Err(PlanError { problems: check.problems }) }
    }
}

#[derive(Debug, Default)]
struct Check {
    problems: Vec<Problem>,
}

impl Check {
    fn refuse(&mut self, field: impl Into<String>, what: impl Into<String>) {
        self.problems.push(Problem { field: field.into(), what: what.into() });
    }

    fn range(&mut self, field: &str, found: impl Into<u64>, allowed: RangeInclusive<u64>) {
        let found = found.into();
        if !allowed.contains(&found) {
            let (low, high) = allowed.into_inner();
            self.refuse(field, format!("{found} is outside {low} to {high}"));
        }
    }

    fn overload(&mut self, plan: &Plan) {
        let Some(overload) = plan.knobs.overload else { return };
        self.range("knobs.overload.multiple", overload.multiple, 2..=10);
        self.range("safety_ms", plan.safety_ms, Overload::SPAN_MS_MIN..=SAFETY_MS_MAX);
        self.bottleneck("knobs.overload", overload.bottleneck);
        let dcs = if matches!(overload.bottleneck, Bottleneck::Link { .. }) { 2 } else { 1 };
        if plan.shape.replicas() != vec![3; dcs] || usize::from(plan.shape.nodes()) != 3 * dcs {
            let what = format!("this overload needs {dcs} of them, with 3 nodes and replicas each");
            self.refuse("shape.dcs", what);
        }
        if !plan.faults.is_empty() {
            self.refuse("faults", "an overload has no faults; remove them or `knobs.overload`");
        }
    }

    fn flood(&mut self, plan: &Plan) {
        let Some(flood) = &plan.knobs.flood else { return };
        self.bottleneck("knobs.flood", flood.bottleneck);
        self.range(
            "knobs.flood.during_ms.end",
            flood.during_ms.end,
            flood.during_ms.start..=plan.safety_ms,
        );
        if matches!(flood.bottleneck, Bottleneck::Link { .. }) && plan.knobs.wan.is_none() {
            self.refuse("knobs.flood.bottleneck", "no link is limited; add `knobs.wan`");
        }
    }

    fn bottleneck(&mut self, of: &str, bottleneck: Bottleneck) {
        let (field, found, allowed) = match bottleneck {
            Bottleneck::Disk { sync_ms } => ("disk.sync_ms", sync_ms, 10..=500),
            Bottleneck::Link { bytes_per_second } => {
                ("link.bytes_per_second", bytes_per_second, 10_000..=10_000_000)
            }
        };
        self.range(&format!("{of}.bottleneck.{field}"), found, allowed);
    }

    fn shape(&mut self, shape: &Shape) {
        self.range("shape.dcs", shape.dcs.len() as u64, 1..=3);
        for (index, dc) in shape.dcs.iter().enumerate() {
            let field = |name: &str| format!("shape.dcs[{index}].{name}");
            let nodes = u64::from(dc.nodes);
            self.range(&field("nodes"), nodes, 1..=NODES_MAX as u64);
            self.range(&field("racks"), dc.racks, 1..=nodes.max(1));
            let replicas_max = nodes.clamp(1, 3);
            self.range(&field("replication_factor"), dc.replication_factor, 1..=replicas_max);
        }
        if usize::from(shape.nodes()) > NODES_MAX {
            self.refuse("shape.dcs", format!("a cluster has at most {NODES_MAX} nodes"));
        }
        self.range("shape.rtt_ms", shape.rtt_ms, 0..=RTT_MS_MAX);
        if let Err(error) = Partitions::new(shape.partitions) {
            self.refuse("shape.partitions", error.to_string());
        }
    }

    fn knobs(&mut self, knobs: &Knobs, nodes: u16) {
        if knobs.periodic_ms == Some(0) {
            self.refuse("knobs.periodic_ms", "0 ms is no interval: leave it out for `fsync`");
        }
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let options = Options {
            memtable_bytes_max: knobs.memtable_bytes,
            wal_segment_bytes_max: knobs.segment_bytes,
            block_bytes: size(knobs.block_bytes),
            table_bytes: knobs.table_bytes,
            level_bytes_base: knobs.level_bytes,
            tables_l0_trigger: size(knobs.l0_trigger),
            value_separation_bytes: knobs.separation_bytes,
            cache_bytes: knobs.cache_bytes,
            ..Options::default()
        };
        if let Err(error) = options.validate() {
            self.refuse("knobs", error.to_string());
        }
        self.range("knobs.disk_bytes", knobs.disk_bytes, DISK_BYTES_MIN..=u64::MAX);
        if let Some(cores) = knobs.cores {
            // The first start must not be smaller than later ones, because the check for leaked tasks compares with it.
            self.range("knobs.cores", u64::from(cores), 5..=255);
        }
        if let Some(nodes) = knobs.small_nodes_max {
            self.range("knobs.small_nodes_max", nodes, 2..=NODES_MAX as u64);
        }
        if let Some(wan) = &knobs.wan {
            self.range("knobs.wan.bytes_per_second", wan.bytes_per_second, 10_000..=1_000_000_000);
            self.range("knobs.wan.load_percent", wan.load_percent, 1..=90);
        }
        if let Some(version) = knobs.cluster_version {
            self.range("knobs.cluster_version", version.0, 1..=ClusterVersion::LATEST.0.into());
        }
        for (index, old) in knobs.old_nodes.iter().enumerate() {
            let field = format!("knobs.old_nodes[{index}].node");
            if old.node >= nodes {
                self.refuse(
                    field,
                    format!("there is no node {}: the {nodes} nodes count from 0", old.node),
                );
            } else if knobs.old_nodes.iter().take(index).any(|other| other.node == old.node) {
                self.refuse(field, format!("node {} is listed twice", old.node));
            }
            if old
                .rollback_ms
                .is_some_and(|at_ms| old.upgrade_ms.is_none_or(|upgrade| at_ms <= upgrade))
            {
                self.refuse(
                    format!("knobs.old_nodes[{index}].rollback_ms"),
                    "it needs an earlier `upgrade_ms`",
                );
            }
        }
        let entries = |found: usize| format!("{found} entries for {nodes} nodes");
        if knobs.skew_ms.len() != usize::from(nodes) {
            self.refuse("knobs.skew_ms", entries(knobs.skew_ms.len()));
        }
        if knobs.drift_ppm.len() != usize::from(nodes) {
            self.refuse("knobs.drift_ppm", entries(knobs.drift_ppm.len()));
        }
        for (node, &drift) in knobs.drift_ppm.iter().enumerate() {
            if i64::from(drift).abs() > DRIFT_PPM_MAX {
                let what = format!("{drift} ppm is beyond ±{DRIFT_PPM_MAX}");
                self.refuse(format!("knobs.drift_ppm[{node}]"), what);
            }
        }
    }

    fn workload(&mut self, workload: &Workload) {
        self.range("workload.clients", workload.clients, 1..=CLIENTS_MAX);
        self.range("workload.data.counter_clients", workload.data.counter_clients, 0..=CLIENTS_MAX);
        self.range(
            "workload.data.pipeline_clients",
            workload.data.pipeline_clients,
            0..=CLIENTS_MAX,
        );
        self.range("workload.data.redis_clients", workload.data.redis_clients, 0..=CLIENTS_MAX);
        if workload.data.quota_values > 0 {
            self.range("workload.data.quota_values", workload.data.quota_values, 4..=20);
        }
        let documents = workload.data.document_clients;
        self.range("workload.data.document_clients", documents, 0..=CLIENTS_MAX);
        self.range("workload.data.index_changes", workload.data.index_changes, 0..=16);
        self.range("workload.data.feeds", workload.data.feeds, 0..=16);
        self.range("workload.data.publish_burst", workload.data.publish_burst, 0..=100);
        self.range("workload.data.serial_clients", workload.data.serial_clients, 0..=CLIENTS_MAX);
        self.range("workload.data.local_readers", workload.data.local_readers, 0..=CLIENTS_MAX);
        let linked = workload.data.transaction_keyspaces;
        self.range("workload.data.transaction_keyspaces", linked, 0..=3);
        self.range("workload.sessions", workload.sessions, 0..=CLIENTS_MAX);
        self.range("workload.operations", workload.operations, 1..=OPERATIONS_MAX);
        self.range("workload.deadline_ms", workload.deadline_ms, 1..=SAFETY_MS_MAX);
        self.range("workload.think_ms", workload.think_ms, 0..=SAFETY_MS_MAX);
        self.range("workload.keys", workload.keys, 0..=KEYS_MAX);
        self.range("workload.lww_keys", workload.lww_keys, 0..=KEYS_MAX);
        if workload.keys == 0 && workload.lww_keys == 0 {
            self.refuse("workload.keys", "0, and `lww_keys` is 0 too: at least one key is needed");
        }
        self.range("workload.hot_per_mille", workload.hot_per_mille, 0..=1_000);
        self.range("workload.oversize_per_mille", workload.oversize_per_mille, 0..=1_000);
        self.range("workload.ttl_per_mille", workload.ttl_per_mille, 0..=1_000);
        let value_bytes_max = RECORD_BYTES_MAX_DEFAULT as u64;
        self.range("workload.value_bytes", workload.value_bytes, 0..=value_bytes_max);
        self.range("workload.keyspaces", workload.keyspaces, 0..=KEYSPACES_MAX);
        let changes = workload.topology_changes;
        self.range("workload.topology_changes", changes, 0..=TOPOLOGY_CHANGES_MAX);
        self.range("workload.newcomers", workload.newcomers, 1..=NEWCOMERS_MAX);
        self.range("workload.factor_changes", workload.factor_changes, 0..=TOPOLOGY_CHANGES_MAX);
        self.range("workload.elastic", workload.elastic, 0..=ELASTIC_MAX);
        let mix = &workload.mix;
        if [mix.get, mix.modify, mix.follow, mix.blind, mix.delete].iter().all(|&w| w == 0) {
            self.refuse("workload.mix", "every weight is 0");
        }
        if workload.levels.is_empty() {
            self.refuse("workload.levels", "at least one level is needed");
        }
        for (index, level) in workload.levels.iter().enumerate() {
            if let Err(error) = level.parse::<Level>() {
                self.refuse(format!("workload.levels[{index}]"), error.to_string());
            }
        }
    }

    fn faults(&mut self, plan: &Plan) {
        let mut latest = 0;
        for (index, fault) in plan.faults.iter().enumerate() {
            if fault.at_ms < latest {
                let what = format!("{} is before the fault above: keep their order", fault.at_ms);
                self.refuse(format!("faults[{index}].at_ms"), what);
            }
            latest = fault.at_ms;
            self.range(&format!("faults[{index}].at_ms"), fault.at_ms, 0..=plan.safety_ms);
            self.fault(index, fault, plan.shape.nodes());
        }
    }

    fn fault(&mut self, index: usize, fault: &Fault, nodes: u16) {
        let field = |name: &str| format!("faults[{index}].kind.{}.{name}", fault.kind.name());
        for node in fault.kind.nodes().into_iter().filter(|&node| node >= nodes) {
            self.refuse(field("node"), format!("there is no node {node}, only {nodes} nodes"));
        }
        match &fault.kind {
            FaultKind::Slow { factor, .. } => self.range(&field("factor"), *factor, 1..=1_000),
            FaultKind::Cut { from, to } => self.link_ends(&field, from, to),
            FaultKind::Degrade { from, to, loss_per_mille, duplicate_per_mille, .. } => {
                self.link_ends(&field, from, to);
                self.range(&field("loss_per_mille"), *loss_per_mille, 0..=1_000);
                self.range(&field("duplicate_per_mille"), *duplicate_per_mille, 0..=1_000);
            }
            FaultKind::DiskErrors { per_mille, .. } => {
                self.range(&field("per_mille"), *per_mille, 1..=1_000);
            }
            FaultKind::Churn { count, .. } => self.range(&field("count"), *count, 1..=10_000),
            FaultKind::BitRot { bits, .. } => self.range(&field("bits"), *bits, 1..=1_000_000),
            FaultKind::Kill { .. }
            | FaultKind::KillAtDiskCall { .. }
            | FaultKind::Stop { .. }
            | FaultKind::Wipe { .. }
            | FaultKind::LosePart { .. }
            | FaultKind::Restore { .. }
            | FaultKind::Clone { .. }
            | FaultKind::Pause { .. }
            | FaultKind::Suspend { .. }
            | FaultKind::DiskFull { .. }
            | FaultKind::DiskStall { .. }
            | FaultKind::DiskHang { .. }
            | FaultKind::Misdirect { .. }
            | FaultKind::TableDamage { .. }
            | FaultKind::BadSector { .. }
            | FaultKind::ClockJump { .. } => {}
        }
    }

    fn link_ends(&mut self, field: &dyn Fn(&str) -> String, from: &[u16], to: &[u16]) {
        if from.is_empty() {
            self.refuse(field("from"), "no node");
        }
        if to.is_empty() {
            self.refuse(field("to"), "no node");
        }
    }
}

#[cfg(test)]
mod tests;
