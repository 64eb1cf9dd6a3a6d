//! Finds the unreadable key ranges of a damaged table.
//!
//! Called before a salvage, and again during it.
//!
//! 1. Read every index partition and its data blocks, using the cache without filling it.
//! 2. An unreadable block covers the keys from the previous block's last key (whose entries may continue in it) to its own last
//!    key. An unreadable partition covers the keys of all its blocks.
//! 3. Merge adjacent ranges.
//!
//! Invariant: a cursor over keys outside these ranges never reaches an unreadable block.

use bytes::Bytes;

use crate::cache::CacheUse;
use crate::error::Error;
use crate::sstable::block::BlockCursor;
use crate::sstable::frame::BlockKind;
use crate::sstable::index::{Handle, IndexBlock};

use super::walk::checked;
use super::{KeyRange, Table, block_of};

impl Table {
    /// The ranges of keys that cannot be read, ascending; calls `each` with the bytes of every block after it was read.
    ///
    /// # Errors
    /// [`Error::Disk`] on an I/O error, which leaves the extent of the damage unknown.
    pub(crate) fn lost(&self, each: &mut dyn FnMut(u64)) -> Result<Vec<KeyRange>, Error> {
        let mut lost = Lost { ranges: Vec::new(), before: self.meta.key_first.clone() };
        for at in 0..self.top.len() {
            let Some(handle) = self.top.handle(at) else { break };
            each(u64::from(handle.bytes));
            let Some(partition) = unless_corrupt(read_partition(self, &handle))? else {
                lost.note(handle.key_last);
                continue;
            };
            for at in 0..partition.len() {
                let Some(handle) = partition.handle(at) else { break };
                each(u64::from(handle.bytes));
                match unless_corrupt(walk_block(self, &handle))? {
                    Some(()) => lost.before = Bytes::copy_from_slice(handle.key_last),
                    None => lost.note(handle.key_last),
                }
            }
        }
        debug_assert!(lost.ranges.is_sorted_by(|left, right| left.last < right.first));
        Ok(lost.ranges)
    }
}

struct Lost {
    ranges: Vec<KeyRange>,
    /// The last key of the previous block. Initially the table's first key.
    before: Bytes,
}

impl Lost {
    /// Records that the block ending with `key_last` is unreadable.
    fn note(&mut self, key_last: &[u8]) {
        let last = Bytes::copy_from_slice(key_last);
        let first = std::mem::replace(&mut self.before, last.clone());
        match self.ranges.last_mut() {
            Some(range) if range.last >= first => range.last = last,
            _ => self.ranges.push(KeyRange { first, last }),
        }
    }
}

fn read_partition(table: &Table, handle: &Handle<'_>) -> Result<IndexBlock, Error> {
    let block = block_of(BlockKind::Partition, handle);
    let check = |payload| checked(table, payload).map(|(payload, _)| payload);
    let payload = table.read_through(block, CacheUse::Bypass, check)?;
    IndexBlock::of_checked(payload).ok_or_else(|| table.malformed(block.offset))
}

/// Reads a data block and decodes all its entries, as a cursor would.
fn walk_block(table: &Table, handle: &Handle<'_>) -> Result<(), Error> {
    let block = table.read_block(handle, CacheUse::Bypass)?;
    let malformed = |_malformed| table.malformed(handle.offset);
    let mut cursor = BlockCursor::default();
    cursor.enter(block, &table.file_ids).map_err(malformed)?;
    while cursor.key().is_some() {
        cursor.advance(&table.file_ids).map_err(malformed)?;
    }
    Ok(())
}

/// Maps `Error::Corrupt` to `None`.
fn unless_corrupt<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Ok(value) => Ok(Some(value)),
        Err(Error::Corrupt { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}
