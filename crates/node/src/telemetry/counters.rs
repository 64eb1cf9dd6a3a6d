//! The counters of one node, each defined once with its name and unit.
//!
//! Code increments them by [`Counter`]. Peers and the command line read [`Counters::list`], or individual counters where a
//! released message has a field for them. [`Counters::metrics`] exposes them under names that follow the OpenTelemetry
//! conventions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::report::activity;
use atoll_protocol::wire::{CounterStatus, Unit};

use crate::telemetry::{Family, Metric};

macro_rules! counters {
    ($($(#[doc = $doc:literal])+ $counter:ident = $name:expr, $unit:ident, $metric:literal $counted:literal;)+) => {
        /// Something that a node counts from its start.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Counter {
            $($(#[doc = $doc])+ $counter,)+
        }

        /// The name, unit and metric of each counter, in the order of [`Counter`].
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
    /// Requests for this node that SDKs refused without sending them, and connections that callers closed while they waited for a gateway.
    ShedByClients = "shed_by_clients", Count, "atoll.admission.shed_by_clients" "{request}";
    /// Changes of serial keys that this node decided, including failed conditions.
    SerialChanges = "serial_changes", Count, "atoll.serial.changes" "{change}";
    /// Prepare rounds for serial keys. The node that last wrote a key skips this round.
    SerialPrepares = "serial_prepares", Count, "atoll.serial.prepares" "{round}";
    /// Accept rounds for serial keys. Each round decides all queued changes of one key.
    SerialAccepts = "serial_accepts", Count, "atoll.serial.accepts" "{round}";
    /// Times that this node waited for another proposer of a serial key.
    SerialContentions = "serial_contentions", Count, "atoll.serial.contentions" "{round}";
    /// Linearizable gets in keyspaces with local reads that this node answered alone.
    LocalGets = "local_gets", Count, "atoll.serial.local_gets" "{get}";
    /// Linearizable gets in keyspaces with local reads for which this node asked a quorum.
    QuorumGets = "quorum_gets", Count, "atoll.serial.quorum_gets" "{get}";
    /// Transactions that this node has driven to a commit, including recognized retries.
    TransactionsCommitted = "transactions_committed", Count, "atoll.transactions.committed" "{transaction}";
    /// Transactions that wrote nothing because of a condition, a bound or a limit.
    TransactionsAborted = "transactions_aborted", Count, "atoll.transactions.aborted" "{transaction}";
    /// Attempts of transactions that were lost and repeated.
    TransactionRetries = "transaction_retries", Count, "atoll.transactions.retries" "{attempt}";
    /// Groups of transactions that this node has driven, including groups of one.
    TransactionGroups = "transaction_groups", Count, "atoll.transactions.groups" "{group}";
    /// Those of them that have committed together with their locks.
    TransactionsStaged = "transactions_staged", Count, "atoll.transactions.staged" "{group}";
    /// Locks and decisions that this node has begun to resolve, because of a deadlock or a dead driver.
    TransactionsResolved = "transactions_resolved", Count, "atoll.transactions.resolved" "{attempt}";
    /// Requests that failed because their key stayed locked.
    LockTimeouts = "lock_timeouts", Count, "atoll.transactions.lock_timeouts" "{request}";
    /// Redis or memcached reads that returned only the newest of several concurrent values.
    HiddenSiblings = "hidden_siblings", Count, "atoll.redis.hidden_siblings" "{read}";
    /// Replicas that missed a put.
    ReplicasMissed = "replicas_missed", Count, "atoll.coordinator.replicas_missed" "{replica}";
    /// Batches of gets that were sent to other replicas.
    ReadBatches = "read_batches", Count, "atoll.coordinator.read_batches" "{batch}";
    /// Gets completed by a batched read, because all replicas agreed in time.
    BatchedGets = "batched_gets", Count, "atoll.coordinator.batched_gets" "{request}";
    /// Puts and gets restarted after a topology change.
    Replanned = "requests_replanned", Count, "atoll.coordinator.replanned" "{request}";
    /// Scan pages that this node returned.
    ScanPages = "scan_pages", Count, "atoll.coordinator.scan_pages" "{page}";
    /// Stored keys examined by scans, including deleted keys and keys of other keyspaces.
    ScanKeysExamined = "scan_keys_examined", Count, "atoll.coordinator.scan_keys_examined" "{key}";
    /// Change feed pages that this node returned.
    FeedPages = "feed_pages", Count, "atoll.coordinator.feed_pages" "{page}";
    /// Key states returned in change feed pages.
    FeedStates = "feed_states", Count, "atoll.coordinator.feed_states" "{key}";
    /// Feed requests that were refused because their cursor had expired.
    FeedCursorsExpired = "feed_cursors_expired", Count, "atoll.coordinator.feed_cursors_expired" "{request}";
    /// Stale replicas updated by read repair.
    ReadRepairs = "read_repairs", Count, "atoll.coordinator.read_repairs" "{replica}";
    /// Speculative reads charged to the speculation budget.
    SpeculativeReads = "speculative_reads", Count, "atoll.coordinator.speculative_reads" "{read}";
    /// Extra reads sent because a replica was unresponsive, not charged to the speculation budget.
    ReplacementReads = "replacement_reads", Count, "atoll.coordinator.replacement_reads" "{read}";
    /// Speculative reads that answered before a replica that was asked earlier.
    SpeculativeReadsWon = "speculative_reads_won", Count, "atoll.coordinator.speculative_reads_won" "{read}";
    /// Times that a speculative read was refused because the budget was exhausted.
    SpeculativeReadsRefused = "speculative_reads_refused", Count, "atoll.coordinator.speculative_reads_refused" "{read}";
    /// Writes discarded in favour of a concurrent write in an `lww` keyspace.
    LwwWritesDropped = "lww_writes_dropped", Count, "atoll.replica.lww_writes_dropped" "{write}";
    /// Records that reuse a write ID (dot), or that reveal a rollback.
    VersionAlarms = "version_alarms", Count, "atoll.replica.version_alarms" "{record}";
    /// Partitions whose Merkle roots were compared in repairs that this node started.
    PartitionsCompared = "repair_partitions_compared", Count, "atoll.repair.partitions_compared" "{partition}";
    /// Partitions that repair found to differ between replicas.
    PartitionsDiffered = "repair_partitions_differed", Count, "atoll.repair.partitions_differed" "{partition}";
    /// Differing or missing records that repair fetched, excluding records that this node had already purged.
    RecordsFetched = "repair_records_fetched", Count, "atoll.repair.records_fetched" "{record}";
    /// Records that repair fetched by bulk transfer.
    RecordsIngested = "repair_records_ingested", Count, "atoll.repair.records_ingested" "{record}";
    /// Records that repair sent because the peer's copy differed or was missing.
    RecordsSent = "repair_records_sent", Count, "atoll.repair.records_sent" "{record}";
    /// Bytes that repair sent and received, records included.
    RepairBytes = "repair_bytes", Bytes, "atoll.repair.traffic" "By";
    /// Bytes that repair sent to and received from other datacenters.
    RepairBytesFar = "repair_bytes_between_datacenters", Bytes, "atoll.repair.far.traffic" "By";
    /// Bytes saved by compressed values in bulk transfers to this node.
    RepairBytesSaved = "repair_bytes_saved", Bytes, "atoll.repair.saved.traffic" "By";
    /// Repair comparisons that failed.
    RepairFailures = "repair_failures", Count, "atoll.repair.failures" "{comparison}";
    /// Merkle trees that did not match the stored data.
    WrongTrees = "repair_wrong_trees", Count, "atoll.repair.wrong_trees" "{tree}";
    /// Bytes sent and received to move data to this node while its request load was low.
    MoveBytes = activity::MOVE_BYTES, Bytes, "atoll.moves.traffic" "By";
    /// Milliseconds spent moving data to this node while its request load was low.
    MoveTime = activity::MOVE_TIME, Count, "atoll.moves.time" "{millisecond}";
    /// Bytes sent and received to move data to this node while it was busy with requests.
    MoveBytesBusy = activity::MOVE_BYTES_BUSY, Bytes, "atoll.moves.busy.traffic" "By";
    /// Milliseconds spent moving data to this node while it was busy with requests.
    MoveTimeBusy = activity::MOVE_TIME_BUSY, Count, "atoll.moves.busy.time" "{millisecond}";
    /// Hints written.
    HintsWritten = "hints_written", Count, "atoll.hints.written" "{hint}";
    /// Hints delivered to their target replica.
    HintsDelivered = "hints_delivered", Count, "atoll.hints.delivered" "{hint}";
    /// Hints that no longer applied.
    HintsSuperseded = "hints_superseded", Count, "atoll.hints.superseded" "{hint}";
    /// Hints that expired before delivery.
    HintsExpired = "hints_expired", Count, "atoll.hints.expired" "{hint}";
    /// Hints that were dropped.
    HintsDropped = "hints_dropped", Count, "atoll.hints.dropped" "{hint}";
    /// Missed writes for which no hint could be stored.
    HintsOverflowed = "hints_overflowed", Count, "atoll.hints.overflowed" "{hint}";
    /// Keys purged in the partitions that this node leads.
    KeysPurged = "keys_purged", Count, "atoll.purge.keys" "{key}";
    /// Records that were sent to another datacenter as a delta.
    DeltasSent = "deltas_sent", Count, "atoll.replication.deltas" "{record}";
    /// Deltas rejected because the receiver lacked the base version.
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
