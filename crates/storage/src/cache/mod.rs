//! [`Cache`]: an in-memory cache of verified data from immutable files.
//!
//! Shared by all tables of an engine (data blocks and index partitions) and by the readers of value files.
//!
//! 1. Entries are keyed by file id and offset. Ids are never reused and files never change, so these entries need no
//!    invalidation. A table uses the ordinal of each block as its offset, so that it can evict them all without reading its
//!    index when it is removed. The values of removed files are evicted eventually.
//! 2. Data is inserted after checksum verification and decompression, so a hit needs neither.
//! 3. An entry's weight is its size plus a fixed overhead. The total weight stays within the capacity.
//! 4. The join of an entry with all older entries of its key is cached under that entry's sequence number. It changes only when a
//!    salvage discards unreadable entries, so the number of salvages is part of the cache key. If the join equals the entry
//!    itself, only a marker is stored.
//! 5. Blocks are always admitted, since each serves many keys. A full cache admits a value on its second miss ([`Admission`]).
//! 6. Memory-only reads cache rows instead of values (`rows.rs`).
//!
//! Invariants
//! - The cache's content never affects the result of a read.
//! - The same calls produce the same content in every process: the hasher is unseeded and the number of shards depends only on
//!   the arguments. Simulated disks therefore see the same reads.
//!
//! Source: Yang et al., "FIFO Queues are All You Need for Cache Eviction" (S3-FIFO), SOSP 2023, by way of `quick_cache`.

mod rows;
mod admission;
mod hasher;

#[cfg(test)]
mod tests;

use std::hash::{BuildHasher, BuildHasherDefault};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use quick_cache::sync::{Cache as Shards, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

use crate::entry::Payload;
use crate::error::Error;
use crate::files::ReadSource;
use crate::fold::Join;
use crate::mutants::{Mutant, seeded_bug};

use admission::Admission;
use hasher::CacheKeyHasher;
use rows::RowValidity;

/// The minimum number of independently locked cache shards. More are created only if there are more readers than this.
const SHARDS_MIN: usize = 16;

/// Shards are added for more readers only while each keeps this capacity, so that it can hold large values.
const SHARD_BYTES_MIN: u64 = 4 << 20;

/// Bytes that an entry costs beside its content: about 80 for the slot, its links and the hash table's share, and 48
/// for the header of the shared bytes and the allocator's rounding.
const OVERHEAD_BYTES: u64 = 128;

/// The bit in the `file_id` of a [`CacheKey`] that marks a cached join (the result of merging a key's operands). Real file ids
/// count up from 1, so they never have this bit.
const JOINS: u64 = 1 << 63;

/// Assumed entry weight when estimating the number of entries: a block of the default size.
const ENTRY_BYTES_ESTIMATE: u64 = 4_096 + OVERHEAD_BYTES;

/// The type of cached data. Hits and misses are counted per class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheClass {
    /// Payloads of data blocks and index partitions of tables.
    Block,
    /// Values of value files.
    Value,
}

/// How a read uses the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheUse {
    /// Cache the data that is read.
    Fill,
    /// Use cached data but insert nothing, except the index partition of a short scan. For scans and compactions.
    Bypass,
    /// The reader must not block on the disk: data that is not in memory gives [`Error::NotInMemory`]. Blocks are still cached.
    MemoryOnly,
    /// Like `MemoryOnly`, for a key that is about to be written. The merged value is not cached, because it would soon be stale.
    BeforeWrite,
}

impl CacheUse {
    /// The source to read from on a cache miss.
    pub(crate) fn source(self) -> ReadSource {
        match self {
            CacheUse::Fill | CacheUse::Bypass => ReadSource::Disk,
            CacheUse::MemoryOnly | CacheUse::BeforeWrite => ReadSource::Memory,
        }
    }
}

/// The current size of the cache, and its hits and misses since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheStatistics {
    /// Block lookups.
    pub blocks: CacheUsage,
    /// Value lookups.
    pub values: CacheUsage,
    /// Current number of entries.
    pub entries: u64,
    /// Current size of the entries, including overhead.
    pub bytes: u64,
}

/// Lookup counts for one class of cached data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheUsage {
    /// Lookups that found an entry.
    pub hits: u64,
    /// Lookups that found none.
    pub misses: u64,
}

/// A size-limited cache of verified data.
pub(crate) struct Cache {
    /// `None` if the capacity is 0, which disables the cache.
    shards: Option<Shards<CacheKey, Cached, EntryWeighter, BuildHasherDefault<CacheKeyHasher>>>,
    admission: Admission,
    rows: RowValidity,
    blocks: Counters,
    values: Counters,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct CacheKey {
    file_id: u64,
    offset: u64,
}

impl CacheKey {
    /// The key for the data at `offset` of file `file_id`.
    fn of_file(file_id: u64, offset: u64) -> CacheKey {
        debug_assert!(file_id & JOINS == 0, "no file has such an id");
        let file_id = if seeded_bug(Mutant::CacheForgetsFile) { 0 } else { file_id };
        CacheKey { file_id, offset }
    }

    /// The cache key for the join of entry `sequence` with all older entries. `losses` counts the salvages of damaged files. A
    /// salvage can discard entries, so including the count invalidates the joins cached before it.
    fn of_join(losses: u64, sequence: u64) -> CacheKey {
        CacheKey { file_id: JOINS | losses, offset: sequence }
    }
}

/// The content of a cache entry.
#[derive(Clone, Debug)]
enum Cached {
    /// Verified bytes of a file, or the result of merging a key's operands.
    Bytes(Bytes),
    /// A key with its current value. It shares one allocation with its reference count, so that a hit touches fewer cache lines.
    Row(Arc<[u8]>),
    /// Records that merging a key's operands yields just the newest operand. This avoids caching that operand's bytes twice.
    NewestOperand,
}

#[derive(Default)]
struct Counters {
    hits: AtomicU64,
    misses: AtomicU64,
}

impl Cache {
    /// Creates a cache with a capacity of `bytes`; 0 disables it.
    pub(crate) fn new(bytes: u64) -> Cache {
        Cache::for_readers(bytes, 1)
    }

    /// Like [`new`](Cache::new), with about one shard for each of `readers`. Entries larger than a shard are not cached.
    pub(crate) fn for_readers(bytes: u64, readers: usize) -> Cache {
        let mut count = SHARDS_MIN;
        while count < readers && bytes / (2 * count as u64) >= SHARD_BYTES_MIN {
            count *= 2;
        }
        let entries = usize::try_from(bytes / ENTRY_BYTES_ESTIMATE).unwrap_or(usize::MAX);
        let options = OptionsBuilder::new()
            .shards(count)
            .estimated_items_capacity(entries.max(1))
            .weight_capacity(bytes)
            .build()
            .expect("all that has no default is set");
        let shards = (bytes > 0).then(|| {
            Shards::with_options(
                options,
                EntryWeighter,
                BuildHasherDefault::default(),
                DefaultLifecycle::default(),
            )
        });
        assert!(shards.as_ref().is_none_or(|shards| shards.num_shards() <= count));
        Cache {
            shards,
            admission: Admission::new(bytes),
            rows: RowValidity::new(bytes),
            blocks: Counters::default(),
            values: Counters::default(),
        }
    }

    /// Returns the cached data at `offset` of file `file_id`. On a miss, calls `read`, which may insert it.
    ///
    /// Cost of a hit: a hash, a read lock on one shard and a reference count. Nothing is copied.
    ///
    /// # Errors
    /// Those of `read`. [`Error::NotInMemory`] does not count as a miss, because the caller's blocking retry does.
    pub(crate) fn get_or_read(
        &self,
        class: CacheClass,
        file_id: u64,
        offset: u64,
        read: impl FnOnce() -> Result<Bytes, Error>,
    ) -> Result<Bytes, Error> {
        let counters = self.counters(class);
        if let Some(found) = self.find_bytes(file_id, offset) {
            counters.hits.fetch_add(1, Ordering::Relaxed);
            return Ok(found);
        }
        let read = read();
        if !matches!(read, Err(Error::NotInMemory)) {
            counters.misses.fetch_add(1, Ordering::Relaxed);
        }
        read
    }

    /// Looks up the value at `offset` of file `file_id`. On a miss, the caller reads it.
    pub(crate) fn value(&self, file_id: u64, offset: u64) -> Option<Bytes> {
        let found = self.find_bytes(file_id, offset);
        let counter = if found.is_some() { &self.values.hits } else { &self.values.misses };
        counter.fetch_add(1, Ordering::Relaxed);
        found
    }

    /// Caches the verified `bytes` at `offset` of file `file_id`. They should have their own allocation, because a slice keeps
    /// its whole parent buffer alive.
    pub(crate) fn insert(&self, file_id: u64, offset: u64, bytes: Bytes) {
        self.insert_cached(CacheKey::of_file(file_id, offset), Cached::Bytes(bytes));
    }

    /// Evicts the data at `offset` of file `file_id`, if it is cached.
    pub(crate) fn evict(&self, file_id: u64, offset: u64) {
        if let Some(shards) = &self.shards {
            shards.remove(&CacheKey::of_file(file_id, offset));
        }
    }

    /// Like [`insert`](Cache::insert), but only if `value` missed recently or the cache has room.
    pub(crate) fn offer(&self, file_id: u64, offset: u64, value: &Bytes) {
        self.offer_cached(CacheKey::of_file(file_id, offset), || Cached::Bytes(value.clone()));
    }

    /// Returns the cached join of a key whose newest entry is `operand` at `sequence`, for the given number of
    /// [`losses`](crate::version::Version::losses).
    ///
    /// Cost: that of a hit in [`get_or_read`](Cache::get_or_read). Not counted in the statistics.
    pub(crate) fn joined(&self, losses: u64, sequence: u64, operand: &Payload) -> Option<Payload> {
        match self.find(CacheKey::of_join(losses, sequence))? {
            Cached::NewestOperand => Some(operand.clone()),
            Cached::Bytes(value) => Some(Payload::Inline(value)),
            Cached::Row(_) => None,
        }
    }

    /// Caches the result of a join, with the same admission policy as [`offer`](Cache::offer).
    pub(crate) fn offer_join(&self, losses: u64, join: &Join) {
        self.offer_cached(CacheKey::of_join(losses, join.sequence), || {
            if join.is_newest { Cached::NewestOperand } else { Cached::Bytes(join.value.clone()) }
        });
    }

    /// Returns the size and the lookup counts. They are not read atomically.
    pub(crate) fn statistics(&self) -> CacheStatistics {
        CacheStatistics {
            blocks: self.blocks.read(),
            values: self.values.read(),
            entries: self.shards.as_ref().map_or(0, |shards| shards.len() as u64),
            bytes: self.shards.as_ref().map_or(0, Shards::weight),
        }
    }

    fn insert_cached(&self, key: CacheKey, cached: Cached) {
        if let Some(shards) = &self.shards {
            self.admission.record_insert(weight_of(&cached));
            shards.insert(key, cached);
        }
    }

    fn offer_cached(&self, key: CacheKey, cached: impl FnOnce() -> Cached) {
        let hash = BuildHasherDefault::<CacheKeyHasher>::default().hash_one(key);
        if self.admission.admits(hash) {
            self.insert_cached(key, cached());
        }
    }

    fn find(&self, key: CacheKey) -> Option<Cached> {
        self.shards.as_ref().and_then(|shards| shards.get(&key))
    }

    fn find_bytes(&self, file_id: u64, offset: u64) -> Option<Bytes> {
        match self.find(CacheKey::of_file(file_id, offset))? {
            Cached::Bytes(bytes) => Some(bytes),
            Cached::NewestOperand | Cached::Row(_) => {
                unreachable!("joins and rows have their own keys")
            }
        }
    }

    fn counters(&self, class: CacheClass) -> &Counters {
        match class {
            CacheClass::Block => &self.blocks,
            CacheClass::Value => &self.values,
        }
    }
}

impl Counters {
    fn read(&self) -> CacheUsage {
        CacheUsage {
            hits: self.hits.load(Ordering::Relaxed),
            misses: self.misses.load(Ordering::Relaxed),
        }
    }
}

/// An entry's weight: its bytes and [`OVERHEAD_BYTES`].
#[derive(Clone, Copy)]
struct EntryWeighter;

impl Weighter<CacheKey, Cached> for EntryWeighter {
    fn weight(&self, _key: &CacheKey, cached: &Cached) -> u64 {
        weight_of(cached)
    }
}

fn weight_of(cached: &Cached) -> u64 {
    let bytes = match cached {
        Cached::Bytes(bytes) => bytes.len() as u64,
        Cached::Row(row) => row.len() as u64,
        Cached::NewestOperand => 0,
    };
    bytes + OVERHEAD_BYTES
}
