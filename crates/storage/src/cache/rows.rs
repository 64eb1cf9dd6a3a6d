//! The row cache: results of point reads by key, which saves the lookups in memtables, filters, indexes and blocks.
//!
//! Rows share the capacity of the block cache. A write does not remove a row: it stores its sequence number in the slot that its
//! key hashes to, and a row that was read before that number is stale. Changes that bypass the log raise a generation instead.
//! A row that was read for a comparison has only the digest of its value.
//!
//! Invariant: a slot is updated before its write becomes visible, and a reader takes its [`RowStamp`] before it takes the tree.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf, Bytes};
use xxhash_rust::xxh3::xxh3_64;

use crate::entry::digest;
use crate::mutants::{Mutant, seeded_bug};

use super::{Cache, CacheKey, Cached};

/// The pseudo file id under which rows (keys with their current values) are cached. It differs from the ids of real files and
/// from those used for cached merge results.
const ROWS: u64 = u64::MAX;

/// The invalidation table (`RowValidity`) has one 8-byte slot per this many bytes of cache, or about one per cached row.
const BYTES_PER_SLOT: u64 = 1_024;

/// Bytes of a row before its key: generation, sequence number, key length and digest.
const HEAD_BYTES: usize = 4 * size_of::<u64>();

/// The largest value that the row cache stores. For longer values, the lookup that it would save is a small part of the read.
const VALUE_BYTES_MAX: usize = 16 << 10;

/// Tracks writes by key hash, so that a lookup can tell whether a cached row has become stale.
pub(super) struct RowValidity {
    /// For each slot, the sequence number of the last write to any key that hashes to it. The length is a power of two.
    written: Box<[AtomicU64]>,
    generation: AtomicU64,
}

/// The state of the store when a read began. The resulting row is at least this recent.
#[derive(Clone, Copy)]
pub(crate) struct RowStamp {
    generation: u64,
    sequence: u64,
}

impl RowValidity {
    pub(super) fn new(cache_bytes: u64) -> Self {
        let slots = (cache_bytes / BYTES_PER_SLOT).next_power_of_two();
        Self {
            written: (0..slots).map(|_| AtomicU64::new(0)).collect(),
            generation: AtomicU64::new(0),
        }
    }

    fn slot(&self, hash: u64) -> &AtomicU64 {
        debug_assert!(self.written.len().is_power_of_two());
        let index = usize::try_from(hash >> 32).unwrap_or(0) & (self.written.len() - 1);
        self.written.get(index).expect("the mask keeps it in range")
    }
}

impl Cache {
    /// The current value of `key` and its digest, if it is cached.
    pub(crate) fn row(&self, key: &[u8]) -> Option<(Bytes, u64)> {
        let (row, digest) = self.current_row(key)?;
        let start = HEAD_BYTES + key.len();
        if row.len() == start {
            return None;
        }
        self.values.hits.fetch_add(1, Ordering::Relaxed);
        let mut value = Bytes::from_owner(row);
        value.advance(start);
        Some((value, digest))
    }

    /// The digest of the current value of `key`, if it is cached.
    pub(crate) fn row_digest(&self, key: &[u8]) -> Option<u64> {
        self.current_row(key).map(|(_, digest)| digest)
    }

    fn current_row(&self, key: &[u8]) -> Option<(Arc<[u8]>, u64)> {
        let hash = xxh3_64(key);
        let Cached::Row(row) = self.find(CacheKey { file_id: ROWS, offset: hash })? else {
            return None;
        };
        let written = self.rows.slot(hash).load(Ordering::Acquire);
        let mut rest: &[u8] = &row;
        let [generation, sequence, key_bytes, digest] = std::array::from_fn(|_| rest.get_u64_ne());
        let is_current = generation == self.rows.generation.load(Ordering::Acquire)
            && (sequence >= written || seeded_bug(Mutant::StaleRowServed));
        (is_current && key_bytes == key.len() as u64 && rest.starts_with(key))
            .then_some((row, digest))
    }

    /// Captures the state at the start of a read, given the last visible `sequence`. It is cached with the result, so that later
    /// lookups can tell whether that is stale.
    pub(crate) fn row_stamp(&self, sequence: u64) -> RowStamp {
        RowStamp { generation: self.rows.generation.load(Ordering::Acquire), sequence }
    }

    /// Caches the result of a point read, with the same admission policy as [`offer`](Cache::offer).
    pub(crate) fn offer_row(&self, stamp: RowStamp, key: &[u8], value: &[u8]) {
        if value.len() <= VALUE_BYTES_MAX {
            self.offer_parts(stamp, key, || digest(value), value);
        }
    }

    /// Offers the cache a row that holds only the digest of the value of `key`.
    pub(crate) fn offer_digest(&self, stamp: RowStamp, key: &[u8], digest: u64) {
        self.offer_parts(stamp, key, || digest, &[]);
    }

    fn offer_parts(&self, stamp: RowStamp, key: &[u8], digest: impl FnOnce() -> u64, value: &[u8]) {
        self.offer_cached(CacheKey { file_id: ROWS, offset: xxh3_64(key) }, || {
            let head = [stamp.generation, stamp.sequence, key.len() as u64, digest()]
                .map(u64::to_ne_bytes);
            debug_assert_eq!(head.as_flattened().len(), HEAD_BYTES);
            Cached::Row([head.as_flattened(), key, value].concat().into())
        });
    }

    /// Invalidates the row of `key`. Called in the order of sequence numbers.
    pub(crate) fn invalidate_row(&self, key: &[u8], sequence: u64) {
        let slot = self.rows.slot(xxh3_64(key));
        debug_assert!(slot.load(Ordering::Relaxed) <= sequence);
        slot.store(sequence, Ordering::Release);
    }

    /// Invalidates all cached rows. Used after changes that bypass the log, such as an ingestion.
    pub(crate) fn invalidate_rows(&self) {
        self.rows.generation.fetch_add(1, Ordering::AcqRel);
    }
}
