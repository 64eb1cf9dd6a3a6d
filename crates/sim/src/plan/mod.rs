//! A run as data: the cluster's shape, its knobs, the workload and every fault with its time.
//!
//! A plan is drawn from a seed (`draw/`) or written by hand, saved as JSON, replayed, and shrunk by leaving parts of
//! it out. All other random numbers of a run come from labelled streams of [`Plan::seed`].
//!
//! Times are milliseconds since the safety phase began. Nodes are numbered from 0 through the datacenters in order.

mod check;
mod contents;
mod describe;
mod draw;
mod file;
mod large;
mod overload;
mod parts;
mod release;
mod wan;
mod witness;

use atoll_protocol::topology::ClusterVersion;
use serde::{Deserialize, Serialize};

pub use check::{PlanError, Problem};
pub use draw::features::*;
pub use file::{FailureFile, FileError};
pub use overload::{Bottleneck, Flood, Overload};
pub use release::OldNode;
pub(crate) use release::Release;
pub use wan::WanLinks;

/// A whole run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The seed of everything that is not written here: schedule of tasks, latencies, values.
    pub seed: u64,
    /// The layer at which the network is simulated.
    pub tier: Tier,
    /// The cluster.
    pub shape: Shape,
    /// Settings of every node.
    pub knobs: Knobs,
    /// The client workload.
    pub workload: Workload,
    /// The faults, in order of time.
    pub faults: Vec<Fault>,
    /// The duration of the safety phase, in which clients run under faults. All faults heal when it ends.
    pub safety_ms: u64,
}

/// The layer at which the network is simulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tier {
    /// The simulator delivers whole frames, without QUIC.
    Messages,
    /// Real quinn and rustls over simulated UDP.
    Quic,
}

/// The cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shape {
    /// The datacenters, 1 to 3.
    pub dcs: Vec<DcShape>,
    /// The round-trip time between any two datacenters.
    pub rtt_ms: u64,
    /// The number of partitions, which must be a power of two.
    pub partitions: u32,
}

/// One datacenter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DcShape {
    /// The number of nodes. Random plans have 1 to 5.
    pub nodes: u16,
    /// The number of racks, from 1 to `nodes`.
    pub racks: u16,
    /// Replicas of each key here, 1 to 3 and at most `nodes`.
    pub replication_factor: u8,
}

/// Settings of every node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Knobs {
    /// Sync interval under `periodic` durability; `None` is `fsync`.
    pub periodic_ms: Option<u64>,
    /// The storage engine's memtable size limit (`Options::memtable_bytes_max`).
    pub memtable_bytes: u64,
    /// The size limit of a write-ahead log segment (`Options::wal_segment_bytes_max`).
    pub segment_bytes: u64,
    /// The target size of an SSTable block (`Options::block_bytes`).
    pub block_bytes: u64,
    /// The target size of an SSTable (`Options::table_bytes`).
    pub table_bytes: u64,
    /// The base size of the LSM tree's levels (`Options::level_bytes_base`).
    pub level_bytes: u64,
    /// The number of level 0 tables that triggers a compaction (`Options::tables_l0_trigger`).
    pub l0_trigger: u64,
    /// The size threshold for storing a value in a value file (`Options::value_separation_bytes`).
    #[serde(default = "parts::separation_bytes")]
    pub separation_bytes: u64,
    /// The size of the storage engine's cache (`Options::cache_bytes`).
    #[serde(default = "parts::cache_bytes")]
    pub cache_bytes: u64,
    /// The enabled background repair mechanisms.
    #[serde(default)]
    pub healers: Healers,
    /// The delay before purging tombstones that every owner has seen, in milliseconds; `None` disables purging.
    #[serde(default)]
    pub purge_after_ms: Option<u64>,
    /// The capacity of each disk, including the reserve of `Options::free_bytes_min`.
    pub disk_bytes: u64,
    /// The initial offset of each node's wall clock from global simulated time, in milliseconds.
    pub skew_ms: Vec<i64>,
    /// Drift of each node's clocks in parts per million.
    pub drift_ppm: Vec<i32>,
    /// The founders that start with the previous release.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_nodes: Vec<OldNode>,
    /// The version at which the cluster starts, as if an older release had written its data; `None` is the newest of its nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_version: Option<ClusterVersion>,
    /// The rate and load of the links between datacenters; `None` is unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wan: Option<WanLinks>,
    /// If set, the run overloads the cluster with requests instead of injecting faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overload: Option<Overload>,
    /// Whether applications use the SDK, and must not notice the faults (I39, I40). It needs serial and Redis clients, three
    /// replicas in each datacenter, and one faulty node at a time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub applications: bool,
    /// Whether nodes keep an audit log (I44).
    #[serde(default)]
    pub audit: Audit,
    /// The number of cores that a node is sized for, in two of three starts. Otherwise it has four request threads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cores: Option<u8>,
    /// A load beyond the capacity, beside the faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flood: Option<Flood>,
    /// The puts per second that continue after the faults, until the cluster has recovered (I77).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steady_puts: Option<u32>,
    /// The number of nodes up to which a cluster counts as small, instead of 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub small_nodes_max: Option<u16>,
    /// The key index's memory limit for one keyspace, instead of 4 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_index_bytes: Option<u64>,
    /// How often one of the plan's faults recurs during each kind of work: refills, salvages, moves, purges and changes of voters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_faults: Option<u8>,
}

/// The repair mechanisms that are enabled besides read repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Healers {
    /// Hints and anti-entropy.
    #[default]
    All,
    /// Hints alone: anti-entropy is paused, and hints are not bounded. For plans in which no process ends and no disk
    /// fails.
    Hints,
}

/// The client workload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Workload {
    /// The number of clients. Each runs its operations sequentially.
    pub clients: u32,
    /// The number of clients that use a session. They switch nodes more often and sometimes use `ONE`.
    #[serde(default)]
    pub sessions: u32,
    /// The maximum number of operations across all clients. The safety phase may end earlier.
    pub operations: u32,
    /// The maximum delay of a client between two operations.
    pub think_ms: u64,
    /// The request deadline.
    pub deadline_ms: u64,
    /// The share of sloppy writes, per 1 000.
    #[serde(default)]
    pub sloppy_per_mille: u32,
    /// The number of keys in the `default` keyspace, which keeps concurrent writes as siblings.
    pub keys: u32,
    /// The number of keys in a last-write-wins keyspace.
    pub lww_keys: u32,
    /// The share of operations, per 1 000, that are redirected to the first key.
    pub hot_per_mille: u32,
    /// Weights of the kinds of operation.
    pub mix: Mix,
    /// The levels to choose from, in client syntax (`QUORUM`, `LOCAL_QUORUM+1`).
    pub levels: Vec<String>,
    /// The maximum size of a regular value, in bytes.
    pub value_bytes: u32,
    /// The share of puts, per 1 000, that are at or just over the size limit.
    pub oversize_per_mille: u32,
    /// The share of puts, per 1 000, that have a TTL.
    pub ttl_per_mille: u32,
    /// The number of keyspaces that each administrator creates during the safety phase.
    pub keyspaces: u32,
    /// The number of topology changes that each of two administrators makes during the safety phase.
    #[serde(default)]
    pub topology_changes: u32,
    /// The number of nodes that join at once during the safety phase. Applies only if the plan has topology changes.
    #[serde(default = "parts::newcomers")]
    pub newcomers: u32,
    /// The number of replication factor changes that an administrator makes during the safety phase.
    #[serde(default)]
    pub factor_changes: u32,
    /// The number of servers that the autoscaler adds to each rack of the last datacenter in the safety phase, and later removes.
    #[serde(default)]
    pub elastic: u32,
    /// The number of initial nodes that are permanently lost and replaced in the safety phase. Each key keeps a replica.
    #[serde(default)]
    pub lost_machines: u32,
    /// An incident that an operator must resolve.
    #[serde(default)]
    pub incident: Option<Incident>,
    /// Operations other than gets, puts and deletes.
    #[serde(default)]
    pub data: DataFeatures,
}

/// Something that an operator deals with, using only documented commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Incident {
    /// The machine of the last node is lost, and there is no spare.
    LostNode,
    /// All machines of the last datacenter are lost.
    LostDc,
    /// Nodes join only after deletions were purged, and replication factors change while their data moves.
    Regrouping,
    /// A cluster that was founded with one node grows to three; then the founder gets an empty disk.
    EmptiedFounder,
}

/// Scans, touches, backups and changes of keyspaces under faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DataFeatures {
    /// The number of scans, which an additional client runs.
    pub scans: u32,
    /// The share of the scans of a group, per 1 000, that run in reverse.
    pub reverse_per_mille: u32,
    /// The number of key groups in the `lww` keyspace; 0 disables grouping.
    pub groups: u32,
    /// The share of gets, per 1 000, that also extend the key's TTL (touches).
    pub touch_per_mille: u32,
    /// How often a keyspace is altered, dropped or restored.
    pub keyspace_changes: u32,
    /// The number of backups that are attempted while a keyspace is being written.
    pub backups: u32,
    /// The number of clients that use a serial keyspace.
    pub serial_clients: u32,
    /// The number of further clients that run transactions in that keyspace.
    pub transaction_clients: u32,
    /// The number of serial keyspaces that these transactions use, up to 3. With 0 they use one too, but their restores and their
    /// stored records are not checked.
    pub transaction_keyspaces: u32,
    /// The number of further clients that read a few keys of the serial keyspace. If it is not 0, that keyspace has local reads.
    pub local_readers: u32,
    /// The number of Redis clients. They are a subset of the serial clients, or use a siblings database if there are none.
    pub redis_clients: u32,
    /// The number of nodes whose Redis gateway gets pipelines, if the serial keyspace is a database.
    pub pipeline_clients: u32,
    /// The number of clients that use counters in a merged keyspace.  They need cluster version 5.
    pub counter_clients: u32,
    /// The number of messages that each node publishes in one burst; 0 disables the publish and subscribe workload.
    pub publish_burst: u32,
    /// The number of change feed consumers. If it is not 0, the run also tests `atoll repair sync`, and its backups follow a
    /// feed.
    pub feeds: u32,
    /// The maximum number of other gets that a client sends in one packet with each checked get.
    pub pipelined_gets: u32,
    /// The number of counters that get an addition with a new request ID at the end of the run.
    pub final_additions: u32,
    /// The quota of a keyspace that a client fills and empties, as a number of its values; 0 disables this workload.
    pub quota_values: u32,
    /// The pause in milliseconds between the requests of a client that uses keyspaces with residency rules; 0 disables this workload.
    pub resident_pause_ms: u32,
    /// The number of clients that write, patch and query JSON values in keyspaces with secondary indexes.
    pub document_clients: u32,
    /// How often those indexes are created during the faults; each time but the first, some are dropped before. With 0, they are created
    /// before the faults.
    pub index_changes: u32,
    /// Whether scans, feeds and backups also read the serial keyspace, the Redis database and the counters.
    pub reads_all_keyspaces: bool,
}

/// Weights of the kinds of operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mix {
    /// The weight of a plain get.
    pub get: u32,
    /// The weight of a get followed by a put with its context, as the SDK's `set` does.
    pub modify: u32,
    /// The weight of a put with the context of the client's last reply for the key.
    pub follow: u32,
    /// The weight of a put without a context.
    pub blind: u32,
    /// The weight of a get followed by a delete with its context.
    pub delete: u32,
}

/// One fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// When the fault begins.
    pub at_ms: u64,
    /// The duration, ignored by instantaneous faults. For a killed or wiped node, the time until its restart. (A supervisor
    /// restarts a node 0.7 s after it exits by itself, or 0.3 s after `KillAtDiskCall`.)
    pub for_ms: u64,
    /// The kind of fault.
    pub kind: FaultKind,
}

/// What a fault does.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum FaultKind {
    /// The process dies; with `power` its unsynced writes are lost too, or torn.
    Kill {
        /// The node.
        node: u16,
        /// Whether the machine loses power.
        power: bool,
    },
    /// Power loss after `calls` more disk calls, possibly during startup.
    ///
    /// The node starts again after 0.3 s, whatever the fault's duration.
    KillAtDiskCall {
        /// The node.
        node: u16,
        /// The number of disk calls that are let through before the power fails.
        calls: u32,
    },
    /// A clean stop.
    ///
    /// The node starts again after 0.7 s, whatever the fault's duration.
    Stop {
        /// The node.
        node: u16,
    },
    /// Power loss, and the disk is replaced by an empty one.
    Wipe {
        /// The node.
        node: u16,
    },
    /// Power loss, and a part of the data directory is lost: the store or the metadata.
    LosePart {
        /// The node.
        node: u16,
        /// The affected part of the data directory.
        part: DirectoryPart,
    },
    /// The disk is snapshotted when the fault begins, and rolled back when it ends.
    Restore {
        /// The node.
        node: u16,
        /// Whether the node is stopped for the copy, cleanly.
        stopped: bool,
    },
    /// The disk is copied, and a second process runs on the copy, at another address, with the same certificate.
    Clone {
        /// The node.
        node: u16,
    },
    /// The process is paused (SIGSTOP).
    ///
    /// Its clocks keep running.
    Pause {
        /// The node.
        node: u16,
    },
    /// The CPU is slowed down.
    ///
    /// Drawn plans make every poll take 2 to 20 times as long.
    Slow {
        /// The node.
        node: u16,
        /// The slowdown factor.
        factor: u32,
    },
    /// Blocks all traffic from `from` to `to`. Cutting both directions takes two faults.
    Cut {
        /// Senders.
        from: Vec<u16>,
        /// Receivers.
        to: Vec<u16>,
    },
    /// Traffic from any of `from` to any of `to` is dropped, duplicated, delayed or throttled.
    Degrade {
        /// Senders.
        from: Vec<u16>,
        /// Receivers.
        to: Vec<u16>,
        /// The frame loss rate, per 1 000.
        loss_per_mille: u32,
        /// The frame duplication rate, per 1 000.
        duplicate_per_mille: u32,
        /// The maximum random delay added to each frame, which also reorders frames.
        jitter_ms: u64,
        /// Bytes per second that get through; 0 is unlimited.
        bytes_per_second: u64,
    },
    /// Calls to the disk fail with an I/O error.
    ///
    /// It affects some or all reads, writes, or syncs of files or directories.
    DiskErrors {
        /// The node.
        node: u16,
        /// The affected calls.
        calls: DiskCalls,
        /// The failure rate.
        per_mille: u32,
    },
    /// The disk is full.
    ///
    /// Writes, extensions and new files are refused.
    DiskFull {
        /// The node.
        node: u16,
    },
    /// Each blocking disk call is delayed by up to `stall_ms`.
    ///
    /// Drawn plans delay a call by up to 30 s.
    DiskStall {
        /// The node.
        node: u16,
        /// The maximum delay added to each call, in milliseconds.
        stall_ms: u64,
    },
    /// No call to the disk returns until the fault ends.
    DiskHang {
        /// The node.
        node: u16,
    },
    /// Bits of synced data flip.
    BitRot {
        /// The node.
        node: u16,
        /// The number of bits.
        bits: u32,
    },
    /// One bit flips in a table or value file. Unlike after other corruption, the disk stays in use and the node must repair it.
    TableDamage {
        /// The node.
        node: u16,
    },
    /// Reads of one sector of a table or value file fail with `EIO`, until the node has replaced the file, or the fault
    /// ends if it has a duration.
    BadSector {
        /// The node.
        node: u16,
    },
    /// The next write lands somewhere else on the disk.
    Misdirect {
        /// The node.
        node: u16,
    },
    /// The machine is suspended: like a pause, but its timers stand still.
    Suspend {
        /// The node.
        node: u16,
        /// Whether all its clocks stand still too, as in a frozen virtual machine.
        frozen: bool,
    },
    /// The wall clock jumps, by up to ten minutes or by days. In a correction, all clocks do, one
    /// by one.
    ClockJump {
        /// The node.
        node: u16,
        /// The signed size of the jump.
        by_ms: i64,
    },
    /// An administrator adds nodes that never run, and removes them at once. They remain in the topology as retired nodes.
    Churn {
        /// The node that receives the request.
        node: u16,
        /// The number of nodes to retire.
        count: u16,
    },
}

/// A part of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DirectoryPart {
    /// The files of the storage engine.
    Store,
    /// The metadata file.
    Metadata,
}

/// Calls to a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskCalls {
    /// Reads.
    Read,
    /// Writes.
    Write,
    /// Syncs of files.
    Sync,
    /// Syncs of directories.
    SyncDir,
}

/// Whether nodes keep an audit log. Its writes change the schedule, so saved plans without this setting have none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Audit {
    /// No audit log.
    #[default]
    Off,
    /// An audit log, as in production.
    On,
}
