//! Two iterators over a table's index.
//!
//! [`IndexWalk`] serves reads: it starts at the block that may hold a key, and uses the cache. [`Partitions`] serves the scrub:
//! it visits all blocks and bypasses the cache.
//!
//! Invariants
//! - A partition is read only when its first block is needed.
//! - Every block handle returned lies within the file's data section.

use bytes::Bytes;

use crate::cache::CacheUse;
use crate::error::Error;
use crate::fold::Stack;
use crate::sstable::bloom::KeyHash;
use crate::sstable::frame::{BlockKind, TableBlock};
use crate::sstable::index::{Handle, IndexBlock};

use super::{Table, block_of};

/// Iterates over the handles of a table's data blocks.
pub(super) struct IndexWalk {
    fill: CacheUse,
    /// Position of the next partition in the top index.
    partition_next: usize,
    partition: Option<IndexBlock>,
    /// Position of the next block, in the current partition.
    at: usize,
}

impl Table {
    /// Pushes the entries of `key` on `stack`, newest first, until older ones cannot affect the value.
    pub(crate) fn gather(
        &self,
        key: &[u8],
        hash: KeyHash,
        stack: &mut Stack,
        usage: CacheUse,
    ) -> Result<(), Error> {
        debug_assert!(hash == KeyHash::of(key), "the hash is of this key");
        debug_assert!(!stack.is_settled(), "older entries do not matter any more");
        if !self.filter.may_contain(hash) {
            return Ok(());
        }
        let mut walk = IndexWalk::start(self, key, usage)?;
        while let Some(handle) = walk.next(self)? {
            let block = self.read_block(&handle, usage)?;
            block
                .gather(key, &self.file_ids, stack)
                .map_err(|_malformed| self.malformed(handle.offset))?;
            // The entries of `key` can continue in the next block only if this block ends with it.
            if stack.is_settled() || handle.key_last != key {
                break;
            }
        }
        Ok(())
    }

    /// A block boundary about `count` entries before `end`; `None` if that is before the table or before `start`.
    ///
    /// Cost: usually one index partition, and no data block.
    pub(crate) fn tail_start(
        &self,
        start: &[u8],
        end: &[u8],
        count: usize,
    ) -> Result<Option<Bytes>, Error> {
        let last = end.min(&self.meta.key_last[..]);
        let per_block = self.footer.entries / u64::from(self.footer.blocks).max(1);
        // The block that contains `end` may have nothing before it, so it does not count.
        let mut back = 1 + count.div_ceil(usize::try_from(per_block).unwrap_or(1).max(1));
        for number in (self.top.first_for(start)..=self.top.first_for(last)).rev() {
            let Some(partition) = self.read_partition(number, CacheUse::Fill)? else { break };
            let before = partition.first_for(last);
            if let Some(block) = before.checked_sub(back).and_then(|at| partition.handle(at)) {
                // Start just after the block, unless its last key fills all blocks up to `end`.
                let after: Vec<u8> = [block.key_last, &[0]].concat();
                let from: &[u8] = if after.as_slice() < end { &after } else { block.key_last };
                return Ok((start < from).then(|| Bytes::copy_from_slice(from)));
            }
            back = back.saturating_sub(before);
        }
        Ok(None)
    }

    /// The index partition at position `number` of the top index, if there is one.
    fn read_partition(&self, number: usize, fill: CacheUse) -> Result<Option<IndexBlock>, Error> {
        let Some(handle) = self.top.handle(number) else { return Ok(None) };
        let block = block_of(BlockKind::Partition, &handle);
        let check = |payload| checked(self, payload).map(|(payload, _)| payload);
        let payload = self.read_through(block, fill, check)?;
        IndexBlock::of_checked(payload).map(Some).ok_or_else(|| self.malformed(block.offset))
    }
}

impl IndexWalk {
    /// Starts at the first block of `table` that may hold `key` or a greater key.
    pub(super) fn start(table: &Table, key: &[u8], fill: CacheUse) -> Result<IndexWalk, Error> {
        let first = table.top.first_for(key);
        let mut walk = IndexWalk { fill, partition_next: first, partition: None, at: 0 };
        walk.load(table)?;
        walk.at = walk.partition.as_ref().map_or(0, |partition| partition.first_for(key));
        Ok(walk)
    }

    /// An exhausted iterator.
    pub(super) fn ended(fill: CacheUse) -> IndexWalk {
        IndexWalk { fill, partition_next: usize::MAX, partition: None, at: 0 }
    }

    /// The next block, or `None` at the end.
    pub(super) fn next(&mut self, table: &Table) -> Result<Option<Handle<'_>>, Error> {
        if self.partition.as_ref().is_some_and(|partition| self.at >= partition.len()) {
            self.load(table)?;
        }
        let handle = self.partition.as_ref().and_then(|partition| partition.handle(self.at));
        debug_assert!(handle.is_some() || self.partition.is_none());
        self.at += 1;
        Ok(handle)
    }

    /// Moves to the first block of the next partition, if there is one.
    fn load(&mut self, table: &Table) -> Result<(), Error> {
        self.at = 0;
        self.partition = table.read_partition(self.partition_next, self.fill)?;
        self.partition_next += 1;
        Ok(())
    }
}

/// Decodes an index partition, and checks that its blocks lie within the table's data section.
pub(super) fn checked(table: &Table, payload: Bytes) -> Option<(Bytes, IndexBlock)> {
    let partition = IndexBlock::decode(payload.clone())?;
    let (ordinals, offset) = partition.ends();
    let inside = ordinals <= u64::from(table.footer.blocks) && offset <= table.footer.index_offset;
    inside.then_some((payload, partition))
}

/// All data blocks of a table with their last keys, from disk; ends after the first error.
///
/// Partitions must be contiguous, end with the keys listed in the top index, and cover exactly the footer's data blocks.
pub(super) struct Partitions<'a> {
    table: &'a Table,
    partition_next: usize,
    partition: Option<IndexBlock>,
    at: usize,
    /// The block count and end offset of the partitions loaded so far.
    reached: (u64, u64),
}

impl<'a> Partitions<'a> {
    /// Starts at the first block of `table`.
    pub(super) fn new(table: &'a Table) -> Partitions<'a> {
        Partitions { table, partition_next: 0, partition: None, at: 0, reached: (0, 0) }
    }

    fn step(&mut self) -> Result<Option<(TableBlock, Bytes)>, Error> {
        let handle = loop {
            match self.partition.as_ref().and_then(|partition| partition.handle(self.at)) {
                Some(handle) => break handle,
                None if self.partition_next == self.table.top.len() => return Ok(None),
                None => self.load()?,
            }
        };
        self.at += 1;
        Ok(Some((block_of(BlockKind::Data, &handle), Bytes::copy_from_slice(handle.key_last))))
    }

    fn load(&mut self) -> Result<(), Error> {
        let table = self.table;
        let Some(handle) = table.top.handle(self.partition_next) else {
            return Err(table.malformed(table.footer.top().offset));
        };
        let disagree = || table.file.corrupt(handle.offset, "partitions and top index disagree");
        let payload = table.read_frame(block_of(BlockKind::Partition, &handle))?;
        let (_, partition) =
            checked(table, payload).ok_or_else(|| table.malformed(handle.offset))?;
        let last = partition.handle(partition.len() - 1);
        if partition.begins() != self.reached
            || last.is_none_or(|last| last.key_last != handle.key_last)
        {
            return Err(disagree());
        }
        self.reached = partition.ends();
        self.partition_next += 1;
        let whole = (u64::from(table.footer.blocks), table.footer.index_offset);
        if self.partition_next == table.top.len() && self.reached != whole {
            return Err(disagree());
        }
        self.partition = Some(partition);
        self.at = 0;
        Ok(())
    }
}

impl Iterator for Partitions<'_> {
    type Item = Result<(TableBlock, Bytes), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let item = self.step().transpose();
        if matches!(item, Some(Err(_))) {
            self.partition = None;
            self.partition_next = self.table.top.len();
        }
        item
    }
}
