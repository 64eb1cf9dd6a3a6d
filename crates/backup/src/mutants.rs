//! Seeded bugs of backups, for testing the simulator (`docs/internals/seeded-bugs.md`). Shipped builds contain none.

pub(crate) use atoll_seeded_bug::seeded_bug;

atoll_seeded_bug::mutants! {
    /// A key that is no longer listed stays in the backup (`diff`).
    /// Circumstance: a deletion that is purged between two backups.
    RemovedKeyKept = "removed-key-kept", "backups scylla-manager#3964", "P6", Cluster,
        "an incremental backup keeps a key whose deletion was purged";

    /// Values are stored under the digest of the list, not that of their own record (`create`).
    /// Circumstance: the fetch reaches replicas that lack the listed write.
    ListedDigestStored = "listed-digest-stored", "backups Atoll design", "P1", Tests("atoll_backup", "stale_fetch"),
        "an old value is stored under a new digest, and never fetched again";

    /// The manifest is written before the data (`create`).
    /// Circumstance: a backup that is killed or fails.
    ManifestFirst = "manifest-first", "backups Atoll design", "P1", Cluster,
        "an unfinished backup looks complete";

    /// Pruning deletes data although a backup holds a lock (`prune`).
    /// Circumstance: a prune during a backup.
    PruneIgnoresMarker = "prune-ignores-marker", "backups Atoll design", "P1", Cluster,
        "pruning deletes the objects of a running backup";

    /// Retention counts a partial backup as a complete one (`prune`).
    /// Circumstance: backups continue while the datacenter of a keyspace is down.
    PartialBackupDisplaces = "partial-backup-displaces", "backups Atoll design", "P1", Cluster,
        "pruning deletes the last copy of a keyspace";

    /// A dropped keyspace counts as unreadable (`create`).
    /// Circumstance: a keyspace is dropped during a backup.
    DropFailsBackup = "drop-fails-backup", "backups scylladb#30838", "P11", Cluster,
        "a backup of a healthy cluster is not complete";

    /// Backups are ordered by their IDs alone (`history`).
    /// Circumstance: one backup is taken with a wrong clock.
    BackupsOrderedByClock = "backups-ordered-by-clock", "backups restic#21956", "P1", Cluster,
        "the newest backup is pruned or ignored";

    /// A restore takes the passes that began by its time, not those that ended by then (`timeline`).
    /// Circumstance: a write after that time, during a pass.
    OpenPassRestored = "open-pass-restored", "backups Atoll design", "P1", Tests("atoll_backup", "open_pass"),
        "a restore has a write that began after its time";

    /// Changes are applied to a backup from before their feed began (`chain`).
    /// Circumstance: the follower's cursor expires.
    GapIgnored = "gap-ignored", "backups Atoll design", "P1", Tests("atoll_backup", "expired_cursor"),
        "a restore lacks the writes from a gap in the change log";

    /// Retention ignores which backups the kept changes need (`prune`).
    /// Circumstance: the rules keep fewer backups than `--keep-changes` spans.
    PruneBreaksChain = "prune-breaks-chain", "backups Atoll design", "P1", Tests("atoll_backup", "kept_period"),
        "a time within the retention cannot be restored";

    /// A restore to the latest time ignores changes that have no base (`timeline`).
    /// Circumstance: an object of the change log is lost.
    OmissionNotReported = "omission-not-reported", "backups Atoll 2026-12", "P1", Cluster,
        "a restore leaves out recorded writes, and reports success";

    /// The age of changes is judged by the follower's clock alone (`prune`).
    /// Circumstance: that clock jumps ahead.
    PruneTrustsOwnClock = "prune-trusts-own-clock", "backups Atoll 2026-12", "P1", Tests("atoll_backup", "wrong_clock"),
        "pruning deletes recent changes";

    /// The end of a quiet pass is a whole mark, whatever the next pass finds (`follow/log`).
    /// Circumstance: a transaction commits during a pass, behind its decision key.
    WholeAfterOneQuietPass = "whole-after-one-quiet-pass", "backups Atoll 2027-01", "P12", Tests("atoll_backup", "whole"),
        "a restore to a whole mark tears a transaction";

    /// A default backup scans at `QUORUM` (`coverage`).
    /// Circumstance: a write at `LOCAL_QUORUM` that has not left its datacenter.
    BackupSkipsDatacenter = "backup-skips-datacenter", "backups Atoll 2027-01", "P1", Tests("atoll_backup", "coverage"),
        "a backup lacks acknowledged writes, and reports success";

    /// A restore without a time or a backup reads no changes (`timeline`).
    /// Circumstance: a follower has recorded writes after the newest backup.
    RestoreIgnoresChanges = "restore-ignores-changes", "backups Atoll 2027-01", "P1", Tests("atoll_backup", "newest"),
        "a restore leaves out recorded writes, and reports success";

    /// A restore treats the cluster that the backup came from as a new one (`restore`).
    /// Circumstance: a grant is revoked after the backup.
    RestoreRevivesAccess = "restore-revives-access", "backups Atoll 2027-01", "P10", Tests("atoll_backup", "access"),
        "a client whose grant was revoked can read the restored data";

    /// A restore checks only the present factors of a keyspace that exists (`restore`).
    /// Circumstance: keys with a residency rule are restored into a keyspace without one.
    RestoreDropsRule = "restore-drops-rule", "backups Atoll 2027-01", "P13", Tests("atoll_backup", "residency"),
        "restored keys later get replicas in a datacenter that their rule excluded";
}
