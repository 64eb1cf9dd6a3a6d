//! Collects this node's metrics.
//!
//! 1. `catalogue.rs` defines them; [`metric_definitions`] lists them all, counters included.
//! 2. [`Service::metrics`] collects their values on demand.
//!
//! Metrics about other nodes and datacenters reflect this node's view, which may differ from theirs.
//!
//! Invariant: labels never name keys, and only a bounded number of clients and keyspaces.
//! Other nodes are summed up by datacenter: a series for every
//! pair of nodes would be too many in a large cluster.

#![expect(clippy::cast_precision_loss, reason = "metrics are floats everywhere")]

mod clients;
mod indexes;
mod pubsub;
mod replication;
mod sizes;
mod catalogue;

use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::report::activity::DiskSpace;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::{
    HintsCommand, HintsStatus, RepairCommand, Severity, StorageStatus, SuspicionState, SyncKind,
    WorkerStatus,
};

use crate::cluster::state::View;
use crate::control::overload::BOTTLENECKS;
use crate::request::service::Service;
use crate::runtime::disk::disk_space;
use crate::runtime::env::Env;
use crate::runtime::logging;
use crate::telemetry::counters::Counters;
use crate::telemetry::{Family, Metric, Sample, Snapshot, Value, protocols};

use catalogue::{
    BUILD, CA_EXPIRY, CLIENT_EXPIRY, CLIENTS, CLOCK_DIFFERENCE, COMPACTED_BYTES, COMPRESSION_RATIO,
    CONDITION, CPU_LIMIT, CPU_TIME, DATA_BYTES, DISK_FREE, DISK_SIZE, DISK_STALLED, EXPIRY,
    FILES_LIMIT, FILES_OPEN, FLUSHED_BYTES, GARBAGE_BYTES, GATEWAY_EXPIRY, HINTS_OLDEST,
    HINTS_USED, HINTS_WAITING, LAG, LEVEL_ZERO, LOCK_WAITS, LOG_LOST, MEMORY_LIMIT,
    MEMORY_RESIDENT, NODES, OPERATIONS, OVERLOADED, PARTITIONS, PATH_LOST, PATH_RECEIVED,
    PATH_SENT, PATH_SENT_PACKETS, PURGE_BLOCKED, PURGE_WAITING, READ_MEMORY, READS_WAITING, READY,
    REPAIR_AGE, REPAIR_CYCLE, REPAIR_PENDING, REQUESTS, ROUND_TRIP, SCRUB_DAMAGED, SEALED, STALLS,
    STUCK_LOCKS, SYNC_P99, UNSORTED_BYTES, UPTIME, WORKER_ERRORS, WRITTEN_BYTES,
};

/// Names and values of labels.
type Labels = Vec<(&'static str, String)>;

/// Every metric that a node has: names, units and explanations, for documentation, dashboards and alerts.
pub fn metric_definitions() -> Vec<Metric> {
    catalogue::ALL
        .iter()
        .copied()
        .chain(protocols::DEFINITIONS)
        .chain(Counters::definitions())
        .collect()
}

impl Service {
    /// Takes a snapshot of all metrics.
    pub async fn metrics(&self) -> Snapshot {
        let storage = self.reports.own_storage().await;
        let hints = self.parts.handoff.command(HintsCommand::List).await;
        let facts = &self.parts.facts;
        let view = self.parts.deps.cluster.view();
        let mut families = self.of_node();
        let (service, shared) = (self.clone(), view.clone());
        // Collect these metrics on a blocking thread, because they read files, or visit every partition or peer.
        let slow = move || {
            let mut families: Vec<_> = of_process(&service.parts.deps.env).into_iter().collect();
            families.extend(service.of_cluster(&shared));
            families.extend(service.of_peers(&shared));
            families.extend(service.of_replication(&shared));
            families.extend(indexes::of_indexes(&service.parts.deps.indexes));
            families
        };
        families.extend(self.parts.deps.env.blocking(slow).await);
        families.extend(self.of_pubsub(&view));
        families.extend(self.of_clients());
        families.extend(self.of_sizes(&view).await);
        families.extend(of_storage(&storage));
        let values = self.parts.deps.replica.value_sizes();
        families.push(UNSORTED_BYTES.is(values.unsorted_bytes as f64));
        families.push(COMPRESSION_RATIO.is(values.compression_ratio()));
        families.extend(of_hints(&view, &hints));
        families.extend(self.of_background());
        let samples = self.parts.scaling.durations().samples();
        families.push(Family { metric: REQUESTS, samples });
        let value = Value::Durations(self.parts.key_changes.lock_waits());
        families.push(Family {
            metric: LOCK_WAITS,
            samples: vec![Sample { labels: Vec::new(), value }],
        });
        families.extend(self.protocols().metrics());
        families.extend(self.parts.deps.counters.metrics());
        let dc = view.dc_name(self.parts.deps.cluster.own_dc()).map(ToString::to_string);
        let node = vec![("node", facts.node.to_string()), ("dc", dc.unwrap_or_default())];
        Snapshot { node, families }
    }

    fn of_node(&self) -> Vec<Family> {
        let (deps, facts) = (&self.parts.deps, &self.parts.facts);
        let is_ready = self.obstacles().is_empty();
        let severity = |severity| match severity {
            Severity::Notice => "notice",
            Severity::Degraded => "degraded",
        };
        let conditions = deps.conditions.list();
        let mut codes: Vec<_> = conditions
            .iter()
            .map(|condition| (condition.code.clone(), severity(condition.severity)))
            .collect();
        sort::ascending(&mut codes);
        codes.dedup();
        let uptime = deps.env.mono().since(facts.started);
        let left = |expires: WallTime| {
            (expires.as_micros() as f64 - deps.env.wall().as_micros() as f64) / 1e6
        };
        let mut families = vec![
            BUILD.of([(vec![("version", facts.version.clone())], 1.0)]),
            READY.is(f64::from(u8::from(is_ready))),
            DISK_STALLED.is(f64::from(u8::from(deps.conditions.has(ConditionKind::DiskStalled)))),
            OVERLOADED.of(BOTTLENECKS.map(|bottleneck| {
                let is_raised = deps.conditions.has(bottleneck.condition);
                (vec![("resource", bottleneck.label.to_owned())], f64::from(u8::from(is_raised)))
            })),
            UPTIME.is(uptime.as_secs_f64()),
            each(CONDITION, &codes, |(code, severity)| {
                (vec![("code", code.clone()), ("severity", (*severity).to_owned())], 1.0)
            }),
            LOG_LOST.is(logging::lost_lines() as f64),
            CLIENTS.is(f64::from(self.reports.clients())),
            READ_MEMORY.is(self.parts.coordinator.read_memory().used() as f64),
            READS_WAITING.is(self.parts.coordinator.read_memory().waiting() as f64),
            STUCK_LOCKS.is(self.parts.key_changes.stuck_locks().len() as f64),
            OPERATIONS.is(self.parts.coordinator.operations().running() as f64),
        ];
        if let Some(own) = &self.parts.certificates {
            families.push(EXPIRY.is(left(own.not_after())));
            families.extend(own.ca_not_after().map(|end| CA_EXPIRY.is(left(end))));
            families.extend(own.gateway_not_after().map(|end| GATEWAY_EXPIRY.is(left(end))));
            families.extend(own.clients_not_after().map(|end| CLIENT_EXPIRY.is(left(end))));
        }
        if let Some(DiskSpace { size, free }) = facts.data_dir.as_deref().and_then(disk_space) {
            families.push(DISK_FREE.is(free as f64));
            families.push(DISK_SIZE.is(size as f64));
        }
        families
    }

    fn of_cluster(&self, view: &View) -> Vec<Family> {
        let is_up = &view.topology.by_node(|node| self.parts.deps.lives(node));
        let dcs: Vec<(DcIndex, String)> = view
            .topology
            .dc_indices()
            .filter_map(|dc| Some((dc, view.dc_name(dc)?.to_string())))
            .collect();
        let suspicions = self.parts.detection.suspicions();
        let state = |node: NodeIndex| match suspicions.of(node).map(|suspicion| suspicion.state) {
            Some(SuspicionState::Convicted) => "down",
            _ if !is_up(node) => "down",
            Some(SuspicionState::Suspect) => "suspect",
            None => "up",
        };
        let (mut nodes, mut partitions) = (Vec::new(), Vec::new());
        for (dc, name) in &dcs {
            for wanted in ["up", "suspect", "down"] {
                let count = view.topology.nodes_in(*dc).filter(|&node| state(node) == wanted);
                nodes.push((in_state(name, wanted), count.count() as f64));
            }
            let (without_quorum, without_all) = view.lacking(*dc, is_up);
            let all = view.topology.partitions().count();
            partitions.push((in_state(name, "complete"), f64::from(all - without_all)));
            partitions.push((in_state(name, "quorum"), f64::from(without_all - without_quorum)));
            partitions.push((in_state(name, "no_quorum"), f64::from(without_quorum)));
        }
        let lag = self.parts.coordinator.replication_lag().into_iter();
        let lag = lag.filter_map(|(dc, lag)| Some((of_dc(view.dc_name(dc)?), lag.as_secs_f64())));
        vec![LAG.of(lag), NODES.of(nodes), PARTITIONS.of(partitions)]
    }

    /// The metrics of the connections to other nodes, by datacenter.
    fn of_peers(&self, view: &View) -> Vec<Family> {
        let (cluster, peers) = (&self.parts.deps.cluster, &self.parts.deps.peers);
        let (mut round_trips, mut sums) = (Vec::new(), [const { Vec::new() }; 4]);
        for dc in view.topology.dc_indices() {
            let Some(name) = view.dc_name(dc) else { continue };
            let others = view.topology.nodes_in(dc).filter(|&node| node != cluster.own());
            let states: Vec<_> = others.map(|node| peers.state(node)).collect();
            if let Some(nearest) = states.iter().filter_map(|state| state.rtt).min() {
                round_trips.push((of_dc(name), nearest.as_secs_f64()));
            }
            let paths = states.iter().filter_map(|state| state.path);
            let total = paths.fold([0; 4], |[a, b, c, d], path| {
                [
                    a + path.sent_bytes,
                    b + path.received_bytes,
                    c + path.sent_packets,
                    d + path.lost_packets,
                ]
            });
            for (sum, total) in sums.iter_mut().zip(total) {
                sum.push((of_dc(name), total as f64));
            }
        }
        let [sent, received, packets, lost] = sums;
        vec![
            ROUND_TRIP.of(round_trips),
            PATH_SENT.of(sent),
            PATH_RECEIVED.of(received),
            PATH_SENT_PACKETS.of(packets),
            PATH_LOST.of(lost),
            self.parts
                .directory
                .clock_difference()
                .map_or(CLOCK_DIFFERENCE.of([]), |seconds| CLOCK_DIFFERENCE.is(seconds)),
        ]
    }

    fn of_background(&self) -> Vec<Family> {
        let repair = self.parts.repair.command(RepairCommand::Status);
        let deletions = self.parts.purge.status();
        let blocked = deletions.obstacles.iter().map(|obstacle| obstacle.since).max();
        let workers = self.parts.deps.workers.list();
        let kind = |worker: &WorkerStatus| vec![("worker", worker.name.clone())];
        vec![
            REPAIR_PENDING.is(repair.pending as f64),
            REPAIR_CYCLE.is(repair.cycle.as_secs_f64()),
            REPAIR_AGE.of(repair.last_round.map(|age| (Labels::new(), age.as_secs_f64()))),
            PURGE_WAITING.is(deletions.waiting as f64),
            PURGE_BLOCKED.is(blocked.unwrap_or(Duration::ZERO).as_secs_f64()),
            each(WORKER_ERRORS, &workers, |worker| (kind(worker), worker.errors as f64)),
        ]
    }
}

/// Resources of the process. Reads kernel files.
fn of_process(env: &Env) -> Vec<Family> {
    let memory = env.memory();
    let files_limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let mut families = vec![
        CPU_TIME.is(env.processor_time().as_secs_f64()),
        CPU_LIMIT.is(env.processors() as f64),
    ];
    families.extend(memory.resident.map(|bytes| MEMORY_RESIDENT.is(bytes as f64)));
    families.extend(memory.limit.map(|bytes| MEMORY_LIMIT.is(bytes as f64)));
    families.extend(env.open_files().map(|count| FILES_OPEN.is(count as f64)));
    families.extend(files_limit.map(|count| FILES_LIMIT.is(count as f64)));
    families
}

/// Hints for the nodes of each datacenter.
fn of_hints(view: &View, hints: &HintsStatus) -> Vec<Family> {
    let (mut waiting, mut fullest, mut oldest) = (Vec::new(), Vec::new(), Vec::new());
    for (index, dc) in view.topology.dc_indices().zip(view.topology.dcs()) {
        let in_dc = |target: &Name| {
            view.topology.node_by_name(target).is_some_and(|(_, node)| node.dc == index)
        };
        let targets: Vec<_> =
            hints.waiting.iter().filter(|waiting| in_dc(&waiting.target)).collect();
        let count: u64 = targets.iter().map(|waiting| waiting.hints).sum();
        let bytes = targets.iter().map(|waiting| waiting.bytes).max().unwrap_or(0);
        let age = targets.iter().map(|waiting| waiting.oldest).max().unwrap_or(Duration::ZERO);
        waiting.push((of_dc(&dc.name), count as f64));
        fullest.push((of_dc(&dc.name), bytes as f64 / hints.bytes_max.max(1) as f64));
        oldest.push((of_dc(&dc.name), age.as_secs_f64()));
    }
    vec![HINTS_WAITING.of(waiting), HINTS_USED.of(fullest), HINTS_OLDEST.of(oldest)]
}

fn of_storage(storage: &StorageStatus) -> Vec<Family> {
    let tables: u64 = storage.levels.iter().map(|level| level.bytes).sum();
    let data = tables + storage.value_files.bytes + storage.memtable_bytes;
    let garbage = storage.value_files.bytes.saturating_sub(storage.value_live_bytes);
    let level_zero = storage.levels.first().map_or(0, |level| level.files);
    let log = storage.syncs.iter().find(|sync| sync.kind == SyncKind::Log);
    vec![
        DATA_BYTES.is(data as f64),
        GARBAGE_BYTES.is(garbage as f64),
        LEVEL_ZERO.is(level_zero as f64),
        SEALED.is(storage.memtables_sealed as f64),
        WRITTEN_BYTES.is(storage.written_bytes as f64),
        FLUSHED_BYTES.is(storage.flushes.bytes as f64),
        COMPACTED_BYTES.is(storage.compactions.bytes as f64),
        STALLS.is(storage.stalls as f64),
        SYNC_P99.is(log.map_or(0.0, |log| log.last_minute.p99_us as f64 / 1e6)),
        SCRUB_DAMAGED.is(storage.scrub.damaged as f64),
    ]
}

/// A metric with a value for each of `things`.
fn each<T>(metric: Metric, things: &[T], sample: impl Fn(&T) -> (Labels, f64)) -> Family {
    metric.of(things.iter().map(sample))
}

fn of_dc(dc: &Name) -> Labels {
    vec![("peer_dc", dc.to_string())]
}

fn in_state(dc: &str, state: &str) -> Labels {
    vec![("peer_dc", dc.to_owned()), ("state", state.to_owned())]
}
