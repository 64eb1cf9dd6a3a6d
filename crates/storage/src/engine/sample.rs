//! Estimates the bytes that deletions hide, from a sample of the deleted keys.
//!
//! 1. Writers report deleted keys to [`Deletions`], which keeps every n-th one. When it is full, n doubles.
//! 2. [`Estimate`] takes them over once per interval, and looks up the sizes of the older entries of each.
//!
//! Invariants
//! - Memory and lookups are bounded by [`SAMPLES_MAX`], however many keys are deleted.
//! - A table that cannot be read counts as holding no garbage: reads and the scrub report the damage.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::cache::CacheUse;
use crate::fold::Stack;
use crate::run::{MergedRuns, Run};
use crate::sstable::KeyHash;

use super::shrinks::WrittenKeys;
use super::tree::Tree;

/// Maximum number of deleted keys in a sample. When it is reached, half of them are discarded. With values of varying size, the
/// resulting estimate has an error of about 10 %.
const SAMPLES_MAX: usize = 256;

/// Maximum bytes of tables that are searched for deletions after a restart. Reading them takes a second or two.
const REBUILD_BYTES_MAX: u64 = 256 * 1_024 * 1_024;

/// When the sample is rebuilt after a restart, values up to this size count as possible deletions. The caller stores its
/// tombstones as ordinary values, so the engine cannot recognize them.
const TOMBSTONE_BYTES_MAX: u64 = 256;

/// A sample of the keys that were deleted since it was last taken.
#[derive(Default)]
pub(super) struct Deletions {
    window: Mutex<Window>,
}

#[derive(Default)]
struct Window {
    /// The sampled keys: one in every 2^`halvings` deleted keys.
    keys: Vec<Bytes>,
    halvings: u32,
    seen: u64,
}

/// A sample of the keys deleted since the last reclamation pass whose older entries still take up space.
#[derive(Default)]
pub(super) struct Estimate {
    samples: Vec<Sample>,
}

struct Sample {
    key: Bytes,
    /// The number of deleted keys that this sample represents.
    weight: u64,
    /// The size of this key's obsolete entries at the last lookup; never 0.
    bytes: u64,
}

impl Deletions {
    /// Records that `keys` were deleted.
    pub(super) fn note(&self, keys: &[Bytes]) {
        if !keys.is_empty() {
            let mut window = self.window.lock();
            keys.iter().for_each(|key| window.push(key));
        }
    }

    /// Rebuilds the sample after a restart, from the entries in memtables and upper levels that are small enough to be deletions.
    /// Also returns a sample of all the keys that it scanned.
    pub(super) fn rebuild(&self, tree: &Tree) -> WrittenKeys {
        let mut written = WrittenKeys::default();
        let version = &tree.version;
        let (deepest, mut bytes) = (version.level_deepest(), 0);
        let upper = version.tables().take_while(|(level, live)| {
            bytes += live.table.meta().bytes;
            *level < deepest && bytes <= REBUILD_BYTES_MAX
        });
        let tables = upper.filter_map(|(_, live)| live.part().cursor(&[], None).ok());
        let memtables = tree.memtables().map(|memtable| memtable.cursor(&[], None, u64::MAX));
        let mut stack = Stack::default();
        for run in memtables.map(Run::Memtable).chain(tables.map(Run::Table)) {
            let mut keys = MergedRuns::new(vec![run], Arc::clone(version.dropped()));
            while let Ok(Some(_)) = keys.next_key(&mut stack) {
                if stack.payload_sizes().next().is_some_and(|bytes| bytes <= TOMBSTONE_BYTES_MAX) {
                    self.window.lock().push(keys.key());
                }
                written.note(keys.key());
            }
        }
        written
    }
}

impl Window {
    fn push(&mut self, key: &[u8]) {
        self.seen += 1;
        if self.seen.trailing_zeros() < self.halvings {
            return;
        }
        self.keys.push(Bytes::copy_from_slice(key));
        if self.keys.len() == SAMPLES_MAX {
            self.keys = self.keys.drain(..).skip(1).step_by(2).collect();
            self.halvings += 1;
        }
        debug_assert!(self.keys.len() as u64 == self.seen >> self.halvings);
    }
}

impl Estimate {
    /// The estimated total size of the deleted keys' obsolete entries, as of the last time that the samples were looked up.
    pub(super) fn bytes(&self) -> u64 {
        self.samples.iter().map(Sample::total).fold(0, u64::saturating_add)
    }

    /// Adds the keys of `deletions`, whose entries have these `sizes`. Returns the number of deleted keys and the bytes that they shadow.
    pub(super) fn add(
        &mut self,
        deletions: &Deletions,
        sizes: impl Fn(&[u8]) -> Vec<u64>,
    ) -> (u64, u64) {
        let Window { keys, halvings, seen } = std::mem::take(&mut *deletions.window.lock());
        let samples = keys.into_iter().map(|key| Sample { key, weight: 1 << halvings, bytes: 0 });
        let mut added = Estimate { samples: samples.collect() };
        let bytes = added.measure(sizes);
        self.samples.append(&mut added.samples);
        if self.samples.len() > SAMPLES_MAX {
            self.halve();
        }
        assert!(self.samples.len() <= SAMPLES_MAX);
        (seen, bytes)
    }

    /// Looks every key up again; returns the new estimate.
    pub(super) fn refresh(&mut self, tree: &Tree) -> u64 {
        self.measure(|key| entry_sizes(tree, key))
    }

    /// Drops the samples that have no garbage according to `sizes`; returns the new estimate.
    fn measure(&mut self, sizes: impl Fn(&[u8]) -> Vec<u64>) -> u64 {
        self.samples.retain_mut(|sample| {
            sample.bytes = garbage_of(&sample.key, &sizes(&sample.key));
            sample.bytes > 0
        });
        self.bytes()
    }

    /// Replaces each pair of samples by one that stands for the garbage of both.
    fn halve(&mut self) {
        self.samples.sort_by_key(Sample::total);
        let mut samples = std::mem::take(&mut self.samples).into_iter();
        while let Some(mut kept) = samples.next_back() {
            let other = samples.next_back().map_or(0, |other| other.total());
            kept.weight = kept.weight.saturating_add(other / kept.bytes.max(1));
            self.samples.push(kept);
        }
    }
}

impl Sample {
    fn total(&self) -> u64 {
        self.weight.saturating_mul(self.bytes)
    }
}

/// The size of the obsolete entries of `key`, which are all except the newest.
fn garbage_of(key: &[u8], sizes: &[u64]) -> u64 {
    sizes.iter().skip(1).map(|bytes| key.len() as u64 + bytes).sum()
}

/// The payload bytes of each entry of `key`, newest first.
pub(super) fn entry_sizes(tree: &Tree, key: &[u8]) -> Vec<u64> {
    let mut sizes: Vec<u64> =
        tree.memtables().flat_map(|memtable| memtable.payload_sizes(key)).collect();
    let (hash, mut stack) = (KeyHash::of(key), Stack::default());
    for table in tree.version.tables_of(key) {
        stack.clear();
        if table.gather(key, hash, &mut stack, CacheUse::Bypass).is_ok() {
            sizes.extend(stack.payload_sizes());
        }
    }
    sizes
}
