//! `[storage]`: durability, and the engine's limits on memory and disk bandwidth.
//!
//! ```toml
//! [storage]
//! durability = "fsync"                           # or "periodic": acknowledged writes are synced within the interval
//! sync_interval = "100ms"                        # of periodic
//! memtable_bytes_max = "32MiB"                   # up to five memtables are in memory; larger ones recover slower
//! cache_bytes = "256MiB"                         # blocks and values kept for reads; 0 keeps none
//! value_separation_bytes = 512                   # values from this size on are written once, beside the tables
//! compaction_bytes_per_second_max = "256MiB"     # leaves the rest of the disk to requests; 0 is no limit
//! ```
//!
//! Every setting has a default. Engine settings use the engine's defaults, except that memtables and cache shrink to fit a memory
//! limit below 1 GiB. Sizes are byte counts, or strings with a unit.
//!
//! Invariant: a validated section yields valid engine options.

use std::ops::RangeInclusive;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::units::{deserialize_size, format_span, is_word, parse_positive_span};
use atoll_storage::{Durability as StorageDurability, Options};
use serde::{Deserialize, Serialize};

use crate::runtime::env::Memory;

const KIB: u64 = 1_024;
const MIB: u64 = 1_024 * KIB;
const GIB: u64 = 1_024 * MIB;

/// Valid memtable sizes. The minimum holds a few records of the default maximum size. The maximum means replaying 1 GiB of log
/// after a crash.
const MEMTABLE_BYTES: RangeInclusive<u64> = 64 * KIB..=GIB;

/// The fractional part of the golden ratio, scaled by 2^16. `options_of` uses it to give each node a different memtable size.
const GOLDEN_RATIO: u16 = 40_503;

/// Valid cache sizes: from disabled up to the memory of the largest machines.
const CACHE_BYTES: RangeInclusive<u64> = 0..=1_024 * GIB;

/// Valid thresholds for value separation. A pointer takes about 20 bytes, so separating values below 64 gains little. No value
/// reaches 1 GiB, so the maximum disables separation.
const VALUE_SEPARATION_BYTES: RangeInclusive<u64> = 64..=GIB;

/// Valid nonzero compaction rate limits. Below 1 MiB/s, one unit of work would pause for half a minute. No disk writes 1 TiB/s.
const COMPACTION_BYTES_PER_SECOND: RangeInclusive<u64> = MIB..=1_024 * GIB;

/// The default compaction rate limit: half the write bandwidth of a slow NVMe disk, and more than one thread can compact.
const COMPACTION_BYTES_PER_SECOND_DEFAULT: u64 = 256 * MIB;

/// Valid nonzero scrub rate limits. Below 64 KiB/s, one file would take a quarter of an hour.
const SCRUB_BYTES_PER_SECOND: RangeInclusive<u64> = 64 * KIB..=1_024 * GIB;

/// The default scrub rate limit: about 1% of a disk's read bandwidth. At this rate, 1 TB takes a day and a half.
const SCRUB_BYTES_PER_SECOND_DEFAULT: u64 = 8 * MIB;

/// The default cache size is at most the memory limit divided by this number.
const CACHE_FRACTION: u64 = 4;

/// The default memtable size is at most the memory limit divided by this number. Five memtables and the cache then take 41% of
/// the limit; the rest is for requests, filters, compaction and the page cache.
const MEMTABLE_FRACTION: u64 = 32;

/// The maximum number of memtables in memory: the active one, and four immutable ones that wait to be flushed.
const MEMTABLES: u64 = 5;

/// Memory that a busy node needs besides cache and memtables: the program, requests in flight, filters and compaction.
const OTHER_MEMORY_BYTES: u64 = 128 * MIB;

/// The default sync interval under `periodic` durability.
const SYNC_INTERVAL_DEFAULT: Duration = Duration::from_millis(100);

/// The storage section, checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageConfig {
    /// When writes are synced to disk.
    pub durability: Durability,
    /// Size at which a memtable is sealed, in bytes. Larger ones mean less compaction, more memory (five of them at most)
    /// and a longer recovery.
    pub memtable_bytes_max: u64,
    /// Blocks and values kept in memory for reads, in bytes; 0 keeps none. Reads that miss go to the disk.
    pub cache_bytes: u64,
    /// Values of at least this many bytes are written once, to value files outside the tables. A lower threshold means less
    /// compaction; a higher one means fewer reads per value.
    pub value_separation_bytes: u64,
    /// Bytes per second that compaction and relocation may write; 0 does not limit them.
    pub compaction_bytes_per_second_max: u64,
    /// Bytes per second that the scrub may read in search of damage; 0 does not scrub. A greater rate finds
    /// damage sooner, also in data that is never read.
    pub scrub_bytes_per_second_max: u64,
}

/// What an acknowledgement of a write means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The write is synced before it is acknowledged.
    Fsync,
    /// The write is synced within this interval.
    Periodic(Duration),
}

/// `[storage]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawStorage {
    /// `fsync` (default) or `periodic`.
    pub durability: Option<String>,
    /// Interval of `periodic`, like `100ms`.
    pub sync_interval: Option<String>,
    /// Memtable size in bytes.
    #[serde(default, deserialize_with = "deserialize_size")]
    pub memtable_bytes_max: Option<u64>,
    /// Cache size in bytes.
    #[serde(default, deserialize_with = "deserialize_size")]
    pub cache_bytes: Option<u64>,
    /// The threshold for value separation, in bytes.
    #[serde(default, deserialize_with = "deserialize_size")]
    pub value_separation_bytes: Option<u64>,
    /// Limit of background work in bytes per second.
    #[serde(default, deserialize_with = "deserialize_size")]
    pub compaction_bytes_per_second_max: Option<u64>,
    /// Limit of the scrub in bytes per second.
    #[serde(default, deserialize_with = "deserialize_size")]
    pub scrub_bytes_per_second_max: Option<u64>,
}

impl StorageConfig {
    /// The defaults for a process that may use `memory_limit` bytes.
    pub fn default_within(memory_limit: Option<u64>) -> Self {
        let (default, limit) = (Self::default(), memory_limit.unwrap_or(u64::MAX));
        let whole_mib = |fraction: u64| (limit / fraction / MIB).max(1) * MIB;
        Self {
            memtable_bytes_max: default.memtable_bytes_max.min(whole_mib(MEMTABLE_FRACTION)),
            cache_bytes: default.cache_bytes.min(whole_mib(CACHE_FRACTION)),
            ..default
        }
    }

    /// A warning if the cache and the memtables leave too little of `memory_limit` for everything else.
    pub fn memory_warning(&self, memory_limit: Option<u64>) -> Option<String> {
        let limit = memory_limit?;
        let needed = self.cache_bytes + MEMTABLES * self.memtable_bytes_max + OTHER_MEMORY_BYTES;
        (needed > limit).then(|| {
            format!(
                "these settings need about {} MiB of memory, but the limit is {} MiB, so the node may be killed under load; \
                 raise the limit, or lower storage.cache_bytes and storage.memtable_bytes_max",
                needed / MIB,
                limit / MIB
            )
        })
    }

    /// The engine's options.
    pub fn options(&self) -> Options {
        Options {
            memtable_bytes_max: self.memtable_bytes_max,
            // The same ratio as the engine's default: overwriting one key fills the log as fast as the memtable.
            wal_segment_bytes_max: 2 * self.memtable_bytes_max,
            value_separation_bytes: self.value_separation_bytes,
            cache_bytes: self.cache_bytes,
            durability: match self.durability {
                Durability::Fsync => StorageDurability::Fsync,
                Durability::Periodic(_) => StorageDurability::Periodic,
            },
            ..Options::default()
        }
    }

    /// The options of the engine of `node`.
    ///
    /// Replicas of the same keys fill at the same rate. With equal memtables they would all flush at once, and slow down every
    /// quorum. Each node therefore uses between 75% and 100% of the configured size. Multiples of the golden ratio give adjacent
    /// node indices very different sizes (Knuth, "The Art of Computer Programming", §6.4).
    pub fn options_of(&self, node: NodeIndex) -> Options {
        let part = u64::from(node.0.wrapping_mul(GOLDEN_RATIO));
        let less = ((self.memtable_bytes_max / 4) * part) >> u16::BITS;
        let memtable_bytes_max = (self.memtable_bytes_max - less).max(*MEMTABLE_BYTES.start());
        Options { memtable_bytes_max, ..self.options() }
    }

    /// Converts the section to its file form, for display.
    pub fn to_raw(&self) -> RawStorage {
        let (durability, sync_interval) = match self.durability {
            Durability::Fsync => ("fsync", None),
            Durability::Periodic(interval) => ("periodic", Some(format_span(interval))),
        };
        RawStorage {
            durability: Some(durability.to_owned()),
            sync_interval,
            memtable_bytes_max: Some(self.memtable_bytes_max),
            cache_bytes: Some(self.cache_bytes),
            value_separation_bytes: Some(self.value_separation_bytes),
            compaction_bytes_per_second_max: Some(self.compaction_bytes_per_second_max),
            scrub_bytes_per_second_max: Some(self.scrub_bytes_per_second_max),
        }
    }
}

impl Default for StorageConfig {
    fn default() -> Self {
        let engine = Options::default();
        Self {
            durability: Durability::Fsync,
            memtable_bytes_max: engine.memtable_bytes_max,
            cache_bytes: engine.cache_bytes,
            value_separation_bytes: engine.value_separation_bytes,
            compaction_bytes_per_second_max: COMPACTION_BYTES_PER_SECOND_DEFAULT,
            scrub_bytes_per_second_max: SCRUB_BYTES_PER_SECOND_DEFAULT,
        }
    }
}

impl RawStorage {
    /// Validates the section. Invalid values are reported in `problems`, and the result must then not be used.
    pub(super) fn check(&self, problems: &mut Vec<String>) -> StorageConfig {
        self.check_within(Memory::of_process().limit, problems)
    }

    /// Like `check`, for a process that may use `memory_limit` bytes.
    pub(super) fn check_within(
        &self,
        memory_limit: Option<u64>,
        problems: &mut Vec<String>,
    ) -> StorageConfig {
        let default = StorageConfig::default_within(memory_limit);
        let durability = self.durability(problems);
        let mut within = |key, found: Option<u64>, default, range: &RangeInclusive<u64>| {
            let found = found.unwrap_or(default);
            if !range.contains(&found) {
                problems.push(format!(
                    "  storage.{key}: {found} is outside {}..={}; {default} suits most nodes",
                    range.start(),
                    range.end()
                ));
            }
            found
        };
        let compaction = RateSetting {
            key: "compaction_bytes_per_second_max",
            default: default.compaction_bytes_per_second_max,
            range: COMPACTION_BYTES_PER_SECOND,
            zero: "no limit",
        };
        let scrub = RateSetting {
            key: "scrub_bytes_per_second_max",
            default: default.scrub_bytes_per_second_max,
            range: SCRUB_BYTES_PER_SECOND,
            zero: "no scrub",
        };
        let config = StorageConfig {
            durability,
            memtable_bytes_max: within(
                "memtable_bytes_max",
                self.memtable_bytes_max,
                default.memtable_bytes_max,
                &MEMTABLE_BYTES,
            ),
            cache_bytes: within("cache_bytes", self.cache_bytes, default.cache_bytes, &CACHE_BYTES),
            value_separation_bytes: within(
                "value_separation_bytes",
                self.value_separation_bytes,
                default.value_separation_bytes,
                &VALUE_SEPARATION_BYTES,
            ),
            compaction_bytes_per_second_max: compaction
                .check(self.compaction_bytes_per_second_max, problems),
            scrub_bytes_per_second_max: scrub.check(self.scrub_bytes_per_second_max, problems),
        };
        debug_assert!(!problems.is_empty() || config.options().validate().is_ok());
        config
    }

    fn durability(&self, problems: &mut Vec<String>) -> Durability {
        let interval = match self.sync_interval.as_deref().map(parse_positive_span) {
            None => SYNC_INTERVAL_DEFAULT,
            Some(Ok(interval)) => interval,
            Some(Err(error)) => {
                problems.push(format!("  storage.sync_interval: {error}"));
                SYNC_INTERVAL_DEFAULT
            }
        };
        match self.durability.as_deref() {
            None => Durability::Fsync,
            Some(text) if is_word(text, "fsync") => Durability::Fsync,
            Some(text) if is_word(text, "periodic") => Durability::Periodic(interval),
            Some(other) => {
                problems.push(format!(
                    "  storage.durability: `{other}` is unknown; use `fsync` (an acknowledged write is synced) or \
                     `periodic` (synced within storage.sync_interval)"
                ));
                Durability::Fsync
            }
        }
    }
}

/// A setting of a rate that is 0 or within a range.
struct RateSetting {
    key: &'static str,
    default: u64,
    range: RangeInclusive<u64>,
    /// The meaning of the value 0.
    zero: &'static str,
}

impl RateSetting {
    /// The rate that was `found` in the file, or the default.
    fn check(&self, found: Option<u64>, problems: &mut Vec<String>) -> u64 {
        let Self { key, default, range, zero } = self;
        let found = found.unwrap_or(*default);
        if found != 0 && !range.contains(&found) {
            problems.push(format!(
                "  storage.{key}: {found} is outside {}..={}; write 0 for {zero}; {default} suits most nodes",
                range.start(),
                range.end()
            ));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::{MIB, StorageConfig};

    #[test]
    fn settings_that_exceed_the_memory_limit_are_reported() {
        let limit = Some(512 * MIB);
        assert_eq!(StorageConfig::default_within(limit).memory_warning(limit), None);
        assert_eq!(StorageConfig::default().memory_warning(None), None);
        let warning = StorageConfig::default().memory_warning(limit).unwrap();
        assert!(warning.contains("544 MiB") && warning.contains("512 MiB"), "{warning}");
    }
}
