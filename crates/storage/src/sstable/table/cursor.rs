//! [`TableCursor`]: walks the entries of a table in key order, one block in memory at a time.
//!
//! Every scan and compaction reads tables through it.
//!
//! 1. A new cursor is already positioned on its first entry. Keys are borrowed, so there is no allocation per entry.
//! 2. Keys are compared with the end of the range only in the block that contains it, as determined by the block's last key.
//! 3. A range within one index partition caches that partition, as a point read does. Such scans come in large numbers, one for
//!    each changed Merkle leaf, and the index would be half of what they read. It is about a hundredth of the table.
//!
//! Invariant: at the end of the range, or after an error, the cursor is permanently exhausted.

use std::sync::Arc;

use crate::cache::CacheUse;
use crate::entry::Entry;
use crate::error::Error;
use crate::fold::Stack;
use crate::sstable::block::{BlockCursor, Malformed};

use super::Table;
use super::walk::IndexWalk;

/// A cursor over a key range of a table.
pub(crate) struct TableCursor {
    table: Arc<Table>,
    fill: CacheUse,
    walk: IndexWalk,
    block: BlockCursor,
    /// Offset of the current block, for errors.
    block_offset: u64,
    end: Option<Box<[u8]>>,
    reach: Reach,
}

/// Where the range ends, relative to the current block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// The range extends past the current block.
    BeyondBlock,
    /// The range ends in the current block.
    WithinBlock,
    /// The cursor is exhausted.
    Done,
}

impl Table {
    /// Returns a cursor positioned on the first entry in `start..end`.
    ///
    /// Cost: one partition and one block, from the cache or from disk; nothing if
    /// [`may_contain_range`](Table::may_contain_range) says no.
    pub(crate) fn cursor(
        self: &Arc<Table>,
        start: &[u8],
        end: Option<&[u8]>,
        fill: CacheUse,
    ) -> Result<TableCursor, Error> {
        TableCursor::new(Arc::clone(self), start, end, fill)
    }

    /// Decides how a cursor over `start..end` caches index partitions. It follows `fill`, the mode for data blocks, except that a
    /// range within a single partition always caches that partition.
    fn index_cache_use(&self, start: &[u8], end: Option<&[u8]>, fill: CacheUse) -> CacheUse {
        let is_short = end.is_some_and(|end| self.top.first_for(start) == self.top.first_for(end));
        if is_short && fill == CacheUse::Bypass { CacheUse::Fill } else { fill }
    }
}

impl TableCursor {
    /// Creates a cursor positioned on the first entry of `table` in `start..end`.
    pub(super) fn new(
        table: Arc<Table>,
        start: &[u8],
        end: Option<&[u8]>,
        fill: CacheUse,
    ) -> Result<TableCursor, Error> {
        let walk = if table.may_contain_range(start, end) {
            IndexWalk::start(&table, start, table.index_cache_use(start, end, fill))?
        } else {
            IndexWalk::ended(fill)
        };
        let mut cursor = TableCursor {
            fill,
            walk,
            block: BlockCursor::default(),
            block_offset: 0,
            end: end.map(Box::from),
            reach: Reach::BeyondBlock,
            table,
        };
        cursor.enter_next()?;
        if cursor.reach != Reach::Done {
            let sought = cursor.block.seek(start, &cursor.table.file_ids);
            sought.map_err(|malformed| cursor.malformed(malformed))?;
        }
        cursor.settle()?;
        Ok(cursor)
    }

    /// The current key; `None` at the end.
    #[inline]
    pub(crate) fn key(&self) -> Option<&[u8]> {
        self.block.key()
    }

    /// The current entry. An inline payload is a slice of the block, so each call costs a reference count.
    #[inline]
    pub(crate) fn entry(&self) -> Option<Entry> {
        self.block.entry()
    }

    /// Takes the current entry, and moves on.
    ///
    /// # Errors
    /// As [`advance`](TableCursor::advance); [`Error::Corrupt`] if the entry is not older than those on `stack`, which are from
    /// newer sources.
    pub(crate) fn take(&mut self, stack: &Stack) -> Result<Option<Entry>, Error> {
        let entry = self.entry();
        if entry.as_ref().is_some_and(|entry| !stack.accepts(entry.sequence)) {
            return Err(self.malformed(Malformed));
        }
        self.advance()?;
        Ok(entry)
    }

    /// Moves to the next entry, or to the end.
    ///
    /// # Errors
    /// Fails if a block is unreadable or malformed. The cursor is then exhausted.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<(), Error> {
        debug_assert!(self.reach != Reach::Done || self.key().is_none());
        match self.block.advance(&self.table.file_ids) {
            // The usual case: another entry of a block that lies within the range.
            Ok(()) if self.reach == Reach::BeyondBlock && self.block.key().is_some() => Ok(()),
            Ok(()) => self.settle(),
            Err(malformed) => Err(self.malformed(malformed)),
        }
    }

    /// Enters blocks until one has an entry, and stops at the end of the range.
    fn settle(&mut self) -> Result<(), Error> {
        while self.reach == Reach::BeyondBlock && self.block.key().is_none() {
            self.enter_next()?;
        }
        let end = self.end.as_deref().filter(|_| self.reach == Reach::WithinBlock);
        let ended = match (self.block.key(), end) {
            (Some(key), Some(end)) => key >= end,
            (Some(_), None) => false,
            (None, _) => true,
        };
        if ended {
            self.finish();
        }
        Ok(())
    }

    /// Enters the next block; ends the range if there is none.
    fn enter_next(&mut self) -> Result<(), Error> {
        let entered = self.try_enter_next();
        if entered.is_err() {
            self.finish();
        }
        entered
    }

    fn try_enter_next(&mut self) -> Result<(), Error> {
        let Some(handle) = self.walk.next(&self.table)? else {
            self.finish();
            return Ok(());
        };
        let ends_here = self.end.as_deref().is_some_and(|end| handle.key_last >= end);
        self.reach = if ends_here { Reach::WithinBlock } else { Reach::BeyondBlock };
        self.block_offset = handle.offset;
        let block = self.table.read_block(&handle, self.fill)?;
        self.block
            .enter(block, &self.table.file_ids)
            .map_err(|_malformed| self.table.malformed(self.block_offset))
    }

    fn finish(&mut self) {
        self.reach = Reach::Done;
        self.block.leave();
        debug_assert!(self.key().is_none());
    }

    fn malformed(&mut self, _malformed: Malformed) -> Error {
        self.finish();
        self.table.malformed(self.block_offset)
    }
}
