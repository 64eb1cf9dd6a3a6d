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
    CLONE = "clone", 40, [];
    /// Anti-entropy is paused, so replicas must converge through hints.
    HINTS_ALONE = "hints_alone", 80, [];
    /// Any number of disks may fail or lose data, instead of a minority.
    MAJORITY_LOSS = "majority_loss", 50, [EMPTY_DISKS];
    /// A whole datacenter is lost.
    LOST_DC = "lost_dc", 120, [];
    /// A machine is lost, and there is no spare.
    LOST_NODE = "lost_node", 50, [];
    /// Replication factors change while data moves, after tombstones were purged.
    REGROUPING = "regrouping", 40, [MOVES, FACTORS, PURGES, COLD_KEYS];
    /// Machines are permanently lost and replaced.
    LOST_MACHINES = "lost_machines", 100, [];
    /// The cluster has 256 to 4,096 partitions.
    MANY_PARTITIONS = "many_partitions", 20, [];
    /// Hundreds of nodes are added and removed.
    RETIRED_NODES = "retired_nodes", 25, [MOVES];
    /// Nodes have the stripes, shards and workers of a large machine.
    MANY_CORES = "many_cores", 30, [];
    /// Clients send more than the cluster can handle. Requested alone, it measures the throughput without faults.
    OVERLOAD = "overload", 50, [];
    /// Puts continue after the faults have ended, and the cluster must recover meanwhile.
    STEADY_TRAFFIC = "steady_traffic", 100, [];
    /// Many quorum reads cross links that lose a fifth of their frames.
    LOSSY_READS = "lossy_reads", 25, [];
    /// The links between datacenters have a limited rate and a background load.
    WAN = "wan", 220, [];
    /// The log is synced periodically.
    PERIODIC = "periodic", 100, [];
    /// A few hundred operations may fill a disk.
    TINY_DISKS = "tiny_disks", 70, [];
    /// A bit flips or a sector fails in a table or value file, and the node must repair it.
    TABLE_DAMAGE = "table_damage", 150, [];
    /// Conditional writes, counters and leases in a serial keyspace.
    SERIAL = "serial", 220, [];
    /// Hashes and sets in a siblings Redis database; with [`SERIAL`], Redis commands and scripts on the serial keys.
    REDIS = "redis", 200, [];
    /// The run ends with additions whose request IDs are new, and must be accepted.
    REQUEST_IDS = "request_ids", 60, [DATA_TYPES];
    /// Counters in a merged keyspace.
    DATA_TYPES = "data_types", 160, [];
    /// A publisher and subscribers at every node.
    PUBSUB = "pubsub", 100, [];
    /// A client fills and empties a keyspace with a quota.
    QUOTAS = "quotas", 130, [];
    /// Keyspaces are created with a residency rule or adopt one, and are used from every datacenter.
    RESIDENCY = "residency", 130, [];
    /// Clients scan every keyspace while others write.
    SCANS = "scans", 300, [];
    /// Consumers follow the change feed of every keyspace.
    FEEDS = "feeds", 180, [];
    /// Keyspaces are backed up and restored, and the repository is pruned.
    BACKUPS = "backups", 140, [];
    /// Values expire, and clients extend their TTLs.
    TOUCHES = "touches", 200, [];
    /// Some writes count fallbacks.
    SLOPPY = "sloppy", 250, [];
    /// Many rarely used keys, some of which share a leaf of a Merkle tree.
    COLD_KEYS = "cold_keys", 200, [];
    /// Tombstones are purged.
    PURGES = "purges", 700, [];
    /// Replication factors change.
    FACTORS = "factors", 120, [MOVES];
    /// Nodes join and leave.
    MOVES = "moves", 200, [];
    /// The autoscaler adds and removes servers.
    ELASTIC = "elastic", 150, [];
    /// Several administrators create keyspaces with the same names.
    NEW_KEYSPACES = "new_keyspaces", 200, [];
    /// One keyspace is altered, dropped and restored, another is erased, and a third may be recreated.
    ALTERATIONS = "alterations", 150, [];
    /// An upgrade: nodes of the previous release are upgraded and rolled back, or the cluster starts at an old version.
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
    LOCAL_READS = "local_reads", 530, [SERIAL];
    /// Clients write, patch and query JSON values in keyspaces with secondary indexes.
    INDEXES = "indexes", 200, [];
}
