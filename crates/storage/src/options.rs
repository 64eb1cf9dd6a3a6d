//! [`Options`]: the engine's settings and limits, with the reasons for their defaults.
//!
//! Built by the node from its configuration; checked once by [`Engine::open`](crate::Engine::open); plain data.
//!
//! Memory, at most: (`memtables_sealed_max` + 2) × `memtable_bytes_max` for memtables (one active, one sealed on top
//! of the bound for the moment before the inline flush), plus `cache_bytes`, plus per table its top index (about one key
//! per `block_bytes` of index) and its filter (`bloom_bits_per_key` / 8 bytes per key). Disk: the same amount of log, plus
//! tables and value files.
//!
//! Invariant: a running engine's options have passed [`Options::validate`].

use crate::error::Error;

const KIB: u64 = 1_024;
const MIB: u64 = 1_024 * KIB;

/// The default of [`Options::value_bytes_max`].
const VALUE_BYTES_MAX: usize = 16 * 1_024 * 1_024;

/// The default of [`Options::batch_bytes_max`].
const BATCH_BYTES_MAX: usize = 2 * VALUE_BYTES_MAX;

const _: () =
    assert!(BATCH_BYTES_MAX > VALUE_BYTES_MAX + 2_048, "a largest operation fits a batch");

/// The engine's configuration. Fields may be changed between runs; no file format depends on them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The size at which a memtable is sealed (made immutable and queued for a flush). A larger size gives fewer, larger level-0
    /// tables and less write amplification, but a longer recovery. The default of 32 MiB holds about 25 000 records of 1 KiB,
    /// which are replayed in well under a second.
    pub memtable_bytes_max: u64,
    /// If more full memtables than this are waiting for a flush, writers flush them before they continue. The default of three
    /// (32 MiB each) absorbs a burst of writes while a flush or a compaction runs.
    pub memtables_sealed_max: usize,
    /// A memtable is also sealed when its log segment reaches this size. Keep it above `memtable_bytes_max`, or that limit has no
    /// effect. Even overwrites of one key fill the memtable as fast as the log, so twice the memtable size is ample.
    pub wal_segment_bytes_max: u64,
    /// Values of at least this size are separated: tables only point to them, first in the log and later in a sorted, compressed
    /// file. Smaller values are stored inline.
    /// The default of 512 is a compromise: a separated value costs a pointer of about 20 bytes and one more read
    /// than an inline one, and an inline value is written again by every compaction (docs/internals/decisions/0005).
    pub value_separation_bytes: u64,
    /// Bytes of blocks and values kept in memory for reads; 0 caches nothing.
    pub cache_bytes: u64,
    /// Uncompressed bytes after which an SSTable block is closed; one block is one read. An entry is never split.
    pub block_bytes: usize,
    /// Block compression for tables that a later compaction will rewrite into a deeper level.
    pub compression: Compression,
    /// Block compression for bottommost tables. With `None`, sorted value files are not compressed either.
    pub compression_bottom: Compression,
    /// The size of each table's Bloom filter, in bits per key; 0 disables the filters. 10 bits give about 1 % false positives, a
    /// little more than the 0.8 % (0.6185^10) of a filter that is not split into blocks.
    pub bloom_bits_per_key: usize,
    /// Number of level-0 tables at which `maintain` merges them into level 1. A read may check each one, at about 40 ns if its
    /// filter excludes the key. Merging 8 at a time instead of 4 halves how often level 1 is rewritten.
    pub tables_l0_trigger: usize,
    /// Number of level-0 tables at which the writer compacts inline. This bounds level 0 even if `maintain` is never called.
    pub tables_l0_max: usize,
    /// Bytes after which compaction closes an output table and begins the next.
    pub table_bytes: u64,
    /// Maximum number of `maintain` callers that share one unit of compaction, unless the engine has
    /// [helpers](crate::Engine::set_helpers).
    pub subcompactions_max: usize,
    /// The size limit of level 1. Each deeper level holds ten times more. Keep it near `tables_l0_trigger` ×
    /// `memtable_bytes_max`, so that merging level 0 into level 1 rewrites about as much as it adds.
    pub level_bytes_base: u64,
    /// Longest key accepted, in bytes: a user key of 1 KiB with its token and keyspace prefix stays below 2 KiB.
    pub key_bytes_max: usize,
    /// The longest value or merge operand that is accepted, in bytes. The default is the size of a full protocol frame (16 MiB).
    /// The result of merging operands may be longer.
    pub value_bytes_max: usize,
    /// The maximum encoded size of a batch. Must fit the largest single operation.
    pub batch_bytes_max: usize,
    /// The maximum number of writers in, or waiting for, a group commit; further ones are refused. Each blocks a caller's thread.
    pub writers_queued_max: usize,
    /// Ordinary writes are refused while the file system has fewer free bytes, so that deletions ([`Purpose`](crate::Purpose)),
    /// flush and compaction keep room.
    pub free_bytes_min: u64,
    /// Disk space that is reserved while there is plenty, and released when opening, deletions, flush or compaction run out. With
    /// `free_bytes_min`, it should about cover the log of a full set of memtables. 0 disables the reserve.
    pub reserve_bytes: u64,
    /// When a write is acknowledged.
    pub durability: Durability,
}

/// When [`Engine::write`](crate::Engine::write) returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// After an fsync that covers the batch.
    Fsync,
    /// After the append: the batch survives a process kill, but not a power loss before the next
    /// [`Engine::sync`](crate::Engine::sync), which the caller runs on its interval.
    Periodic,
}

/// The compression of table blocks. A block that shrinks by less than an eighth is stored uncompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    None,
    /// LZ4: about 2 µs per KiB to compress, 0.3 µs to decompress.
    Lz4,
    /// Zstandard, level 1: about 5 and 1 µs per KiB, and a fifth to a half smaller than LZ4.
    Zstd,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            memtable_bytes_max: 32 * MIB,
            memtables_sealed_max: 3,
            wal_segment_bytes_max: 64 * MIB,
            value_separation_bytes: 512,
            cache_bytes: 256 * MIB,
            block_bytes: 4_096,
            compression: Compression::Lz4,
            compression_bottom: Compression::Zstd,
            bloom_bits_per_key: 10,
            tables_l0_trigger: 8,
            tables_l0_max: 24,
            table_bytes: 16 * MIB,
            subcompactions_max: 4,
            level_bytes_base: 128 * MIB,
            key_bytes_max: 2_048,
            value_bytes_max: VALUE_BYTES_MAX,
            batch_bytes_max: BATCH_BYTES_MAX,
            writers_queued_max: 4_096,
            free_bytes_min: 64 * MIB,
            reserve_bytes: 64 * MIB,
            durability: Durability::Fsync,
        }
    }
}

impl Options {
    /// Number of tables at which level 0 is nearly full: two thirds of [`tables_l0_max`](Options::tables_l0_max).
    pub fn tables_l0_near_max(&self) -> usize {
        self.tables_l0_max - self.tables_l0_max / 3
    }

    /// Checks the rules between fields.
    ///
    /// # Errors
    /// [`Error::InvalidOptions`] with the first rule that is broken.
    pub fn validate(&self) -> Result<(), Error> {
        const OPERATION_OVERHEAD: usize = 16; // The kind byte, key length and value length.
        const LENGTH_MAX: usize = 1 << 30; // lengths are stored in 32 bits, with room for a block's other entries
        let operation_bytes = self
            .key_bytes_max
            .saturating_add(self.value_bytes_max)
            .saturating_add(OPERATION_OVERHEAD);
        let rules = [
            (self.memtable_bytes_max > 0, "memtable_bytes_max is 0"),
            (self.wal_segment_bytes_max > 0, "wal_segment_bytes_max is 0"),
            (self.value_separation_bytes > 0, "value_separation_bytes is 0"),
            ((64..=1 << 20).contains(&self.block_bytes), "block_bytes is outside 64 ..= 1 MiB"),
            (self.bloom_bits_per_key <= 64, "bloom_bits_per_key is above 64"),
            (self.tables_l0_trigger > 0, "tables_l0_trigger is 0"),
            (self.tables_l0_trigger <= self.tables_l0_max, "tables_l0_trigger above tables_l0_max"),
            (self.table_bytes > 0, "table_bytes is 0"),
            (self.subcompactions_max > 0, "subcompactions_max is 0"),
            (self.level_bytes_base > 0, "level_bytes_base is 0"),
            (self.key_bytes_max > 0, "key_bytes_max is 0"),
            (operation_bytes <= self.batch_bytes_max, "batch_bytes_max is below one operation"),
            (self.batch_bytes_max <= LENGTH_MAX, "batch_bytes_max is above 1 GiB"),
            (self.writers_queued_max > 0, "writers_queued_max is 0"),
        ];
        match rules.iter().find(|(holds, _)| !holds) {
            Some((_, what)) => Err(Error::InvalidOptions { what }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Options;
    use crate::error::Error;

    #[test]
    fn defaults_are_valid_and_a_contradiction_is_named() {
        Options::default().validate().unwrap();
        let wrong = Options { tables_l0_trigger: 25, ..Options::default() };
        match wrong.validate() {
            Err(Error::InvalidOptions { what }) => assert!(what.contains("tables_l0_max")),
            other => panic!("{other:?}"),
        }
    }
}
