//! Seeded bugs of backups, for testing the simulator (`docs/seeded-bugs.md`). Shipped builds contain none.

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
}
