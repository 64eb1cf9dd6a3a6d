//! Seeded bugs of the storage engine, for testing the simulator (`docs/internals/seeded-bugs.md`). Shipped builds contain none.

pub(crate) use atoll_seeded_bug::seeded_bug;

atoll_seeded_bug::mutants! {
    /// A group of writes is made visible and acknowledged without an fsync (`storage/engine/writer`).
    /// Circumstance: a crash that loses what was not synced.
    AckBeforeFsync = "ack-before-fsync", "H6 fjall#282", "P1", Cluster,
        "a write is acknowledged before the log is synced";

    /// A failed fsync is retried, and the engine continues (`storage/engine/log_sync`).
    /// Circumstance: an fsync of the log that fails once and drops the pages, then a crash.
    FsyncRetried = "fsync-retried", "H1 ATC'20 fsync study", "P1", Tests("engine", "io_errors::"),
        "a failed fsync of the log is retried instead of poisoning the engine";

    /// A memtable's log segment is removed before the manifest records its flush (`storage/engine/flusher`).
    /// Circumstance: a crash between these two steps, possibly after a full disk has made the second one fail. The store then
    /// fails to open, or has lost writes.
    WalRemovedBeforeManifest = "wal-removed-before-manifest", "H8 CASSANDRA-11828", "P1", Cluster,
        "a log segment is removed before the manifest says that its memtable was flushed";

    /// A get skips the full memtables that are waiting to be flushed (`storage/engine/view`).
    /// Circumstance: a get or a put of a key after its memtable has been replaced, and before the flush has finished.
    SealedMemtableUnread = "sealed-memtable-unread", "B10 scylla test_data_resurrection_in_memtable", "P3", Cluster,
        "gets miss the contents of a memtable while it is being flushed";

    /// A partial record written to a full disk remains after the log's end (`storage/wal/segment`).
    /// Circumstance: the disk fills up during an append, space is freed, a shorter record is appended or the segment is sealed,
    /// and a crash precedes the flush. Recovery mistakes the leftover bytes for corruption.
    PartialAppendKept = "partial-append-kept", "H11 scylla#6653", "P1", Tests("atoll_storage", "wal::"),
        "after a full disk the log keeps half a record, and does not open after a crash";

    /// A finished log segment is not synced again after its preallocated space is truncated, so a crash can undo the truncation.
    TrimNotSynced = "trim-not-synced", "Atoll 2026-12", "P1", Tests("atoll_storage", "a_sealed_segment_is_synced_again"),
        "a sealed log segment's padding reappears after a crash, and recovery reports corruption";

    /// A new log segment is renamed to its final name before its content is synced (`storage/wal/segment`).
    /// Circumstance: a crash, a recovery, and a second crash before the next fsync of the log.
    DraftNotSynced = "draft-not-synced", "H6 fjall#317", "P1", Cluster,
        "recovery logs the tail again without syncing it, and a second crash loses it";

    /// A bad record before valid ones is cut off like a torn tail (`storage/wal/replay`).
    /// Circumstance: bit rot within the last log segment, then a restart after a crash.
    MidLogDamageTruncated = "mid-log-damage-truncated", "H2 FAST'17 CORDS", "P1", Tests("atoll_storage", "wal::"),
        "corruption within the log is treated as a torn tail, and later records are dropped";

    /// The directory is not synced after a new log segment is renamed into place (`storage/files`).
    /// Circumstance: a crash after the log has switched to that segment, and before the next flush syncs the directory.
    SegmentNameNotSynced = "segment-name-not-synced", "H4 mongo-rocks#35", "P1", Cluster,
        "a new log segment is used before the directory is synced: a crash loses its name";

    /// The renaming of `CURRENT` is not synced (`storage/files`).
    /// Circumstance: a crash soon after an open or a rewrite of the manifest, where the removal of the old manifest
    /// reaches the disk and the renaming does not.
    CurrentNameNotSynced = "current-name-not-synced", "H4 leveldb#195", "P1", Enumerator,
        "CURRENT is switched without a directory sync: a crash leaves it naming a removed file";

    /// The data of a new table are not synced (`storage/sstable/writer`).
    /// Circumstance: a crash after a flush or a compaction.
    TableNotSynced = "table-not-synced", "H9 CASSANDRA-10709", "P1", Cluster,
        "a table enters the manifest before its content is synced";

    /// The directory is not synced after new tables are created, so a crash can lose them (`storage/compaction/outputs`).
    /// Circumstance: a crash after a flush or a compaction, before anything else syncs the directory.
    TableNameNotSynced = "table-name-not-synced", "H4 tiflash#1930", "P1", Cluster,
        "a table enters the manifest before the directory is synced";

    /// An edit of the manifest is not synced (`storage/manifest/log`).
    /// Circumstance: a crash after a flush or a compaction, where the removal of its inputs reaches the disk.
    ManifestEditNotSynced = "manifest-edit-not-synced", "H9 CASSANDRA-5535", "P1", Cluster,
        "inputs are removed although the manifest edit that replaces them is not durable";

    /// The checksum of a block is not compared (`storage/sstable/frame`).
    /// Circumstance: bit rot in a table, then a read of that block.
    BlockChecksumSkipped = "block-checksum-skipped", "H2 FAST'17 CORDS", "P8", Tests("atoll_storage", "sstable::frame::"),
        "a corrupt block is read as valid";

    /// Checksums do not cover the location of the data (`storage/checksum`).
    /// Circumstance: a misdirected write or read of well-formed bytes.
    ChecksumWithoutPlace = "checksum-without-place", "H7 commonware#4260", "P8", Tests("atoll_storage", "sstable::"),
        "a valid block at the wrong location passes its checksum";

    /// Merged operands are stored as a put although the key may have older entries, which the put then hides (`storage/fold`).
    /// Circumstance: a key has two operands in one memtable or compaction, and older siblings in another table.
    OperandsBecomePut = "operands-become-put", "B14 CASSANDRA-14513", "P2", Tests("atoll_storage", "table_of_folds"),
        "folding merge operands hides the older entries of the key below them";

    /// A compaction does not check whether levels below its output hold older entries (`storage/compaction/pick`).
    /// Circumstance: a key is in three levels, with merge operands in the upper ones and the value they apply to in the lowest.
    DeeperLevelIgnored = "deeper-level-ignored", "B1 CASSANDRA-18507", "P2", Tests("atoll_storage", "compaction::"),
        "a compaction treats its output as the bottom level although deeper levels hold the key";

    /// If a compaction stops just before the last key of an input table, it removes the table and loses that key
    /// (`storage/compaction/execute`).
    /// Circumstance: the compaction's byte budget runs out at exactly that key. Small clusters never exhaust a node's 32 MiB
    /// budget.
    CompactionForgetsLastKey = "compaction-forgets-last-key", "B1 CASSANDRA-18507", "P1", Enumerator,
        "a partial compaction drops the last key of an input that it has not moved";

    /// The data of a new value file are not synced (`storage/value_log/writer`).
    /// Circumstance: a crash after a flush or a compaction that joined values, or after a relocation.
    ValueFileNotSynced = "value-file-not-synced", "H7 badger#1954", "P1", Cluster,
        "tables point into a value file whose content is not synced";

    /// A flush does not sync the log segment that its table points into (`storage/engine/flusher`).
    /// Circumstance: `periodic` durability, a flush before the next sync of the log, then a power loss. Randomly generated
    /// simulation plans have no power loss in that situation.
    FlushedSegmentNotSynced = "flushed-segment-not-synced", "H6 fjall#282", "P1", Enumerator,
        "a table enters the manifest before the log segment that it references is synced";

    /// The segment of a flushed memtable is removed although the table points into it (`storage/engine/flusher`).
    /// Circumstance: a value is long enough to be stored outside the table, its memtable is flushed, and the node restarts.
    PointedSegmentUnlinked = "pointed-segment-unlinked", "H8 badger#926", "P1", Cluster,
        "a log segment is removed after its flush although values in it are alive";

    /// Value files are removed after the first step of their relocation, before its manifest edit (`storage/engine/compactor`).
    /// Circumstance: a crash between the removal and the edit, or a restart during a relocation that takes several steps.
    EmptiedFileUnlinkedEarly = "emptied-file-unlinked-early", "H8 titan#81", "P1", Tests("engine", "io_errors::"),
        "a value file is removed before the manifest edit that drops its last reference is durable";

    /// The digest of a value is not compared (`storage/value_log/file`).
    /// Circumstance: bit rot in a value file, then a read of that value.
    ValueDigestSkipped = "value-digest-skipped", "H2 FAST'17 CORDS", "P8", Tests("engine", "values::a_damaged_value_fails_its_key_only"),
        "a corrupt value is read as valid";

    /// A relocation treats its table as the bottom level (`storage/compaction/execute`).
    /// Circumstance: an operand or a delete in a relocated table, with older entries of the key one level deeper. Simulated
    /// clusters never relocate such a table.
    RelocationTakesBottom = "relocation-takes-bottom", "B1 CASSANDRA-18507", "P2", Tests("engine", "values_kept::"),
        "a relocation drops deletes and floors although deeper levels hold the key";

    /// An unreadable value is relocated with wrong contents and a matching digest (`storage/compaction/outputs`).
    /// Circumstance: bit rot in a value, its relocation, then a read.
    RelocationBlessesDamage = "relocation-blesses-damage", "H2 lsm-tree#300", "P8", Tests("engine", "values_kept::"),
        "a relocation rewrites a corrupt value as valid";

    /// A flush whose manifest edit fails on a full disk removes its memtable's log segment (`storage/engine/store/install`).
    /// Circumstance: the disk fills up after the table is written and before the edit, and a crash precedes the next flush.
    /// Simulated clusters cannot trigger this, because their faults begin only between jobs.
    AbandonedFlushUnlinksSegment = "abandoned-flush-unlinks-segment", "H13 CASSANDRA-18336", "P1", Tests("engine", "values_kept::"),
        "a flush that fails on a full disk removes the log segment of its memtable";

    /// Offsets of values in the log are too small by the size of the record header (`storage/wal/segment`).
    /// Circumstance: a value that is long enough to be stored outside the table is read after its memtable was flushed.
    PointerWithoutHeader = "pointer-without-header", "H7 badger#434", "P1", Cluster,
        "a pointer into the log is computed without the header of the record";

    /// When recovery copies the log, it computes value offsets as if every record were the first (`storage/engine/recovery`).
    /// Circumstance: a crash while the log holds values long enough to be stored outside tables, then a restart and a flush.
    RelogForgetsPlace = "relog-forgets-place", "H6 fjall#317", "P1", Cluster,
        "after recovery, all value pointers into the log refer to its first record";

    /// After the log switches to a new segment, syncs skip the unsynced end of the previous one (`storage/wal/log`).
    /// Circumstance: with `periodic` durability, a memtable fills up between two syncs, and power is lost before its flush.
    SealedSegmentForgotten = "sealed-segment-forgotten", "H6 fjall#282", "P1", Enumerator,
        "a sync of the log does not cover the segment before the active one";

    /// A record declares earlier segments durable before they are (`storage/wal/log`).
    /// Circumstance: with `periodic` durability, the log switches to a new segment. A power loss then keeps a write to the new
    /// segment, but loses the end of the old one.
    UnsyncedVouchedFor = "unsynced-vouched-for", "H3 RocksDB PR 10185", "P1", Enumerator,
        "a record declares unsynced log data durable, so a crash is reported as corruption";

    /// Log records omit how much of the log was durable when they were written (`storage/wal/log`).
    /// Circumstance: bit rot within the log, then a restart after a crash.
    RecordsVouchForNothing = "records-vouch-for-nothing", "H2 FAST'17 CORDS", "P1", Tests("atoll_storage", "wal::"),
        "records omit the durable log position, so corruption is treated as a torn tail";

    /// Each maintenance call creates another spare log segment, and leaks the previous one (`storage/engine/writer/segments`).
    /// Circumstance: two calls while the active memtable is at least half full. The leaked files remain until the next restart.
    SpareForgotten = "spare-forgotten", "H11 tikv#16256", "P9", Enumerator,
        "preallocated log segments are leaked";

    /// Cache keys contain only the offset, not the file (`storage/cache`).
    /// Circumstance: the cache is enabled, and two different files are read at the same offset.
    CacheForgetsFile = "cache-forgets-file", "H7 RocksDB#7405", "P3", Cluster,
        "the cache answers with bytes of another file";

    /// An exceeded quota is treated as a fatal I/O error, instead of a temporary one like a full disk (`storage/error`).
    /// Circumstance: a disk or inode quota is exceeded, or the limit on open files is reached.
    QuotaPoisons = "quota-poisons", "H11 scylla#6653", "P1", Tests("atoll_storage", "error::"),
        "an exceeded quota stops a node where a full disk does not";

    /// A write does not invalidate the cached row of its key (`storage/cache/rows`).
    /// Circumstance: a get before and after a write.
    StaleRowServed = "stale-row-served", "row cache", "P3", Tests("engine", "ingest::"),
        "a get returns an overwritten value";

    /// An ingestion does not invalidate cached rows (`storage/engine/store/install`).
    /// Circumstance: a key is read, and thus cached, before a bulk transfer ingests a newer record for it.
    IngestKeepsRows = "ingest-keeps-rows", "bulk transfer", "P3", Tests("engine", "ingest::"),
        "a get misses an ingested record";

    /// A pointer stores the digest of the compressed bytes instead of that of the original value (`storage/value_log/sorted`).
    RewriteChangesDigest = "rewrite-changes-digest", "sorted values", "P1", Cluster,
        "a rewritten value no longer has the digest that other replicas know";

    /// A value file that reuses a compression dictionary depends on another file's copy of it (`storage/value_log/sorted`).
    /// Circumstance: the file for which the dictionary was trained is removed, and then the store is reopened.
    SharedDictionaryNotStored = "shared-dictionary-not-stored", "sorted values", "P1", Tests("engine", "rewrite::"),
        "compressed values are lost with the file that first had their dictionary";

    /// A sorted value file's dictionary and footer count as garbage, although copying cannot free them
    /// (`storage/value_log/file`).
    DictionaryIsGarbage = "dictionary-is-garbage", "sorted values", "P9", Tests("engine", "rewrite::"),
        "small sorted files are relocated forever";

    /// A value from the temporary sorted copy of a log segment is not checked against its digest (`storage/value_log/staging`).
    StagedValueUnchecked = "staged-value-unchecked", "sorted values", "P8", Tests("engine", "rewrite::"),
        "damage to the temporary file is rewritten as valid data";

    /// The receiver of a compressed value does not check its digest (`storage/value_log/packed`).
    PackedValueUnchecked = "packed-value-unchecked", "sorted values", "P8", Tests("engine", "rewrite::"),
        "damage on the sender's disk becomes valid data on the receiver";

    /// Value files are chosen for sorting and compression regardless of the free disk space (`storage/engine/compactor/rewrite`).
    RewriteIgnoresSpace = "rewrite-ignores-space", "sorted values", "P9", Tests("engine", "rewrite::"),
        "converting existing data fills the disk";

    /// An expunge pass keeps the latest dictionary, and copies compressed values with theirs (`storage/engine/compactor`).
    /// Circumstance: a dictionary was trained on values that are deleted before the pass, and other values still use it.
    DictionaryReused = "dictionary-reused", "residency Atoll design", "P6", Tests("engine", "expunge::"),
        "fragments of deleted values survive an expunge pass in a dictionary";

    /// The buffer of recently written keys is not cleared after an ingestion, so it appears complete although it lacks the
    /// ingested keys (`storage/engine/recent`).
    /// Circumstance: a bulk transfer while a change feed is read.
    RingMissesIngest = "ring-misses-ingest", "feeds Atoll design", "P3", Tests("atoll_node", "store::replica::changes"),
        "a feed misses ingested keys";

    /// A snapshot of the manifest omits the quarantines (`storage/manifest/log`).
    /// Circumstance: a restart while the unreadable ranges of a rewritten table wait for their repair.
    QuarantineForgotten = "quarantine-forgotten", "Atoll 2027-01", "P8", Tests("atoll_sim", "enumerate::quarantine::"),
        "after a restart, lost keys read as absent and deleted keys return";

    /// Every read that fails with `EIO` is reported as corruption at once (`storage/sectors`).
    /// Circumstance: a disk fails for a moment while the node starts.
    ReadErrorIsDamage = "read-error-is-damage", "Atoll 2027-01", "P1", Tests("atoll_node", "an_unreadable_store_keeps_its_hints"),
        "the hints are erased, and a repair gives up intact blocks";

    /// A range that fails again is a bad sector, even if no other read succeeds (`storage/sectors`).
    /// Circumstance: a disk controller resets.
    OutageIsDamage = "outage-is-damage", "Atoll 2027-01", "P1", Tests("atoll_storage", "sectors::"),
        "a repair discards the last copy of intact data";

    /// A read that fails because of another page in its folio is not repeated (`storage/sectors`).
    /// Circumstance: a bad sector on a file system with large folios.
    FailedFolioIsDamage = "failed-folio-is-damage", "Atoll 2027-01", "P1", Tests("atoll_storage", "sectors::"),
        "a repair discards the readable neighbours of a bad sector";

    /// A read of a file that is small enough to be stored inline counts as proof that the disk works (`storage/sectors`).
    /// Circumstance: all reads of a device with btrfs fail for a minute.
    InlineFileIsControl = "inline-file-is-control", "Atoll 2027-01", "P1", Tests("atoll_storage", "sectors::"),
        "a repair discards the last copy of intact data";

    /// A read from the page cache counts as proof that the disk works (`storage/sectors`).
    /// Circumstance: a disk controller resets while part of a file is cached.
    ControlReadFromCache = "control-read-from-cache", "Atoll 2027-01", "P1", Tests("atoll_storage", "sectors::"),
        "a repair discards the last copy of intact data";
}
