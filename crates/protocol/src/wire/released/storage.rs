//! Storage engine statistics.
//!
//! These diagnostics are requested separately from the node status, which is polled frequently.
//!
//! Invariants
//! - Counters are cumulative since process start. Sizes are current values.
//! - The reports of [`NODES_MAX`](crate::limits::NODES_MAX) nodes fit in one frame, provided that
//!   the sender respects [`LEVELS_MAX`] and [`REASON_BYTES_MAX`].

use serde::{Deserialize, Serialize};

use crate::ids::Name;

/// Maximum LSM levels in a report. A petabyte of data needs seven.
pub const LEVELS_MAX: usize = 8;

/// Maximum length of an error message in a report, in bytes: about one sentence.
pub const REASON_BYTES_MAX: usize = 256;

/// Truncates `reason` to [`REASON_BYTES_MAX`] at a character boundary.
pub fn cut_reason(mut reason: String) -> String {
    let end = reason.floor_char_boundary(REASON_BYTES_MAX);
    reason.truncate(end);
    reason
}

/// The storage report of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageReport {
    /// The node's name.
    pub node: Name,
    /// The node's datacenter.
    pub dc: Name,
    /// The node's storage status, or the reason why it is unavailable.
    pub told: Result<StorageStatus, String>,
}

/// The statistics of a storage engine. Counters reset when the node restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageStatus {
    /// Tables by level, from level 0.
    pub levels: Vec<FilesStatus>,
    /// Files that hold values stored separately from their keys.
    pub value_files: FilesStatus,
    /// Bytes in value files that tables still reference.
    pub value_live_bytes: u64,
    /// Estimated bytes of all memtables.
    pub memtable_bytes: u64,
    /// Memtables waiting to be flushed.
    pub memtables_sealed: u64,
    /// The size of the active write-ahead log (WAL) segment, in bytes.
    pub wal_bytes: u64,
    /// Operations written.
    pub entries: u64,
    /// Bytes of write batches, as encoded in the WAL.
    pub written_bytes: u64,
    /// Group commits.
    pub groups: u64,
    /// WAL syncs.
    pub fsyncs: u64,
    /// Memtable flushes.
    pub flushes: WorkStatus,
    /// Table compactions.
    pub compactions: WorkStatus,
    /// Relocations of live values out of files that are mostly garbage.
    pub relocations: WorkStatus,
    /// Write stalls: times that a writer first had to flush or compact.
    pub stalls: u64,
    /// Keys whose records background work could not merge.
    pub merge_failures: u64,
    /// Corrupt values that could not be relocated.
    pub damaged_values: u64,
    /// Obsolete files that are still held by a reader.
    pub removals_pending: u64,
    /// Bytes of torn WAL tail truncated during recovery.
    pub torn_bytes: u64,
    /// Bytes written to disk per 1,000 bytes of write batches.
    pub write_amplification_per_mille: u64,
    /// Bytes on disk per 1,000 bytes of known live data.
    pub space_amplification_per_mille: u64,
    /// Bytes in the cache.
    pub cache_bytes: u64,
    /// Cache lookups for blocks.
    pub cache_blocks: CacheUsageStatus,
    /// Cache lookups for values.
    pub cache_values: CacheUsageStatus,
    /// Corruption detection and repair.
    pub scrub: ScrubStatus,
    /// Sync latency by kind of file. Kinds with no syncs are omitted.
    pub syncs: Vec<SyncStatus>,
}

/// The number and size of a set of files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesStatus {
    /// The number of files.
    pub files: u64,
    /// Their total size in bytes.
    pub bytes: u64,
}

/// Background work of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkStatus {
    /// Units of work completed.
    pub units: u64,
    /// Bytes written.
    pub bytes: u64,
}

/// Counters of the scrub, which detects and repairs corrupt files. A file can be counted more than
/// once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubStatus {
    /// Complete passes over all files.
    pub cycles: u64,
    /// Files checked.
    pub files: u64,
    /// Bytes checked.
    pub bytes: u64,
    /// Files found damaged, by the scrub or by a read.
    pub found: u64,
    /// Damaged files that were repaired from other replicas.
    pub mended: u64,
    /// Records merged from other replicas during those repairs.
    pub gathered: u64,
    /// Damaged files awaiting repair.
    pub damaged: u64,
    /// Damaged files that contain keys with no other replica.
    pub unmendable: u64,
}

/// Cache hit and miss counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheUsageStatus {
    /// Lookups served from the cache.
    pub hits: u64,
    /// Lookups not found in the cache.
    pub misses: u64,
}

/// Sync latency for one kind of file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncStatus {
    /// The kind of file.
    pub kind: SyncKind,
    /// Since the node's process started.
    pub since_start: SyncSpans,
    /// Within the last minute.
    pub last_minute: SyncSpans,
}

/// The kinds of file for which sync latency is tracked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SyncKind {
    /// An active WAL segment. Writers wait for these syncs.
    Log,
    /// A table.
    Table,
    /// A file of merged or relocated values.
    Values,
    /// A manifest.
    Manifest,
    /// Anything else: a WAL segment not yet in use, the pointer to the current manifest, or a
    /// directory.
    Other,
}

/// A latency summary, in microseconds. All fields are 0 if there were no syncs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncSpans {
    /// Number of syncs.
    pub count: u64,
    /// The median latency.
    pub p50_us: u64,
    /// The 99th percentile latency.
    pub p99_us: u64,
    /// The maximum latency.
    pub max_us: u64,
}
