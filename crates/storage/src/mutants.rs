//! Seeded bugs of the storage engine, for testing the simulator (`docs/internals/seeded-bugs.md`). Shipped builds contain none.

pub(crate) use atoll_seeded_bug::seeded_bug;

atoll_seeded_bug::mutants! {
    /// A group is made visible and acknowledged without an fsync (`storage/engine/writer`).
    /// Circumstance: a crash that loses what was not synced.
    AckBeforeFsync = "ack-before-fsync", "H6 fjall#282", "P1", Cluster,
        "a write is acknowledged before the log is synced";

    /// A failed fsync is retried, and the engine continues (`storage/engine/log_sync`).
    /// Circumstance: an fsync of the log that fails once and drops the pages, then a crash.
    FsyncRetried = "fsync-retried", "H1 ATC'20 fsync study", "P1", Tests("engine", "io_errors::"),
        "a failed fsync of the log is retried instead of poisoning the engine";

    /// The segment of a memtable is removed before the flush is in the manifest (`storage/engine/flusher`).
    /// Circumstance: a crash, or a full disk and then a crash, between the two. The store does not open, or has a hole.
    WalRemovedBeforeManifest = "wal-removed-before-manifest", "H8 CASSANDRA-11828", "P1", Cluster,
        "a log segment is removed before the manifest says that its memtable was flushed";

    /// A get reads the active memtable and the tables, but not sealed memtables (`storage/engine/view`).
    /// Circumstance: a get or a put of a key between the sealing of its memtable and the end of the flush.
    SealedMemtableUnread = "sealed-memtable-unread", "B10 scylla test_data_resurrection_in_memtable", "P3", Cluster,
        "gets miss the contents of a memtable while it is being flushed";

    /// A partial record written to a full disk remains after the log's end (`storage/wal/segment`).
    /// Circumstance: the disk fills up during an append, space is freed, a shorter record is appended or the segment is sealed,
    /// and a crash precedes the flush. Recovery mistakes the leftover bytes for corruption.
    PartialAppendKept = "partial-append-kept", "H11 scylla#6653", "P1", Tests("atoll_storage", "wal::"),
        "after a full disk the log keeps half a record, and does not open after a crash";

    /// A sealed segment counts as durable before the removal of its padding is.
    TrimNotSynced = "trim-not-synced", "Atoll 2026-12", "P1", Tests("atoll_storage", "a_sealed_segment_is_synced_again"),
        "a sealed log segment's padding reappears after a crash, and recovery reports corruption";

    /// A segment gets its name before its content is synced (`storage/wal/segment`).
    /// Circumstance: a crash, a recovery, and a second crash before the next fsync of the log.
    DraftNotSynced = "draft-not-synced", "H6 fjall#317", "P1", Cluster,
        "recovery logs the tail again without syncing it, and a second crash loses it";

    /// A bad record before valid ones is cut off like a torn tail (`storage/wal/replay`).
    /// Circumstance: bit rot within the last log segment, then a restart after a crash.
    MidLogDamageTruncated = "mid-log-damage-truncated", "H2 FAST'17 CORDS", "P1", Tests("atoll_storage", "wal::"),
        "corruption within the log is treated as a torn tail, and later records are dropped";

    /// The name of a new segment is not synced (`storage/files`).
    /// Circumstance: a crash after a memtable was sealed and before its table's name is synced.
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

    /// The names of new tables are not synced (`storage/compaction/outputs`).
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

    /// Operands that are folded above older entries become a put, which hides those (`storage/fold`).
    /// Circumstance: two operands of one key in one memtable or compaction, and older siblings of it in a table.
    OperandsBecomePut = "operands-become-put", "B14 CASSANDRA-14513", "P2", Tests("atoll_storage", "table_of_folds"),
        "folding merge operands hides the older entries of the key below them";

    /// A compaction that moves down does not check the levels below its outputs (`storage/compaction/pick`).
    /// Circumstance: tables of three levels that overlap in a key, with operands above and a base at the bottom.
    DeeperLevelIgnored = "deeper-level-ignored", "B1 CASSANDRA-18507", "P2", Tests("atoll_storage", "compaction::"),
        "a compaction treats its output as the bottom level although deeper levels hold the key";

    /// An input whose last key is the one that a unit stopped at is dropped permanently (`storage/compaction/execute`).
    /// Circumstance: a unit whose budget ends right before the last key of an input. A node's budget of 32 MiB makes
    /// that unreachable for small clusters.
    CompactionForgetsLastKey = "compaction-forgets-last-key", "B1 CASSANDRA-18507", "P1", Enumerator,
        "a partial compaction drops the last key of an input that it has not moved";

    /// The data of a new value file are not synced (`storage/value_log/writer`).
    /// Circumstance: a crash after a flush or a compaction that joined values, or after a relocation.
    ValueFileNotSynced = "value-file-not-synced", "H7 badger#1954", "P1", Cluster,
        "tables point into a value file whose content is not synced";

    /// A flush does not sync the segment that its table points into (`storage/engine/flusher`).
    /// Circumstance: `periodic` durability, a flush before the next sync of the log, then a power loss. Plans that are
    /// drawn have none there.
    FlushedSegmentNotSynced = "flushed-segment-not-synced", "H6 fjall#282", "P1", Enumerator,
        "a table enters the manifest before the log segment that it references is synced";

    /// The segment of a flushed memtable is removed although the table points into it (`storage/engine/flusher`).
    /// Circumstance: a value that is long enough to be separated, a flush, a start.
    PointedSegmentUnlinked = "pointed-segment-unlinked", "H8 badger#926", "P1", Cluster,
        "a log segment is removed after its flush although values in it are alive";

    /// The files that are being emptied are removed after the first unit, before its edit (`storage/engine/compactor`).
    /// Circumstance: a crash between the two; or a pass of more than one unit, and a start before its end.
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

    /// A flush that a full disk kept out of the manifest removes the segment of its memtable (`storage/engine/store/install`).
    /// Circumstance: the disk fills up between a table and its edit, then a crash before the next flush. Faults of a
    /// cluster begin between jobs, never within one.
    AbandonedFlushUnlinksSegment = "abandoned-flush-unlinks-segment", "H13 CASSANDRA-18336", "P1", Tests("engine", "values_kept::"),
        "a flush that fails on a full disk removes the log segment of its memtable";

    /// Value pointers ignore the record header (`storage/wal/segment`).
    /// Circumstance: a separated value, and a read after its flush.
    PointerWithoutHeader = "pointer-without-header", "H7 badger#434", "P1", Cluster,
        "a pointer into the log is computed without the header of the record";

    /// Recovery loses a record's offset in the new segment (`storage/engine/recovery`).
    /// Circumstance: a crash with separated values in the log, a start, a flush.
    RelogForgetsPlace = "relog-forgets-place", "H6 fjall#317", "P1", Cluster,
        "after recovery, all value pointers into the log refer to its first record";

    /// A segment that is sealed with unsynced bytes is not synced any more (`storage/wal/log`).
    /// Circumstance: `periodic` durability, a memtable sealed between two syncs, then a power loss before its flush.
    SealedSegmentForgotten = "sealed-segment-forgotten", "H6 fjall#282", "P1", Enumerator,
        "a sync of the log does not cover the segment before the active one";

    /// A record declares earlier segments durable before they are (`storage/wal/log`).
    /// Circumstance: `periodic` durability, a memtable sealed, a write, then a power loss that keeps only the latter.
    UnsyncedVouchedFor = "unsynced-vouched-for", "H3 RocksDB PR 10185", "P1", Enumerator,
        "a record declares unsynced log data durable, so a crash is reported as corruption";

    /// Log records omit how much of the log was durable when they were written (`storage/wal/log`).
    /// Circumstance: bit rot within the log, then a restart after a crash.
    RecordsVouchForNothing = "records-vouch-for-nothing", "H2 FAST'17 CORDS", "P1", Tests("atoll_storage", "wal::"),
        "records omit the durable log position, so corruption is treated as a torn tail";

    /// Each round of maintenance prepares another segment, and forgets the one before (`storage/engine/writer/segments`).
    /// Circumstance: two rounds while the active memtable is half full. The files go at the next start.
    SpareForgotten = "spare-forgotten", "H11 tikv#16256", "P9", Enumerator,
        "preallocated log segments are leaked";

    /// Cache keys contain only the offset, not the file (`storage/cache`).
    /// Circumstance: a cache, and two files that are read at one offset.
    CacheForgetsFile = "cache-forgets-file", "H7 RocksDB#7405", "P3", Cluster,
        "the cache answers with bytes of another file";

    /// An exceeded quota poisons the store, where a full disk does not (`storage/error`).
    /// Circumstance: a quota, or no inodes, or no open files.
    QuotaPoisons = "quota-poisons", "H11 scylla#6653", "P1", Tests("atoll_storage", "error::"),
        "an exceeded quota stops a node where a full disk does not";

    /// A write does not invalidate the cached row of its key (`storage/cache/rows`).
    /// Circumstance: a get before and after a write.
    StaleRowServed = "stale-row-served", "row cache", "P3", Tests("engine", "ingest::"),
        "a get returns an overwritten value";

    /// An ingestion does not invalidate cached rows (`storage/engine/store/install`).
    /// Circumstance: a key is read before its range is copied.
    IngestKeepsRows = "ingest-keeps-rows", "bulk transfer", "P3", Tests("engine", "ingest::"),
        "a get misses an ingested record";

    /// A pointer gets the digest of the compressed value (`storage/value_log/sorted`).
    RewriteChangesDigest = "rewrite-changes-digest", "sorted values", "P1", Cluster,
        "a rewritten value no longer has the digest that other replicas know";

    /// A file that reuses a dictionary relies on the copy in another file (`storage/value_log/sorted`).
    /// Circumstance: the file that trained it is removed, then a restart.
    SharedDictionaryNotStored = "shared-dictionary-not-stored", "sorted values", "P1", Tests("engine", "rewrite::"),
        "compressed values are lost with the file that first had their dictionary";

    /// The dictionary and the footer count as garbage (`storage/value_log/file`).
    DictionaryIsGarbage = "dictionary-is-garbage", "sorted values", "P9", Tests("engine", "rewrite::"),
        "small sorted files are relocated forever";

    /// A value from the staging file is not compared with its digest (`storage/value_log/staging`).
    StagedValueUnchecked = "staged-value-unchecked", "sorted values", "P8", Tests("engine", "rewrite::"),
        "damage to the temporary file is rewritten as valid data";

    /// The receiver of a compressed value does not check its digest (`storage/value_log/packed`).
    PackedValueUnchecked = "packed-value-unchecked", "sorted values", "P8", Tests("engine", "rewrite::"),
        "damage on the sender's disk becomes valid data on the receiver";

    /// A pass of the rewrite is not limited by the free space (`storage/engine/compactor/rewrite`).
    RewriteIgnoresSpace = "rewrite-ignores-space", "sorted values", "P9", Tests("engine", "rewrite::"),
        "converting existing data fills the disk";

    /// The ring of recent keys continues across an ingestion (`storage/engine/recent`).
    /// Circumstance: a bulk transfer while a change feed is read.
    RingMissesIngest = "ring-misses-ingest", "feeds Atoll design", "P3", Tests("atoll_node", "store::replica::changes"),
        "a feed misses ingested keys";
}
