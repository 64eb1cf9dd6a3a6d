//! Seeded bugs of the protocol, for testing the simulator (`docs/internals/seeded-bugs.md`). Shipped builds contain none.

pub(crate) use atoll_seeded_bug::seeded_bug;

atoll_seeded_bug::mutants! {
    /// Routing does not avoid a node after consecutive failures (`protocol/health`).
    /// Circumstance: a node fails requests, but reports itself as healthy.
    FailuresNotLearned = "failures-not-learned", "Atoll 2026-12", "P11", Tests("atoll_protocol", "health::"),
        "requests keep going to a node that fails them";

    /// The SDK sends a write on an idle connection without a probe (`protocol/dispatch`).
    /// Circumstance: a node that has just died, and a client that rarely writes.
    IdleNodeNotProbed = "idle-node-not-probed", "Atoll 2026-12", "P11", Tests("scenarios", "sick::a_killed"),
        "a write long after a crash has an unknown outcome";

    /// After one node replies `Unavailable`, the SDK tries no other node of that datacenter (`protocol/dispatch`).
    /// Circumstance: an isolated node that clients still reach.
    UnavailableEndsDatacenter = "unavailable-ends-datacenter", "Atoll 2026-12", "P11", Tests("scenarios", "sick::an_isolated"),
        "one isolated node fails requests";

    /// Hedges of slow reads are not charged to the retry budget (`protocol/dispatch`).
    /// Circumstance: reads that take longer than the attempt timeout.
    HedgesAreFree = "hedges-are-free", "Atoll 2026-12", "P11", Tests("atoll_protocol", "dispatch::"),
        "an overloaded cluster gets every read three times";

    /// The SDK hedges a watched request without probing its node (`protocol/dispatch`).
    /// Circumstance: a transaction that waits for a lock, on an otherwise idle connection.
    SlowNodeCountsAsSilent = "slow-node-counts-as-silent", "Atoll 2027-01", "P11", Tests("atoll_protocol", "dispatch::"),
        "a slow transaction competes with its own second sending";

    /// The SDK retries a write that got no reply (`protocol/dispatch`).
    /// Circumstance: a connection that breaks during a write.
    SdkRepeatsUnknownWrite = "sdk-repeats-unknown-write", "Atoll 2026-12", "P11", Tests("atoll_protocol", "dispatch::"),
        "an increment is applied twice";

    /// A forwarder reports a refusal although an earlier sending got no reply (`protocol/forward`).
    /// Circumstance: the driver of a transaction dies after its commit, and the next one declines.
    ResendDeniesEffect = "resend-denies-effect", "Atoll 2027-01", "P2", Tests("atoll_protocol", "forward::"),
        "a committed transaction is reported as not applied";

    /// The common proposer of a contended key never renews its mark (`protocol/serial/contention`).
    /// Circumstance: several datacenters write one serial key for more than 5 s.
    ContentionNotRenewed = "contention-not-renewed", "Atoll 2027-01", "P11", Tests("atoll_protocol", "serial::contention::"),
        "a hot counter has unknown outcomes on a healthy cluster";

    /// A node trusts its own clock although the only peer that it reaches disagrees (`protocol/clocks`).
    /// Circumstance: a start with a wrong clock while another node is unreachable.
    OwnClockBreaksTie = "own-clock-breaks-tie", "Atoll 2026-12", "P1", Tests("scenarios", "sick::a_wrong_clock"),
        "one wrong clock frees locks early";

    /// A node does not read a peer's clock again when a request shows that the clock has jumped (`protocol/clocks`).
    /// Circumstance: clocks that are corrected one by one.
    PeerClockStepIgnored = "peer-clock-step-ignored", "Atoll 2026-12", "P1", Tests("scenarios", "sick::corrected_clocks"),
        "a node keeps the old time, and acknowledges values that have already expired";

    /// A node queries the clocks of all peers that return from a silence at once (`protocol/clocks`).
    /// Circumstance: a large cluster under overload.
    ReturnsUnlimited = "returns-unlimited", "Atoll 2027-01", "P7", Tests("atoll_protocol", "clocks::"),
        "clock queries grow quadratically with the cluster";

    /// A put treats a record that is still in transit to another datacenter as lost (`protocol/put/relays`).
    /// Circumstance: the link between the datacenters is saturated.
    SlowLinkResends = "slow-link-resends", "Atoll 2026-12", "P7", Tests("scenarios", "wan::"),
        "writes are resent over a saturated link, so its backlog never drains";

    /// A put stops counting acknowledgements at the client's deadline (`protocol/put/relays`).
    /// Circumstance: the client's timeout is shorter than the round trip to another datacenter.
    ReplicationEndsAtDeadline = "replication-ends-at-deadline", "Atoll 2026-12", "P7", Tests("atoll_protocol", "put::tests::relays"),
        "every put with a short timeout leaves hints";

    /// Client requests to another datacenter wait in the same queue as bulk transfers (`protocol/wan`).
    /// Circumstance: a request is sent while that datacenter is catching up on missed writes.
    RequestsQueueBehindBulk = "requests-queue-behind-bulk", "Atoll 2026-12", "P9", Tests("atoll_protocol", "wan::"),
        "requests between datacenters wait for bulk data";

    /// Bulk transfers to another datacenter get no bandwidth while new writes wait to be replicated (`protocol/wan`).
    /// Circumstance: new writes alone saturate the link.
    BulkStarves = "bulk-starves", "Atoll 2026-12", "P7", Tests("atoll_protocol", "wan::"),
        "catch-up and repair stop on a full link";

    /// The queues to another datacenter have no bound (`protocol/wan`).
    /// Circumstance: writes above the rate of the link.
    WanQueueUnbounded = "wan-queue-unbounded", "Atoll 2026-12", "P7", Tests("atoll_protocol", "wan::"),
        "the replication backlog grows in memory";

    /// In a merged keyspace, a put replaces a string that its context does not cover (`protocol/types/round`).
    /// Circumstance: another write between a client's read and its put.
    UnseenStringReplaced = "unseen-string-replaced", "Atoll 2027-01", "P2", Tests("atoll_protocol", "types::tests::data_types::edits::"),
        "concurrent updates lose changes in a healthy datacenter";

    /// In a merged keyspace, a touch is accepted whatever it has read (`protocol/types/touches`).
/// Circumstance: another write and then a touch, between a client's read and its put.
TouchHidesWrite = "touch-hides-write", "Atoll 2027-01", "P2", Tests("atoll_protocol", "types::tests::data_types::"),
        "an update erases a write that it has not seen";

    /// In a merged keyspace, the removal of a field counts as a touch (`protocol/types/round`).
    /// Circumstance: a removal between a client's read and its put.
    RemovalIsTouch = "removal-is-touch", "Atoll 2027-01", "P2", Tests("atoll_protocol", "types::tests::data_types::"),
        "a stale put brings back a removed member";

    /// Expired contents are dropped before all owners have the write that replaced them (`protocol/record/ledger`).
    /// Circumstance: a cut-off region renews a key, and another writes it twice after its old expiry.
    ExpiredDroppedUnsettled = "expired-dropped-unsettled", "Atoll 2027-01", "P2", Tests("atoll_protocol", "types::tests::data_types::"),
        "a renewed cart loses its items";

    /// Expired contents are dropped once the settled time has passed their expiry (`protocol/record/ledger`).
    /// Circumstance: a node whose clock has gone back renews the key.
    ExpiredDroppedByClock = "expired-dropped-by-clock", "Atoll 2027-01", "P2", Tests("atoll_protocol", "types::tests::data_types::"),
        "a cart that a slow node renewed loses its items";

    /// In a merged keyspace, a read of a missing key returns an empty context (`protocol/version`).
    /// Circumstance: another client creates the key between that read and the put.
    MissingKeyContextEmpty = "missing-key-context-empty", "Atoll 2027-01", "P2", Tests("atoll_protocol", "types::tests::data_types::edits::"),
        "initializing a counter erases additions";

    /// A put or delete of a serial key ignores its context (`protocol/serial/context`).
    /// Circumstance: two clients write with the context of the same version.
    SerialContextIgnored = "serial-context-ignored", "Atoll 2027-01", "P2", Tests("atoll_protocol", "serial::tests::contexts::"),
        "a write replaces a value that its client has not seen";

    /// A merge keeps both copies of one write if their expiries differ (`protocol::record`).
    /// Circumstance: a value's TTL is extended.
    ExtensionMakesSibling = "extension-makes-sibling", "Atoll 2026-12", "P2", Cluster,
        "a value whose TTL was extended appears twice, as its own sibling";

    /// A merge of two copies of one write keeps the earlier expiry (`protocol::record`).
    /// Circumstance: a touch extends a TTL, and a get follows.
    TouchShortens = "touch-shortens", "Atoll 2026-12", "P1", Cluster,
        "a value expires sooner than a touch has acknowledged";

    /// A touch, which may only extend TTLs, gives an expiry to a value that had none (`protocol::record`).
    /// Circumstance: a touch of a value without a TTL.
    NeverIsSoonest = "never-is-soonest", "Atoll 2026-12", "P1", Cluster,
        "a touch makes a value without a TTL expire";

    /// A merged scan page ends at the furthest key that any replica has listed, not where the first stopped (`protocol::scan`).
    /// Circumstance: a scan of several pages, over replicas that hold different keys.
    PagesNotCut = "pages-not-cut", "scans CASSANDRA-2643", "P3", Tests("atoll_protocol", "scan::"),
        "a scan page extends past the key at which some replicas stopped listing";

    /// A scan omits a key unless every queried replica has it (`protocol::scan`).
    /// Circumstance: a scan while a replica has missed a write.
    LoneKeyLeftOut = "lone-key-left-out", "scans minio#14635", "P3", Cluster,
        "a scan returns only the keys that every queried replica has";

    /// A reverse scan omits the key at which a replica stopped listing (`protocol::scan`).
    /// Circumstance: a reverse scan of several pages.
    ReversePageDropsLastKey = "reverse-page-drops-last-key", "Atoll 2027-01", "P3", Cluster,
        "a reverse scan loses the key between two pages";

    /// A replica that refused a put, or whose link broke, counts as having acknowledged it (`protocol/put`).
    /// Circumstance: a link lost, or a send refused, while a put is in flight.
    LostReplicaCountsAsAck = "lost-replica-counts-as-ack", "D1 scylla#5252", "P1", Cluster,
        "a replica whose link broke during a put counts as an acknowledgement";

    /// A second acknowledgement of one replica counts again (`protocol/put`).
    /// Circumstance: an acknowledgement is delivered twice, or a remote relay is so slow that a second relay resends the record
    /// to replicas that have it. In debug builds, an assertion in the quorum count may fail first.
    AckCountedTwice = "ack-counted-twice", "D11 Aerospike retransmission", "P1", Cluster,
        "a replica that acknowledges twice counts as two replicas";

    /// A local consistency level checks only the total of acknowledgements, not their datacenter (`protocol/quorum`).
    /// Circumstance: a majority of the local replicas down or slow, another datacenter up.
    LocalClauseAnyDc = "local-clause-any-dc", "D12 riak_kv PR#587", "P1", Cluster,
        "acknowledgements of another datacenter satisfy LOCAL_QUORUM and LOCAL_ONE";

    /// A get replies before its result is stored on a quorum, and repairs stale replicas afterwards (`protocol/quorum`).
    /// Circumstance: a put that reached a minority, then two gets that ask different majorities.
    NoReadWriteBack = "no-read-write-back", "D2 scylla#20458", "P3", Tests("atoll_protocol", "get::tests::scenarios"),
        "a quorum get does not wait for its read repair, so a later get returns older data";

    /// A replica that failed a read is treated as if it did not have the key (`protocol/get`).
    /// Circumstance: one replica holds the value, one missed it, one fails or loses its link during the read. At ONE a
    /// single failure is enough.
    ReadFailureIsNotFound = "read-failure-is-not-found", "D4 riak_cs#170", "P3", Tests("scenarios", "requests::a_failed_read"),
        "a replica that fails a read counts as an answer of not found";

    /// After a speculative read, all queried replicas count as having answered (`protocol/get`).
    /// Circumstance: a replica is overdue because of a pause, a network partition or a congested link.
    OverdueReadCounts = "overdue-read-counts", "D5 CASSANDRA-16807", "P3", Cluster,
        "after the speculative read, replicas that were asked count as answered";

    /// A proposer ignores what voters have accepted before (`protocol/ballot`).
    /// Circumstance: two nodes change the topology at once, and the first fails between its two requests to the voters.
    AcceptedEditsIgnored = "accepted-edits-ignored", "Garage, layout documentation", "P1", Cluster,
        "two different topologies are decided for one epoch";

    /// A put tries two relays in a remote datacenter, but never sends directly to its other replicas (`protocol/put`).
    /// Circumstance: both relays are unreachable, but not yet marked down.
    PutTrustsSecondRelay = "put-trusts-second-relay", "Atoll 2026-12", "P9", Tests("atoll_protocol", "put::"),
        "a put fails although enough replicas can be reached";

    /// While a partition changes its owners, a put waits for the old ones only (`protocol/put`).
    /// Circumstance: a put reaches the old owner but not the new one, after the new owner's last repair.
    JointPutCountsOne = "joint-put-counts-one", "moves scylladb#6126", "P1", Tests("atoll_protocol", "put::"),
        "during a move, the level of a put is met among the old owners only";

    /// During a replication factor change, quorums do not distinguish old from new replicas (`protocol::quorum`).
    /// Circumstance: a get reads new replicas, which lack writes that the old ones acknowledged.
    NextReplicasCountAlike = "next-replicas-count-alike", "Cassandra, replication factor raised before a repair", "P3", Tests("atoll_protocol", "quorum::"),
        "after a replication factor increase, gets rely on replicas that have no data yet";

    /// During a partition move, a get requires a quorum of only the old owners (`protocol/get`).
    /// Circumstance: a put uses the new owners, and runs between two gets of the same key.
    JointGetCountsOne = "joint-get-counts-one", "Garage, Jepsen set2", "P3", Tests("atoll_protocol", "get::"),
        "during a move, a get reaches a quorum of the old owners only";

    /// A replica executes requests that were planned with an outdated topology (`protocol/topology`).
    /// Circumstance: a coordinator is still unaware of a move when its final repair begins, or long afterwards.
    StalePlanAccepted = "stale-plan-accepted", "moves riak_kv#1754", "P1", Tests("atoll_protocol", "topology::owners::"),
        "a former owner keeps serving coordinators with an outdated topology";

    /// A lookup of a node by name also finds nodes that were removed from the cluster (`protocol/topology`).
    /// Circumstance: a removed node starts again, or a new one gets its name.
    RemovedDirectoryReturns = "removed-directory-returns", "moves scylladb#11217", "P6", Tests("atoll_protocol", "topology::"),
        "a removed node is a member again with its old data";

    /// A server that does not report its load is counted as idle (`protocol/scale`).
    /// Circumstance: a server that is too busy to answer.
    SilentNodeCountsIdle = "silent-node-counts-idle", "scaling kubernetes#104387", "P9", Tests("atoll_protocol", "scale::"),
        "the autoscaler adds no servers while the busiest servers report no load";

    /// Refused requests are not counted as load (`protocol/scale`).
    /// Circumstance: a server that refuses most of its requests.
    RefusedLoadNotCounted = "refused-load-not-counted", "scaling dynamic-dynamodb#319", "P9", Tests("atoll_protocol", "scale::"),
        "the autoscaler adds too few servers while requests are being refused";

    /// Scale-in leaves fewer servers than the replication factor (`protocol/scale`).
    /// Circumstance: a datacenter has little traffic, and more replicas than servers that an operator added.
    ShrinksBelowFactor = "shrinks-below-factor", "scaling tidb-operator#3182", "P1", Tests("atoll_protocol", "scal"),
        "the autoscaler plans fewer servers than a datacenter has replicas";

    /// A draining server is not drained again after its capacity was restored (`protocol/topology/scaling`).
    /// Circumstance: an operator reverts the topology while a server leaves.
    LeaverKeepsShare = "leaver-keeps-share", "Atoll 2026-12", "P9", Tests("atoll_protocol", "topology::"),
        "a draining server is never removed, and blocks further removals";

    /// A request for more servers is applied although another one was applied since it was planned (`protocol/scale`).
    /// Circumstance: two nodes that both believe that they scale the datacenter.
    OrderedAgain = "ordered-again", "scaling kubernetes#78761", "P9", Tests("atoll_protocol", "scal"),
        "two nodes that scale a datacenter concurrently add twice as many servers";

    /// A replica merges incoming writes that its purge frontier shows to be superseded (`protocol/purge`).
    /// Circumstance: a copy of a deleted value that is still in flight, or held for another node, when its deletion is purged.
    FrontierIgnored = "frontier-ignored", "B3 scylla#3560", "P6", Tests("atoll_protocol", "purge::"),
        "a delayed message resurrects a purged value";

    /// A record is purged although the owners have not agreed on all of it (`protocol/purge`).
    /// Circumstance: a key is deleted after a purge round has begun, while an owner is down or a copy is in flight.
    PurgeUnseen = "purge-unseen", "D9 CASSANDRA-6117", "P6", Cluster,
        "a deletion beyond the agreed purge frontier is purged";

    /// A merge ignores a writer's floor (the counter up to which its writes are superseded), unless it comes with a cell or
    /// exceeds all known counters of that writer (`protocol/record`).
    /// Circumstance: a value is written through one coordinator and replaced through another.
    FloorsNotJoined = "floors-not-joined", "B13 riak_kv#1850", "P6", Cluster,
        "a merge forgets that a write was superseded if its incarnation has no newer cell";

    /// A put ignores the entries of its context for writers that the local record does not list (`protocol/record`).
    /// Circumstance: the coordinator of a put or delete missed the write that the client saw, and receives it later.
    ContextPruned = "context-pruned", "A6 riak_test#383", "P6", Cluster,
        "a context entry of a writer that the coordinator does not know yet is dropped";

    /// A put without a context supersedes every sibling of the coordinator's record (`protocol/record`).
    /// Circumstance: two puts without context on one key.
    BlindPutOverwrites = "blind-put-overwrites", "A9 Jepsen Riak", "P2", Cluster,
        "a put without a context discards the siblings that its coordinator has";

    /// A merge of two `lww` cells keeps the one with the greater dot, regardless of timestamps (`protocol/record`).
    /// Circumstance: an `lww` key written through two coordinators, the later write under the lesser incarnation.
    LwwIgnoresTimestamp = "lww-ignores-timestamp", "F5 CASSANDRA-10366", "P3", Cluster,
        "last write wins by dot: an older write of a greater incarnation shadows newer ones";

    /// A write takes its timestamp from the wall clock, even if it has seen a later timestamp (`protocol/version`).
    /// Circumstance: skewed clocks, an `lww` key written through the fast clock and then through the slow one.
    WallClockOnly = "wall-clock-only", "G1 Garage reg1/reg2", "P3", Cluster,
        "timestamps ignore causality, so a later write from a node with a slow clock loses";

    /// A merge of two definitions of one keyspace keeps the later one instead of the earlier (`protocol/keyspace`).
    /// Circumstance: one name created on both sides of a partition, data written under the earlier definition.
    KeyspaceNewestWins = "keyspace-newest-wins", "F7 CASSANDRA-7069", "P1", Cluster,
        "a later definition of a keyspace replaces the earlier one, and its data are gone";

    /// A replica assumes that the coordinator has its whole record if it has the writes of any one writer
    /// (`protocol/record/version`).
    /// Circumstance: concurrent puts of one key at two replicas, then a get at one of them that queries the other.
    CoveredByAny = "covered-by-any", "D6 scylla#19101", "P3", Cluster,
        "a replica with a concurrent record answers that its record is older";

    /// A replica that reports an older record is counted as up to date (`protocol/get`).
    /// Circumstance: a put that reached a minority, then two gets that ask different majorities.
    OlderCountsAsSame = "older-counts-as-same", "D2 scylla#20458", "P3", Tests("atoll_protocol", "get::"),
        "a get does not repair the replica that says its record is older";

    /// A get ignores the session's context (`protocol/get/session`).
    /// Circumstance: a session that writes or reads at one replica, and then reads at a weak level at another.
    SessionGetForgotten = "session-get-forgotten", "U23 session after fail-over", "P4", Cluster,
        "a get returns older data than its session has seen";

    /// Anti-entropy overlooks a key that only one of two replicas holds (`protocol/merkle/compare`).
    /// Circumstance: a replica that missed every write of a key.
    AbsentIsEqual = "absent-is-equal", "E2 riak_core PR#828", "P7", Cluster,
        "keys that a replica lacks altogether are never repaired";

    /// When a large record is sent in pieces, a piece marks the siblings that it omits as superseded (`protocol/record`).
    /// Circumstance: siblings that outgrow a frame once they are joined.
    PieceClaimsAll = "piece-claims-all", "A6 riak_kv#746", "P2", Tests("atoll_protocol", "record::"),
        "a piece of a record claims to have seen the siblings that it leaves out";

    /// A peer confirms a data directory as current although it remembers a later state of it (`protocol/directory`).
    /// Circumstance: a disk that was emptied or replaced by an older copy, and a replica that missed a write.
    OutdatedDirectoryConfirmed = "outdated-directory-confirmed", "D7 scylla#12099", "P3", Tests("atoll_protocol", "directory::tests::what_lacks_something"),
        "an emptied or restored data directory answers reads at once";

    /// A node with a new data directory serves reads before it has reached any peer (`protocol/directory`).
    /// Circumstance: an emptied disk, and a start while no other node can be reached.
    LoneDirectoryServes = "lone-directory-serves", "Atoll 2026-12", "P3", Tests("atoll_protocol", "directory::serving::"),
        "an emptied data directory answers reads while no other node can be reached";

    /// A node that refills its data directory serves reads once it has caught up with only one other replica (`repair`).
    /// Circumstance: an emptied disk, and a write that the first replica asked has missed.
    OneSourceIsEnough = "one-source-is-enough", "D7 scylla#10887", "P3", Tests("atoll_protocol", "directory::"),
        "a refilled node serves before it has caught up with a majority of the other replicas";

    /// A node trusts its metadata although it was written for a different store (`node/data`).
    /// Circumstance: either the store's folder or the metadata is lost, but not both.
    StoreNotBound = "store-not-bound", "H14 etcd 3.5", "P1", Cluster,
        "a node trusts its metadata although its store was lost";

    /// A replica's acknowledgement still counts after its data directory was replaced (`coordinator`).
    /// Circumstance: a disk emptied between its acknowledgement and the end of the put.
    ReplacedAckCounts = "replaced-ack-counts", "B4 scylla#24415", "P1", Tests("atoll_protocol", "put::"),
        "an acknowledgement counts after the data directory behind it was replaced";

    /// The later of two definitions of one keyspace is dropped with its data (`protocol/keyspace`).
    /// Circumstance: different definitions created on both sides of a partition.
    LostKeyspaceForgotten = "lost-keyspace-forgotten", "F7 CASSANDRA-7069", "P1", Cluster,
        "data written under the losing definition of a keyspace becomes unreachable";

    /// A peer whose queue is full is treated as dead (`coordinator`).
    /// Circumstance: more requests at once than the queue to a peer holds.
    FullCountsAsDead = "full-counts-as-dead", "D3 Jepsen Scylla 4.2-rc3", "P11", Tests("atoll_protocol", "get::"),
        "an overloaded replica is reported as down";

    /// In an `lww` keyspace, a get still requires a session's writes although they predate the purge frontier (`purge`).
    /// Circumstance: a session whose write was overwritten and purged, and whose coordinator has died.
    DeadWriterUncovered = "dead-writer-uncovered", "U23 session after fail-over", "P4", Tests("atoll_protocol", "purge::"),
        "after a purge, a session that saw a write of an ended incarnation is refused forever";

    /// A get sends speculative reads only once (`protocol/get`).
    /// Circumstance: several replicas die at once, and are not marked down yet.
    GetSpeculatesOnce = "get-speculates-once", "Atoll 2026-12", "P11", Tests("scenarios", "requests::a_get_outlasts"),
        "a get reaches its deadline although enough replicas would answer";

    /// A replica's answer still counts after its data directory was replaced (`protocol/get`).
    /// Circumstance: a disk is emptied between its answer and the end of the get.
    ReplacedAnswerCounts = "replaced-answer-counts", "B4 scylla#24415", "P3", Tests("atoll_protocol", "get::"),
        "a get counts a replica after its data directory was replaced";

    /// A founding node that was not among the first voters is never chosen as a voter (`protocol/topology/voters`).
    /// Circumstance: a cluster with more than five founders shrinks.
    FounderNeverVotes = "founder-never-votes", "Atoll 2026-12", "P9", Tests("atoll_protocol", "change::"),
        "removed voters are not replaced, and the last voter cannot be removed";

    /// A revert without an epoch undoes the last change of node capacities, even if that was a revert (`protocol/change`).
    /// Circumstance: the command is repeated.
    RevertRedone = "revert-redone", "Atoll 2026-12", "P1", Tests("atoll_protocol", "change::"),
        "a repeated revert makes the change again";

    /// A node may be named as its own replacement (`protocol/change`).
    /// Circumstance: a new machine has the name and address of the old one.
    ReplacedByItself = "replaced-by-itself", "Atoll 2026-12", "P1", Tests("atoll_protocol", "change::"),
        "replacing a node by itself removes it";

    /// Declaring a node lost skips the check for keys that have no other replica (`protocol/change`).
    /// Circumstance: a node with the only replica of some keys is declared lost.
    LastReplicaDropped = "last-replica-dropped", "Atoll 2026-12", "P1", Tests("atoll_protocol", "change::"),
        "the last replica of some keys is abandoned without confirmation or a record of the loss";

    /// Declaring a node lost never lowers a replication factor (`protocol/change`).
    /// Circumstance: the loss leaves a datacenter with fewer nodes than replicas.
    LossNeedsSpare = "loss-needs-spare", "Atoll 2026-12", "P9", Cluster,
        "a lost node cannot be removed without a new one";

    /// A replication factor change removes the replicas of every datacenter that it does not name (`protocol/change`).
    /// Circumstance: the factor of one of several datacenters is changed.
    UnnamedDcMeansZero = "unnamed-dc-means-zero", "moves scylladb#25549", "P1", Tests("atoll_protocol", "change::"),
        "a change of the factor in one datacenter drops the data of the others";

    /// A revocation ignores the ID that selects one of a client's passwords (`protocol/topology/passwords`).
    /// Circumstance: the older of two passwords is revoked during a rotation.
    RevokeTakesBoth = "revoke-takes-both", "Atoll 2026-12", "P10", Cluster,
        "revoking one password of a client revokes the other one too";

    /// A keyspace keeps its default TTL while it is restored (`protocol::change`).
    /// Circumstance: a value without expiry in a keyspace that got a TTL later.
    RestoreTakesDefaultTtl = "restore-takes-default-ttl", "backups Atoll design", "P1", Cluster,
        "a restored value expires although it had no TTL";

    /// A replication factor change in its last phase is not rolled back when a node is declared lost (`protocol/change`).
    /// Circumstance: the new replicas are lost while quorums include both the old and the new ones.
    SettledOnLostReplicas = "settled-on-lost-replicas", "Atoll 2026-12", "P1", Tests("atoll_protocol", "change::"),
        "the last surviving replica drops its data in favour of lost nodes";

    /// A replica votes for a lower Paxos ballot than it has promised (`protocol::serial`).
    /// Circumstance: two proposers of one key.
    VoteIgnoresTerm = "vote-ignores-term", "serial Atoll design", "P1", Cluster,
        "two conditional writes both succeed";

    /// A get returns a value without a Paxos round, although a later ballot has been promised (`protocol::serial`).
    /// Circumstance: the value reaches a majority of the replicas only after they have promised the later ballot.
    GetIgnoresPromise = "get-ignores-promise", "serial Atoll design", "P3", Tests("atoll_protocol", "serial::"),
        "a get returns a value that is never decided";

    /// A get counts its read repair as accepted by a replica that knows a later Paxos ballot (`protocol::serial`).
    /// Circumstance: a prepare arrives between the read and the repair.
    WriteBackAlwaysCounts = "write-back-always-counts", "serial Atoll design", "P3", Tests("atoll_protocol", "serial::"),
        "a get returns a value that a later round discards";

    /// A Paxos round that changes nothing replies without waiting for a majority (`protocol::serial`).
    /// Circumstance: the proposer has not noticed that a later ballot has superseded its own.
    FailedConditionAnswersEarly = "failed-condition-answers-early", "serial scylladb#6299", "P3", Cluster,
        "a condition fails on an old value";

    /// A proposer reuses the Paxos ballot of another incarnation instead of preparing its own (`protocol::serial`).
    /// Circumstance: a restart, or a second proposer.
    TermOutlivesIncarnation = "term-outlives-incarnation", "serial Atoll design", "P1", Cluster,
        "a cell is not derived from the previous cell of the same term";

    /// A proposer uses the latest promised Paxos ballot, although it prepared an earlier one (`protocol::serial`).
    /// Circumstance: a second prepare before the first accept.
    MintUnderLostPromise = "mint-under-lost-promise", "serial Atoll design", "P1", Tests("atoll_protocol", "serial::"),
        "a cell is accepted in the term of another proposer";

    /// A replica votes in Paxos while it is still copying lost data from other replicas (`protocol::serial`).
    /// Circumstance: its disk was wiped, so it has forgotten its earlier votes.
    FillingReplicaVotes = "filling-replica-votes", "serial Atoll design", "P1", Tests("atoll_protocol", "serial::"),
        "a prepare misses a decided value";

    /// A majority of the replicas of a serial keyspace is declared lost without `--accept-data-loss` (`protocol/change/depart`).
    /// Circumstance: two of three machines are gone.
    SerialMajorityDropped = "serial-majority-dropped", "Atoll 0.1.4", "P1", Tests("atoll_protocol", "change::"),
        "a counter goes back without an operator's consent";

    /// A replica votes although it cannot read its record (`protocol::serial`).
    /// Circumstance: a damaged block.
    DamagedReplicaVotes = "damaged-replica-votes", "serial Atoll design", "P8", Tests("atoll_protocol", "serial::"),
        "a replica breaks a promise that it cannot read";

    /// A merge drops the Paxos promise of an incoming record that also has an accepted value (`protocol::serial`).
    /// Circumstance: the record is copied to a new or wiped replica between the prepare and accept phases.
    PromisesNotCopied = "promises-not-copied", "serial scylladb#5251", "P1", Tests("atoll_protocol", "serial::"),
        "a new owner votes in a superseded term";

    /// An offer without its value takes the value of any stored round (`record/operand.rs`).
    /// Circumstance: a replica has missed the base round, or has lost it with a table.
    OperandOnAnyBase = "operand-on-any-base", "serial Atoll design", "P1", Tests("atoll_protocol", "serial::"),
        "a lock brings back an overwritten value";

    /// Joining two operands drops the promise of the older one (`record/operand.rs`).
    /// Circumstance: a replica stores two outvoted rounds that keep a large value.
    OperandDropsPromise = "operand-drops-promise", "serial Atoll design", "P1", Tests("atoll_protocol", "serial::"),
        "a replica breaks its promise";

    /// A vote for some keys of a batch counts for all of them (`put/batch.rs`).
    /// Circumstance: a replica refuses one key of a batch, or reads it from disk.
    VoteCountsForBatch = "vote-counts-for-batch", "serial Atoll design", "P1", Tests("atoll_protocol", "each_member_of_a_batch"),
        "a write is acknowledged without a majority";

    /// A replica stores a value of an old Paxos ballot after it has purged that value's deletion (`protocol::serial`).
    /// Circumstance: a copy of the value is delayed.
    OldTermAfterPurge = "old-term-after-purge", "serial Atoll design", "P6", Tests("atoll_protocol", "serial::"),
        "a deleted serial value comes back";

    /// A proposer keeps using a Paxos ballot that the start of a purge round has invalidated (`protocol::serial`).
    /// Circumstance: a write during a purge round.
    TermSurvivesCut = "term-survives-cut", "serial Atoll design", "P6", Tests("atoll_protocol", "serial::"),
        "replicas that have purged the key refuse its new value permanently";

    /// A replica votes for a Paxos ballot that the start of a purge round has invalidated (`protocol::serial`).
    /// Circumstance: a late accept during a purge round.
    LateAcceptAfterCut = "late-accept-after-cut", "serial Atoll design", "P6", Tests("atoll_protocol", "serial::"),
        "one replica keeps a value that the others refuse";

    /// A proposer that resends an earlier Paxos round replies without waiting for a majority (`protocol::serial`).
    /// Circumstance: a round that only its proposer has stored.
    ResendAlwaysCounts = "resend-always-counts", "serial Atoll design", "P1", Tests("atoll_protocol", "serial::"),
        "an acknowledged serial write is lost";

    /// A value is reported as expired, but its removal is not agreed through Paxos (`protocol::serial`).
    /// Circumstance: the nodes' clocks differ, so they disagree on whether the value has expired.
    ExpiryUndecided = "expiry-undecided", "serial Atoll design", "P3", Tests("atoll_protocol", "serial::"),
        "an expired value is read again at another node";

    /// A proposer that lost to a later ballot retries without checking whether its attempt took effect (`protocol::serial`).
    /// Circumstance: a round that another proposer has completed.
    RetryIsNew = "retry-is-new", "serial aws-sdk-java#2667", "P11", Cluster,
        "an increment is applied twice";

    /// A Paxos round that is missing from the record's list of recent rounds counts as not applied, even if the list may have
    /// dropped it (`protocol::serial`).
    /// Circumstance: eight other proposers, or a purge, before the retry.
    ShortListMeansNo = "short-list-means-no", "serial Atoll design", "P11", Tests("atoll_protocol", "serial::"),
        "a write takes effect twice";

    /// A former replica takes its Paxos round for lost although no later term is decided (`protocol::serial`).
    /// Circumstance: the key moves while its accept is delayed.
    UnlistedRoundIsLost = "unlisted-round-is-lost", "serial Atoll design", "P11", Tests("atoll_protocol", "serial::"),
        "a write takes effect twice";

    /// A retry applies a completed Paxos round again if it has more changes than a record can list rounds (`protocol::serial`).
    /// Circumstance: a round of more than eight changes loses to a later ballot.
    LongRoundRunsAgain = "long-round-runs-again", "serial Atoll design", "P11", Tests("atoll_protocol", "serial::"),
        "increments of a hot key are applied twice";

    /// A holder measures its lease's TTL from the reply instead of from its request (`protocol::serial`).
    /// Circumstance: a slow reply.
    LeaseCountedFromAnswer = "lease-counted-from-answer", "serial Atoll design", "P1", Tests("atoll_protocol", "serial::"),
        "two clients hold a lease at once";

    /// The stored value of a lease expires after exactly its TTL, with no margin for clock skew (`protocol::serial`).
    /// Circumstance: a node whose clock is ahead.
    LeaseTakenByWallClock = "lease-taken-by-wall-clock", "serial Atoll design", "P1", Tests("atoll_protocol", "serial::"),
        "a lease expires while its holder still considers it valid";

    /// A client that waits for a lease to expire does not restart its timer when the lease is renewed (`protocol::serial`).
    /// Circumstance: a lease that is held for longer than its TTL.
    LeaseRenewalUnnoticed = "lease-renewal-unnoticed", "serial Atoll design", "P1", Cluster,
        "a renewed lease is taken from its holder";

    /// Concurrent versions of a Redis hash are merged by keeping all their fields, even removed ones (`protocol::types`).
    /// Circumstance: the removal of a field is concurrent with another write.
    HashesUnited = "hashes-united", "redis Atoll design", "P2", Cluster,
        "a deleted field returns";

    /// Only the newest sibling of a hash is read (`protocol::types`).
    /// Circumstance: fields written on both sides of a partition.
    NewestHashWins = "newest-hash-wins", "redis Atoll design", "P1", Cluster,
        "an acknowledged field is lost";

    /// Deleting a Redis hash through Atoll's own API does not record which writes the client had seen (`protocol::types`).
    /// Circumstance: a field of the hash is written concurrently.
    NativeDeleteWithoutLineage = "native-delete-without-lineage", "redis Atoll design", "P2", Tests("atoll_protocol", "types::"),
        "a deleted session returns";

    /// The tombstone of a hash is purged while the key still has a live sibling (`protocol::types`).
    /// Circumstance: a purge after a concurrent write.
    DeletionPurgedAlone = "deletion-purged-alone", "redis Atoll design", "P2", Tests("atoll_protocol", "types::"),
        "a deleted session returns";

    /// A replica drops an incoming tombstone that it has purged before, although a live sibling comes with it
    /// (`protocol::types`).
    /// Circumstance: a concurrent write that arrives after the purge.
    DeletionStrippedAlone = "deletion-stripped-alone", "redis Atoll design", "P2", Tests("atoll_protocol", "types::"),
        "a deleted session returns at one replica";

    /// An expired hash is merged with one that was created later (`protocol::types`).
    /// Circumstance: a write while only some replicas have purged the key.
    ExpiredHashRevived = "expired-hash-revived", "Atoll 2026-12", "P2", Tests("atoll_protocol", "types::"),
        "an expired session returns";

    /// A merge treats a change of expiry as a new write of the value (`protocol::types`).
    /// Circumstance: a concurrent `SET` or `DEL`.
    ExpiryCountsAsWrite = "expiry-counts-as-write", "Atoll 2026-12", "P2", Cluster,
        "a replaced value returns";

    /// A delete through Atoll's own API is stored without its context, so timestamps decide what it removes (`protocol::record`).
    /// Circumstance: a Redis client concurrently changes the expiry of a value that was written through that API.
    DeletionForgetsContext = "deletion-forgets-context", "Atoll 2026-12", "P1", Cluster,
        "a delete removes a value that it never saw";

    /// A string with a new expiry is shown although a sibling has deleted it (`protocol::record`).
    /// Circumstance: a concurrent `DEL`.
    ExpiryOutlivesDeletion = "expiry-outlives-deletion", "redis Atoll design", "P2", Tests("atoll_protocol", "types::"),
        "a deleted session returns";

    /// A write to an expired hash or set discards the old fields, so a merge treats them as removed (`protocol::types`).
    /// Circumstance: another region has concurrently extended the key's TTL.
    ExpiryCountsAsRemoval = "expiry-counts-as-removal", "Atoll 2026-12", "P1", Tests("atoll_protocol", "types::"),
        "a renewed hash loses fields";

    /// A Redis transaction continues instead of aborting when a command exceeds the value size limit (`protocol::redis`).
    /// Circumstance: a collection is replaced by a larger one.
    TransactionHalfApplied = "transaction-half-applied", "Atoll 2026-12", "P1", Tests("atoll_protocol", "types::"),
        "a set is deleted and not written again";

    /// A script that is stopped at a limit keeps its messages (`protocol::redis`).
    /// Circumstance: it has called `PUBLISH` before.
    StoppedScriptPublishes = "stopped-script-publishes", "Atoll 2027-01", "P1", Tests("atoll_protocol", "types::"),
        "waiters are told of a lock that was not released";

    /// Extending a TTL stores the value as a new write, instead of changing only its expiry (`protocol::types`).
    /// Circumstance: a concurrent deletion.
    LongerTtlRewrites = "longer-ttl-rewrites", "redis Atoll design", "P2", Tests("atoll_protocol", "types::"),
        "a deleted session returns";

    /// The result of a script is proposed although the key has changed since the script read it (`protocol::redis`).
    /// Circumstance: another node writes the key while the script runs.
    StaleComputationOffered = "stale-computation-offered", "redis Atoll design", "P1", Tests("atoll_protocol", "serial::"),
        "an acknowledged write is lost";

    /// The topology is encoded in an older format, which omits the newer keyspace settings (`protocol::topology`).
    /// Circumstance: a node fetches or reloads the topology after a setting has changed.
    SettingsNotStored = "settings-not-stored", "upgrades Atoll design", "P1", Cluster,
        "an acknowledged keyspace setting is lost";

    /// A node delivers a batch of published messages without waiting for the preceding batch (`protocol::pubsub`).
    /// Circumstance: two batches arrive out of order.
    PubSubGapIgnored = "pubsub-gap-ignored", "pubsub Atoll design", "P11", Cluster,
        "a published message is lost although nothing has failed";

    /// A peer switches from direct to relayed subscription updates, and skips the changes that it still lacks
    /// (`protocol::pubsub`).
    /// Circumstance: a subscription while a direct update is in flight.
    PubSubRejoinSkipsChanges = "pubsub-rejoin-skips-changes", "pubsub Atoll design", "P11", Tests("atoll_protocol", "pubsub::"),
        "a node never learns of a subscription";

    /// A batch of messages is delivered whatever its sequence number (`protocol::pubsub`).
    /// Circumstance: a duplicated or late frame.
    PubSubStaleBatchDelivered = "pubsub-stale-batch-delivered", "pubsub Atoll design", "P11", Cluster,
        "a subscriber gets a message twice or out of order";

    /// A feed resumes from a sequence number of a node's previous data directory (`feed/position`).
    /// Circumstance: the node is refilled between two passes of the feed over the keys.
    GenerationIgnored = "generation-ignored", "feeds Atoll design", "P3", Tests("atoll_protocol", "feed::"),
        "a feed misses the writes of a refilled node";

    /// A feed resumes from a node's sequence number although a crash lost writes below it (`feed/position`).
    /// Circumstance: a crash with periodic durability.
    UnsyncedPosition = "unsynced-position", "feeds Atoll design", "P3", Tests("atoll_protocol", "feed::"),
        "a feed misses writes that reuse sequence numbers";

    /// A node never reports that it has lost writes which a feed has already read (`feed/history`).
    /// Circumstance: all data directories are replaced by older copies.
    RollbackIgnored = "rollback-ignored", "feeds Atoll design", "P3", Cluster,
        "a feed continues across a rollback";

    /// A feed's pass over the keys omits those that were written after the pass began (`feed/candidate`).
    /// Circumstance: a key is overwritten during a pass.
    ListHasUpperBound = "list-has-upper-bound", "feeds Atoll design", "P3", Tests("atoll_protocol", "feed::"),
        "a completed feed pass omits an acknowledged write";

    /// A feed skips a key if one replica, instead of a quorum, already had the same record before (`feed/candidate`).
    /// Circumstance: a write has reached one replica when a feed begins.
    OneOldCopySuppresses = "one-old-copy-suppresses", "feeds Atoll design", "P3", Tests("atoll_protocol", "feed::"),
        "a feed consumer keeps an outdated value";

    /// The feed of a backup program passes a prepared part (`feed/part`).
    /// Circumstance: a group has committed in its first keyspace, and is not marked in a later one.
    PreparedPartSkipped = "prepared-part-skipped", "Atoll 2027-01", "P12", Tests("atoll_protocol", "feed::part::"),
        "a restore has a transaction in only one of its keyspaces";

    /// The feed of a backup program delivers the keys of a part that does not name it (`feed/part`).
    /// Circumstance: the group was decided before its driver had heard of the program.
    UnnamedPartKnown = "unnamed-part-known", "Atoll 2027-01", "P12", Tests("atoll_protocol", "feed::part::"),
        "a restore brings back a deleted key";

    /// The purge census removes the keys from a decision before its readers have had their time (`feed/part`).
    /// Circumstance: a pass of a backup takes over 5 s.
    CensusIgnoresReaders = "census-ignores-readers", "Atoll 2027-01", "P12", Tests("atoll_protocol", "feed::part::"),
        "a backup finds no whole point";

    /// A feed's cursor advances past the writes of a node that did not answer for one page (`feed/cursor`).
    /// Circumstance: a node fails during the feed's pass over the keys.
    SilentNodeMovesOn = "silent-node-moves-on", "feeds Atoll design", "P3", Tests("atoll_protocol", "feed::"),
        "a feed misses a write";

    /// A feed resumes from the nodes' sequence numbers at the end of its pass over the keys, not at the start (`feed/cursor`).
    /// Circumstance: a key is written after the pass has visited it.
    PositionFromLastPage = "position-from-last-page", "feeds Atoll design", "P3", Tests("atoll_protocol", "feed::"),
        "a feed misses a write during a pass";

    /// A change feed accepts a cursor however old it is (`feed/cursor`).
    /// Circumstance: a deletion is purged while the consumer is away.
    ExpiredCursorAccepted = "expired-cursor-accepted", "feeds Atoll design", "P3", Tests("atoll_protocol", "feed::"),
        "a feed consumer keeps a deleted key";

    /// A mirror measures its staleness from the arrival of a reply, instead of from sending the request (`mirror`).
    /// Circumstance: the reply is delayed.
    AgeFromReply = "age-from-reply", "feeds Atoll design", "P3", Tests("atoll_protocol", "mirror::"),
        "a mirror serves a value that is older than its bound";

    /// A batched get counts a replica as agreeing without comparing its digest (`get/batch`).
    /// Circumstance: the coordinator's own replica has missed a write.
    BatchIgnoresDigest = "batch-ignores-digest", "Atoll design", "P3", Cluster,
        "a get misses an acknowledged write";

    /// A batched get counts a replica as agreeing although it could not answer for the key (`get/batch`).
    /// Circumstance: the key is not in the replica's memory, or its partition has moved.
    BatchCountsUnknown = "batch-counts-unknown", "Atoll design", "P3", Tests("atoll_protocol", "get::batch::"),
        "a quorum get reads one replica";

    /// Voters are redistributed across datacenters before the upgrade is finalized (`topology/spread`).
    /// Circumstance: a cluster grows to three datacenters during an upgrade.
    VotersSpreadEarly = "voters-spread-early", "Atoll design", "P11", Tests("scenarios", "lifecycle::voters_spread"),
        "two releases compute different topologies";

    /// Finalizing an upgrade immediately drops the placement tables of replication factors above 3 (`topology/agreed`).
    /// Circumstance: a keyspace with four replicas, in a cluster whose data has moved.
    FinalizationDropsTables = "finalization-drops-tables", "Atoll design", "P1", Tests("atoll_protocol", "topology::agreed"),
        "owners change, and no data moves";

    /// Requests are admitted whatever the queueing delay (`admission`).
    /// Circumstance: twice the load that the disks or a link can serve.
    QueueingDelayIgnored = "queueing-delay-ignored", "Atoll design", "P9", Tests("scenarios", "overload::"),
        "almost all requests time out";

    /// Clients that send little are refused like the client that causes an overload (`admission`).
    /// Circumstance: one of two clients overloads the cluster.
    LightClientsShed = "light-clients-shed", "Atoll design", "P9", Tests("scenarios", "overload::"),
        "a client is refused because of another client's load";

    /// Bottleneck detection ignores the requests that are queued for a link (`bottleneck`).
    /// Circumstance: requests exceed a link between datacenters.
    FullLinkUnnoticed = "full-link-unnoticed", "Atoll design", "P9", Tests("scenarios", "overload::"),
        "status names the wrong bottleneck";

    /// The autoscaler treats one node's slow disk as an overload of the whole datacenter (`scale/overload`).
    /// Circumstance: a node with a faulty disk refuses requests.
    OneDiskScalesOut = "one-disk-scales-out", "Atoll design", "P9", Tests("atoll_protocol", "scale::overload"),
        "servers are added that do not help";

    /// Voters are never redistributed across datacenters and racks (`topology/spread`).
    /// Circumstance: a cluster grows to three datacenters.
    VotersNeverSpread = "voters-never-spread", "Atoll design", "P9", Tests("scenarios", "lifecycle::voters_spread"),
        "the loss of one datacenter stops administration";

    /// A node accepts a peer without checking that both have the same cluster ID (`wire/hello`).
    /// Circumstance: a node of the initial topology file was cut off, and has created a second cluster with the same name.
    ClusterIdIgnored = "cluster-id-ignored", "Atoll design", "P1", Tests("scenarios", "lifecycle::a_second_cluster"),
        "two clusters exchange data";

    /// A node accepts a peer without checking that it supports the cluster version (`wire/hello`).
    /// Circumstance: an emptied node starts with a release that cannot read the topology.
    OldPeerAdmitted = "old-peer-admitted", "Atoll design", "P11", Tests("scenarios", "lifecycle::an_emptied_node"),
        "a node serves without the grants";

    /// A write adds to a writer's running total without having read its latest state (`record/put`).
    /// Circumstance: a get misses a write of its own node.
    UnreadTallyExtended = "unread-tally-extended", "Atoll design", "P1", Tests("scenarios", "data_types::both_sides"),
        "an acknowledged addition is lost";

    /// A merge of two copies of a writer's running total keeps the larger, not the one with more writes (`record/ledger`).
    /// Circumstance: a subtraction is concurrent with another write.
    LargerTotalWins = "larger-total-wins", "Atoll design", "P1", Tests("scenarios", "data_types::both_sides"),
        "a subtraction is lost";

    /// A writer adds to a running total that was already closed for compaction (`record/ledger`).
    /// Circumstance: an addition while another region compacts old totals into one sum.
    ClosedTallyExtended = "closed-tally-extended", "Atoll design", "P1", Tests("scenarios", "data_types::an_era"),
        "folding loses an addition";

    /// A sibling that never saw the compacted sum of a field's old additions counts as having reset it (`record/ledger`).
    /// Circumstance: a write on a node whose disk was replaced by an older copy.
    StaleSiblingClearsFold = "stale-sibling-clears-fold", "Atoll design", "P1", Tests("scenarios", "data_types::a_reset"),
        "a counter loses its older additions";

    /// A merge keeps per-writer totals that a sibling has already compacted into one sum (`record/ledger`).
    /// Circumstance: a write while another region compacts them.
    FoldedTallyCounted = "folded-tally-counted", "Atoll design", "P7", Tests("scenarios", "data_types::a_reset"),
        "additions count twice";

    /// Each attempt of a request stores its addition under a different name, so a merge keeps them all (`types/round`).
    /// Circumstance: a retry on the other side of a partition.
    RetryCheckedOnlyAtWrite = "retry-checked-only-at-write", "Atoll design", "P11", Tests("scenarios", "data_types::a_retry"),
        "a retried addition counts twice";

    /// A request ID is accepted after its deadline (`types/journal`).
    /// Circumstance: a retry after the stored ID was compacted away or purged.
    LateRetryAccepted = "late-retry-accepted", "Atoll design", "P11", Tests("scenarios", "data_types::a_retry"),
        "a late retry counts again";

    /// A key is purged before the deadlines of its request IDs (`record/ledger`).
    /// Circumstance: an addition, a deletion, a purge and a retry.
    PurgeForgetsRequest = "purge-forgets-request", "Atoll design", "P6", Tests("scenarios", "data_types::a_retry"),
        "a retry restores a deleted addition";

    /// Removing or assigning a field drops its per-writer totals instead of marking them as cancelled (`record/ledger`).
    /// Circumstance: a removal is concurrent with another write.
    ResetDropsTally = "reset-drops-tally", "Atoll design", "P6", Tests("scenarios", "data_types::both_sides"),
        "removed additions return";

    /// Removing or assigning a field also cancels later additions to its per-writer totals (`record/ledger`).
    /// Circumstance: a removal is concurrent with an addition.
    ResetCancelsUnseen = "reset-cancels-unseen", "Atoll design", "P2", Tests("scenarios", "data_types::both_sides"),
        "a reset removes additions that it has not seen";

    /// Per-writer totals are compacted into one sum before every writer has seen their final values (`record/ledger`).
    /// Circumstance: a removal or assignment that has seen only a part of that sum.
    FoldOneEraEarly = "fold-one-era-early", "Atoll design", "P6", Tests("scenarios", "data_types::a_reset"),
        "a reset removes the wrong additions";

    /// The compacted sum of a field's old additions survives a concurrent removal or assignment (`record/ledger`).
    /// Circumstance: the removal of an old counter is concurrent with another write.
    FoldIgnoresReset = "fold-ignores-reset", "Atoll design", "P6", Tests("scenarios", "data_types::a_reset"),
        "a removed sum returns";

    /// An addition, which only copies the key's expiry, is merged as if it had set that expiry (`record/ledger`).
    /// Circumstance: an EXPIRE is concurrent with an addition.
    AdditionWritesExpiry = "addition-writes-expiry", "Atoll design", "P2", Tests("scenarios", "data_types::both_sides"),
        "a rate limit window never ends";

    /// An expiry also applies to concurrent writes that were made after it (`protocol/types/late`).
    /// Circumstance: one region shortens a TTL while another is cut off.
    ExpiryErasesLaterWrites = "expiry-erases-later-writes", "Atoll 2027-01", "P1", Tests("atoll_protocol", "version_8::"),
        "an item that was added to a cart after its expiry is lost";

    /// A value that was assigned before an unseen expiry outlasts it (`protocol/types/late`).
    /// Circumstance: a cut-off region writes a key before and after its expiry.
    EarlyAssignmentSpared = "early-assignment-spared", "Atoll 2027-01", "P6", Tests("atoll_protocol", "version_8::"),
        "an expired field returns";

    /// Additions outlast an unseen expiry although their sibling has none (`protocol/types/late`).
    /// Circumstance: a partition between a rate limiter's first INCR and its EXPIRE.
    LateAdditionsPermanent = "late-additions-permanent", "Atoll design", "P2", Tests("atoll_protocol", "version_8::"),
        "a rate limit window never ends";

    /// A cell from before cluster version 8 outlasts an unseen expiry (`protocol/types/late`).
    /// Circumstance: an upgrade, while an expired key still has its siblings.
    StoredCellIsLate = "stored-cell-is-late", "Atoll design", "P6", Tests("atoll_protocol", "version_8::"),
        "an expired key returns";

    /// A sibling's timestamp counts as proof that an expiry has passed (`protocol/types/late`).
    /// Circumstance: timestamps are ahead of the clocks after a correction.
    LateByTimestamp = "late-by-timestamp", "Atoll design", "P6", Tests("atoll_protocol", "version_8::"),
        "a field outlives its key's expiry";

    /// A writer's clock alone counts as proof that an expiry has passed (`protocol/types/late`).
    /// Circumstance: a cut-off region writes under a fast clock.
    LateBeforeExpiry = "late-before-expiry", "Atoll 2027-01", "P1", Tests("atoll_protocol", "version_8::"),
        "a key loses its contents before its expiry";

    /// Siblings that had expired before the key was created again are merged into its new value (`record/ledger`).
    /// Circumstance: a key expires and is created again during a partition.
    ExpiredSiblingCounted = "expired-sibling-counted", "Atoll design", "P6", Tests("scenarios", "data_types::both_sides"),
        "expired additions return";

    /// Old per-writer totals are never compacted into one sum (`record/ledger`).
    /// Circumstance: a counter that outlives many restarts.
    NeverFolds = "never-folds", "Atoll design", "P9", Tests("scenarios", "data_types::an_era"),
        "tallies grow without bound";

    /// A forced change chooses its voters without regard to whether they serve (`topology/voters`).
    /// Circumstance: a node is lost while another one refills.
    ForcePicksFillingVoter = "force-picks-filling-voter", "Atoll 2027-01", "P9", Tests("atoll_protocol", "topology::edit::"),
        "the only voter waits for a change that needs its vote";

    /// A finalized cluster chooses its voters by index, also among nodes that are down (`topology/voters`).
    /// Circumstance: a voter leaves while another node is down.
    VotesGoToDeadNodes = "votes-go-to-dead-nodes", "Atoll 2027-01", "P9", Tests("scenarios", "lifecycle::votes_avoid"),
        "no further change can be decided";

    /// A write drops the cancelled total of another writer, who may still add to it (`record/ledger`).
    /// Circumstance: a removal is concurrent with an addition.
    ForeignTallyRetired = "foreign-tally-retired", "Atoll 2027-01", "P1", Tests("atoll_protocol", "version_6::a_removed_member"),
        "an addition to a removed member is lost";

    /// A write after the local expiry removes the contents despite a concurrent renewal (`record/ledger`).
    /// Circumstance: a partition outlasts the old TTL.
    RenewalIgnored = "renewal-ignored", "Atoll 2027-01", "P1", Tests("atoll_protocol", "version_6::a_renewal"),
        "a renewed cart loses its items";

    /// The first TTL of a key counts as a renewal (`record/ledger`).
    /// Circumstance: the rate limit windows of two regions overlap.
    AnyExpiryRenews = "any-expiry-renews", "Atoll 2027-01", "P6", Tests("atoll_protocol", "version_6::expired_windows"),
        "an expired window counts again";

    /// A key keeps a creation time that is in the future (`record/ledger`).
    /// Circumstance: concurrent writes with a TTL after a clock correction.
    FutureCreationKept = "future-creation-kept", "Atoll 2027-01", "P1", Tests("atoll_protocol", "version_6::additions_survive"),
        "an acknowledged addition is lost";

    /// A request ID's deadline is compared with timestamps, which never go back (`types/request_id`).
    /// Circumstance: fast clocks were corrected.
    RequestJudgedByTimestamp = "request-judged-by-timestamp", "Atoll 2027-01", "P9", Tests("atoll_protocol", "version_6::a_correction"),
        "new request IDs are refused";

    /// A request ID's deadline is compared only with the clock (`types/request_id`).
    /// Circumstance: a retry after fast clocks have purged the ID.
    ForgottenRequestAccepted = "forgotten-request-accepted", "Atoll 2027-01", "P11", Tests("atoll_protocol", "version_6::a_correction"),
        "a retry counts again";

    /// Any edit with a known request ID counts as a retry (`types/journal`).
    /// Circumstance: a client uses one ID for two edits.
    ReusedRequestRepeated = "reused-request-repeated", "Atoll 2027-01", "P1", Tests("atoll_protocol", "version_6::an_id_for"),
        "an acknowledged addition is dropped";

    /// `PFADD` assigns the whole HyperLogLog anew (`types/key`).
    /// Circumstance: it is concurrent with a deletion.
    SketchReassigned = "sketch-reassigned", "Atoll 2027-01", "P6", Tests("atoll_protocol", "version_6::a_deletion_wins"),
        "deleted elements return";

    /// An edit that renews a TTL replaces a later expiry (`types/edit`).
    /// Circumstance: writers renew one key with different TTLs.
    RenewalShortens = "renewal-shortens", "Atoll 2027-01", "P1", Tests("atoll_protocol", "data_types::renewals"),
        "a key expires before its acknowledged TTL";

    /// A refusal does not shrink the window of a batch (`dispatch/window`).
    /// Circumstance: a node accepts fewer requests than the window holds.
    WindowNeverShrinks = "window-never-shrinks", "Atoll 2027-01", "P9", Tests("atoll_protocol", "dispatch::tests::window"),
        "a batch keeps an overloaded node busy with refusals";

    /// A link refuses requests although its queue does not grow (`wan/path/backlog`).
    /// Circumstance: callers that wait for their replies use most of their timeout.
    SteadyQueueRefused = "steady-queue-refused", "Atoll 2027-01", "P9", Tests("atoll_protocol", "path::backlog"),
        "requests that would succeed are refused";

    /// Three servers that never join pause autoscaling (`topology/scaling/steps`).
    /// Circumstance: one order for three racks fails.
    FailedOrderPauses = "failed-order-pauses", "Atoll 2027-01", "P9", Tests("atoll_protocol", "a_failed_order"),
        "no server is ordered until an operator notices";

    /// Deleted and expired records count against a quota (`quota/census`).
    /// Circumstance: a node is down, so nothing is purged.
    DeadRecordsFillQuota = "dead-records-fill-quota", "Atoll 2027-01", "P11", Tests("scenarios", "quotas::a_flood"),
        "a keyspace without live data refuses puts";

    /// A change of a locked key runs at once (`protocol/serial/batch`).
    /// Circumstance: a single write beside a transaction.
    WriteIgnoresLock = "write-ignores-lock", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "the transaction overwrites a write that it has not seen";

    /// A get returns the value under a lock (`protocol/serial`).
    /// Circumstance: a get between a commit and its finish.
    GetIgnoresLock = "get-ignores-lock", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a read misses an acknowledged transaction";

    /// A locked value expires, together with its lock (`protocol/serial/batch`).
    /// Circumstance: a TTL ends during a transaction.
    ExpiryDropsLock = "expiry-drops-lock", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a committed transaction misses a key";

    /// A purge removes the lock of a missing key (`protocol/purge/serial`).
    /// Circumstance: a driver dies, and the lock outlasts a purge.
    PurgeDropsLock = "purge-drops-lock", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a committed transaction misses a key";

    /// A purge removes a decision that still has cells (`protocol/purge/serial`).
    /// Circumstance: a driver dies after its commit.
    PurgeDropsWrites = "purge-drops-writes", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a committed transaction misses a key";

    /// A purge removes a decision before its request ID expires (`protocol/purge/serial`).
    /// Circumstance: a retry after a purge.
    PurgeDropsResult = "purge-drops-result", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// A finish removes the lock of another attempt (`protocol/serial/step`).
    /// Circumstance: a late finish of a lost attempt.
    FinishIgnoresAttempt = "finish-ignores-attempt", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a committed transaction misses a key";

    /// A finish removes the lock of another transaction with the same term (`protocol/serial/step`).
    /// Circumstance: two transactions begin in the same microsecond.
    FinishIgnoresId = "finish-ignores-id", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a committed transaction misses a key";

    /// The driver writes the cells before it has committed (`protocol/transaction/driver`).
    /// Circumstance: a resolver overtakes the driver.
    FinishBeforeDecide = "finish-before-decide", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "an aborted value is read";

    /// The winner's cells are written under the lock of another attempt (`protocol/transaction/driver`).
    /// Circumstance: a retry while the winner is being finished.
    OtherAttemptApplied = "other-attempt-applied", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// A resolver acts before a majority has accepted its round (`protocol/serial/proposal`).
    /// Circumstance: a decision that only one replica has accepted.
    ResolverOnlyPrepares = "resolver-only-prepares", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction is torn";

    /// A resolver's term may be below the attempt (`protocol/serial/proposal`).
    /// Circumstance: a resolver with a slow clock.
    ResolverBelowAttempt = "resolver-below-attempt", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "an attempt commits after it has lost a lock";

    /// An overtaken driver commits under a new term (`protocol/serial/proposal`).
    /// Circumstance: a resolver overtakes the driver.
    DecideUnderNewTerm = "decide-under-new-term", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "an attempt commits after it has lost a lock";

    /// The driver ignores the decision that its prepare phase has found (`protocol/serial/proposal`).
    /// Circumstance: a retry at a replica that has missed the decision.
    DecideForgetsVotes = "decide-forgets-votes", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// The driver unlocks when its commit gets no majority (`protocol/transaction/driver`).
    /// Circumstance: lost votes.
    UnknownDecideIsAbort = "unknown-decide-is-abort", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction is torn";

    /// A failed condition is answered without a decision (`protocol/transaction/driver`).
    /// Circumstance: a retry of a transaction that has committed.
    FailureNotDecided = "failure-not-decided", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a retry gets another result";

    /// Any record with an attempt's lock is taken for the locked cell (`protocol/record/paxos`).
    /// Circumstance: the first round of the lock has reached a minority, and another write overtakes it.
    UnchosenLockTrusted = "unchosen-lock-trusted", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction computes on a value that was replaced";

    /// A probe uses the term that its proposer has (`protocol/serial/batch`).
    /// Circumstance: a lock that arrives after the probe.
    ProbeKeepsTerm = "probe-keeps-term", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "an aborted transaction is acknowledged";

    /// A round confirms a lock behind its probe (`protocol/serial/proposal`).
    /// Circumstance: a late lock and a probe in one batch.
    ProbingRoundConfirms = "probing-round-confirms", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "an aborted transaction is acknowledged";

    /// A key whose probe has been purged confirms a lock (`protocol/serial/proposal`).
    /// Circumstance: a very late lock of a new key.
    PurgeUndoesProbe = "purge-undoes-probe", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "an aborted transaction is acknowledged";

    /// A confirmed claim is purged at its deadline (`protocol/record/paxos`).
    /// Circumstance: a decision that stays staged for ten minutes.
    PurgeDropsEvidence = "purge-drops-evidence", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "an acknowledged transaction is lost";

    /// A lock is confirmed on another cell than the guessed one (`protocol/serial/step`).
    /// Circumstance: a stale local replica.
    GuessIgnoresCell = "guess-ignores-cell", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "a lost update";

    /// A probe counts a lock that is not confirmed (`protocol/serial/step`).
    /// Circumstance: a driver dies after a wrong guess.
    ProbeCountsAnyLock = "probe-counts-any-lock", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "a lost update";

    /// A resolver probes only the keys that are written (`protocol/transaction/driver/staging`).
    /// Circumstance: a driver dies after a wrong guess of a checked key.
    ProbesOmitReadKeys = "probes-omit-read-keys", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "a transaction commits although its check fails";

    /// A resolver probes no claims (`protocol/transaction/driver/staging`).
    /// Circumstance: the driver of a retry dies.
    ProbesOmitClaims = "probes-omit-claims", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "a transaction applies twice";

    /// A resolver discards a staged decision without probes (`protocol/transaction/driver/staging`).
    /// Circumstance: a driver dies after its answer.
    StagedIsAborted = "staged-is-aborted", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "an acknowledged transaction is lost";

    /// A resolver takes a staged decision for a committed one (`protocol/transaction/driver/deciding`).
    /// Circumstance: a driver dies before all its locks are taken.
    StagedIsCommitted = "staged-is-committed", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "a transaction applies in part";

    /// A driver finishes while its decision is staged (`protocol/transaction/driver/staging`).
    /// Circumstance: it dies after the first finish.
    FinishRemovesEvidence = "finish-removes-evidence", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "a transaction applies in part";

    /// A driver answers before its staged decision is chosen (`protocol/transaction/driver/staging`).
    /// Circumstance: that offer is lost.
    AnswerBeforeStaged = "answer-before-staged", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "an acknowledged transaction is lost";

    /// A driver takes a lock without a reply for an unconfirmed one (`protocol/transaction/driver/staging`).
    /// Circumstance: a lost reply, and a resolver.
    UnknownLockIsUnconfirmed = "unknown-lock-is-unconfirmed", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "a transaction that has failed takes effect";

    /// A driver tells a get the cell of its staged decision (`protocol/transaction/driver`).
    /// Circumstance: a get beside an attempt with a wrong guess.
    GetSeesStagedCell = "get-sees-staged-cell", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "a read of a write that never commits";

    /// The replies of the first computation survive a wrong guess (`protocol/transaction/decision`).
    /// Circumstance: a stale local replica.
    GuessedRepliesCount = "guessed-replies-count", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::tests::staged"),
        "a wrong result";

    /// A claim replaces that of another group (`protocol/serial/step`).
    /// Circumstance: a retry at another driver.
    ClaimOverwritesClaim = "claim-overwrites-claim", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// A claim replaces the decision of a lone attempt (`protocol/serial/step`).
    /// Circumstance: a retry of a lone transaction joins a group.
    ClaimOverwritesDecision = "claim-overwrites-decision", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// A lone attempt replaces a claim with its decision (`protocol/serial/step`).
    /// Circumstance: a group's member is sent again, and runs alone.
    LoneIgnoresClaim = "lone-ignores-claim", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// A purge removes a claim before its deadline (`protocol/purge/serial`).
    /// Circumstance: a late retry.
    PurgeDropsClaim = "purge-drops-claim", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// A group that commits releases its claims like locks (`protocol/transaction/driver`).
    /// Circumstance: a retry.
    CommitReleasesClaim = "commit-releases-claim", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// A resolver takes a prepared part for a committed one (`protocol/transaction/chain`).
    /// Circumstance: the driver dies before its commit.
    PreparedIsCommitted = "prepared-is-committed", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies in only one keyspace";

    /// A resolver discards a prepared part without asking the earlier keyspace (`protocol/transaction/chain`).
    /// Circumstance: the driver dies after its commit.
    PreparedIsAborted = "prepared-is-aborted", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies in only one keyspace";

    /// A group commits although a later part was not stored (`protocol/transaction/driver`).
    /// Circumstance: a resolver in the later keyspace.
    CommitIgnoresFailedPart = "commit-ignores-failed-part", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies in only one keyspace";

    /// A group commits without waiting for its later parts (`protocol/transaction/driver`).
    /// Circumstance: the driver dies, or a part is lost.
    CommitBesidePrepare = "commit-beside-prepare", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies in only one keyspace";

    /// A driver answers before the later parts are committed (`protocol/transaction/driver`).
    /// Circumstance: the first keyspace is then erased.
    AnswerBeforeMarks = "answer-before-marks", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "an acknowledged write is lost";

    /// The first part forgets its keys while a later one is prepared (`protocol/transaction/driver`).
    /// Circumstance: the later keyspace is down until the first part is purged.
    ForgetBeforeMarks = "forget-before-marks", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies in only one keyspace";

    /// A driver lets gets return a locked cell after its first part has committed (`protocol/transaction/driver`).
    /// Circumstance: a get in the later keyspace.
    GetOvertakesMark = "get-overtakes-mark", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a get misses a write that another has seen";

    /// A discard removes a part that has committed (`protocol/serial/step`).
    /// Circumstance: a slow resolver, and an erased first keyspace.
    DiscardRemovesCommitted = "discard-removes-committed", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a committed write is lost";

    /// Each part stores the results of all keyspaces (`protocol/transaction/placed`).
    /// Circumstance: a resident keyspace.
    PartHasAllResults = "part-has-all-results", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a sum is stored abroad";

    /// All operations have the limits of one keyspace (`protocol/transaction/program`).
    /// Circumstance: keyspaces with different quotas.
    LimitsOfFirstKeyspace = "limits-of-first-keyspace", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a full keyspace takes a write";

    /// A decision does not list the keys that were only read (`protocol/transaction/decision`).
    /// Circumstance: a backup.
    PartOmitsReadKeys = "part-omits-read-keys", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "an order is restored without the account that it has checked";

    /// A decision with readers forgets its keys at once (`protocol/transaction/driver`).
    /// Circumstance: a backup.
    PartIgnoresReaders = "part-ignores-readers", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "no restore is known to be whole";

    /// An empty decision key counts as an abort under any term (`protocol/transaction/driver`).
    /// Circumstance: a driver pauses until its decision is purged.
    PurgedDecisionIsAbort = "purged-decision-is-abort", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// A retry gets the first result of the group that has its claim (`protocol/transaction/request`).
    /// Circumstance: a group of several transactions.
    ResultOfAnotherMember = "result-of-another-member", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a retry gets a wrong answer";

    /// Two sendings of one request ID join one group (`protocol/transaction/schedule`).
    /// Circumstance: both wait at one driver.
    RepeatJoinsItsGroup = "repeat-joins-its-group", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// A group keeps the version of a key whose expiry alone it changes (`protocol/redis/across`).
    /// Circumstance: a memcached touch in the group of a transaction, during a backup.
    ExpiryKeepsVersion = "expiry-keeps-version", "Atoll 2027-01", "P12", Tests("atoll_protocol", "a_change_of_the_expiry"),
        "a restore has a part of a transaction";

    /// Each member of a group runs on the locked cells (`protocol/transaction/job`).
    /// Circumstance: two members write one key.
    MemberMissesEarlierWrite = "member-misses-earlier-write", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a write is lost";

    /// A driver tells gets the cell of a decision that it has only offered (`protocol/transaction/driver`).
    /// Circumstance: the attempt is resolved meanwhile.
    GetSeesOfferedCell = "get-sees-offered-cell", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a get returns an aborted write";

    /// A driver lets gets return the locked cell while its decision is on its way (`protocol/transaction/driver`).
    /// Circumstance: a resolver finds that decision first.
    GetOvertakesDecision = "get-overtakes-decision", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a get misses a committed transaction";

    /// A waiting group also waits for an older one that waits (`protocol/transaction/waiting`).
    /// Circumstance: two nodes take themselves for the common driver.
    WaitingGroupsDeadlock = "waiting-groups-deadlock", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "both wait until their deadlines";

    /// A decision loses its cells before they are written (`protocol/transaction/driver`).
    /// Circumstance: a finish is lost.
    ForgetBeforeFinish = "forget-before-finish", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a committed transaction misses a key";

    /// A lock with an unknown outcome is sent again (`protocol/transaction/driver`).
    /// Circumstance: a late copy of a lock.
    LockResent = "lock-resent", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// An attempt sends its locks before its own replica has promised its term (`protocol/transaction/driver`).
    /// Circumstance: a retry at the same driver, while the purge frontier is in the future.
    LocksBeforePromise = "locks-before-promise", "Atoll 0.1.4", "P12", Tests("scenarios", "transactions::retries_after_a_fast_clock"),
        "a retry removes the locks of the attempt that has committed";

    /// The key of a check is unlocked before the commit (`protocol/transaction/driver`).
    /// Circumstance: a write of the checked key during the transaction.
    CheckTakesNoLock = "check-takes-no-lock", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction commits although its check no longer holds";

    /// An expired request ID is accepted (`protocol/types/request_id`).
    /// Circumstance: a retry after the decision was purged.
    ForgottenIdAccepted = "forgotten-id-accepted", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// A request ID is judged by the driver's own purge frontier (`protocol/types/request_id`).
    /// Circumstance: a driver that has lost its frontier.
    IdJudgedByOwnFrontier = "id-judged-by-own-frontier", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a transaction applies twice";

    /// An atomic read does not compare its two reads (`protocol/transaction/waiting`).
    /// Circumstance: a transaction between the gets.
    OneCollect = "one-collect", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a read shows half of a transaction";

    /// An atomic read takes all missing keys as equal (`protocol/transaction/waiting`).
    /// Circumstance: a key is created and deleted between its gets.
    CollectIgnoresDeletions = "collect-ignores-deletions", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a read shows a state that never existed";

    /// An atomic read compares only versions (`protocol/transaction/waiting`).
    /// Circumstance: a value expires between its gets.
    CollectIgnoresExpiry = "collect-ignores-expiry", "Atoll 2027-01", "P12", Tests("atoll_protocol", "transaction::"),
        "a read shows a state that never existed";

    /// A keyspace that loses its datacenters moves to another one, despite its residency rule (`protocol/change/factors`).
    /// Circumstance: the only permitted datacenter is removed as lost.
    LossUsesDefaultFactors = "loss-uses-default-factors", "Atoll 2027-01", "P13", Tests("scenarios", "residency::"),
        "new writes are stored abroad";

    /// A residency rule ignores the earlier keyspaces of its name (`protocol/keyspace/predecessors`).
    /// Circumstance: a keyspace is erased, and created again with a rule.
    PredecessorStaysAbroad = "predecessor-stays-abroad", "Atoll 2027-01", "P13", Tests("atoll_protocol", "topology::residency"),
        "the rule holds while files abroad have the records";

    /// The reads of an ordered pipeline are answered from their first, concurrent reads (`protocol/transaction/ordered`).
    /// Circumstance: two keys change while the pipeline runs.
    PipelineReadsOnce = "pipeline-reads-once", "Atoll 2027-01", "P3", Tests("atoll_protocol", "transaction::tests::ordered"),
        "a later read shows an older state";

    /// The two reads of an ordered pipeline compare their replies (`protocol/transaction/ordered`).
    /// Circumstance: a key changes, and returns to its earlier value.
    PipelineComparesReplies = "pipeline-compares-replies", "Atoll 2027-01", "P3", Tests("atoll_protocol", "transaction::tests::ordered"),
        "a later read shows an older state";

    /// A halted pipeline starts further commands (`protocol/redis/flow`).
    /// Circumstance: a command of an ordered pipeline fails.
    HaltIgnored = "halt-ignored", "Atoll 2027-01", "P3", Tests("atoll_protocol", "redis::tests::flow"),
        "a later write is visible without an earlier one";

    /// A command of a longer pipeline is answered `TRYAGAIN` (`protocol/redis/flow`).
    /// Circumstance: the rest of the pipeline arrives after that reply.
    PipelineInvitesRetry = "pipeline-invites-retry", "Atoll 2027-01", "P11", Tests("atoll_protocol", "redis::tests::flow"),
        "the client repeats commands that have run";

    /// Each command of a go-redis pipeline has its own timeout (`protocol/redis/flow`).
    /// Circumstance: a pipeline takes longer than 3 s.
    PipelineTimedPerCommand = "pipeline-timed-per-command", "Atoll 2027-01", "P11", Tests("atoll_protocol", "redis::tests::flow"),
        "the client repeats commands that have run";

    /// Commands start although their replies cannot be sent (`protocol/redis/flow`).
    /// Circumstance: a client closes its connection during a long pipeline.
    AbandonedPipelineRuns = "abandoned-pipeline-runs", "Atoll 2027-01", "P1", Tests("atoll_protocol", "redis::tests::flow"),
        "an old pipeline overwrites a newer value";

    /// The commands of a run with an unknown outcome run again (`protocol/redis/flow`).
    /// Circumstance: a transaction commits, but its driver cannot tell.
    UnknownRunRepeated = "unknown-run-repeated", "Atoll 2027-01", "P11", Tests("atoll_protocol", "redis::tests::flow"),
        "an increment counts twice";

    /// The commands of a refused run get a new timeout (`protocol/redis/flow`).
    /// Circumstance: the refusal takes more than half a second.
    RefusedRunRestartsTimeout = "refused-run-restarts-timeout", "Atoll 2027-01", "P11", Tests("atoll_protocol", "redis::tests::flow"),
        "a write is answered after its client has repeated it";

    /// The commands of a run are not checked against the quota (`protocol/redis/run`).
    /// Circumstance: a pipeline writes to a full keyspace.
    RunIgnoresQuota = "run-ignores-quota", "Atoll 2027-01", "P9", Tests("atoll_protocol", "transaction::tests::redis"),
        "a full keyspace grows";

    /// `EXPIRE` gets a key without its value (`protocol/redis/value_use`).
    /// Circumstance: a transaction only changes the expiry of a key.
    PlaceholderWrittenBack = "placeholder-written-back", "Atoll 2027-01", "P1", Tests("atoll_protocol", "transaction::tests::redis"),
        "the value becomes empty";

    /// A node is removed although it has undelivered hints (`protocol/report`).
    /// Circumstance: a fallback leaves before it has delivered the record of a sloppy put.
    LeaverForgetsHints = "leaver-forgets-hints", "moves CASSANDRA-8132", "P1", Tests("atoll_protocol", "report::"),
        "a node is removed with undelivered hints";

    /// The status counts every running node as a working replica (`protocol/report`).
    /// Circumstance: one replica is down, and another one refills or has a full disk.
    RunningCountsAsWorking = "running-counts-as-working", "Atoll 2027-01", "P11", Tests("scenarios", "recovery::a_node_dies"),
        "the status reports a quorum while requests fail";

    /// A lease that has ended and is granted again still backs older marks (`protocol/local_reads`).
    /// Circumstance: a key is written while its holder is cut off.
    MarkSurvivesLapse = "mark-survives-lapse", "Atoll 2027-01", "P3", Cluster,
        "a holder that returns serves replaced values";

    /// A mark counts the leases of replicas that its get has not read (`protocol/local_reads`).
    /// Circumstance: a write reaches one replica before it grants a lease, and another after its lease has ended.
    MarkOfAnyGrantor = "mark-of-any-grantor", "Atoll 2027-01", "P3", Tests("atoll_protocol", "local_reads::"),
        "a local get returns a replaced value";

    /// A holder counts its lease from the arrival of the reply (`protocol/local_reads`).
    /// Circumstance: the last reply before a cut is slow.
    LeaseFromReply = "lease-from-reply", "Atoll 2027-01", "P3", Tests("atoll_protocol", "local_reads::"),
        "a lease outlasts its grant";

    /// A grantor adds no margin for the rates of clocks (`protocol/local_reads`).
    /// Circumstance: a slow holder is cut off from a fast grantor.
    LeaseWithoutMargin = "lease-without-margin", "Atoll 2027-01", "P3", Tests("atoll_protocol", "local_reads::"),
        "a lease outlasts its grant";

    /// A restarted node assumes that it has granted no lease (`protocol/local_reads`).
    /// Circumstance: a grantor restarts within a lease, and a write misses the holder.
    RestartForgetsLeases = "restart-forgets-leases", "Atoll 2027-01", "P3", Tests("atoll_protocol", "local_reads::"),
        "a local get returns a replaced value";

    /// A grantor reports the end of a lease, and then renews it (`protocol/local_reads`).
    /// Circumstance: only the link between a writer and a holder is cut.
    StoppedLeaseRenewed = "stopped-lease-renewed", "Atoll 2027-01", "P3", Cluster,
        "a holder that a write has missed keeps its marks";

    /// A get that was in flight when its key was forgotten still marks it (`protocol/local_reads`).
    /// Circumstance: a write misses a holder while that reads the key.
    ForgetSparesGetInFlight = "forget-spares-get-in-flight", "Atoll 2027-01", "P3", Tests("atoll_protocol", "local_reads::"),
        "a replaced record is marked";

    /// A zero byte in an indexed string is not escaped (`protocol/index`).
    /// Circumstance: a field with a zero byte, before another field.
    ZeroNotEscaped = "zero-not-escaped", "Atoll 2027-01", "P3", Tests("atoll_protocol", "index::"),
        "a query returns values in the wrong order";

    /// A field that an index has cut equals its prefix (`protocol/index`).
    /// Circumstance: an operand of the maximum length.
    CutNotMarked = "cut-not-marked", "Atoll 2027-01", "P3", Tests("atoll_protocol", "index::"),
        "a query returns a value that does not match";

    /// An indexed number keeps its trailing zeros (`protocol/index`).
    /// Circumstance: one writer stores `1.0`, and a query asks for `1`.
    TrailingZerosKept = "trailing-zeros-kept", "Atoll 2027-01", "P3", Tests("atoll_protocol", "index::"),
        "a query misses an equal number";

    /// A query matches the expired values of a record (`protocol/index`).
    /// Circumstance: a key has an expired sibling that matches, and a live one that does not.
    ExpiredRowReturned = "expired-row-returned", "Atoll 2027-01", "P3", Tests("scenarios", "indexes::queries_and"),
        "a query returns a key that does not match";

    /// A query returns a key only for the first of its siblings (`protocol/index`).
    /// Circumstance: siblings with different indexed fields.
    OneRowPerKey = "one-row-per-key", "Atoll 2027-01", "P3", Tests("scenarios", "indexes::queries_and"),
        "a query misses a sibling";

    /// A patch picks one of the siblings of a key, and its put replaces all of them (`protocol/patch`).
    /// Circumstance: a merge patch after concurrent writes.
    PatchDropsSibling = "patch-drops-sibling", "Atoll 2027-01", "P3", Tests("atoll_protocol", "patch::"),
        "an acknowledged write is lost";

    /// A JSON Patch that fails keeps the effects of its earlier operations (`protocol/patch`).
    /// Circumstance: an operation fails after another has changed the value.
    FailedPatchLeaks = "failed-patch-leaks", "Atoll 2027-01", "P3", Tests("atoll_protocol", "patch::"),
        "a failed patch changes the value";
}
