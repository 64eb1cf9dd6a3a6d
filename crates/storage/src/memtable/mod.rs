//! The memtable: the newest entries, in memory.
//!
//! Writers insert entries after logging them. Reads look here first. A flush turns a sealed memtable
//! into an SSTable. Each memtable belongs to exactly one log segment, which becomes a value file when it is flushed.
//!
//! 1. Keys are sharded by their first bits, which keeps sorts short and locks rarely contended. Stored keys begin
//!    with a token, so that shards fill evenly (`docs/internals/decisions/0006`: measured against a skiplist).
//! 2. Each key has a *chain* of entries, which is only ever appended to, and is found through a hash index (`shard.rs`).
//! 3. A reader at sequence number *s* ignores links newer than *s*, so later writes do not affect it.
//!
//! Invariants
//! - Sequence numbers within a chain strictly rise.
//! - A group of batches becomes visible as a whole, when the engine publishes its last sequence number.
//! - A sealed memtable never changes (the engine keeps no path that would insert).

mod cursor;

mod shard;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::RwLock;

use crate::dropped::{DroppedRange, floor_of};
use crate::entry::{Entry, Value};
use crate::error::Error;
use crate::fold::Stack;
use crate::merge::MergeOperator;
use crate::sstable::KeyHash;

pub(crate) use cursor::MemtableCursor;

use shard::Shard;

/// The number of leading key bits that select a shard. With 64 MiB of 1 KiB values, each of the 64 shards has about 1 000
/// records.
const SHARD_BITS: u32 = 6;

/// Shards of a memtable.
const SHARDS: usize = 1 << SHARD_BITS;

/// The estimated memory per entry, on top of its key and value: about 150 bytes of bookkeeping in the shard, plus unused
/// capacity.
const ENTRY_OVERHEAD_BYTES: u64 = 192;

/// Entries of one log segment, by key.
pub(crate) struct Memtable {
    segment_id: u64,
    shards: Box<[RwLock<Shard>]>,
    bytes: AtomicU64,
    sequence_last: AtomicU64,
}

impl Memtable {
    /// An empty memtable of log segment `segment_id`, whose first entry will follow `sequence_before`.
    pub(crate) fn new(segment_id: u64, sequence_before: u64) -> Memtable {
        Memtable {
            segment_id,
            shards: (0..SHARDS).map(|_| RwLock::default()).collect(),
            bytes: AtomicU64::new(0),
            sequence_last: AtomicU64::new(sequence_before),
        }
    }

    /// Inserts operations with consecutive sequence numbers from `sequence_first`. One caller at a time.
    pub(crate) fn insert(
        &self,
        sequence_first: u64,
        operations: impl Iterator<Item = (Bytes, Value)>,
        merge: &dyn MergeOperator,
    ) {
        assert!(sequence_first > self.sequence_last.load(Ordering::Relaxed), "sequences rise");
        let mut added_bytes = 0;
        let mut sequence_last = sequence_first - 1;
        for (key, value) in operations {
            sequence_last += 1;
            added_bytes += key.len() as u64 + value.payload_bytes() + ENTRY_OVERHEAD_BYTES;
            let entry = Entry { sequence: sequence_last, value };
            added_bytes += self.shard(&key).write().insert(key, entry, merge);
        }
        self.bytes.fetch_add(added_bytes, Ordering::Relaxed);
        assert!(sequence_last >= sequence_first, "a batch has an operation");
        self.sequence_last.store(sequence_last, Ordering::Relaxed);
    }

    /// Pushes the entries of `key` up to `sequence` on `stack`, newest first, until older ones cannot affect the value.
    pub(crate) fn gather(&self, key: &[u8], hash: KeyHash, sequence: u64, stack: &mut Stack) {
        let shard = self.shard(key).read();
        if let Some(chain) = shard.find(key, hash) {
            shard.push_visible(chain, sequence, stack);
        }
    }

    /// The payload bytes of every entry of `key`, newest first, including those that newer entries hide.
    pub(crate) fn payload_sizes(&self, key: &[u8]) -> Vec<u64> {
        let shard = self.shard(key).read();
        shard
            .find(key, KeyHash::of(key))
            .map(|chain| shard.payload_sizes(chain))
            .unwrap_or_default()
    }

    /// Calls `each` for every key in order, with a stack of its entries that excludes the `dropped` ones.
    ///
    /// Holds a shard's lock during the calls, so use it only on a sealed memtable.
    pub(crate) fn walk(
        &self,
        dropped: &[DroppedRange],
        mut each: impl FnMut(&[u8], &mut Stack) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut stack = Stack::default();
        for shard in &self.shards {
            let shard = shard.read();
            for chain in shard.chains_from(&[]) {
                stack.begin(floor_of(dropped, chain.key()));
                shard.push_visible(chain, u64::MAX, &mut stack);
                each(chain.key(), &mut stack)?;
            }
        }
        Ok(())
    }

    /// The log segment whose entries these are.
    pub(crate) fn segment_id(&self) -> u64 {
        self.segment_id
    }

    /// Estimated bytes held.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The last sequence number inserted. If the memtable is empty, the one that precedes it.
    pub(crate) fn sequence_last(&self) -> u64 {
        self.sequence_last.load(Ordering::Relaxed)
    }

    /// Whether nothing was inserted.
    pub(crate) fn is_empty(&self) -> bool {
        self.shards.iter().all(|shard| shard.read().is_empty())
    }

    /// A cursor over the entries of `start..end` up to `sequence`. It copies a few keys per lock acquisition.
    pub(crate) fn cursor(
        self: &Arc<Memtable>,
        start: &[u8],
        end: Option<&[u8]>,
        sequence: u64,
    ) -> MemtableCursor {
        MemtableCursor::new(Arc::clone(self), start, end, sequence)
    }

    /// A key before `end` from which at most `count` keys lead to `end`. `None` means that `start..end` has no keys.
    pub(crate) fn tail_start(&self, start: &[u8], end: &[u8], count: usize) -> Option<Bytes> {
        let shards: &[RwLock<Shard>] = self.shards.get(shard_of(start)..=shard_of(end))?;
        shards.iter().rev().find_map(|shard| shard.read().key_before(end, count))
    }

    fn shard(&self, key: &[u8]) -> &RwLock<Shard> {
        self.shards.get(shard_of(key)).expect("the first bits name a shard")
    }
}

/// The shard of a key. Shards are in key order.
fn shard_of(key: &[u8]) -> usize {
    usize::from(key.first().copied().unwrap_or(0) >> (u8::BITS - SHARD_BITS))
}
