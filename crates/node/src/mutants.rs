//! Seeded bugs of the node, for testing the simulator (`docs/internals/seeded-bugs.md`). Shipped builds contain none.

pub(crate) use atoll_seeded_bug::seeded_bug;

atoll_seeded_bug::mutants! {
    /// An isolated node keeps coordinating requests until its connections time out, instead of rejecting them
    /// (`request/coordinator`).
    /// Circumstance: an isolated node that clients still reach.
    IsolatedNodeCoordinates = "isolated-node-coordinates", "Atoll 2026-12", "P11", Tests("scenarios", "sick::an_isolated"),
        "writes have an unknown outcome for four seconds";

    /// A node that hears any neighbour considers itself healthy (`control/monitor`).
    /// Circumstance: a node is cut off from all but one peer.
    OnePeerHidesIsolation = "one-peer-hides-isolation", "Atoll 2027-01", "P11", Tests("scenarios", "sick::a_partly_isolated"),
        "writes time out at a node that cannot reach a quorum";

    /// A forwarded write waits for a newer topology until its deadline (`request/service/peer`).
    /// Circumstance: the topology changes while a node is paused, or its disk is full.
    ForwardedWriteAwaitsTopology = "forwarded-write-awaits-topology", "Atoll 2027-01", "P11", Tests("scenarios", "sick::a_node_with_an_old_topology"),
        "writes time out although other replicas could coordinate them";

    /// A proposal that cannot meet its level keeps the key until its deadline (`request/changes/serial`).
    /// Circumstance: a serial key is used at `ALL` and at `QUORUM` beside a full disk.
    StrongLevelBlocksKey = "strong-level-blocks-key", "Atoll 2027-01", "P11", Tests("scenarios", "sick::a_request_at_all"),
        "a read at ALL makes writes at QUORUM time out";

    /// A proposer that has handed its key over does not ask the new replicas for the outcome (`request/changes/serial`).
    /// Circumstance: a contended serial key moves.
    FormerReplicaGivesUp = "former-replica-gives-up", "Atoll 2027-01", "P11", Tests("scenarios", "scaling::busy_serial_keys"),
        "a write in flight at the end of a move has an unknown outcome";

    /// A link that the peer closes after the handshake is reopened at once (`cluster/membership/dial`).
    /// Circumstance: a node joins while another cannot store the topology.
    RedialWithoutBackoff = "redial-without-backoff", "Atoll 2027-01", "P11", Tests("scenarios", "scaling::a_new_server_backs_off"),
        "a node with a full disk gets hundreds of handshakes a second";

    /// A topology that was not stored is fetched again at once (`control/topology/follow`).
    /// Circumstance: the topology changes while a disk is full.
    RefetchWithoutBackoff = "refetch-without-backoff", "Atoll 2027-01", "P11", Tests("scenarios", "scaling::a_new_server_backs_off"),
        "a node with a full disk fetches and decodes the topology in a busy loop";

    /// A process on another host replaces one that does not reply within a second (`cluster/net/duplicate_node`).
    /// Circumstance: a clone starts while the original is slow.
    SlowOriginalReplaced = "slow-original-replaced", "Atoll 2027-01", "P1", Tests("scenarios", "regressions::a_clone_does_not"),
        "a clone's acknowledgement counts towards a quorum";

    /// Peers are not told that a node is impaired (`cluster/membership/gossip`).
    /// Circumstance: a hung disk.
    ImpairmentNotGossiped = "impairment-not-gossiped", "Atoll 2026-12", "P11", Tests("scenarios", "sick::a_hung"),
        "healthy nodes forward writes to a stalled one";

    /// A stopping node does not wait for its peers (`server/node`).
    /// Circumstance: a clean stop under load.
    StopWithoutHandover = "stop-without-handover", "Atoll 2026-12", "P11", Tests("scenarios", "sick::a_rolling"),
        "clients of other nodes get unknown outcomes";

    /// A node computes expiry times while its clock is disputed (`request/coordinator/decline`).
    /// Circumstance: a start with a slow clock while another node is unreachable.
    DisputedClockSetsExpiry = "disputed-clock-sets-expiry", "Atoll 2026-12", "P1", Tests("scenarios", "sick::a_wrong_clock"),
        "new values expire early";

    /// Hints do not count as replication lag (`request/coordinator/lag`).
    /// Circumstance: a cut link that returns with a backlog.
    LagIgnoresHints = "lag-ignores-hints", "Atoll 2026-12", "P7", Tests("scenarios", "wan::"),
        "the reported lag is too low during a catch-up";

    /// A delta is applied without checking that the receiver has the record that it was computed from (`request/delta`).
    /// Circumstance: the receiver has a different version of the record.
    DeltaBaseUnchecked = "delta-base-unchecked", "Atoll 2026-12", "P2", Tests("atoll_node", "request::delta::"),
        "a replica stores a value that was never written";

    /// A relay caches one base record for deltas per key, instead of one per key and coordinator (`request/delta`).
    /// Circumstance: three datacenters edit one large record concurrently.
    SendersShareDeltaBase = "senders-share-delta-base", "Atoll 2026-12", "P7", Tests("scenarios", "wan::concurrent_edits"),
        "each edit of a contended hash sends the whole hash";

    /// The end of a second link that was never used counts as the loss of its peer.
    /// Circumstance: a node was added with the address of another one, so all nodes keep dialling that one.
    UnusedLinkFailsPuts = "unused-link-fails-puts", "Atoll 2026-12", "P9", Tests("atoll_node", "cluster::net::"),
        "puts in flight fail although their replicas acknowledge them";

    /// A request is sent with the newest epoch, not the one that it was planned in (`cluster/net`).
    /// Circumstance: a partition becomes joint between the plan of a request and one of its messages.
    FrameSaysNewestEpoch = "frame-says-newest-epoch", "moves riak_kv#1754", "P3", Tests("atoll_node", "cluster::net::"),
        "an old owner serves a request that bypasses the new owner after the handover";

    /// A request that replicas reject for its outdated topology fails, instead of being retried with the new owners
    /// (`request/coordinator`).
    /// Circumstance: one replica is down, and the owners of the key change.
    OldPlanKept = "old-plan-kept", "moves beside a node that is down", "P9", Tests("atoll_node", "request::coordinator::"),
        "a request fails although the present owners could meet its level";

    /// A coordinator reports replicas as down while it is connecting to them (`request/coordinator/replan`).
    /// Circumstance: a new node that has reached only one peer.
    ConnectingCountsAsDown = "connecting-counts-as-down", "Atoll 2026-12", "P9", Tests("scenarios", "scaling::servers_that_start"),
        "a starting server answers Unavailable although all replicas are alive";

    /// A scan ends at the first empty page (`request/scan`).
    /// Circumstance: a partition without matching keys, followed by one with matching keys.
    EmptyPageIsTheEnd = "empty-page-is-the-end", "scans riak_cs#781", "P3", Cluster,
        "a scan stops at an empty page and misses later keys";

    /// A replica extends the TTL of a value that has expired by its clock (`store/replica/stripe`).
    /// Circumstance: an extension that arrives late, while the owners agree that the value is dead.
    ExtendedTooLate = "extended-too-late", "Atoll 2026-12", "P2", Tests("atoll_node", "store::replica::"),
        "one owner keeps a value that the others have purged";

    /// A node with a stale topology reports refusals by former owners as `Unavailable` (`request/coordinator/replan`).
    /// Circumstance: a scan at a node whose disk stalls during a move.
    StaleScanUnavailable = "stale-scan-unavailable", "Atoll 2026-12", "P11", Tests("scenarios", "a_node_that_missed_a_move_redirects"),
        "a scan fails although any other node could answer it";

    /// A scan counts a new owner as down before the first attempt to connect has ended (`request/coordinator/replan`).
    /// Circumstance: a node catches up on a topology in which nodes have joined.
    ScanFailsBeforeDial = "scan-fails-before-dial", "Atoll 2026-12", "P11", Tests("atoll_node", "request::coordinator::replan"),
        "a scan fails although its replicas are up";

    /// A replica answers a scan of a partition that it has handed over, instead of rejecting it (`request/scan`).
    /// Circumstance: a scan at a node that has missed a move, after a write to the new owners.
    GivenAwayIsEmpty = "given-away-is-empty", "Riak riak#305", "P3", Tests("scenarios", "a_scan_at_a_node_that_missed_a_move"),
        "a scan misses keys of a partition that has moved";

    /// A context is bound to the token of its key, which all keys of a group share (`store/replica/keys`).
    /// Circumstance: a put with the context of another key of its group, while the key has siblings that no client has read.
    ContextBoundToGroup = "context-bound-to-group", "Atoll 2026-12", "P2", Tests("atoll_node", "store::replica::"),
        "one key's context discards values of another key in the same group";

    /// A put ignores the session's context (`request/coordinator/session`).
    /// Circumstance: a session that read or wrote a key, and then writes it at a replica that missed that.
    SessionPutForgotten = "session-put-forgotten", "U23 session after fail-over", "P4", Cluster,
        "a session's put is coordinated by a replica that is behind the session";

    /// Speculative reads ignore their budget (`request/coordinator/budget`).
    /// Circumstance: more slow reads since a node's start than its initial budget allows.
    HedgeBudgetIgnored = "hedge-budget-ignored", "U14 scylladb#7472", "P9", Cluster,
        "speculative reads go out without a budget";

    /// The next counter is taken from the key's stored record instead of the partition (`store/replica/stripe`).
    /// Circumstance: two keys of one partition, or an `lww` key whose record lost our cell. The loss shows after storage was
    /// wiped or damaged while the node kept its identity.
    CounterRestart = "counter-restart", "A1 riak_kv#679", "P2 (a dot is minted once)", Cluster,
        "the dot counter restarts when a key has no local record";

    /// A replicated record overwrites the stored one instead of merging with it (`store/replica/stripe`).
    /// Circumstance: concurrent coordinators of one key, or reordered records from one coordinator.
    BlindApplyOverwrites = "blind-apply-overwrites", "B2 CASSANDRA-6503", "P1", Cluster,
        "a replica overwrites its record with the coordinator's, even if that is older";

    /// A record that holds nothing but tombstones is removed from the engine (`store/replica/stripe`).
    /// Circumstance: a delete that one replica missed, then a quorum of that one and the delete's coordinator.
    DeleteDropsRecord = "delete-drops-record", "B12 riak_kv#311", "P6", Cluster,
        "a delete removes the record instead of keeping its tombstone";

    /// A put does not read its own record, so that only the new cell is shipped (`store/replica/stripe`).
    /// Circumstance: two puts without context through one coordinator, the first lost on its way to a replica; then a
    /// get there and a put with that context.
    OnlyNewCellShipped = "only-new-cell-shipped", "A6 riak_kv#746", "P2", Cluster,
        "a record is replicated without its older siblings, so contexts cover unread values";

    /// The sibling limit is not checked (`store/replica/mint`).
    /// Circumstance: 65 puts without context on one key.
    SiblingsUnbounded = "siblings-unbounded", "A7 riak_kv#1648", "P9", Tests("scenarios", "requests::blind_puts"),
        "puts without a context pile up siblings beyond the limit";

    /// Records are merged as `lww` merges cells: the one with the newest write stays (`store/replica/merge`).
    /// Circumstance: concurrent puts of one key at two coordinators, joined by a read or a compaction. Replicas still
    /// converge.
    MergeDropsSiblings = "merge-drops-siblings", "A9 Jepsen Riak", "P2", Cluster,
        "the merge operator keeps the record with the newest write and drops the other's siblings";

    /// A corruption error from the engine is treated as a missing key (`store/replica`).
    /// Circumstance: bit rot in a table, then a get or a put of a key in the damaged block.
    CorruptReadsAsAbsent = "corrupt-reads-as-absent", "A1 riak_kv#679", "P8", Tests("scenarios", "requests::a_damaged_record"),
        "a key in a corrupt block is reported as missing, and is overwritten";

    /// A put is minted although its deadline passed, and its client was told that nothing was written
    /// (`store/replica/stripe`, `request/coordinator/running_put`).
    /// Circumstance: a stripe that waits for a stalled disk longer than a put's budget.
    ExpiredPutApplied = "expired-put-applied", "D11 Aerospike retransmission", "P11", Cluster,
        "a put that was answered Overloaded at its deadline is applied afterwards";

    /// The coordinator counts its own acknowledgement once it has assigned the dot, before its record is durable
    /// (`request/coordinator/running_put`).
    /// Circumstance: the coordinator crashes between the answer and its own fsync, and loses what was not synced.
    CoordinatorAcksAtMint = "coordinator-acks-at-mint", "H3 RocksDB PR 10560", "P1", Cluster,
        "the coordinator's own write counts before it is durable";

    /// A `Refused` reply is counted as `Durable` (`request/coordinator/operations`).
    /// Circumstance: a replica with a full disk, an overflowing queue, or on its way down.
    RefusedCountsAsAck = "refused-counts-as-ack", "B4 scylla#24415", "P1", Cluster,
        "a replica that refuses a record counts as an acknowledgement";

    /// A put that timed out is reported as unavailable, as if it had not been attempted (`request/coordinator/running_put`).
    /// Circumstance: replicas lost between admission and answer, so that a put ends Unknown and stays readable.
    UnknownSaidUnavailable = "unknown-said-unavailable", "D3 Jepsen Scylla 4.2-rc3", "P11", Cluster,
        "an unknown outcome is reported as Unavailable, which means not applied";

    /// A relay acknowledges when it has forwarded, before it has written (`request/service/peer`).
    /// Circumstance: several datacenters; a relay that crashes or has a full disk at that moment.
    RelayAcksBeforeWrite = "relay-acks-before-write", "F12 riak_kv PR#223", "P1", Cluster,
        "a relay acknowledges a record before its own copy is durable";

    /// Replicas compare four bits of a record's digest (`request/service/peer`).
    /// Circumstance: two replicas that differ, and whose digests agree by chance: one divergent read in sixteen.
    DigestTruncated = "digest-truncated", "D6 scylla#19101", "P3", Tests("scenarios", "requests::a_lagging_coordinator"),
        "a replica with another record answers Same when four bits of the digests agree";

    /// A forwarded put whose link broke is forwarded again, to the next replica (`request/service/put/forward`).
    /// Circumstance: a client at a node that does not replicate the key; the link breaks between request and reply.
    ForwardRetried = "forward-retried", "D11 Aerospike retransmission", "P2", Tests("scenarios", "requests::a_forwarded_put"),
        "a forwarded put with an unknown outcome is retried and applied twice";

    /// An unclean stop keeps the incarnation, with counters from zero (`store/meta`).
    /// Circumstance: a crash and a restart on the same disk, then a put.
    IncarnationKept = "incarnation-kept", "A11 syncthing#6335", "P2 (a dot is minted once)", Cluster,
        "dots of the old incarnation are reused after a crash";

    /// The clean marker is not removed at startup (`store/meta`).
    /// Circumstance: a clean stop, a start, puts, a crash, a start.
    CleanMarkerKept = "clean-marker-kept", "A5 riak_kv_vnode_status_mgr", "P2 (a dot is minted once)", Cluster,
        "a crash after a clean stop reuses the incarnation with the counters of that stop";

    /// A clean marker is written when stopping begins, not only when it ends (`server/node`).
    /// Circumstance: a crash during a graceful stop that drains puts.
    CleanMarkerEarly = "clean-marker-early", "H14 etcd 3.5", "P2 (a dot is minted once)", Tests("atoll_node", "a_clean_marker_from_before_the_last_write"),
        "a crash during shutdown looks like a clean stop, so dot counters are reused";

    /// New keyspace definitions take effect, but are not written to disk (`cluster/state`).
    /// Circumstance: every node restarts after a keyspace was created.
    KeyspaceNotStored = "keyspace-not-stored", "C4 CASSANDRA-16815", "P1", Cluster,
        "a new keyspace lives in memory only: when all nodes restart it is gone, with its data";

    /// Request IDs wrap around at sixteen (`cluster/net/calls`).
    /// Circumstance: a reply that comes after its caller gave up, while a later call under the same id waits.
    RequestIdReused = "request-id-reused", "H7 commonware#4260", "P3", Cluster,
        "a late reply answers another call: a get returns another key's record";

    /// A coordinator's operation IDs start at the same number after every restart (`request/coordinator`).
    /// Circumstance: an acknowledgement from before a restart arrives after it. The simulator found this bug in Atoll itself.
    OperationIdsRestart = "operation-ids-restart", "Atoll 2026-11", "P1", Cluster,
        "an acknowledgement from before a coordinator's restart counts for a new operation";

    /// A coordinator forgets a record that it has sent to other replicas but failed to store locally (`store/replica/stripe`).
    /// Circumstance: a full disk, and another put of the key through the same node. The simulator found it in Atoll itself.
    RefusedMintForgotten = "refused-mint-forgotten", "Atoll 2026-11", "P2", Tests("atoll_node", "a_refused_put_does_not_block_cuts"),
        "a context covers a write that its coordinator replicated but never stored";

    /// A record that was sent to other replicas but not stored locally is retried only if the cause was a full disk
    /// (`store/replica/refusal.rs`).
    /// Circumstance: a read fails in a compaction that a write waits for. The simulator found it in Atoll itself.
    FailedMintNotRetried = "failed-mint-not-retried", "Atoll 2026-12", "P9", Tests("scenarios", "a_write_that_failed_with_a_compaction"),
        "a partition is never handed over, and deletions are never purged";

    /// A put is minted while an earlier write of its key is still being synced, and does not see that write (`store/replica`).
    /// Circumstance: two puts of one key at one coordinator within a sync.
    MintedBesideOwnWrite = "minted-beside-own-write", "pipelined commits", "P1", Cluster,
        "a put replaces a concurrent one that the same node has acknowledged";

    /// Records replicated from other coordinators do not mark their Merkle leaves for rehashing (`store/replica/stripe`).
    /// Circumstance: the tree was hashed before the record arrived.
    LeafMarkLost = "leaf-mark-lost", "E1 riak_kv PR#473", "P7", Cluster,
        "a Merkle leaf is not rehashed after a replicated write, so differing replicas look equal";

    /// A suspect is marked down although other nodes hear it (`cluster/membership/detector`).
    /// Circumstance: a suspect that others hear: a lossy network, or a cut within a datacenter of two nodes.
    OneObserverMarksDown = "one-observer-marks-down", "U17 scylladb#5677", "P3", Cluster,
        "one node's failed probes mark down a node that others can reach";

    /// A node that no peer hears is marked down only after a failed probe (`cluster/membership/detector`).
    /// Circumstance: many nodes fail at once.
    UnheardNodeAwaitsProbe = "unheard-node-awaits-probe", "Atoll 2026-12", "P3", Tests("atoll_node", "cluster::membership::tests::a_failed_rack"),
        "some nodes of a failed rack are marked down late";

    /// Retries of failed connections may use all the slots for concurrent connection attempts (`cluster/membership/dial_pacer`).
    /// Circumstance: a node joins a large cluster while a rack is down.
    RetriesTakeAllDialSlots = "retries-take-all-dial-slots", "Atoll 2026-12", "P3", Tests("atoll_node", "cluster::membership::dial_pacer::"),
        "dead peers delay the connections to live ones";

    /// The detector mistakes its own pause for the silence of its peers (`cluster/membership/detector`).
    /// Circumstance: a process is paused for longer than the silence timeout.
    PauseUnguarded = "pause-unguarded", "U17 scylladb#2014", "P3", Cluster,
        "a paused node suspects all its peers when it resumes";

    /// A node that was marked down stays down, and never advances its generation (`cluster/membership`).
    /// Circumstance: a node that was marked down and comes back.
    DownStays = "down-stays", "U17 scylladb#7815", "P3", Cluster,
        "a node that was marked down once stays down after its return";

    /// A node does not advance its generation beyond the one that its peers remember (`cluster/membership/swim`).
    /// Circumstance: a restart after the wall clock was set back.
    GenerationNotOutgrown = "generation-not-outgrown", "F4 CASSANDRA-10969", "P3", Tests("atoll_node", "a_clock_that_was_set_back_keeps_no_node_out"),
        "a node that starts with its clock set back never joins again";

    /// The context of an acknowledgement covers the whole record (`coordinator`).
    /// Circumstance: concurrent writers that go on from their own acknowledgements.
    AckCoversRecord = "ack-covers-record", "A9 Jepsen Riak", "P2", Cluster,
        "the context of an acknowledgement covers siblings that its client never read";

    /// A copied directory's incarnation issues dots before another node has confirmed it (`node`).
    /// Circumstance: a clean stop, a copy, a run on the original, and a start on the copy.
    CopiedIncarnationReused = "copied-incarnation-reused", "A11 syncthing#6335", "P1", Tests("scenarios", "a_clean_rolling_restart_keeps_the_incarnations"),
        "a node restored from a disk copy reuses dots";

    /// An outdated copy keeps records that the other replicas have since deleted and purged (`repair`).
    /// Circumstance: a deletion that is purged between the copy and its return.
    PurgedCopyKept = "purged-copy-kept", "B3 scylla#3560", "P6", Tests("scenarios", "an_older_copy_forgets_what_was_purged_since"),
        "a node restored from a disk copy resurrects deleted and purged values";

    /// The check for contexts from the future also rejects timestamps that the replica has stored (`replica/mint`).
    /// Circumstance: a clock that was days ahead when a key was written, and is right again.
    StoredTimestampRefused = "stored-timestamp-refused", "G5 cockroach#74909", "P1", Tests("atoll_node", "store::replica::"),
        "a key that was written under a wrong clock can never be changed again";

    /// A reply that finds no room on its connection is dropped (`service`).
    /// Circumstance: more requests at once than a connection's outbox holds.
    ReplyDropped = "reply-dropped", "U14 scylladb#7472", "P11", Tests("atoll_node", "cluster::net::"),
        "a reply that finds the outbox full is thrown away";

    /// A node that has just started treats peers that are not yet connected as down (`service`).
    /// Circumstance: a request within a round trip of a start.
    UnconnectedCountsAsDown = "unconnected-counts-as-down", "Atoll 2026-12", "P11", Tests("scenarios", "a_rolling_restart_makes_no_node_say"),
        "a node that has just started says that too few replicas are alive";

    /// A scan asks no other replica while one is silent (`request/scan`).
    /// Circumstance: a replica dies, and is not marked down yet.
    ScanWaitsForSilent = "scan-waits-for-silent", "Atoll 2026-12", "P11", Tests("scenarios", "incidents::no_quorum_request"),
        "a scan reaches its deadline although enough replicas would answer";

    /// A node reports a keyspace as unknown although it may not have received all keyspaces from its peers yet
    /// (`request/service/client/removed`).
    /// Circumstance: a request to an emptied node that reaches no other one.
    UnheardKeyspaceDenied = "unheard-keyspace-denied", "Atoll 2026-12", "P11", Cluster,
        "an emptied node answers that a keyspace does not exist, which no client retries";

    /// A put is forwarded to a replica that has not been heard from recently, without probing it first
    /// (`request/coordinator/candidates`).
    /// Circumstance: a replica dies, and is not marked down yet.
    ForwardedToSilent = "forwarded-to-silent", "Atoll 2026-12", "P11", Tests("scenarios", "incidents::forwarded_puts"),
        "a forwarded put waits for a dead replica although another one could coordinate it";

    /// Serial records are synced only periodically (`store/replica/stripe`).
    /// Circumstance: a power loss under `periodic` durability.
    VoteBeforeSync = "vote-before-sync", "serial Atoll design", "P1", Tests("atoll_node", "store::replica::"),
        "a replica forgets its vote";

    /// A forwarded change of a serial key is sent again to the next replica when the connection breaks
    /// (`request/changes`).
    /// Circumstance: the first replica dies after its Paxos accept round.
    AddRepeatedByForwarder = "add-repeated-by-forwarder", "serial Atoll design", "P11", Tests("scenarios", "requests::a_forwarded_serial_write"),
        "an increment is applied twice";

    /// Stripes keep running while an ingestion commits (`store/replica/ingest`).
    /// Circumstance: a put reads its key just before the commit.
    IngestRacesStripes = "ingest-races-stripes", "bulk transfer", "P1", Tests("atoll_node", "store::replica::"),
        "a put overwrites an ingested sibling";

    /// An ingestion commits under a purge frontier (`store/replica/ingest`).
    /// Circumstance: a key is purged while its range is in transit.
    IngestIgnoresFrontier = "ingest-ignores-frontier", "bulk transfer", "P6", Tests("atoll_node", "store::replica::"),
        "a purged key returns";

    /// Ingesting a bulk transfer does not mark the Merkle leaves for rehashing or for a tombstone purge (`store/replica/ingest`).
    /// Circumstance: any bulk transfer.
    IngestLeavesNoMarks = "ingest-leaves-no-marks", "bulk transfer", "P7", Tests("atoll_node", "store::replica::"),
        "Merkle trees miss ingested records, and their tombstones are not purged";

    /// A replica that reaches its limit between two partitions reports the end of the range (`store/replica/spans`).
    /// Circumstance: a request for many partitions that have more keys than the page.
    UnreadSpansEmpty = "unread-spans-empty", "scans Atoll design", "P3", Tests("atoll_node", "request::scan::"),
        "a scan misses the keys of later partitions";

    /// A scan uses the key index before the startup pass has filled it (`store/replica/key_index`).
    /// Circumstance: a scan soon after a restart.
    KeyIndexUsedEarly = "key-index-used-early", "key index", "P3", Tests("atoll_node", "store::replica::"),
        "a scan misses keys";

    /// A node does not announce its pub/sub subscriptions again when a peer reconnects (`request/pubsub`).
    /// Circumstance: a publisher's node restarts.
    PubSubInterestNotResent = "pubsub-interest-not-resent", "pubsub Atoll design", "P7", Cluster,
        "subscribers get no messages from a restarted node";

    /// A batch of messages is sent directly to each remote recipient (`request/pubsub`).
    /// Circumstance: subscribers at two nodes of another datacenter.
    PubSubNotRelayed = "pubsub-not-relayed", "pubsub Atoll design", "P9", Cluster,
        "a message crosses to a datacenter several times";

    /// A recipient that has not confirmed a batch is given up although it is reachable (`request/pubsub`).
    /// Circumstance: a relay dies, or cannot reach a neighbour.
    PubSubNotResent = "pubsub-not-resent", "pubsub Atoll 2026-12", "P11", Cluster,
        "a subscriber at a healthy node misses messages";

    /// A batch is resent to the recipients that a relay has missed, without waiting for its later topology (`request/pubsub`).
    /// Circumstance: the relay learns of a node's removal before the publisher's node does.
    PubSubResentToRemoved = "pubsub-resent-to-removed", "pubsub Atoll 2027-01", "P9", Tests("scenarios", "pubsub::a_scale_in"),
        "a message crosses to a datacenter once more for each removed node";

    /// A backfill (a write that restores a value from a backup) gets the current time as its timestamp (`replica::mint`).
    /// Circumstance: a key is written while its deleted value is being restored.
    BackfillUsesClock = "backfill-uses-clock", "backups Atoll design", "P1", Tests("atoll_node", "a_backfill"),
        "a restored value hides a newer write";

    /// A node does not check that the keyspace with the requested name is the one that the client expects
    /// (`request/service/params`).
    /// Circumstance: a keyspace is dropped and created again while a client stays connected.
    ExpectedKeyspaceIgnored = "expected-keyspace-ignored", "Atoll 2026-12", "P6", Cluster,
        "an acknowledged delete removes nothing from a recreated keyspace";

    /// A request with several keyspaces needs a grant only for the first (`request/grants`).
    /// Circumstance: a transaction across keyspaces with different grants.
    OnlyFirstGrantChecked = "only-first-grant-checked", "Atoll 0.1.5", "P10", Tests("atoll_node", "request::grants::"),
        "a client writes to a keyspace without a grant";

    /// An audit record is written without a sync (`telemetry/audit/files`).
    /// Circumstance: a power loss after an administrative change.
    AuditNotSynced = "audit-not-synced", "audit Atoll design", "P10", Cluster,
        "an acknowledged change is missing from the audit log";

    /// A change feed returns a page although fewer than a quorum of replicas have listed their changes
    /// (`request/feed`).
    /// Circumstance: a consumer reaches only a minority of the replicas.
    PassWithoutQuorum = "pass-without-quorum", "feeds Atoll design", "P3", Cluster,
        "a completed feed pass omits writes that a majority stores";

    /// A change feed advances past a write that a replica has listed, without checking that the returned record includes it
    /// (`request/feed`).
    /// Circumstance: a write that has reached one replica.
    ListerNotAsked = "lister-not-asked", "feeds Atoll design", "P3", Tests("atoll_node", "a_lister_that"),
        "a feed position advances past an undelivered write";

    /// A change feed delivers a serial record that has a pending Paxos promise, and so may be undecided
    /// (`request/feed`).
    /// Circumstance: a cell that was copied to a majority without their votes.
    UndecidedDelivered = "undecided-delivered", "feeds Atoll design", "P3", Tests("atoll_node", "a_serial_cell_under"),
        "a feed delivers a value that is never decided";

    /// A feed leaves out keys whose values have expired (`request/service/client/feed`).
    /// Circumstance: a value with a short TTL replaces a permanent one.
    ExpiredStateOmitted = "expired-state-omitted", "feeds Atoll design", "P3", Cluster,
        "a feed consumer keeps the previous value of an expired key";

    /// A plain get or scan does not merge the siblings of a counter (`request/service/values`).
    /// Circumstance: two regions add to one counter concurrently.
    SiblingSumsShown = "sibling-sums-shown", "types Atoll design", "P3", Tests("scenarios", "data_types::both_sides"),
        "a read returns each region's partial sum instead of the total";

    /// A replica that refuses a put from an earlier epoch gets no hint (`request/coordinator/missed.rs`).
    /// Circumstance: a delayed copy arrives after its partition was sealed for a move.
    OutdatedPutLeavesNoHint = "outdated-put-leaves-no-hint", "Atoll 2027-01", "P7", Tests("atoll_node", "a_refused_put_leaves_a_hint"),
        "a replica stays stale until the next anti-entropy cycle";

    /// A record that is minted too late to be sent gets no hints (`request/coordinator/running_put.rs`).
    /// Circumstance: the stripe accepts the put just before its deadline, or stalls during a topology change.
    LateMintLeavesNoHint = "late-mint-leaves-no-hint", "Atoll 2027-01", "P7", Tests("atoll_node", "a_record_minted_after"),
        "a write stays on one replica until the next anti-entropy cycle";

    /// A replica that abstains from a Paxos vote gets no hint (`request/coordinator/running_offers.rs`).
    /// Circumstance: its link is too full for a vote with a record, and anti-entropy is paused.
    AbstentionLeavesNoHint = "abstention-leaves-no-hint", "Atoll 2027-01", "P7", Tests("scenarios", "regressions::the_lag_ends_after_abstentions"),
        "the replication lag keeps growing";

    /// All gets of a batch take the answer for its first key (`request/coordinator/batch`).
    /// Circumstance: pipelined gets.
    BatchMixesKeys = "batch-mixes-keys", "Atoll design", "P3", Cluster,
        "a get returns the value of another key";

    /// A batched read waits for its replicas until the deadline, instead of starting speculative reads
    /// (`request/coordinator/batch`).
    /// Circumstance: a silent replica.
    BatchNeverOverdue = "batch-never-overdue", "Atoll design", "P3", Tests("atoll_node", "overdue_gets_speculate"),
        "gets time out although their level can be met";

    /// A batch counts an answer from a replaced data directory (`request/coordinator/batch`).
    /// Circumstance: a wipe between two replies.
    BatchCountsReplaced = "batch-counts-replaced", "Atoll design", "P3", Tests("atoll_node", "a_replaced_directory_confirms"),
        "a later get returns older data";

    /// A batched read returns a serial record whose value may be undecided (`request/coordinator/batch`).
    /// Circumstance: the replicas have the same record, but it has a pending Paxos promise.
    BatchIgnoresPromise = "batch-ignores-promise", "Atoll design", "P3", Tests("atoll_node", "an_unsettled_serial_record"),
        "a get returns a value that is never decided";

    /// Writing a merge operand does not invalidate the key's cached Paxos round (`store/replica/stripe/versions`).
    /// Circumstance: an accept request from an older term arrives after a prepare request.
    CachedRoundHidesPromise = "cached-round-hides-promise", "Atoll design", "P3", Tests("atoll_node", "a_cached_round_hides"),
        "a replica breaks its promise";

    /// A record is stored without its value although it replaces the write of that value (`store/replica/stripe/serial`).
    /// Circumstance: a write of a large value and its lock share a batch.
    OperandOnUnstoredBase = "operand-on-unstored-base", "Atoll design", "P1", Tests("atoll_node", "an_operand_is_stored_only_on_its_base"),
        "a replica loses an accepted value";

    /// A vote on a prepare that names a round never returns the replica's record (`store/replica/stripe/serial`).
    /// Circumstance: the proposer has missed the latest round.
    PromiseHidesLaterRound = "promise-hides-later-round", "Atoll design", "P1", Tests("atoll_node", "a_promise_returns_only"),
        "a new proposer overwrites an acknowledged write";

    /// Ingesting a bulk transfer does not invalidate the cached Paxos rounds (`store/replica/stripe/write`).
    /// Circumstance: the transfer contains a serial record from a later term.
    CachedRoundSurvivesIngest = "cached-round-survives-ingest", "Atoll design", "P3", Tests("atoll_node", "a_cached_round_hides"),
        "a replica votes in a superseded term";

    /// Writing a merge operand does not invalidate the key's cached version vector (`store/replica/stripe/versions`).
    /// Circumstance: a concurrent write arrives between two overwrites of a key.
    CachedVersionHidesSibling = "cached-version-hides-sibling", "Atoll design", "P1", Tests("atoll_node", "a_cached_version_hides"),
        "a put replaces a sibling that its client has not read";

    /// An upgrade is finalized without checking that every member runs the new release (`request/service/admin/upgrade`).
    /// Circumstance: a node was rolled back.
    FinalizedWithOldMember = "finalized-with-old-member", "Atoll design", "P11", Tests("scenarios", "upgrades::a_rolled_back"),
        "a member cannot read the topology";

    /// Members do not contact removed founders (`cluster/membership/founders`).
    /// Circumstance: a removed founder is reinstalled.
    RemovedFounderNotContacted = "removed-founder-not-contacted", "Atoll design", "P1", Tests("scenarios", "lifecycle::a_reinstalled"),
        "a second cluster acknowledges writes";

    /// A node serves although it cannot read the topology (`cluster/state/removal`).
    /// Circumstance: its release is too old.
    UnreadableTopologyIgnored = "unreadable-topology-ignored", "Atoll design", "P11", Tests("atoll_node", "a_release_is_too_old_while"),
        "a node serves with outdated grants";

    /// A put that fails in local storage is not forwarded (`request/service/put/forward`).
    /// Circumstance: the coordinator cannot read the key's record.
    DamagedPutNotForwarded = "damaged-put-not-forwarded", "Atoll 2026-12", "P9", Tests("scenarios", "requests::an_unreadable"),
        "puts fail beside two intact replicas";

    /// A storage quota also refuses deletes (`request/service/put`).
    /// Circumstance: a keyspace is full.
    QuotaRefusesDeletes = "quota-refuses-deletes", "Atoll design", "P11", Tests("scenarios", "quotas::a_flood"),
        "a full keyspace cannot be reopened";

    /// A node does not detect that its disk has stalled (`control/monitor`).
    /// Circumstance: a hung disk.
    StalledDiskUnnoticed = "stalled-disk-unnoticed", "Atoll 2026-12", "P11", Tests("scenarios", "sick::a_hung"),
        "one hung disk blocks its share of the keys";

    /// After its machine's clock jumps, a node uses the wrong time until its next comparison with peers
    /// (`cluster/clocks/comparison`).
    /// Circumstance: a clock step under load.
    ClockStepFollowed = "clock-step-followed", "Atoll 2026-12", "P1", Tests("scenarios", "sick::a_wrong_clock"),
        "reads delete serial keys that have not expired";

    /// In a large cluster, a peer that is heard again after a silence is not told the time (`cluster/clocks/comparison`).
    /// Circumstance: a machine is frozen with its clocks, and its connections survive.
    LargeClusterMissesFreeze = "large-cluster-misses-freeze", "Atoll 2027-01", "P1", Tests("scenarios", "sick::a_large_cluster"),
        "a node keeps a late clock, and acknowledges values that have already expired";

    /// A node relies on its clock before it has heard any peer (`cluster/clocks/comparison`).
    /// Circumstance: the whole cluster restarts, and the first node up has a wrong clock.
    UncomparedClockErases = "uncompared-clock-erases", "Atoll 2026-12", "P10", Tests("scenarios", "clocks::a_dropped_keyspace"),
        "a dropped keyspace is erased before its retention ends";

    /// A node assumes after a crash that its hints are complete (`healing/handoff/checkpoint`).
    /// Circumstance: a crash with writes in transit.
    LagForgottenAtCrash = "lag-forgotten-at-crash", "Atoll 2026-12", "P7", Tests("scenarios", "wan::the_lag_survives"),
        "the reported lag is too low after a crash";

    /// A checkpoint ignores that the wall clock was set back (`healing/handoff/checkpoint`).
    /// Circumstance: an isolated node's clock is set back by over 10 s, and the node restarts later.
    SetbackForgottenAtRestart = "setback-forgotten-at-restart", "Atoll 2027-01", "P7", Tests("scenarios", "wan::the_lag_includes"),
        "the reported lag is too low after a clock was set back";

    /// A pending comparison does not count as replication lag (`healing/repair/pending`).
    /// Circumstance: hints that overflow or are dropped.
    LagIgnoresDroppedHints = "lag-ignores-dropped-hints", "Atoll 2026-12", "P7", Tests("scenarios", "wan::"),
        "the reported lag is too low after hints were dropped";

    /// A new owner runs its final repair before the old owner rejects writes that bypass the new one
    /// (`control/rebalance/take_over`).
    /// Circumstance: a put from a coordinator that is unaware of the move, acknowledged after that repair.
    CopiedBeforeSeal = "copied-before-seal", "moves scylladb#6126", "P1", Cluster,
        "the final repair of a move starts while the old owner still accepts writes";

    /// A new owner counts towards quorums although its final repair failed (`control/rebalance/take_over`).
    /// Circumstance: the old owner is cut off while a partition is joint.
    IncompleteCounts = "incomplete-counts", "moves dalmatinerdb#126", "P1", Cluster,
        "a move completes although the new owner could not fetch all data";

    /// An owner that is being refilled serves as the source of a move (`control/rebalance/seal`).
    /// Circumstance: the disk of an old owner is emptied while its partitions move.
    EmptySource = "empty-source", "moves ambry#3223", "P1", Tests("atoll_node", "control::rebalance::"),
        "a new owner counts towards quorums after copying from a wiped node";

    /// A refill from too few intact replicas serves serial keys (`healing/data_dir/fill`).
    /// Circumstance: two of three disks are replaced, and the third replica is behind.
    RefillRaisesNoDoubt = "refill-raises-no-doubt", "Atoll 0.1.4", "P1", Tests("scenarios", "doubts::two_emptied_disks"),
        "a counter goes back without an operator's consent";

    /// The repair of a damaged file from too few intact replicas serves serial keys (`healing/scrub/repair`).
    /// Circumstance: one replica has a damaged table, and another is lost.
    SalvageRaisesNoDoubt = "salvage-raises-no-doubt", "Atoll 0.1.4", "P1", Tests("scenarios", "recovery::a_table_is_repaired_beside"),
        "a counter goes back without an operator's consent";

    /// A refill is stored as ended although its doubt is not recorded (`healing/data_dir/doubts`).
    /// Circumstance: the refilled nodes restart before the voters decide.
    RestartClearsDoubt = "restart-clears-doubt", "Atoll 0.1.4", "P1", Tests("scenarios", "doubts::a_restart"),
        "a counter goes back without an operator's consent";

    /// Voters with new data directories are named without a record of the loss (`control/topology/force`).
    /// Circumstance: two of three voters are emptied, and the third has missed the creation of a serial keyspace.
    LostVotesNotRecorded = "lost-votes-not-recorded", "Atoll 0.1.4", "P1", Tests("scenarios", "doubts::a_forgotten_keyspace"),
        "a counter starts again without an operator's consent";

    /// A replica in doubt is announced as intact (`deps`).
    /// Circumstance: the voters cannot record the doubt yet.
    DoubtNotAnnounced = "doubt-not-announced", "Atoll 2027-01", "P1", Tests("scenarios", "doubts::a_replica_in_doubt"),
        "the second emptied node refills from the first, and serves";

    /// A replica answers a coordinator that does not know of a recorded doubt (`cluster/state`).
    /// Circumstance: the coordinator has missed that epoch.
    PlanBeforeDoubtAccepted = "plan-before-doubt-accepted", "Atoll 2027-01", "P1", Tests("atoll_node", "cluster::state::"),
        "a counter goes back without an operator's consent";

    /// An old owner drops a partition as soon as it starts rejecting outdated requests, before the move completes
    /// (`control/rebalance/seal`).
    /// Circumstance: a write that the new owner has not copied yet.
    DropBeforeSettled = "drop-before-settled", "moves scylladb#5045", "P1", Cluster,
        "an old owner drops its data before the new one has all of it";

    /// An old owner never deletes the data of partitions that it has handed over (`control/rebalance/release`).
    /// Circumstance: a partition with records moves.
    LeaverKeepsData = "leaver-keeps-data", "moves scylladb#12220", "P9", Cluster,
        "a node keeps partitions that others own";

    /// The first cleanup check queues only partitions that have data, and ignores earlier placements (`control/rebalance/release`).
    /// Circumstance: a cluster's first handover ends between two checks, and then a write reaches the empty partition.
    FirstHandoverUnnoticed = "first-handover-unnoticed", "Atoll 2027-01", "P9", Tests("atoll_node", "control::rebalance::"),
        "a former owner keeps a record that arrived after its first handover";

    /// A partition stays joint although one of its owners is down (`control/rebalance/mover`).
    /// Circumstance: a new owner dies while its partitions are joint.
    JointNeverTakenBack = "joint-never-taken-back", "moves scylladb#4488", "P1 for changes of the topology", Tests("atoll_node", "control::rebalance::"),
        "requests keep depending on a dead new owner";

    /// A move waits for a node that is an owner only for a replication factor that no keyspace uses (`control/rebalance/mover`).
    /// Circumstance: a node is added and never starts, and then another one is added. The simulator found it in Atoll itself.
    UnusedOwnerAwaited = "unused-owner-awaited", "Atoll 2026-12", "P9", Tests("atoll_node", "control::rebalance::"),
        "a node that never started cannot be removed, and no data moves";

    /// New owners are included in quorums as soon as the move's coordinator reaches them, even if other nodes do not
    /// (`control/rebalance/readiness`).
    /// Circumstance: two new owners that are not yet connected to a coordinator.
    JointBeforeReached = "joint-before-reached", "Atoll 2026-12", "P9", Tests("scenarios", "scaling::servers_that_start"),
        "requests lack a quorum while added servers start";

    /// The source of a move is throttled like other background work (`healing/repair/pace`).
    /// Circumstance: nodes join to relieve a node whose requests are slow.
    ReliefStarves = "relief-starves", "moves without a guaranteed share", "P9", Tests("atoll_node", "runtime::pacer::"),
        "a busy node transfers data so slowly that a scale-out finishes after the peak";

    /// A node that regains a partition reuses the counters of its earlier copy (`control/rebalance/take_over`).
    /// Circumstance: a partition leaves a node and returns without a restart in between.
    RegainedUnderOldIncarnation = "regained-under-old-incarnation", "A1 riak_kv#679", "P1", Tests("cluster", "a_node_that_owns_a_partition_again"),
        "a node that regains a partition reuses its old incarnation for new writes";

    /// Hints for a node that no longer owns their key are dropped (`healing/handoff/pass_on`).
    /// Circumstance: a sloppy put that a fallback keeps for an owner which then leaves.
    HeldForLeaverDropped = "held-for-leaver-dropped", "moves scylladb#20558", "P1", Tests("atoll_node", "healing::handoff::"),
        "a hinted write is dropped when its target no longer owns the key";

    /// Purging continues in moving partitions (`healing/purge`).
    /// Circumstance: a value that a new owner has copied, then deleted and purged before the last comparison.
    PurgedWhileMoving = "purged-while-moving", "B1 scylla#8970", "P6", Tests("scenarios", "purges::a_new_owner"),
        "a new owner resurrects a value that was deleted and purged during the move";

    /// Unowned records are dropped, but the purge frontier that covers them is kept (`control/rebalance/cleanup`).
    /// Circumstance: a node that owns a partition for some keyspaces only, after a purge, and later for all of them again.
    StrayFrontierKept = "stray-frontier-kept", "Atoll 2026-12", "P7", Tests("atoll_node", "control::rebalance::"),
        "a node that regains a partition treats the records that it dropped as purged";

    /// A change is applied again after it was decided and reverted (`control/topology/decide`).
    /// Circumstance: a node is added and immediately removed, and the proposer misses the decision.
    DecidedAgain = "decided-again", "Atoll 2026-12", "P1 for changes of the topology", Tests("atoll_node", "control::topology::"),
        "a node that was removed comes back, because its addition is proposed once more";

    /// A scaling plan made for an old topology is applied to a newer one (`control/topology/decide`).
    /// Circumstance: one node adds a server while another cancels the request for it.
    OldPlanCounts = "old-plan-counts", "Atoll 2026-12", "P1", Tests("atoll_node", "a_change_that_was_planned_in_an_earlier_epoch"),
        "a server joins after its request was cancelled, and its machine is terminated";

    /// A node acknowledges a keyspace change without a vote if its own, outdated topology already has that setting
    /// (`control/topology`).
    /// Circumstance: a setting is changed, and changed back at a node that has missed the first change.
    StaleNodeSkipsChange = "stale-node-skips-change", "Atoll 2026-12", "P10", Tests("atoll_node", "control::topology::"),
        "a node with a stale topology acknowledges a keyspace change without applying it";

    /// A machine is terminated as soon as its node begins to leave (`control/autoscale/supply`).
    /// Circumstance: an autoscaled server leaves while it has data.
    MachineEndsWithData = "machine-ends-with-data", "scaling scylla-operator#3539", "P1", Cluster,
        "a surplus server is terminated before its data has moved";

    /// A voter that knows that it was removed still votes in its last topology (`control/topology`).
    /// Circumstance: a majority of the voters is replaced by force, and then restarts.
    RemovedNodeVotes = "removed-node-votes", "Atoll 2026-12", "P1 for changes of the topology", Tests("atoll_node", "control::topology::decide::"),
        "removed nodes acknowledge a change that the cluster never gets";

    /// A voter replies to a topology proposal without storing its vote (`control/topology`).
    /// Circumstance: a voter restarts between two proposals for one epoch.
    VoteNotStored = "vote-not-stored", "Lamport, Paxos Made Simple", "P1", Cluster,
        "a voter loses its promises and accepted proposals when it restarts";

    /// Repair fetches missing records but never sends any (`healing/repair/exchange`).
    /// Circumstance: a replica lacks records in a partition whose repair its peer initiates.
    RepairNeverSends = "repair-never-sends", "C8 Dynomite#649", "P7", Cluster,
        "a replica that was down is compared with others but not repaired";

    /// A partition's leader agrees on a purge with the owners without first repairing them (`healing/purge`).
    /// Circumstance: an owner that missed a deletion, and has not heard of it by the time that the others purge.
    PurgeUnrepaired = "purge-unrepaired", "B1 scylla#8970", "P6", Tests("atoll_node", "a_round_agrees_only_after_repairing"),
        "deletions are purged before every owner has seen them";

    /// A purge round continues without nodes that are down or cannot answer (`healing/purge`).
    /// Circumstance: an owner away for longer than `purge_after` while others delete.
    PurgeWhileAway = "purge-while-away", "B4 CASSANDRA-6117", "P6", Tests("scenarios", "purges::an_isolated_owner"),
        "deletions are purged while an owner is unreachable";

    /// A node that becomes the purge leader of a partition does not count its dead records (`healing/purge/leadership`).
    /// Circumstance: the owners change between a deletion and its purge.
    NewLeaderSkipsCount = "new-leader-skips-count", "Atoll 2026-12", "P6", Tests("scenarios", "purges::a_new_leader"),
        "tombstones are not purged after their partition gets another leader";

    /// The hidden keys of transactions count towards the size of their keyspace (`store/replica/sizes`).
    /// Circumstance: many transactions in a keyspace with a small quota.
    HiddenKeysAreMeasured = "hidden-keys-are-measured", "Atoll 2027-01", "P11", Tests("atoll_node", "hidden_keys_are_neither_live_nor_dead"),
        "a keyspace without deletes raises `dead-records-exceed-quota`";

    /// A node allows counters to be compacted without first fetching the writes that were in flight during its purge round
    /// (`healing/purge/round`).
    /// Circumstance: an addition or a reset reads its key before the round, is minted after it, and is then delayed.
    SettledWithoutLateWrites = "settled-without-late-writes", "Atoll design", "P1", Tests("scenarios", "data_types::an_era"),
        "a tally is folded before its last change has arrived";

    /// `RENAME` reads the old key again before it removes it (`request/changes/rename`).
    /// Circumstance: a write to the old key while its value is copied.
    RenameRemovesUncopied = "rename-removes-uncopied", "Atoll 2027-01", "P2", Tests("atoll_node", "a_rename_removes_only"),
        "an acknowledged addition is under neither key";

    /// An edit runs without the writes that its session has seen (`request/changes/route`).
    /// Circumstance: a session moves to a datacenter that lacks its writes.
    EditIgnoresSession = "edit-ignores-session", "Atoll 2027-01", "P4", Tests("atoll_node", "an_edit_includes_the_writes"),
        "a sum omits the session's own additions";

    /// A replica confirms that a checked put has seen all its writes, without comparing them (`store/replica/stripe`).
    /// Circumstance: the node that runs a `SET` has missed the previous write.
    CheckedPutAlwaysCovers = "checked-put-always-covers", "Atoll 2027-01", "P1", Tests("scenarios", "a_set_replaces"),
        "a `SET` loses to an earlier write";

    /// A write looks up how far a counter may be compacted only after reading the record, which may be outdated by then
    /// (`request/changes/non_serial`).
    /// Circumstance: a late write is fetched while the get of another write waits for a replica.
    SettledReadAfterGet = "settled-read-after-get", "Atoll design", "P1", Tests("atoll_node", "a_settled_time_never_applies"),
        "a tally is folded from an outdated record";

    /// A purge round continues although a fallback node of its partition is down and may have hints (`healing/purge/round`).
    /// Circumstance: a fallback is down with an `lww` value of a retired incarnation, which is deleted meanwhile.
    PurgeSkipsFallback = "purge-skips-fallback", "B5 CASSANDRA-4905", "P6", Tests("scenarios", "dead_node::a_returning_fallback"),
        "a fallback that returns resurrects a value that was deleted and purged";

    /// A purge round does not wait for the nodes to deliver their hints (`healing/purge`).
    /// Circumstance: hints that wait while every node is up.
    HintsForgottenInPurge = "hints-forgotten-in-purge", "B5 CASSANDRA-4905", "P6", Cluster,
        "deletions are purged while a hint for an owner waits";

    /// A purge round waits only for the hints on nodes that hold data (`healing/purge/round`).
    /// Circumstance: a node is drained before it has delivered its hints.
    DrainedHintsForgotten = "drained-hints-forgotten", "Atoll 2026-12", "P6", Tests("atoll_node", "a_drained_node_is_asked"),
        "deletions are purged while a drained node has a hint for an owner";

    /// A hint is removed although its target did not acknowledge it (`healing/handoff/deliver`).
    /// Circumstance: a put that misses a replica, and a target that is lost, busy or slow as its hints are delivered.
    HintRemovedUnacked = "hint-removed-unacked", "C1 scylla#4122", "P7", Tests("atoll_node", "healing::handoff::"),
        "hints are removed after sending, even if the target did not store the write";

    /// A hint is removed because another node was asked to deliver its record (`healing/handoff/deliver`).
    /// Circumstance: two nodes hold hints for one key, and the chosen one is lost before it delivers. In 512 simulated cases the
    /// record still arrived, directly or through anti-entropy.
    ComingCountsAsHeld = "coming-counts-as-held", "C1 scylla#4122", "P7", Tests("atoll_node", "healing::handoff::"),
        "hints are removed because another holder promised to deliver";

    /// A missed put is not recorded while a hint for its key is in flight (`healing/handoff/writer`).
    /// Circumstance: a put misses the target after an earlier hint's record was read and before the target replies. In 439
    /// simulated cases nothing was lost: the write was already in that record, or arrived another way.
    TouchedHintForgotten = "touched-hint-forgotten", "C3 garage Merkle todo", "P7", Tests("atoll_node", "healing::handoff::"),
        "a hint that is added again during its delivery is lost";

    /// A fallback acknowledges a write before storing it (`healing/handoff`).
    /// Circumstance: a sloppy put, and a fallback that dies, or has no room, before the record is written.
    HeldBeforeWritten = "held-before-written", "D2 riak_kv sloppy", "P1", Tests("scenarios", "requests::a_fallback"),
        "a fallback acknowledges before the record that it keeps is durable";

    /// A Merkle tree comparison is accepted although a keyspace moved to another placement group during it
    /// (`healing/repair/scope`).
    /// Circumstance: a replication factor changes during a move, after a purge.
    ChangedScopeCounts = "changed-scope-counts", "Atoll 2026-12", "P7", Tests("atoll_node", "a_stamp_is_invalid_once"),
        "a replica adopts a purge frontier without the records that it covers";

    /// A node refuses a peer that is missing from its topology, without fetching that peer's newer topology
    /// (`control/topology/handshake`).
    /// Circumstance: the disk of a founder is emptied after the cluster has grown.
    StrangerNeverHeard = "stranger-never-heard", "Atoll 2026-12", "P3", Cluster,
        "an emptied founder starts a cluster of its own";

    /// A sole founder with a new data directory serves at once, without waiting for an existing cluster to contact it
    /// (`healing/data_dir/founding`).
    /// Circumstance: the disk of the only founder is emptied after the cluster has grown.
    FounderServesAtOnce = "founder-serves-at-once", "Atoll 2026-12", "P3", Cluster,
        "a wiped initial node serves as the whole cluster until a peer contacts it";

    /// An empty founder serves after its wait, although it has not met every founder (`healing/data_dir/founding`).
    /// Circumstance: two of three founders restart without their volumes, before the third.
    FoundsWithoutAllFounders = "founds-without-all-founders", "Atoll 2027-01", "P3", Tests("atoll_node", "healing::data_dir::"),
        "two nodes serve an empty store";

    /// An emptied node trusts the verdicts of emptied peers, although the topology records another directory (`healing/data_dir`).
    /// Circumstance: it gets the topology from a node that is being refilled, and reaches no other member.
    EmptiedPeersConfirm = "emptied-peers-confirm", "Atoll design", "P3", Tests("atoll_node", "healing::data_dir::"),
        "an empty replica answers reads";

    /// A new cluster keeps the open access of its first topology (`control/topology/closing`).
    /// Circumstance: a topology file without `default_access`.
    NewClusterStartsOpen = "new-cluster-starts-open", "Atoll 2027-01", "P10", Tests("atoll_node", "topology::closing::"),
        "any client can delete the keys of a new keyspace";

    /// Finalization closes the existing keyspaces too (`control/topology/closing`).
    /// Circumstance: an upgraded cluster has clients without grants.
    FinalizationClosesExisting = "finalization-closes-existing", "Atoll design", "P11", Tests("atoll_node", "topology::closing::"),
        "running applications lose their keyspaces";

    /// An empty founder ignores that it has refused a peer as too old (`healing/data_dir/founding`).
    /// Circumstance: an upgrade replaces two of three machines, and skips a release.
    FoundsBesideOldPeer = "founds-beside-old-peer", "Atoll design", "P1", Tests("atoll_node", "a_new_founder_waits_for_a_peer"),
        "two nodes serve an empty store";

    /// A node is declared lost without a probe (`control/changes/probe`).
    /// Circumstance: an operator mistypes the name of the lost node.
    RunningNodeLost = "running-node-lost", "scylladb#15833 removenode", "P1", Cluster,
        "a node that answers is declared lost";

    /// No node automatically completes a removal once the data has moved (`control/changes/finish`).
    /// Circumstance: the operator's command is interrupted.
    RemovalNeedsOperator = "removal-needs-operator", "Atoll 2026-12", "P9", Cluster,
        "an interrupted removal stays half done";

    /// A restart between two steps of the repair worker goes unnoticed (`healing/repair/rounds`).
    /// Circumstance: a node is back within a second.
    QuickRestartMissed = "quick-restart-missed", "Atoll 2026-12", "P7", Tests("atoll_node", "healing::repair::rounds::"),
        "half of a restarted node's partitions are not compared until the next repair cycle";

    /// A proposer remembers only its last attempt (`control/topology/decide`).
    /// Circumstance: the live voters change between two attempts, and the first one is decided.
    EarlierProposalForgotten = "earlier-proposal-forgotten", "Atoll 2026-12", "P11", Tests("atoll_node", "control::topology::decide::"),
        "a topology change that was made is reported as not made";

    /// Only the leader's count of purged keys is used (`healing/purge/sweep`).
    /// Circumstance: repair runs between the sweeps of another owner and of the leader.
    OnlyLeaderCountsPurged = "only-leader-counts-purged", "Atoll 2026-12", "P11", Tests("atoll_node", "healing::purge::"),
        "purged keys are missing from the counter";

    /// A node that does not know a password confirms its revocation without a vote (`control/topology/decide`).
    /// Circumstance: the node was cut off when the password was created.
    StaleNodeSkipsRevoke = "stale-node-skips-revoke", "Atoll 2026-12", "P10", Tests("atoll_node", "control::topology::decide::"),
        "a password stays valid after its revocation was acknowledged";

    /// Merkle trees are kept when the keyspace of a stored key becomes known (`healing/repair/trees`).
    /// Circumstance: a record arrives before the definition of its keyspace.
    EarlyRecordsNotHashed = "early-records-not-hashed", "Merkle trees", "P3", Tests("atoll_node", "repair::trees::"),
        "repair overlooks records";

    /// A purge does not wait for `keep_deletions` (`healing/purge`).
    /// Circumstance: a consumer pauses for longer than `purge_after`.
    RetentionIgnored = "retention-ignored", "feeds Atoll design", "P3", Tests("atoll_node", "a_wait_for_feeds"),
        "a valid cursor misses a deletion";

    /// `atoll repair sync` compares with one replica in the source datacenter instead of a majority (`healing/repair/sync`).
    /// Circumstance: the target reaches only a replica that has missed writes.
    SyncAsksOneSource = "sync-asks-one-source", "feeds Atoll design", "P1", Tests("scenarios", "barrier::a_minority_of_the_source"),
        "an evacuation loses acknowledged writes";

    /// A keyspace is created and served before its placement table is agreed (`control/topology/tables`).
    /// Circumstance: a node that is cut off creates a keyspace with four replicas, while the others add a node.
    KeyspaceBeforeItsTable = "keyspace-before-its-table", "Atoll design", "P1", Tests("scenarios", "tables::"),
        "owners change, and no data moves";

    /// A placement table is dropped without asking the members (`control/topology/tables`).
    /// Circumstance: only a node that is cut off knows a keyspace that uses it.
    TableDroppedUnconfirmed = "table-dropped-unconfirmed", "Atoll design", "P1", Tests("scenarios", "tables::"),
        "owners change, and no data moves";

    /// A step of a partition move is proposed again after the move was reassigned to another owner (`control/rebalance/voters`).
    /// Circumstance: the step's first proposal loses the vote to a change that adds nodes.
    StaleStepProposed = "stale-step-proposed", "Atoll 2026-12", "P9", Tests("atoll_node", "control::rebalance::tests::a_step_is_dropped"),
        "requests need a new owner that has not started";

    /// The first topology decision finalizes the cluster version even in a cluster that has run an older release
    /// (`control/topology/founding`).
    /// Circumstance: a cluster is upgraded at epoch 1.
    FirstDecisionFinalizes = "first-decision-finalizes", "Atoll design", "P11", Tests("atoll_node", "a_new_cluster_closes_all"),
        "an upgrade cannot be rolled back";

    /// Messages are not sent to a node that others have marked down, although the publisher hears it (`request/pubsub`).
    /// Circumstance: a node is cut off from all but a new one.
    PubSubSkipsHeardNode = "pubsub-skips-heard-node", "pubsub Atoll 2027-01", "P11", Cluster,
        "a subscriber misses messages although its connection works";

    /// A founder with a new data directory stops waiting although the cluster is declared to exist (`healing/data_dir/founding`).
    /// Circumstance: emptied founders reach each other, but no member.
    ReinstalledFounderTimesOut = "reinstalled-founder-times-out", "Atoll 2027-01", "P3", Tests("atoll_node", "healing::data_dir::"),
        "late DNS records split the cluster";

    /// Every replica mints the puts of a merged keyspace (`request/service/put/forward`).
    /// Circumstance: clients of two nodes update one string.
    AnyReplicaChecksContext = "any-replica-checks-context", "Atoll 2027-01", "P2", Tests("scenarios", "data_types::concurrent_updates"),
        "an acknowledged update is lost in a healthy datacenter";

    /// The repair of a damaged file keeps all older cells behind the damage (`store/replica/remains`).
    /// Circumstance: a damaged block holds the purge of a value that an older table still has.
    SalvageUncoversPurged = "salvage-uncovers-purged", "Atoll 2027-01", "P6", Tests("atoll_node", "replica::remains::"),
        "a flipped bit brings deleted keys back";

    /// The repair of a damaged file waits for a node that is declared lost (`healing/repair/gather`).
    /// Circumstance: a table is damaged while another replica is being replaced.
    SalvageAwaitsLostNode = "salvage-awaits-lost-node", "Atoll 2027-01", "P8", Tests("atoll_node", "repair::gather::"),
        "neither the repair nor the replacement ends";

    /// The repair of a table starts over if one partition is busy at one replica (`healing/repair/gather`).
    /// Circumstance: many replicas, with anti-entropy under load.
    BusyPeerRestartsSalvage = "busy-peer-restarts-salvage", "Atoll 2027-01", "P7", Tests("atoll_node", "a_recovery_retries_only"),
        "a damaged table is not repaired while the load lasts";

    /// One connection may use the whole memory for reads (`runtime/read_memory`).
    /// Circumstance: a client stops reading its replies.
    ReaderTakesAllMemory = "reader-takes-all-memory", "Atoll 2027-01", "P9", Tests("atoll_node", "read_memory::"),
        "the reads of other clients time out";

    /// A bulk transfer is ingested although requests wait for a slow disk (`healing/repair/bulk`).
    /// Circumstance: a node leaves a cluster with slow syncs.
    SlowDiskIngests = "slow-disk-ingests", "Atoll 2027-01", "P9", Tests("atoll_node", "a_transfer_to_a_slow_disk"),
        "puts time out at a light load";

    /// A key that is displaced from the purge index leaves no mark (`store/replica/purge_index`).
    /// Circumstance: more keys with a TTL than the index holds.
    EvictedExpiryForgotten = "evicted-expiry-forgotten", "Atoll 2027-01", "P6", Tests("atoll_node", "early_expiries_displace"),
        "expired keys are not purged until the next start";

    /// Hints are dropped as soon as one read of them fails (`healing/handoff/deliver`).
    /// Circumstance: a disk fails for a moment.
    ReadErrorDropsHints = "read-error-drops-hints", "Atoll 2027-01", "P1", Tests("atoll_node", "a_read_error_drops_no_hint"),
        "the only copies of sloppy writes are lost";

    /// A step of a repair is charged all of its elapsed time (`runtime/pacer/work`).
    /// Circumstance: steady writes, while every step waits for a busy CPU or disk.
    WaitsCountAsWork = "waits-count-as-work", "Atoll 2027-01", "P7", Tests("atoll_node", "runtime::pacer::work::"),
        "a refill spends most of its time in pauses";

    /// A refilling node answers no comparison while it runs its own (`healing/repair/serve`).
    /// Circumstance: two replicas are refilled at the same time.
    RefillRefusesPeers = "refill-refuses-peers", "Atoll 2027-01", "P7", Tests("atoll_node", "a_refill_keeps_answering"),
        "two refills block each other";

    /// Purge rounds and requested syncs send nothing to a full replica, and count that as a repair (`healing/repair/exchange`).
    /// Circumstance: a replica has missed writes because its disk is full.
    PurgeSkipsFullReplica = "purge-skips-full-replica", "Atoll 2027-01", "P6", Tests("atoll_node", "only_a_catch_up_succeeds"),
        "a full replica gets a frontier for writes that it lacks";

    /// A node passes its purge frontiers to a peer that it has sent no records (`healing/repair/catch_up`).
    /// Circumstance: a refill beside a full replica.
    FullPeerGetsFrontier = "full-peer-gets-frontier", "Atoll 2027-01", "P1", Tests("atoll_node", "a_catch_up_gives_a_full_peer_nothing"),
        "the full replica permanently refuses the writes that it has missed";

    /// After fetching from a full peer, a node settles purges in both directions (`healing/repair/pull`).
    /// Circumstance: a refill beside a full replica that has missed a purge.
    FullPeerToldToForget = "full-peer-told-to-forget", "Atoll 2027-01", "P1", Tests("atoll_node", "a_catch_up_gives_a_full_peer_nothing"),
        "the full replica gets a frontier, and removes cells by it";

    /// A node whose disk was full when it compared roots fetches only deletions, and counts as caught up (`healing/repair/catch_up`).
    /// Circumstance: a refilling node is full for a moment.
    FullNodeCatchesUp = "full-node-catches-up", "Atoll 2027-01", "P1", Tests("atoll_node", "a_node_that_was_full"),
        "a node serves reads without the writes that it should have fetched";

    /// A node that only fetches does not look for its own cells that the peer has purged (`healing/repair/pull`).
    /// Circumstance: a restored snapshot beside a full replica.
    PullKeepsPurged = "pull-keeps-purged", "Atoll 2027-01", "P6", Tests("atoll_node", "a_snapshot_is_cleaned_by_a_full_peer"),
        "deleted keys return";

    /// A partial frontier is kept only in memory (`store/frontiers`).
    /// Circumstance: a restart after a table repair, beside a restored snapshot.
    PartialFrontierNotStored = "partial-frontier-not-stored", "Atoll 2027-01", "P6", Tests("atoll_node", "a_partial_frontier_survives"),
        "deleted keys return";

    /// A refilling node does not adopt partial frontiers, so it has none to discard by (`healing/repair/scope`).
    /// Circumstance: a table repair beside a restored snapshot, with two replicas.
    PartialFrontierNotPassed = "partial-frontier-not-passed", "Atoll 2027-01", "P6", Tests("atoll_node", "a_snapshot_is_cleaned_outside"),
        "deleted keys return";

    /// A table repair keeps the frontier for the keys that it may have lost (`healing/repair/frontiers`).
    /// Circumstance: a lost key survives only in a snapshot that is restored later.
    FrontierCoversLostKeys = "frontier-covers-lost-keys", "Atoll 2027-01", "P1", Tests("atoll_node", "a_snapshot_is_cleaned_outside"),
        "a live value is discarded as purged";

    /// Gets are planned only with a topology that this node has stored (`request/coordinator/replan`).
    /// Circumstance: partitions move while the disk of a gateway is full.
    UnstoredTopologyUnused = "unstored-topology-unused", "Atoll 2027-01", "P11", Tests("scenarios", "sick::a_full_gateway"),
        "gets fail although all replicas are healthy";

    /// A node coordinates a get although it cannot admit one of the replicas (`request/coordinator/forwarded_get`).
    /// Circumstance: partitions move to nodes that were added while the disk of a gateway is full.
    GetNeedsUnknownNodes = "get-needs-unknown-nodes", "Atoll 2027-01", "P11", Tests("scenarios", "sick::a_full_gateway_reads"),
        "gets fail once their replicas are on new nodes";

    /// A table with bad sectors is rewritten although some of its keys have no other replica (`healing/scrub/repair`).
    /// Circumstance: one member of a volume is away for half a minute.
    UnreadableOnlyCopyDropped = "unreadable-only-copy-dropped", "Atoll 2027-01", "P1", Tests("scenarios", "steady::a_sector_that"),
        "keys with one replica are lost to a passing I/O error";

    /// The timer of a lock ends with its last waiter (`request/changes/locks`).
    /// Circumstance: a dead driver, and clients with short timeouts.
    PatienceEndsWithWaiter = "patience-ends-with-waiter", "Atoll 2027-01", "P12", Tests("scenarios", "transactions::"),
        "a key stays locked for minutes";

    /// The steps that end a transaction are refused in a dropped keyspace (`cluster/state/view`).
    /// Circumstance: one keyspace of a transaction is dropped before it ends.
    StepsStopAtDrop = "steps-stop-at-drop", "Atoll 0.1.5", "P12", Tests("atoll_node", "request::changes::dropped::"),
        "keys of the other keyspaces stay locked";

    /// Locks and writes share the round of a finish in a dropped keyspace (`request/changes/dropped`).
    /// Circumstance: they wait for a lock while the keyspace is dropped.
    DroppedKeyspaceTakesLocks = "dropped-keyspace-takes-locks", "Atoll 0.1.5", "P12", Tests("atoll_node", "request::changes::dropped::"),
        "a write is acknowledged that no client can read";

    /// A waiter resolves an attempt without asking its driver (`request/changes/serial/resolver`).
    /// Circumstance: a request meets the lock of a slow transaction.
    WorkingDriverResolved = "working-driver-resolved", "Atoll 0.1.4", "P12", Tests("scenarios", "transactions::"),
        "a waiting request aborts a transaction that makes progress";

    /// A driver keeps its own proposer although changes wait in another datacenter (`request/changes/serial/outcome`).
    /// Circumstance: one region commits groups without a pause.
    DriverIgnoresWaiters = "driver-ignores-waiters", "Atoll 2027-01", "P12", Tests("atoll_node", "a_key_is_contended_once"),
        "the other regions cannot write the key";

    /// The purge census ignores locks and unfinished decisions (`healing/purge/census`).
    /// Circumstance: a dead driver, and keys that no client uses.
    LocksNotSwept = "locks-not-swept", "Atoll 2027-01", "P12", Tests("scenarios", "transactions::"),
        "locks and decisions stay forever";

    /// A coordinator without a replica keeps the hint of a touch (`request/coordinator/touch`, `healing/handoff`).
    /// Circumstance: a touch from abroad while a replica is down.
    TouchHintKeptAbroad = "touch-hint-kept-abroad", "Atoll 2027-01", "P13", Tests("scenarios", "residency::"),
        "a key and its value are stored abroad";

    /// A new keyspace ignores the residency rule of its name (`request/service/admin/create`).
    /// Circumstance: a keyspace is dropped, and created again without options.
    RuleNotInherited = "rule-not-inherited", "Atoll 2027-01", "P13", Tests("scenarios", "residency::"),
        "new writes are stored abroad";

    /// A node reports its files as clean once it has dropped the records (`control/rebalance/adoption`).
    /// Circumstance: an existing keyspace adopts a rule.
    HoldsBeforeRewrite = "holds-before-rewrite", "Atoll 2027-01", "P13", Tests("scenarios", "residency::"),
        "keys and values stay in files abroad";

    /// An adoption rewrites only the main store (`control/rebalance/adoption`).
    /// Circumstance: the node has delivered hints of the keyspace.
    HintStoreSkipped = "hint-store-skipped", "Atoll 2027-01", "P13", Tests("scenarios", "residency::"),
        "keys stay in the hint store abroad";

    /// A local level stays local in a datacenter without replicas (`cluster/state/view`).
    /// Circumstance: a client abroad uses its default level.
    LocalLevelNotWidened = "local-level-not-widened", "Atoll 2027-01", "P13", Tests("scenarios", "residency::"),
        "requests from abroad fail";

    /// Failed reads are not rechecked while another file is being repaired (`healing/scrub/sectors`).
    /// Circumstance: a bad sector beside a damaged file whose repair waits for a peer.
    RechecksWaitForRepair = "rechecks-wait-for-repair", "Atoll 2027-01", "P7", Tests("atoll_node", "failed_reads_are_rechecked"),
        "a node refuses writes for minutes, and reports it late";

    /// A page of a feed waits for optional steps that cannot end in their share of its time (`request/feed`).
    /// Circumstance: a timeout of three round trips between regions, and replicas that differ in their cursor positions.
    HopelessStepTried = "hopeless-step-tried", "Atoll 2027-01", "P11", Tests("scenarios", "regressions::a_feed_advances"),
        "a feed fails at the same page forever";

    /// The heir of a lost node does not repeat its nearby copy before it compares with another datacenter (`control/rebalance`).
    /// Circumstance: a lost node is removed beside steady writes, on a busy link.
    NearCopyNotRefreshed = "near-copy-not-refreshed", "Atoll 2027-01", "P7", Tests("scenarios", "regressions::a_lost_node_is_replaced_over"),
        "recent writes cross the link twice, and the removal takes minutes";

    /// A voter completes an interrupted change in any later epoch (`control/topology/follow`).
    /// Circumstance: the change is made and reverted while that voter's ballot is in progress.
    RevertedChangeRepeated = "reverted-change-repeated", "Atoll 2026-12", "P11", Tests("scenarios", "regressions::an_interrupted_change_is_not"),
        "a removed node is added again";

    /// A node creates a keyspace without the voters, although the cluster has version 8 (`request/service/admin/create`).
    /// Circumstance: both sides of a partition create one name, with different settings.
    CreatedWithoutVoters = "created-without-voters", "Atoll 2027-01", "P1", Tests("scenarios", "keyspaces::"),
        "acknowledged writes move to another name";

    /// A peer link is numbered after its handshake (`cluster/net/links`).
    /// Circumstance: a paused node accepts the links of a dead process and of its successor at once.
    LinkNumberedLate = "link-numbered-late", "Atoll 2026-12", "P11", Tests("scenarios", "regressions::the_link_of_a_dead_process"),
        "a sound data directory is refilled";

    /// An accept ends with a majority, although its votes name other holders (`request/coordinator`).
    /// Circumstance: a local get follows a write at once.
    WriteSkipsHolder = "write-skips-holder", "Atoll 2027-01", "P3", Cluster,
        "a local get misses an acknowledged write";

    /// A quorum get ends although its replies name other holders (`request/coordinator`).
    /// Circumstance: a write has reached a majority, but not a holder.
    GetSkipsHolder = "get-skips-holder", "Atoll 2027-01", "P3", Cluster,
        "a local get goes back behind another get";

    /// A page of a scan or feed does not wait for holders (`request/coordinator`).
    /// Circumstance: a write has reached a majority, but not a holder.
    PageSkipsHolder = "page-skips-holder", "Atoll 2027-01", "P3", Tests("scenarios", "local_reads::a_page"),
        "a local get misses a change that a feed has delivered";

    /// A holder relies on a mark although its record has changed (`request/coordinator`).
    /// Circumstance: a write has reached a holder, but no majority.
    MarkIgnoresRecord = "mark-ignores-record", "Atoll 2027-01", "P3", Cluster,
        "a local get returns an undecided value";

    /// A holder reports that it has forgotten a mark, and keeps it (`cluster/leases`).
    /// Circumstance: a holder answers calls, but cannot store a write.
    HolderKeepsMark = "holder-keeps-mark", "Atoll 2027-01", "P3", Cluster,
        "a holder with a slow or full disk serves replaced values";

    /// A holder renews its leases although it serves no gets (`cluster/leases`).
    /// Circumstance: the clients of a keyspace with local reads stop.
    RenewalsNeverEnd = "renewals-never-end", "Atoll 2027-01", "P9", Cluster,
        "writes wait for regions that do not read";

    /// A listing does not wait until the index has followed the writes (`store/index`).
    /// Circumstance: a query right after a write.
    QuerySkipsCatchUp = "query-skips-catch-up", "Atoll 2027-01", "P3", Tests("atoll_node", "store::index::"),
        "a query misses an acknowledged write";

    /// A listing neither awaits nor reports locked keys (`store/index`).
    /// Circumstance: a query right after a transaction has committed.
    QueryIgnoresLocks = "query-ignores-locks", "Atoll 2027-01", "P3", Tests("atoll_node", "store::index::"),
        "a query misses a committed transaction";

    /// A node lists partitions that it has not built (`store/index`).
    /// Circumstance: a query during a build.
    BuildingNodeAnswers = "building-node-answers", "Atoll 2027-01", "P3", Tests("atoll_node", "store::index::"),
        "a query misses values";

    /// An index store is kept although the main store has lost writes that it has read (`store/index`).
    /// Circumstance: a power loss with periodic durability.
    IndexAheadOfLog = "index-ahead-of-log", "Atoll 2027-01", "P3", Tests("atoll_node", "store::index::"),
        "a query misses the value that the loss has uncovered";

    /// A pass ends at the sequence number of its end, not of its beginning (`store/index`).
    /// Circumstance: a write behind a pass of several pages.
    PositionAtPassEnd = "position-at-pass-end", "Atoll 2027-01", "P3", Tests("atoll_node", "store::index::"),
        "a write is never indexed";

    /// Passes skip a partition until its build has ended (`store/index`).
    /// Circumstance: a write behind a build of several pages.
    FollowerSkipsBuilding = "follower-skips-building", "Atoll 2027-01", "P3", Tests("atoll_node", "store::index::"),
        "a write is never indexed";

    /// A salvage marks no partition for a build (`store/index`).
    /// Circumstance: a salvage uncovers an older record.
    SalvageKeepsReady = "salvage-keeps-ready", "Atoll 2027-01", "P3", Tests("atoll_node", "store::index::"),
        "a query misses the uncovered value";

    /// A pass skips a key that it cannot read (`store/index`).
    /// Circumstance: damage in a record that is not indexed yet.
    UnreadableKeySkipped = "unreadable-key-skipped", "Atoll 2027-01", "P3", Tests("atoll_node", "store::index::"),
        "a query misses a value instead of failing";

    /// A new entry does not split the range that listings skip as deleted (`store/index`).
    /// Circumstance: an order is opened again after many were closed.
    GapHidesEntry = "gap-hides-entry", "Atoll 2027-01", "P3", Tests("atoll_node", "store::index::"),
        "a query misses a value";

    /// The indexes are not told of a removed key (`store/replica`).
    /// Circumstance: an indexed value expires and is purged.
    PurgedEntryKept = "purged-entry-kept", "Atoll 2027-01", "P9", Tests("atoll_node", "store::index::"),
        "entries without records accumulate";

    /// A key on which replicas differ is returned at its listed entry, whatever its value (`request/scan`).
    /// Circumstance: a replica has missed a change of an indexed field.
    RowNotVerified = "row-not-verified", "Atoll 2027-01", "P3", Tests("scenarios", "indexes::a_stale"),
        "a query returns a value that does not match";

    /// A query leaves out the partitions that cannot be listed (`request/scan`).
    /// Circumstance: some replica sets have no quorum.
    QueryAnswersInPart = "query-answers-in-part", "Atoll 2027-01", "P3", Tests("scenarios", "indexes::a_query_fails"),
        "a query misses values instead of failing";

    /// The first list of a replica set counts as its quorum (`request/scan`).
    /// Circumstance: a scan or query while the other replicas fail.
    OneReplicaAnswers = "one-replica-answers", "Atoll 2027-01", "P3", Tests("atoll_node", "request::scan::"),
        "a page is read below its level";

    /// Partitions with equally many replicas are listed by the same nodes (`request/scan`).
    /// Circumstance: a scan or query of more nodes than the replication factor.
    NodesCountedNotReplicas = "nodes-counted-not-replicas", "Atoll 2027-01", "P3", Tests("atoll_node", "request::scan::"),
        "a page misses keys";

    /// A node counts as clean before its index store is rewritten (`control/rebalance`).
    /// Circumstance: an indexed keyspace adopts a residency rule.
    IndexKeptAbroad = "index-kept-abroad", "Atoll 2027-01", "P13", Tests("scenarios", "indexes::no_entry"),
        "keys and indexed fields stay abroad";
}
