//! The definitions of the node's metrics, apart from those in `telemetry`.

use crate::telemetry::Metric;

/// Defines metrics as constants.
macro_rules! metrics {
    ($($constant:ident = $kind:ident $name:literal $unit:literal, $help:literal;)+) => {
        $(pub(super) const $constant: Metric = Metric::$kind($name, $unit, $help);)+

        /// All metrics, in order of definition.
        pub(super) const ALL: &[Metric] = &[$($constant),+];
    };
}

metrics! {
    LAG = gauge "atoll.replication.lag" "s", "Age of the oldest write of this node that is not known to be stored in another datacenter, less half the round trip.";
    REQUESTS = histogram "atoll.coordinator.request.duration" "s", "Gets, puts and transactions of clients, from the request to the answer.";

    BUILD = gauge "atoll.build.info" "{build}", "Always 1; the version of the node is a label.";
    DISK_STALLED = gauge "atoll.disk.stalled" "{disk}", "1 while disk operations hang or take seconds; otherwise 0.";
    OVERLOADED = gauge "atoll.node.overloaded" "{node}", "1 for the resource that limits the node while it sheds requests; otherwise 0.";
    READY = gauge "atoll.node.ready" "{node}", "1 if the node serves, as `/readyz` says; 0 if requests should go elsewhere.";
    UPTIME = gauge "atoll.node.uptime" "s", "Time since the node started.";
    CPU_TIME = counter "atoll.cpu.time" "s", "User and system CPU time of the process.";
    CPU_LIMIT = gauge "atoll.cpu.limit" "{cpu}", "CPUs that the process may use, by its affinity and the quota of its control group.";
    FILES_OPEN = gauge "atoll.files.open" "{file}", "Open file descriptors, including sockets.";
    FILES_LIMIT = gauge "atoll.files.limit" "{file}", "Limit on open file descriptors.";
    MEMORY_RESIDENT = gauge "atoll.memory.resident" "By", "Resident memory of the process.";
    READ_MEMORY = gauge "atoll.memory.reads" "By", "Memory reserved for reads and their unsent replies.";
    READS_WAITING = gauge "atoll.memory.waiting_reads" "{request}", "Reads that wait for memory.";
    STUCK_LOCKS = gauge "atoll.transactions.stuck_locks" "{lock}", "Locks that this node has been unable to resolve for 10 s or more.";
    LOCK_WAITS = histogram "atoll.transactions.lock_wait" "s", "How long requests have waited for the locks of transactions, or for their group. Waits under 1 ms are omitted.";
    MEMORY_LIMIT = gauge "atoll.memory.limit" "By", "Memory that the process may use: the limit of its control group, or the physical memory if that is less.";
    CONDITION = gauge "atoll.node.condition" "{condition}", "1 for each thing that is wrong with the node, as `atoll status` shows it.";
    LOG_LOST = counter "atoll.log.lost" "{line}", "Lines that the log has lost: it was not read, or its disk was full.";
    CLIENTS = gauge "atoll.node.clients" "{connection}", "Connections of clients.";
    OPERATIONS = gauge "atoll.coordinator.operations" "{operation}", "Gets and puts under way.";
    EXPIRY = gauge "atoll.tls.certificate.remaining" "s", "Time until the certificate of the node expires.";
    CA_EXPIRY = gauge "atoll.tls.ca.remaining" "s", "Time until the CA that issued the node's certificate expires.";
    CLIENT_EXPIRY = gauge "atoll.tls.client_certificate.remaining" "s", "Time until the first certificate of a connected QUIC client or admin expires; absent without one.";
    GATEWAY_EXPIRY = gauge "atoll.tls.gateway_certificate.remaining" "s", "Time until the first certificate in the gateways' chain expires; absent without gateway TLS.";

    LAG_UNCERTAIN = gauge "atoll.replication.lag_uncertain" "{link}", "1 while the replication lag is only an upper bound, as after a crash or dropped hints.";
    REPLICATION_QUEUED = gauge "atoll.replication.queued" "By", "Bytes that wait in memory for another datacenter.";
    REPLICATION_SENT = counter "atoll.replication.sent" "By", "Bytes replicated to another datacenter, after compression.";
    REPLICATION_UNCOMPRESSED = counter "atoll.replication.uncompressed" "By", "Bytes replicated to another datacenter, before compression.";
    REPLICATION_LIMIT = gauge "atoll.replication.limit" "By", "Bytes per second that all nodes of this datacenter together may send to another one; absent without a limit.";
    CATCH_UP = gauge "atoll.replication.catch_up" "s", "Estimated time until the backlog for another datacenter is sent; absent while it is not shrinking.";
    DETOUR = gauge "atoll.replication.detour" "{link}", "1 while writes reach a datacenter through a third one.";

    INDEX_BYTES = gauge "atoll.index.size" "By", "Disk space of all secondary indexes.";
    INDEX_LAG = gauge "atoll.index.lag" "s", "How far the secondary indexes are behind the writes. Above 0.1 s, writes of indexed keys are slowed down.";
    INDEX_UNBUILT = gauge "atoll.index.unbuilt" "{partition}", "Partitions that remain to be built, in all secondary indexes.";
    INDEX_EXAMINED = counter "atoll.index.examined" "{entry}", "Index entries that this node has examined for queries, including deleted ones.";
    QUERY_PAGES = counter "atoll.query.pages" "{page}", "Pages of queries that this node has coordinated.";
    QUERY_NODES = counter "atoll.query.requests" "{request}", "Requests to replicas for these pages, including those to this node.";
    QUERY_READS = counter "atoll.query.second_reads" "{key}", "Keys that queries have read again, because replicas differed or the key was locked.";

    PUBSUB_SUBSCRIPTIONS = gauge "atoll.pubsub.subscriptions" "{subscription}", "Channel and pattern subscriptions of this node's clients.";
    PUBSUB_PUBLISHED = counter "atoll.pubsub.published" "{message}", "Messages that clients published at this node.";
    PUBSUB_DELIVERED = counter "atoll.pubsub.delivered" "{message}", "Messages queued for this node's subscribers, counted once per subscription.";
    PUBSUB_SENT = counter "atoll.pubsub.sent" "{message}", "Messages published at this node and sent to other nodes, counted once per datacenter.";
    PUBSUB_UNCONFIRMED = counter "atoll.pubsub.unconfirmed" "{message}", "Sent messages that some node with subscribers did not confirm. They may be lost.";
    PUBSUB_QUEUED = gauge "atoll.pubsub.queued" "By", "Bytes of messages that wait for subscribers or for other nodes.";
    PUBSUB_SLOW = counter "atoll.pubsub.slow_subscribers" "{connection}", "Subscribers that were disconnected because too many messages were queued.";

    CLIENT_REQUESTS = counter "atoll.client.requests" "{request}", "Admitted reads and writes by client name. Names after the first 100 are summed as `_other`.";
    CLIENT_ERRORS = counter "atoll.client.errors" "{request}", "Refused and failed requests by client name and reason: `denied`, `rate_limit`, `share` or `failed`.";
    CLIENT_IN_FLIGHT = gauge "atoll.client.in_flight" "{request}", "Reads and writes in flight by client name.";
    KEYSPACE_REQUESTS = counter "atoll.keyspace.requests" "{request}", "Admitted reads and writes by keyspace. Names after the first 100 are summed as `_other`.";
    KEYSPACE_SIZE = gauge "atoll.keyspace.size" "By", "Estimated live data in one copy of a keyspace in the whole cluster, before compression.";
    KEYSPACE_KEYS = gauge "atoll.keyspace.keys" "{key}", "Estimated live keys of a keyspace in the whole cluster.";
    KEYSPACE_DEAD = gauge "atoll.keyspace.dead" "By", "Estimated deleted and expired records that await purging in one copy of a keyspace, before compression.";
    KEYSPACE_FULL = gauge "atoll.keyspace.full" "{keyspace}", "1 while the storage quota of a keyspace refuses writes; otherwise 0. Absent without a quota.";
    KEYSPACE_QUOTA = gauge "atoll.keyspace.quota" "By", "Storage quota of a keyspace; absent without one.";
    AUDIT_UNWRITTEN = gauge "atoll.audit.unwritten" "{record}", "Audit records that wait in memory after a disk error.";
    AUDIT_LOST = counter "atoll.audit.lost" "{record}", "Audit records that were dropped because too many were waiting for the disk.";

    NODES = gauge "atoll.cluster.nodes" "{node}", "Nodes by datacenter and state, as this node sees them.";
    PARTITIONS = gauge "atoll.cluster.partitions" "{partition}", "Partitions by datacenter and the replicas that are up there: all, a majority, or less.";
    ROUND_TRIP = gauge "atoll.network.round_trip" "s", "Round trip to the nearest node of a datacenter.";
    PATH_SENT = gauge "atoll.network.sent" "By", "Bytes sent on the connections that are open now.";
    PATH_RECEIVED = gauge "atoll.network.received" "By", "Bytes received on the connections that are open now.";
    PATH_SENT_PACKETS = gauge "atoll.network.sent_packets" "{packet}", "Packets sent on the connections that are open now.";
    PATH_LOST = gauge "atoll.network.lost_packets" "{packet}", "Packets lost on the connections that are open now.";
    CLOCK_DIFFERENCE = gauge "atoll.clock.difference" "s", "How far the clock of this machine is from that of most nodes.";

    DISK_FREE = gauge "atoll.disk.free" "By", "Free space where the data directory is.";
    DISK_SIZE = gauge "atoll.disk.size" "By", "Size of the file system where the data directory is.";
    DATA_BYTES = gauge "atoll.storage.size" "By", "Bytes in tables, value files and memtables.";
    GARBAGE_BYTES = gauge "atoll.storage.garbage" "By", "Bytes in value files that no table points to.";
    UNSORTED_BYTES = gauge "atoll.storage.unsorted" "By", "Bytes of values that are not sorted and compressed yet. Scans and transfers read them at random.";
    COMPRESSION_RATIO = gauge "atoll.storage.compression_ratio" "{share}", "Stored size of sorted values divided by their uncompressed size; 1 if there are none.";
    LEVEL_ZERO = gauge "atoll.storage.level_zero" "{table}", "Tables in level 0. Many of them slow reads down: compaction is behind.";
    SEALED = gauge "atoll.storage.sealed_memtables" "{memtable}", "Memtables that wait for a flush.";
    WRITTEN_BYTES = counter "atoll.storage.written" "By", "Bytes of data that the engine was given to write.";
    FLUSHED_BYTES = counter "atoll.storage.flushed" "By", "Bytes that flushes wrote.";
    COMPACTED_BYTES = counter "atoll.storage.compacted" "By", "Bytes that compactions wrote.";
    STALLS = counter "atoll.storage.stalls" "{write}", "Writes that had to wait for a flush or a compaction.";
    SYNC_P99 = gauge "atoll.storage.sync.p99" "s", "Time within which 99 of 100 syncs of the log ended, in the last minute.";
    SCRUB_DAMAGED = gauge "atoll.storage.damaged_files" "{file}", "Damaged files that are not repaired yet.";

    HINTS_WAITING = gauge "atoll.hints.waiting" "{hint}", "Keys that nodes of a datacenter have missed, and that this node will deliver to them.";
    HINTS_USED = gauge "atoll.hints.used" "{share}", "Share of the room for hints that is taken, for the node of a datacenter that has most; from 1 on, misses are left to repair.";
    HINTS_OLDEST = gauge "atoll.hints.oldest" "s", "Age of the oldest hint for a node of a datacenter; 0 if none waits.";
    REPAIR_PENDING = gauge "atoll.repair.pending" "{comparison}", "Comparisons with other replicas that are due now.";
    REPAIR_CYCLE = gauge "atoll.repair.cycle" "s", "Time in which every partition is to be compared with every other replica.";
    REPAIR_AGE = gauge "atoll.repair.last_round" "s", "Time since the last complete round of comparisons began, with the peer that is furthest behind.";
    PURGE_WAITING = gauge "atoll.purge.waiting" "{key}", "Keys of which only deletions and expired values are left.";
    PURGE_BLOCKED = gauge "atoll.purge.blocked" "s", "For how long another node has kept deletions from being purged.";
    WORKER_ERRORS = counter "atoll.worker.errors" "{error}", "Errors of background workers. What failed is tried again.";
}
