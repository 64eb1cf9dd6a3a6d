//! The seeded bugs of background work: the groups `healing` and `control`.

/// Defines the node's one list of mutants from the given entries and these.
#[rustfmt::skip]
macro_rules! mutants_with_background { ($($others:tt)*) => { atoll_seeded_bug::mutants! {
    $($others)*

    /// A node does not detect that its disk has stalled (`control/monitor`).
    /// Circumstance: a hung disk.
    StalledDiskUnnoticed = "stalled-disk-unnoticed", "Atoll 2026-12", "P11", Tests("scenarios", "sick::a_hung"),
        "one hung disk blocks its share of the keys";

    /// After its machine's clock jumps, a node uses the wrong time until its next comparison with peers
    /// (`healing/data_dir/clock`).
    /// Circumstance: a clock step under load.
    ClockStepFollowed = "clock-step-followed", "Atoll 2026-12", "P1", Tests("scenarios", "sick::a_wrong_clock"),
        "reads delete serial keys that have not expired";

    /// A node relies on its clock before it has heard any peer (`healing/data_dir/clock`).
    /// Circumstance: the whole cluster restarts, and the first node up has a wrong clock.
    UncomparedClockErases = "uncompared-clock-erases", "Atoll 2026-12", "P10", Tests("scenarios", "clocks::a_dropped_keyspace"),
        "a dropped keyspace is erased before its retention ends";

    /// A node assumes after a crash that its hints are complete (`healing/handoff/checkpoint`).
    /// Circumstance: a crash with writes in transit.
    LagForgottenAtCrash = "lag-forgotten-at-crash", "Atoll 2026-12", "P7", Tests("scenarios", "wan::the_lag_survives"),
        "the reported lag is too low after a crash";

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

    /// An old owner drops a partition as soon as it starts rejecting outdated requests, before the move completes
    /// (`control/rebalance/seal`).
    /// Circumstance: a write that the new owner has not copied yet.
    DropBeforeSettled = "drop-before-settled", "moves scylladb#5045", "P1", Cluster,
        "an old owner drops its data before the new one has all of it";

    /// An old owner never deletes the data of partitions that it has handed over (`control/rebalance/release`).
    /// Circumstance: a partition with records moves.
    LeaverKeepsData = "leaver-keeps-data", "moves scylladb#12220", "P9", Cluster,
        "a node keeps partitions that others own";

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

    /// A node is removed although it has undelivered hints (`healing/handoff/leaver`).
    /// Circumstance: a fallback leaves before it has delivered the record of a sloppy put.
    LeaverForgetsHints = "leaver-forgets-hints", "moves CASSANDRA-8132", "P1", Tests("atoll_node", "healing::handoff::"),
        "a node is removed with undelivered hints";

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

    /// A node allows counters to be compacted without first fetching the writes that were in flight during its purge round
    /// (`healing/purge/round`).
    /// Circumstance: an addition or a reset reads its key before the round, is minted after it, and is then delayed.
    SettledWithoutLateWrites = "settled-without-late-writes", "Atoll design", "P1", Tests("scenarios", "data_types::an_era"),
        "a tally is folded before its last change has arrived";

    /// A write looks up how far a counter may be compacted only after reading the record, which may be outdated by then
    /// (`request/coordinator/edits/available`).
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

    /// A peer is assumed to have every feature of this node (`healing/data_dir/features`).
    /// Circumstance: a vote or a move in a cluster with an older release.
    PeerFeaturesAssumed = "peer-features-assumed", "upgrades Atoll design", "P11", Cluster,
        "a node sends an older peer a message that it cannot decode";

    /// A node assumes that the whole cluster supports all of its own features (`healing/data_dir/features`).
    /// Circumstance: a request that uses a new feature in a cluster with an older release.
    ClusterFeaturesAssumed = "cluster-features-assumed", "upgrades Atoll design", "P11", Cluster,
        "a feature is used before all nodes are upgraded";

    /// A node that has never started counts as an old release (`healing/data_dir/features`).
    /// Circumstance: an `EXPIRE` beside a `SET` in another region, after a node was added.
    AbsentNodeCountsAsOld = "absent-node-counts-as-old", "Atoll 2026-12", "P2", Tests("atoll_node", "neither_a_node_that_never_started"),
        "features are switched off, and a replaced Redis value returns";

    /// A node does not ask its peers for the features of a node that it has never connected to (`healing/data_dir/features`).
    /// Circumstance: a node is added or emptied while a founder is down.
    UnmetNodeCountsAsOld = "unmet-node-counts-as-old", "Atoll 2026-12", "P11", Tests("scenarios", "incidents::a_node_that_joins"),
        "a node refuses scans and touches because it has never connected to one of the initial nodes";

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
    FirstDecisionFinalizes = "first-decision-finalizes", "Atoll design", "P11", Tests("scenarios", "upgrades::a_rolled_back"),
        "an upgrade cannot be rolled back";
} } }

pub(super) use mutants_with_background;
