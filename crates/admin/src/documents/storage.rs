//! The document of `atoll status --storage`.

use atoll_client::Name;
use atoll_client::admin::{
    Activity, ActivityReport, NodeIndexes, NodeReply, StorageReport, StorageStatus,
};
use atoll_protocol::report::activity::{DiskSpace, VALUE_SIZES};
use atoll_protocol::wire::{FilesStatus, ScrubStatus, SyncKind, SyncSpans, SyncStatus, WorkStatus};
use atoll_storage::ValueSizes;
use schemars::JsonSchema;
use serde::Serialize;

use super::indexes;
use super::per_node::NodeList;

/// The storage engine of one node. Counters reset at process start.
#[derive(Serialize, JsonSchema)]
pub struct Storage {
    /// The size of the file system that holds the data directory. Null if unknown.
    disk_bytes: Option<u64>,
    /// Its free space. Null if unknown.
    disk_free_bytes: Option<u64>,
    levels: Vec<Files>,
    value_files: Files,
    value_live_bytes: u64,
    /// Bytes of values that are not sorted and compressed yet. Null if the node has not reported it.
    unsorted_bytes: Option<u64>,
    /// The stored size of sorted values divided by their uncompressed size. Null if the node has not reported it.
    compression_ratio: Option<f64>,
    /// The disk space of its secondary indexes. Null if the node has not reported it.
    index_bytes: Option<u64>,
    memtable_bytes: u64,
    memtables_sealed: u64,
    wal_bytes: u64,
    entries: u64,
    written_bytes: u64,
    groups: u64,
    fsyncs: u64,
    flushes: Work,
    compactions: Work,
    relocations: Work,
    stalls: u64,
    merge_failures: u64,
    damaged_values: u64,
    removals_pending: u64,
    torn_bytes: u64,
    write_amplification_per_mille: u64,
    space_amplification_per_mille: u64,
    cache: Cache,
    scrub: Scrub,
    syncs: Vec<Syncs>,
}

#[derive(Serialize, JsonSchema)]
struct Scrub {
    cycles: u64,
    files: u64,
    bytes: u64,
    found: u64,
    mended: u64,
    gathered: u64,
    damaged: u64,
    unmendable: u64,
}

#[derive(Serialize, JsonSchema)]
struct Files {
    files: u64,
    bytes: u64,
}

#[derive(Serialize, JsonSchema)]
struct Work {
    units: u64,
    bytes: u64,
}

#[derive(Serialize, JsonSchema)]
struct Cache {
    bytes: u64,
    block_hits: u64,
    block_misses: u64,
    value_hits: u64,
    value_misses: u64,
}

#[derive(Serialize, JsonSchema)]
struct Syncs {
    kind: &'static str,
    since_start: SyncLatency,
    last_minute: SyncLatency,
}

#[derive(Serialize, JsonSchema)]
struct SyncLatency {
    count: u64,
    p50_us: u64,
    p99_us: u64,
    max_us: u64,
}

/// The document of `status --storage`.
pub fn document(
    reports: &[StorageReport],
    activity: &[ActivityReport],
    indexes: &[NodeReply<NodeIndexes>],
) -> NodeList<Storage> {
    NodeList::of(reports.iter().map(|StorageReport { node, dc, told }| {
        let disk = activity_of(node, activity).and_then(DiskSpace::from_activity);
        let (values, index_bytes) =
            (value_sizes_of(node, activity), indexes::bytes_of(node, indexes));
        (node, dc, told.as_ref().map(|status| up(status, values, disk, index_bytes)))
    }))
}

/// The value sizes that `node` has reported.
pub fn value_sizes_of(node: &Name, activity: &[ActivityReport]) -> Option<ValueSizes> {
    value_sizes(activity_of(node, activity)?)
}

pub(crate) fn value_sizes(activity: &Activity) -> Option<ValueSizes> {
    let [sorted, sorted_raw, unsorted] = VALUE_SIZES.map(|name| activity.counter(name));
    Some(ValueSizes {
        sorted_bytes: sorted?,
        sorted_raw_bytes: sorted_raw?,
        unsorted_bytes: unsorted?,
    })
}

fn activity_of<'a>(node: &Name, reports: &'a [ActivityReport]) -> Option<&'a Activity> {
    reports.iter().find(|report| report.node == *node)?.told.as_ref().ok()
}

fn scrub(scrub: ScrubStatus) -> Scrub {
    let ScrubStatus { cycles, files, bytes, found, mended, gathered, damaged, unmendable } = scrub;
    Scrub { cycles, files, bytes, found, mended, gathered, damaged, unmendable }
}

fn up(
    status: &StorageStatus,
    values: Option<ValueSizes>,
    disk: Option<DiskSpace>,
    index_bytes: Option<u64>,
) -> Storage {
    let files = |files: &FilesStatus| Files { files: files.files, bytes: files.bytes };
    let work = |work: WorkStatus| Work { units: work.units, bytes: work.bytes };
    Storage {
        disk_bytes: disk.map(|disk| disk.size),
        disk_free_bytes: disk.map(|disk| disk.free),
        levels: status.levels.iter().map(files).collect(),
        value_files: files(&status.value_files),
        value_live_bytes: status.value_live_bytes,
        unsorted_bytes: values.map(|values| values.unsorted_bytes),
        compression_ratio: values.map(ValueSizes::compression_ratio),
        index_bytes,
        memtable_bytes: status.memtable_bytes,
        memtables_sealed: status.memtables_sealed,
        wal_bytes: status.wal_bytes,
        entries: status.entries,
        written_bytes: status.written_bytes,
        groups: status.groups,
        fsyncs: status.fsyncs,
        flushes: work(status.flushes),
        compactions: work(status.compactions),
        relocations: work(status.relocations),
        stalls: status.stalls,
        merge_failures: status.merge_failures,
        damaged_values: status.damaged_values,
        removals_pending: status.removals_pending,
        torn_bytes: status.torn_bytes,
        write_amplification_per_mille: status.write_amplification_per_mille,
        space_amplification_per_mille: status.space_amplification_per_mille,
        cache: Cache {
            bytes: status.cache_bytes,
            block_hits: status.cache_blocks.hits,
            block_misses: status.cache_blocks.misses,
            value_hits: status.cache_values.hits,
            value_misses: status.cache_values.misses,
        },
        scrub: scrub(status.scrub),
        syncs: status.syncs.iter().map(syncs).collect(),
    }
}

fn syncs(syncs: &SyncStatus) -> Syncs {
    let spans = |SyncSpans { count, p50_us, p99_us, max_us }: SyncSpans| SyncLatency {
        count,
        p50_us,
        p99_us,
        max_us,
    };
    let kind = match syncs.kind {
        SyncKind::Log => "log",
        SyncKind::Table => "table",
        SyncKind::Values => "values",
        SyncKind::Manifest => "manifest",
        SyncKind::Other => "other",
    };
    Syncs { kind, since_start: spans(syncs.since_start), last_minute: spans(syncs.last_minute) }
}
