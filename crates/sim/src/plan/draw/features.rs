//! The features of plans: their `--with` names, their probabilities, and the other features that each needs.

/// Something that a plan has or lacks: a workload, a change, a size or a class of faults.
pub(super) struct Feature {
    pub(super) name: &'static str,
    /// The probability that it is drawn, per 1,000 plans of average density.
    pub(super) per_mille: u32,
    /// All features that it implies.
    pub(super) needs: &'static [&'static str],
}

/// Defines a constant for each name, and the table.
macro_rules! features {
    ($($(#[$doc:meta])* $constant:ident = $name:literal, $per_mille:literal, $needs:expr;)*) => {
        $($(#[$doc])* pub const $constant: &str = $name;)*

        /// Of two drawn features that exclude each other, the earlier one stays. Rare and restrictive ones therefore come first.
        pub(super) const FEATURES: &[Feature] = &[$(Feature { name: $name, per_mille: $per_mille, needs: &$needs }),*];
    };
}

features! {
    /// Applications use the SDK while one node at a time is faulty, and must not notice.
    ///
    /// The node is killed, stopped, paused or isolated, or has a clock that is two hours off. Six
    /// applications send plain, serial and Redis requests through the SDK or through one healthy
    /// node. A quarter of these plans end with a correction of all clocks, a suspension or a
    /// freeze.
    SICK = "sick", 30, [SERIAL, REDIS];
    /// The faulty node of [`SICK`] has a full or hung disk.
    SICK_DISK = "sick_disk", 15, [SICK, SERIAL, REDIS];
    /// A cluster grows from one node, and that node then gets an empty disk.
    EMPTIED_FOUNDER = "emptied_founder", 25, [];
    /// Three datacenters of three nodes each. A quorum then spans datacenters, and survives the loss of one.
    THREE_REGIONS = "three_regions", 15, [];
    /// One datacenter of nine nodes, in which fallbacks are limited and purges continue beside a dead node.
    LARGE_DC = "large_dc", 15, [];
    /// A second process runs on a copy of a node's disk.
    ///
    /// No node dies, pauses, is cut off or takes more than a second to answer. Otherwise the clone
    /// could connect first, and it would be ambiguous which process is the legitimate one.
    CLONE = "clone", 40, [];
    /// Anti-entropy is paused, so replicas must converge through hints.
    ///
    /// Hints are not bounded, no process ends and no disk fails. In other plans, the hints for one
    /// node are bounded to 4 KiB and six seconds.
    HINTS_ALONE = "hints_alone", 80, [];
    /// Any number of disks may fail or lose data, instead of a minority.
    MAJORITY_LOSS = "majority_loss", 50, [EMPTY_DISKS];
    /// A whole datacenter is lost.
    ///
    /// It may have had most voters, or the only replicas. The operator uses only documented
    /// commands.
    LOST_DC = "lost_dc", 120, [];
    /// A machine is lost, and there is no spare.
    LOST_NODE = "lost_node", 50, [];
    /// Replication factors change while data moves, after tombstones were purged.
    REGROUPING = "regrouping", 40, [MOVES, FACTORS, PURGES, COLD_KEYS];
    /// Machines are permanently lost and replaced.
    ///
    /// One or two machines are lost, and each key keeps a replica. An administrator replaces them,
    /// by force if too few voters are left. In half of these runs the machines come back with their
    /// old disks, while their data moves or after their removal. In the end their names are added
    /// again.
    LOST_MACHINES = "lost_machines", 100, [];
    /// The cluster has 256 to 4,096 partitions.
    MANY_PARTITIONS = "many_partitions", 20, [];
    /// Hundreds of nodes are added and removed.
    ///
    /// With 300 or 1,200 retired nodes, the topology has placeholders.
    RETIRED_NODES = "retired_nodes", 25, [MOVES];
    /// Nodes have the stripes, shards and workers of a large machine.
    ///
    /// These are the settings of 64 cores. Every third start has the usual four threads.
    MANY_CORES = "many_cores", 30, [];
    /// Clients send more than the cluster can handle. Requested alone, it measures the throughput without faults.
    ///
    /// Beside other features, a client floods the disks or a link with twice their capacity for 2.5
    /// to 4 s. Requests may fail meanwhile, but every other invariant holds.
    ///
    /// Alone, two clients send `QUORUM` puts in an open loop, without the SDK: half the capacity,
    /// then 2 to 5 times the capacity for 7 s, then half again. In every fourth seed the limit is a
    /// log sync of about 200 ms, on nodes with one stripe. In the others it is a link that carries
    /// 150 to 250 puts per second. In a quarter of the plans the overload continues until a node
    /// has joined. Anti-entropy is paused, and I57 replaces I32. `--with overload --seed N` prints
    /// the figures of each second.
    OVERLOAD = "overload", 50, [];
    /// Puts continue after the faults have ended, and the cluster must recover meanwhile.
    STEADY_TRAFFIC = "steady_traffic", 100, [];
    /// Many quorum reads cross links that lose a fifth of their frames.
    ///
    /// They exhaust the budget for speculative reads.
    LOSSY_READS = "lossy_reads", 25, [];
    /// The links between datacenters have a limited rate and a background load.
    ///
    /// The links carry 100 to 200 kB/s, with a queue of 100 ms. Incompressible writes take 20 to
    /// 60% of that, and for a while the links run at a sixth of their rate. I32 judges requests
    /// across these links until that period begins. It does not judge them during the faults if the
    /// deadline is too short for full queues, or if the workload's values exceed 300 bytes.
    WAN = "wan", 220, [];
    /// The log is synced periodically.
    PERIODIC = "periodic", 100, [];
    /// A few hundred operations may fill a disk.
    TINY_DISKS = "tiny_disks", 70, [];
    /// A bit flips or a sector fails in a table or value file, and the node must repair it.
    TABLE_DAMAGE = "table_damage", 150, [];
    /// Conditional writes, counters and leases in a serial keyspace.
    ///
    /// In plans without older releases, a quarter of these clients use the SDK.
    ///
    /// Up to four more clients send transactions, atomic reads and single operations to groups of
    /// three keys at the same moments, and repeat some with the same request ID. Each write adds
    /// its own bit to its keys, so a value lists its writes, and the checker needs no search (I78,
    /// I79).
    ///
    /// In two of three plans, half of the groups span two or three keyspaces with different
    /// replicas. One of these is resident, unless the plan's losses could take its majority, and
    /// the files abroad are searched for its keys, values, results and program digests (I82). With
    /// [`BACKUPS`], these keyspaces are backed up and restored together; with [`FEEDS`], also by a
    /// follower that is restarted at random (I81).
    SERIAL = "serial", 220, [];
    /// Hashes and sets in a siblings Redis database; with [`SERIAL`], Redis commands and scripts on the serial keys.
    ///
    /// Clients add and remove fields, set strings, delete keys and change TTLs, at `LOCAL_QUORUM`
    /// and `QUORUM`. Each operation first lists the fields, so the checker knows what a removal saw
    /// (I35). At most one disk forgets; if one does, only `QUORUM` writes are judged, and only
    /// after healing. A short TTL excuses the loss of a field, unless a later renewal saw that
    /// field. One more client writes and deletes strings natively, while it changes their expiry
    /// through another node (I53).
    ///
    /// With [`SERIAL`], all serial clients but one send Redis commands, memcached `cas` and
    /// scripts, for which a small engine stands in for Lua. Up to three more clients send pipelines
    /// of increments to the real Redis gateway of a node, over a stream in memory (I86, I87).
    REDIS = "redis", 200, [];
    /// The run ends with additions whose request IDs are new, and must be accepted.
    REQUEST_IDS = "request_ids", 60, [DATA_TYPES];
    /// Counters in a merged keyspace.
    ///
    /// Three clients use four counters, with Redis commands and native edits: a total, a string and
    /// a field that they also reset, and a rate limiter. Addition number n has the amount ±4ⁿ, so
    /// each sum shows which additions it counts, and how often. Request IDs are backdated, so that
    /// retries come before and after their deadlines. If a minority of the replicas forgets, I65
    /// and I67 cover only `QUORUM` writes, after healing. If more forget, they are not checked.
    ///
    /// The scenarios in `data_types.rs` check exact results. One restarts all replicas whenever the
    /// surplus tallies are folded; `ATOLL_RESTARTS=1000` lengthens it. Its limit of 1 KiB excludes
    /// the version vector, which grows with each crash.
    DATA_TYPES = "data_types", 160, [];
    /// A publisher and subscribers at every node.
    ///
    /// Each node has a lasting subscriber and one that leaves, and half of the nodes use patterns.
    /// Channels have subscribers everywhere, in one datacenter, or nowhere (I41, I42). After
    /// healing, every node publishes to the lasting subscribers, and then to new ones as soon as
    /// they are acknowledged (I43).
    PUBSUB = "pubsub", 100, [];
    /// A client fills and empties a keyspace with a quota.
    ///
    /// During the faults, it overwrites and deletes twice as many keys as the quota has room for.
    QUOTAS = "quotas", 130, [];
    /// Keyspaces are created with a residency rule or adopt one, and are used from every datacenter.
    ///
    /// A client writes and touches marked keys through every node. With [`SERIAL`], a third
    /// keyspace gets transactions. Every 400 ms, all files abroad are searched for the markers
    /// (I82, I83). The search reads raw bytes and decoded keys; the engine's own tests also
    /// decompress values and dictionaries.
    RESIDENCY = "residency", 130, [];
    /// Clients scan every keyspace while others write.
    ///
    /// Groups are scanned in both directions, and each page is read at another node.
    SCANS = "scans", 300, [];
    /// Consumers follow the change feed of every keyspace.
    ///
    /// They read small pages from changing nodes, pause for longer than `purge_after`, and repeat
    /// pages, while `keep_deletions` is raised and lowered (I26). With several datacenters, an
    /// operator runs `repair sync` (I45). Half of the runs whose cluster is finalized and consists
    /// of its founders end with a rollback of all disks (I55).
    FEEDS = "feeds", 180, [];
    /// Keyspaces are backed up and restored, and the repository is pruned.
    ///
    /// An operator attempts two to five backups of a keyspace that is being written at `QUORUM`,
    /// each beside a prune. The in-memory store fails and stalls, and backups, prunes and restores
    /// are killed at random. After healing, a key is deleted and, if the run has purges, purged.
    /// The keyspace gets a default TTL, a last backup is taken, and every remaining backup is
    /// restored under a new name (I27).
    BACKUPS = "backups", 140, [];
    /// Values expire, and clients extend their TTLs.
    TOUCHES = "touches", 200, [];
    /// Some writes count fallbacks.
    SLOPPY = "sloppy", 250, [];
    /// Many rarely used keys, some of which share a leaf of a Merkle tree.
    ///
    /// With the usual dozen keys, the next request repairs whatever a replica lacks, and
    /// anti-entropy never compares the keys of a leaf. These plans have 30 to 60 keys, half of them
    /// in a few groups, with two to four operations for each.
    COLD_KEYS = "cold_keys", 200, [];
    /// Tombstones are purged.
    ///
    /// That happens one to four seconds after all owners have agreed. In four of ten such runs, the
    /// clients mostly delete and write again, on at most four keys. Every fourth repeated frame may
    /// arrive up to 12 s late, after its record was purged.
    PURGES = "purges", 700, [];
    /// Replication factors change.
    FACTORS = "factors", 120, [MOVES];
    /// Nodes join and leave.
    MOVES = "moves", 200, [];
    /// The autoscaler adds and removes servers.
    ///
    /// The provider that starts and terminates their machines is slow, and 6% of its steps fail.
    ELASTIC = "elastic", 150, [];
    /// Several administrators create keyspaces with the same names.
    ///
    /// Plans with partitions begin with a cut between them, so that equal and different definitions
    /// of one name meet. From cluster version 8, only one of them may be created.
    NEW_KEYSPACES = "new_keyspaces", 200, [];
    /// One keyspace is altered, dropped and restored, another is erased, and a third may be recreated.
    ///
    /// A client keeps writing with the previous definition of the recreated one (I52).
    ALTERATIONS = "alterations", 150, [];
    /// An upgrade: nodes of the previous release are upgraded and rolled back, or the cluster starts at an old version.
    ///
    /// Six of ten plans start all nodes on this build, at an older cluster version that supports
    /// the workload. In the others, some founders start with the previous release. Six of ten such
    /// nodes are upgraded during the faults, and four of ten of those are rolled back with their
    /// data. Nodes that join run the current release.
    ///
    /// An operator tries to finalize at the end, which must succeed if all nodes are upgraded.
    /// Without rollbacks, incidents and lost machines, it also tries during the faults.
    MIXED = "mixed", 200, [];
    /// A cluster of three or more nodes runs the code for more than 16.
    LARGE_CLUSTER = "large_cluster", 250, [];
    /// The key index and the purge index have room for only a few keys.
    FULL_INDEXES = "full_indexes", 250, [];
    /// Wall clocks start up to ten minutes off.
    SKEWED_CLOCKS = "skewed_clocks", 300, [];
    /// The plan's faults recur during refills, salvages, moves, purges and changes of voters.
    SECOND_FAULTS = "second_faults", 350, [];
    /// Processes are killed or stopped.
    RESTARTS = "restarts", 500, [];
    /// Power fails within a disk operation, also during recovery.
    POWER_CUTS = "power_cuts", 330, [];
    /// Processes are paused, suspended or slow.
    STALLS = "stalls", 350, [];
    /// Links are cut.
    PARTITIONS = "partitions", 600, [];
    /// Links lose, repeat or delay traffic.
    BAD_LINKS = "bad_links", 380, [];
    /// A data directory is lost, wholly or in part.
    EMPTY_DISKS = "empty_disks", 250, [];
    /// A disk is replaced by an older copy.
    RESTORE = "restore", 180, [];
    /// Any file may be corrupted, and the disk is replaced in the end.
    CORRUPTION = "corruption", 180, [];
    /// Calls to a disk fail.
    DISK_ERRORS = "disk_errors", 200, [];
    /// A disk is full.
    DISK_FULL = "disk_full", 150, [];
    /// A disk is slow.
    DISK_STALL = "disk_stall", 170, [];
    /// Wall clocks jump, or are corrected.
    CLOCK_STEPS = "clock_steps", 350, [];
    /// The serial keyspace has local reads, more clients read it, and clocks may run 2% fast or slow. Drawn only beside [`SERIAL`].
    ///
    /// The option may be turned off and on during the run. Three or four clients get two keys, each
    /// through a fixed node, while others write, scan and follow them (I88). No clock is frozen.
    LOCAL_READS = "local_reads", 530, [SERIAL];
    /// Clients write, patch and query JSON values in keyspaces with secondary indexes.
    ///
    /// They use a siblings, an `lww` and a serial keyspace, with deletes, TTLs, blind puts, missing
    /// fields and transactions. Each keyspace has an index of a key prefix, and a sparse one of
    /// groups. Queries run in both directions and in small pages, each at a random node, and often
    /// just after a write (I90, I91). The checker has its own model of the fields and bounds. If
    /// more than one node loses data between a write and a query, or the loss goes unnoticed, the
    /// query need not see that write.
    ///
    /// Half of these plans create the indexes during the faults, and most of those also drop some
    /// and create them again. During an upgrade, indexes and patches must be refused until the
    /// finalization. With [`RESIDENCY`] and no upgrade, the marked keyspaces get an index too.
    ///
    /// Patches increment two members of serial values, alone and in transactions. A quarter of them
    /// have an operation that fails between the increments. Merge patches add members to a key that
    /// also gets siblings (I93).
    INDEXES = "indexes", 200, [];
}
