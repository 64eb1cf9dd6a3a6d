//! [`MemtableCursor`]: walks a memtable in key order, newest entry of a key first.
//!
//! Shards are ranges of keys, so that walking them one after the other walks the keys in order. A few keys are copied
//! each time the lock is taken.
//!
//! Invariant: no lock is held between calls.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::entry::Entry;

use super::{Memtable, SHARDS, shard_of};

/// Keys a cursor copies per lock acquisition: long enough to amortise the lock, short enough not to stall the writer.
pub(super) const CURSOR_KEYS_MAX: usize = 128;

/// Iterates over a memtable. It stays on the current entry until `take` is called.
pub(crate) struct MemtableCursor {
    memtable: Arc<Memtable>,
    /// The shards that are left to visit.
    shards: Range<usize>,
    /// The key at which to resume.
    from: Bytes,
    end: Option<Bytes>,
    sequence: u64,
    ready: VecDeque<(Bytes, Entry)>,
}

impl MemtableCursor {
    pub(super) fn new(
        memtable: Arc<Memtable>,
        start: &[u8],
        end: Option<&[u8]>,
        sequence: u64,
    ) -> MemtableCursor {
        let mut cursor = MemtableCursor {
            memtable,
            shards: shard_of(start)..end.map_or(SHARDS, |end| shard_of(end) + 1),
            from: Bytes::copy_from_slice(start),
            end: end.map(Bytes::copy_from_slice),
            sequence,
            ready: VecDeque::new(),
        };
        cursor.refill();
        cursor
    }

    /// The current key; `None` at the end.
    pub(crate) fn key(&self) -> Option<&[u8]> {
        self.ready.front().map(|(key, _)| key.as_ref())
    }

    /// Returns the current entry and advances.
    pub(crate) fn take(&mut self) -> Option<Entry> {
        let (_, entry) = self.ready.pop_front()?;
        if self.ready.is_empty() {
            self.refill();
        }
        Some(entry)
    }

    fn refill(&mut self) {
        while self.ready.is_empty() && !self.shards.is_empty() {
            match self.copy_from_shard() {
                Some(next) => self.from = next,
                None => self.shards.start += 1,
            }
        }
    }

    /// Buffers the current shard's next keys. Returns the key to resume at, or `None` if the shard is exhausted.
    fn copy_from_shard(&mut self) -> Option<Bytes> {
        let shard = self.memtable.shards.get(self.shards.start)?.read();
        let mut chains = shard
            .chains_from(&self.from)
            .take_while(|chain| self.end.as_ref().is_none_or(|end| chain.key() < end));
        for chain in chains.by_ref().take(CURSOR_KEYS_MAX) {
            let entries = shard.visible(chain, self.sequence);
            self.ready.extend(entries.map(|entry| (chain.key().clone(), entry)));
        }
        chains.next().map(|chain| chain.key().clone())
    }
}
