//! [`LevelCursor`]: one run over the tables of a level, each opened when the one before it ends.
//!
//! Invariant: tables are in key order and do not overlap, so that their cursors in turn are in key order.

use std::sync::Arc;

use bytes::Bytes;

use crate::cache::CacheUse;
use crate::entry::Entry;
use crate::error::Error;
use crate::fold::Stack;
use crate::sstable::{Table, TableCursor};

/// A table with a lower bound on its keys.
#[derive(Clone)]
pub(crate) struct TablePart {
    /// The open file.
    pub(crate) table: Arc<Table>,
    /// The lowest key that belongs to the part.
    pub(crate) key_first: Bytes,
}

impl TablePart {
    /// A cursor over the part's keys in `start..end`. It adds no data blocks to the cache.
    pub(crate) fn cursor(&self, start: &[u8], end: Option<&[u8]>) -> Result<TableCursor, Error> {
        let start = start.max(self.key_first.as_ref());
        self.table.cursor(start, end, CacheUse::Bypass)
    }
}

/// Iterates over the tables of one level in key order.
pub(crate) struct LevelCursor {
    current: Option<TableCursor>,
    rest: std::vec::IntoIter<TablePart>,
    start: Bytes,
    end: Option<Bytes>,
}

impl LevelCursor {
    /// A cursor over the keys of `tables` in `start..end`.
    pub(crate) fn new(
        tables: Vec<TablePart>,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> Result<LevelCursor, Error> {
        let apart =
            |left: &TablePart, right: &TablePart| left.table.meta().key_last < right.key_first;
        debug_assert!(tables.is_sorted_by(apart));
        let mut cursor = LevelCursor {
            current: None,
            rest: tables.into_iter(),
            start: Bytes::copy_from_slice(start),
            end: end.map(Bytes::copy_from_slice),
        };
        cursor.open_next_table()?;
        Ok(cursor)
    }

    /// The current key; `None` at the end.
    pub(crate) fn key(&self) -> Option<&[u8]> {
        self.current.as_ref().and_then(TableCursor::key)
    }

    /// Returns the current entry and advances. Fails unless the entry is older than those on `stack`.
    pub(super) fn take(&mut self, stack: &Stack) -> Result<Option<Entry>, Error> {
        let Some(current) = &mut self.current else {
            return Ok(None);
        };
        let entry = current.take(stack)?;
        if current.key().is_none() {
            self.open_next_table()?;
        }
        Ok(entry)
    }

    /// Opens tables until one has an entry.
    fn open_next_table(&mut self) -> Result<(), Error> {
        self.current = None;
        for live in self.rest.by_ref() {
            let cursor = live.cursor(&self.start, self.end.as_deref())?;
            if cursor.key().is_some() {
                self.current = Some(cursor);
                return Ok(());
            }
        }
        Ok(())
    }
}
