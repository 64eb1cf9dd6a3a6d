//! The counters of one node, each defined once with its name and unit.
//!
//! Code increments them by [`Counter`]. Peers and the command line read [`Counters::list`], or individual counters where a
//! released message has a field for them. [`Counters::metrics`] exposes them under names that follow the OpenTelemetry
//! conventions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::wire::{Activity, CounterStatus, Unit};

use crate::telemetry::{Family, Metric};

/// A gauge reported with the counters: 1 while background work yields to requests, otherwise 0.
pub const HAS_REQUESTS: &str = "has_requests";

/// A gauge reported with the counters: the pacer's number of latency samples in the last second.
pub const TIMED_REQUESTS: &str = "timed_requests";

/// A gauge reported with the counters: the recent CPU utilization of requests, in thousandths.
pub const REQUESTS_LOAD: &str = "requests_load";

macro_rules! counters {
    ($($(#[doc = $doc:literal])+ $counter:ident = $name:literal, $unit:ident, $metric:literal $counted:literal;)+) => {
        /// Something that a node counts from its start.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Counter {
            $($(#[doc = $doc])+ $counter,)+
        }

        /// Their names, units and metrics, in the order of [`Counter`].
        const COUNTERS: &[(&str, Unit, Metric)] = &[
            $(($name, Unit::$unit, Metric::counter($metric, $counted, concat!($($doc),+)))),+
        ];
    };
}

counters! {
    /// Puts that this node coordinated.
    Puts = "puts", Count, "atoll.coordinator.puts" "{put}";
    /// Gets that this node coordinated.
    Gets = "gets", Count, "atoll.coordinator.gets" "{get}";
    /// Reads within the datacenter that were refused because they would have missed their deadlines.
    ReadsShed = "reads_shed", Count, "atoll.admission.reads_shed" "{request}";
    /// Writes within the datacenter that were refused because they would have missed their deadlines.
    WritesShed = "writes_shed", Count, "atoll.admission.writes_shed" "{request}";
    /// Requests that need another datacenter, and were refused because they would have missed their deadlines.
    RemoteRequestsShed = "remote_requests_shed", Count, "atoll.admission.remote_requests_shed" "{request}";
    /// Reads and writes that were refused because of the queue for this node's disk.
    DiskRequestsShed = "disk_requests_shed", Count, "atoll.admission.disk_requests_shed" "{request}";
    /// Requests for this node that SDKs refused without sending them, as they have reported.
    ShedByClients = "shed_by_clients", Count, "atoll.admission.shed_by_clients" "{request}";
    /// Changes of serial keys that this node decided, including failed conditions.
    SerialChanges = "serial_changes", Count, "atoll.serial.changes" "{change}";
    /// Prepare rounds of serial keys. A node that wrote a key last needs none.
    SerialPrepares = "serial_prepares", Count, "atoll.serial.prepares" "{round}";
    /// Accept rounds of serial keys. One decides all changes that wait for its key.
    SerialAccepts = "serial_accepts", Count, "atoll.serial.accepts" "{round}";
    /// Times that this node waited for another proposer of a serial key.
    SerialContentions = "serial_contentions", Count, "atoll.serial.contentions" "{round}";
    /// Reads of a Redis or memcached client that were shown only the newest of several concurrent values.
    HiddenSiblings = "hidden_siblings", Count, "atoll.redis.hidden_siblings" "{read}";
    /// Replicas that missed a put.
    ReplicasMissed = "replicas_missed", Count, "atoll.coordinator.replicas_missed" "{replica}";
    /// Batches of gets that were sent to other replicas.
    ReadBatches = "read_batches", Count, "atoll.coordinator.read_batches" "{batch}";
    /// Gets that their batch completed, because all replicas agreed in time.
    BatchedGets = "batched_gets", Count, "atoll.coordinator.batched_gets" "{request}";
    /// Puts and gets that began again because the topology had changed.
    Replanned = "requests_replanned", Count, "atoll.coordinator.replanned" "{request}";
    /// Pages of scans that it answered.
    ScanPages = "scan_pages", Count, "atoll.coordinator.scan_pages" "{page}";
    /// Stored keys that were looked at for these pages: deleted ones and those of other keyspaces, too.
    ScanKeysExamined = "scan_keys_examined", Count, "atoll.coordinator.scan_keys_examined" "{key}";
    /// Pages of change feeds that it answered.
    FeedPages = "feed_pages", Count, "atoll.coordinator.feed_pages" "{page}";
    /// States in these pages.
    FeedStates = "feed_states", Count, "atoll.coordinator.feed_states" "{key}";
    /// Feed requests that were refused because their cursor had expired.
    FeedCursorsExpired = "feed_cursors_expired", Count, "atoll.coordinator.feed_cursors_expired" "{request}";
    /// Stale replicas that gets repaired.
    ReadRepairs = "read_repairs", Count, "atoll.coordinator.read_repairs" "{replica}";
    /// Speculative reads, paid from the budget.
    SpeculativeReads = "speculative_reads", Count, "atoll.coordinator.speculative_reads" "{read}";
    /// Reads beside replicas that had fallen silent; they cost nothing.
    ReplacementReads = "replacement_reads", Count, "atoll.coordinator.replacement_reads" "{read}";
    /// Speculative reads that answered before a replica that was asked earlier.
    SpeculativeReadsWon = "speculative_reads_won", Count, "atoll.coordinator.speculative_reads_won" "{read}";
    /// Times that the budget for speculative reads had too little left.
    SpeculativeReadsRefused = "speculative_reads_refused", Count, "atoll.coordinator.speculative_reads_refused" "{read}";
    /// Writes that lost against a concurrent one in an `lww` keyspace.
    LwwWritesDropped = "lww_writes_dropped", Count, "atoll.replica.lww_writes_dropped" "{write}";
    /// Records whose dots were minted twice, or that prove a rollback.
    VersionAlarms = "version_alarms", Count, "atoll.replica.version_alarms" "{record}";
    /// Partitions compared by their roots, in comparisons that this node began.
    PartitionsCompared = "repair_partitions_compared", Count, "atoll.repair.partitions_compared" "{partition}";
    /// Partitions that differed.
    PartitionsDiffered = "repair_partitions_differed", Count, "atoll.repair.partitions_differed" "{partition}";
    /// Records fetched because they differed or were missing here, but for those that were purged here before.
    RecordsFetched = "repair_records_fetched", Count, "atoll.repair.records_fetched" "{record}";
    /// Those of them that arrived by bulk transfer.
    RecordsIngested = "repair_records_ingested", Count, "atoll.repair.records_ingested" "{record}";
    /// Records sent because they differed or were missing there.
    RecordsSent = "repair_records_sent", Count, "atoll.repair.records_sent" "{record}";
    /// Bytes that repair sent and received, records included.
    RepairBytes = "repair_bytes", Bytes, "atoll.repair.traffic" "By";
    /// The part of it that went to other datacenters, and came from there.
    RepairBytesFar = "repair_bytes_between_datacenters", Bytes, "atoll.repair.far.traffic" "By";
    /// Bytes that bulk transfers to this node saved, because values arrived compressed.
    RepairBytesSaved = "repair_bytes_saved", Bytes, "atoll.repair.saved.traffic" "By";
    /// Comparisons that failed.
    RepairFailures = "repair_failures", Count, "atoll.repair.failures" "{comparison}";
    /// Merkle trees that were not those of what is stored.
    WrongTrees = "repair_wrong_trees", Count, "atoll.repair.wrong_trees" "{tree}";
    /// Bytes that repair sent and received while this node took over data, and had few requests.
    MoveBytes = "move_bytes", Bytes, "atoll.moves.traffic" "By";
    /// Milliseconds that this took.
    MoveTime = "move_milliseconds", Count, "atoll.moves.time" "{millisecond}";
    /// Bytes that repair sent and received while this node took over data beside requests.
    MoveBytesBusy = "move_bytes_beside_requests", Bytes, "atoll.moves.busy.traffic" "By";
    /// Milliseconds that this took.
    MoveTimeBusy = "move_milliseconds_beside_requests", Count, "atoll.moves.busy.time" "{millisecond}";
    /// Hints written.
    HintsWritten = "hints_written", Count, "atoll.hints.written" "{hint}";
    /// Hints whose target holds the record now.
    HintsDelivered = "hints_delivered", Count, "atoll.hints.delivered" "{hint}";
    /// Hints that no longer applied.
    HintsSuperseded = "hints_superseded", Count, "atoll.hints.superseded" "{hint}";
    /// Hints that grew too old.
    HintsExpired = "hints_expired", Count, "atoll.hints.expired" "{hint}";
    /// Hints that were dropped.
    HintsDropped = "hints_dropped", Count, "atoll.hints.dropped" "{hint}";
    /// Misses that became no hint.
    HintsOverflowed = "hints_overflowed", Count, "atoll.hints.overflowed" "{hint}";
    /// Keys purged in the partitions that this node leads.
    KeysPurged = "keys_purged", Count, "atoll.purge.keys" "{key}";
    /// Records that were sent to another datacenter as a delta.
    DeltasSent = "deltas_sent", Count, "atoll.replication.deltas" "{record}";
    /// Deltas whose receiver lacked the base.
    DeltasRejected = "deltas_rejected", Count, "atoll.replication.deltas_rejected" "{record}";
}

/// The counters of one node, since it started. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Counters {
    values: Arc<[AtomicU64; COUNTERS.len()]>,
}

impl Default for Counters {
    fn default() -> Self {
        Self { values: Arc::new([const { AtomicU64::new(0) }; COUNTERS.len()]) }
    }
}

impl Counters {
    /// Adds one to `counter`.
    pub fn increment(&self, counter: Counter) {
        self.add(counter, 1);
    }

    /// Adds `by` to `counter`.
    pub fn add(&self, counter: Counter, by: u64) {
        self.value(counter).fetch_add(by, Ordering::Relaxed);
    }

    /// The current value of `counter`.
    pub fn get(&self, counter: Counter) -> u64 {
        self.value(counter).load(Ordering::Relaxed)
    }

    /// The value of `counter` in a node's activity report; `None` if its release lacks that counter.
    pub fn from_activity(activity: &Activity, counter: Counter) -> Option<u64> {
        activity.counter(COUNTERS.get(counter as usize)?.0)
    }

    /// All counters with their current values.
    pub fn list(&self) -> Vec<CounterStatus> {
        let status = |(&(name, unit, _), value): (&(&str, Unit, Metric), &AtomicU64)| {
            CounterStatus { name: name.to_owned(), unit, value: value.load(Ordering::Relaxed) }
        };
        COUNTERS.iter().zip(self.values.iter()).map(status).collect()
    }

    /// The metric definitions of all counters.
    pub fn definitions() -> impl Iterator<Item = Metric> {
        // The text after `///` begins with a space.
        COUNTERS.iter().map(|(_, _, metric)| Metric { help: metric.help.trim_start(), ..*metric })
    }

    /// All counters as metrics.
    #[expect(clippy::cast_precision_loss, reason = "metrics are floats everywhere")]
    pub fn metrics(&self) -> Vec<Family> {
        let values = self.values.iter().map(|value| value.load(Ordering::Relaxed) as f64);
        Self::definitions().zip(values).map(|(metric, value)| metric.is(value)).collect()
    }

    #[expect(clippy::indexing_slicing, reason = "there is a value for every counter")]
    fn value(&self, counter: Counter) -> &AtomicU64 {
        &self.values[counter as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_counter_has_its_own_name_and_value() {
        let counters = Counters::default();
        counters.add(Counter::RepairBytes, 700);
        counters.increment(Counter::KeysPurged);
        let list = counters.list();
        let of = |name: &str| {
            let found: Vec<&CounterStatus> = list.iter().filter(|one| one.name == name).collect();
            assert_eq!(found.len(), 1, "{name}");
            (found[0].unit, found[0].value)
        };
        assert_eq!(of("repair_bytes"), (Unit::Bytes, 700));
        assert_eq!(of("keys_purged"), (Unit::Count, 1));
        assert_eq!(list.iter().map(|one| one.value).sum::<u64>(), 701);
        assert!(list.iter().all(|one| of(&one.name).1 == one.value));
    }
}
