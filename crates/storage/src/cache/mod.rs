//! [`Cache`]: checked bytes of files that do not change, kept in memory.
//!
//! Shared by all tables of an engine (blocks, parts of indexes) and by its readers of value files.
//!
//! 1. What is cached is named by file id and offset: ids are never reused, and a file's bytes never change, so nothing
//!    is ever invalidated. What belonged to a removed file is pushed out by what is used.
//! 2. Bytes come in only after their checksum was checked, and decompressed: a hit needs no check.
//! 3. Each entry weighs its bytes and what keeping it costs; the weights of all stay below the bound.
//! 4. The join of a key's entries, from one of them down, is kept under that entry's sequence number. It changes only
//!    when entries are left out that cannot be read, and how often that happened is part of the name. Where the entry alone
//!    equals the join, only that is noted.
//! 5. Blocks are always taken in: each serves many keys. A full cache takes a value at its second miss ([`Admission`]).
//! 6. Reads from memory keep rows instead of values (`rows.rs`).
//!
//! Invariants
//! - The cache decides nothing: with any content, and with none, reads answer the same.
//! - One sequence of calls leaves one content, in every process: the hasher has no seed and the number of shards does
//!   not depend on the machine. Simulated disks therefore see the same reads.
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

/// Independently locked parts: enough that 16 reading threads rarely meet, few enough that each holds a large value.
const SHARDS: usize = 16;

/// Bytes that an entry costs beside its content: about 80 for the slot, its links and the hash table's share, and 48
/// for the header of the shared bytes and the allocator's rounding.
const OVERHEAD_BYTES: u64 = 128;

/// Set in the `file_id` of a [`CacheKey`] that names a join. No file has such an id: they are minted from 1 on.
const JOINS: u64 = 1 << 63;

/// What entries weigh in the estimate of their number, in bytes: a block of the default size.
const ENTRY_BYTES_ESTIMATE: u64 = 4_096 + OVERHEAD_BYTES;

/// What is cached; the classes are counted apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheClass {
    /// Payloads of data blocks and index partitions of tables.
    Block,
    /// Values of value files.
    Value,
}

/// Whether a reader leaves behind what it read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheUse {
    /// It will be wanted again.
    Fill,
    /// A long scan or a compaction: look, but push nothing out.
    Bypass,
    /// It will be wanted again, but the reader cannot wait for the disk: what is not in memory is [`Error::NotInMemory`].
    MemoryOnly,
}

impl CacheUse {
    /// Where a reader may get what is not in the cache.
    pub(crate) fn source(self) -> ReadSource {
        match self {
            CacheUse::Fill | CacheUse::Bypass => ReadSource::Disk,
            CacheUse::MemoryOnly => ReadSource::Memory,
        }
    }
}

/// What the cache holds and how it was used since it was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheStatistics {
    /// Questions for blocks.
    pub blocks: CacheUsage,
    /// Questions for values.
    pub values: CacheUsage,
    /// Entries now.
    pub entries: u64,
    /// What they weigh now.
    pub bytes: u64,
}

/// How often a class was asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheUsage {
    /// Found.
    pub hits: u64,
    /// Not found.
    pub misses: u64,
}

/// A bounded set of checked bytes.
pub(crate) struct Cache {
    /// `None` if the bound is 0: nothing is kept.
    shards: Option<Shards<CacheKey, Cached, Weigh, BuildHasherDefault<CacheKeyHasher>>>,
    admission: Admission,
    rows: RowValidity,
    blocks: Counters,
    values: Counters,
}

/// What an entry is found by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct CacheKey {
    file_id: u64,
    offset: u64,
}

impl CacheKey {
    /// Names the bytes at `offset` of file `file_id`.
    fn of_file(file_id: u64, offset: u64) -> CacheKey {
        debug_assert!(file_id & JOINS == 0, "no file has such an id");
        let file_id = if seeded_bug(Mutant::CacheForgetsFile) { 0 } else { file_id };
        CacheKey { file_id, offset }
    }

    /// Names the join of a key's entries from `sequence` down, after so many losses.
    fn of_join(losses: u64, sequence: u64) -> CacheKey {
        CacheKey { file_id: JOINS | losses, offset: sequence }
    }
}

/// What an entry holds.
#[derive(Clone, Debug)]
enum Cached {
    /// Checked bytes of a file, or the result of a join.
    Bytes(Bytes),
    /// A row, in one allocation with its reference count, so that a hit touches fewer cache lines.
    Row(Arc<[u8]>),
    /// The result of a join is the newest operand as it is. Its bytes are cached where the operand lies, and only there.
    NewestOperand,
}

#[derive(Default)]
struct Counters {
    hits: AtomicU64,
    misses: AtomicU64,
}

impl Cache {
    /// A cache of at most `bytes`; 0 keeps nothing.
    ///
    /// An entry of more than a shard (a 16th of the bytes, more of a small cache) is not kept.
    pub(crate) fn new(bytes: u64) -> Cache {
        let entries = usize::try_from(bytes / ENTRY_BYTES_ESTIMATE).unwrap_or(usize::MAX);
        let options = OptionsBuilder::new()
            .shards(SHARDS)
            .estimated_items_capacity(entries.max(1))
            .weight_capacity(bytes)
            .build()
            .expect("all that has no default is set");
        let shards = (bytes > 0).then(|| {
            Shards::with_options(
                options,
                Weigh,
                BuildHasherDefault::default(),
                DefaultLifecycle::default(),
            )
        });
        assert!(shards.as_ref().is_none_or(|shards| shards.num_shards() <= SHARDS));
        Cache {
            shards,
            admission: Admission::new(bytes),
            rows: RowValidity::new(bytes),
            blocks: Counters::default(),
            values: Counters::default(),
        }
    }

    /// The bytes at `offset` of file `file_id`, from here or else by `read`, which may keep them here.
    ///
    /// Cost, if they are here: a hash, a read lock of one shard and a reference count; nothing is copied.
    ///
    /// # Errors
    /// Those of `read`. [`Error::NotInMemory`] is no miss: the caller reads again where it can wait, and that is counted.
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

    /// The value at `offset` of file `file_id`, for a caller that reads it otherwise.
    pub(crate) fn value(&self, file_id: u64, offset: u64) -> Option<Bytes> {
        let found = self.find_bytes(file_id, offset);
        let counter = if found.is_some() { &self.values.hits } else { &self.values.misses };
        counter.fetch_add(1, Ordering::Relaxed);
        found
    }

    /// Keeps checked `bytes` of `offset` of file `file_id`. They should be an allocation of their own: a slice keeps all of
    /// what it was cut from.
    pub(crate) fn insert(&self, file_id: u64, offset: u64, bytes: Bytes) {
        self.insert_cached(CacheKey::of_file(file_id, offset), Cached::Bytes(bytes));
    }

    /// Keeps a checked `value` as [`insert`](Cache::insert) does, if it was missed before or there is room.
    pub(crate) fn offer(&self, file_id: u64, offset: u64, value: &Bytes) {
        self.offer_cached(CacheKey::of_file(file_id, offset), || Cached::Bytes(value.clone()));
    }

    /// The value of a key whose newest entry is the operand with this sequence number, after so many
    /// [`losses`](crate::version::Version::losses), if it was joined before.
    ///
    /// Cost: as [`get_or_read`](Cache::get_or_read), if it is here; not counted.
    pub(crate) fn joined(&self, losses: u64, sequence: u64, operand: &Payload) -> Option<Payload> {
        match self.find(CacheKey::of_join(losses, sequence))? {
            Cached::NewestOperand => Some(operand.clone()),
            Cached::Bytes(value) => Some(Payload::Inline(value)),
            Cached::Row(_) => None,
        }
    }

    /// Keeps the result of a join, as [`offer`](Cache::offer) keeps a value.
    pub(crate) fn offer_join(&self, losses: u64, join: &Join) {
        self.offer_cached(CacheKey::of_join(losses, join.sequence), || match join.is_newest {
            true => Cached::NewestOperand,
            false => Cached::Bytes(join.value.clone()),
        });
    }

    /// What is here and how it was used; the numbers are read one after the other.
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
            self.admission.took(weight_of(&cached));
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
struct Weigh;

impl Weighter<CacheKey, Cached> for Weigh {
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
