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

    /// A whole point has an empty patch (`whole/patch`).
    /// Circumstance: a transaction commits during a pass.
    NoPatch = "no-patch", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore tears a transaction";

    /// The groups of pass p + 1 are not considered (`whole/patch`).
    /// Circumstance: a transaction commits during a pass, behind its decision key.
    NextPassIgnored = "next-pass-ignored", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore tears a transaction";

    /// A raised key makes no further group visible (`whole/patch`).
    /// Circumstance: a transaction follows another one on the same key.
    RaisedOnlyOnce = "raised-only-once", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore tears a transaction";

    /// Only the written keys of a group are raised (`whole/patch`).
    /// Circumstance: a transaction checks a key that was just written.
    ReadsNotRaised = "reads-not-raised", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore has a transaction without a write that it read";

    /// Every new group is raised (`whole/patch`).
    /// Circumstance: a transaction commits during pass p + 1.
    AllGroupsRaised = "all-groups-raised", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore tears a transaction";

    /// The versions of pass p − 1 are not considered (`whole/patch`).
    /// Circumstance: a key is delivered one pass before its group.
    OnePassOfVersions = "one-pass-of-versions", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore brings back an old value";

    /// A key has its last delivered version, not the highest (`whole/patch`).
    /// Circumstance: a deletion is purged between two passes.
    PurgeLowersVersion = "purge-lowers-version", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore brings back an old value";

    /// A point is kept although a cell of its patch is missing (`whole/patch`).
    /// Circumstance: a part has no room for a value that it read.
    MissingCellIgnored = "missing-cell-ignored", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore has a transaction without a write that it read";

    /// Only an unknown part of pass p skips the point (`whole/patch`).
    /// Circumstance: a part is done before pass p + 1 reaches it.
    LaterUnknownIgnored = "later-unknown-ignored", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore tears a transaction";

    /// A new part that is done does not skip a point (`whole`).
    /// Circumstance: a node has forgotten the reader.
    DonePartIgnored = "done-part-ignored", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore tears a transaction";

    /// A new part that does not name the reader does not skip a point (`whole`).
    /// Circumstance: the follower has just started.
    UnnamedPartIgnored = "unnamed-part-ignored", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore tears a transaction";

    /// A part is new each time that it is delivered (`whole`).
    /// Circumstance: a feed repeats an old part.
    RepeatsAreNew = "repeats-are-new", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore brings back an old value";

    /// A reader keeps its ID after a page without parts (`whole`).
    /// Circumstance: a new feed repeats a part from before its start.
    ReaderKeptAfterGap = "reader-kept-after-gap", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore brings back an old value";

    /// Keyspaces that share transactions are not linked (`whole`).
    /// Circumstance: a transaction uses two keyspaces.
    KeyspacesApart = "keyspaces-apart", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore tears a transaction";

    /// A point is applied to a backup that finished after its pass began (`timeline/whole`).
    /// Circumstance: a restore to a time just after a backup.
    PointDuringScan = "point-during-scan", "backups Atoll design", "P12", Tests("atoll_backup", "whole"),
        "a restore tears a transaction";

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
