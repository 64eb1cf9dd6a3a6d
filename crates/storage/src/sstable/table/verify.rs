//! Full verification of a table.
//!
//! Called by the scrub and by tests. Normal reads validate only the blocks that they touch. This also checks properties of the
//! whole table, such as the entry count in the footer.
//!
//! 1. The parts in front of the footer are read again and compared with the manifest.
//! 2. Every data block is read through the index, and its entries are walked.
//! 3. Order, last keys, restart points, filters, counts, sequence numbers and references must agree.
//!
//! Invariant: the cache is neither read nor filled.

use crate::entry::{Entry, Payload};
use crate::error::Error;
use crate::sstable::block::{Block, BlockCursor};
use crate::sstable::bloom::KeyHash;
use crate::sstable::footer::FOOTER_BYTES;
use crate::sstable::frame::TableBlock;

use super::walk::Partitions;
use super::{Table, TableHead};

impl Table {
    /// Reads and verifies the whole file, bypassing the cache. Calls `each` after every block, and returns the file's length.
    ///
    /// # Errors
    /// [`Error::Corrupt`] with the first contradiction: within a block, or between entries, index, filters, references,
    /// footer and manifest.
    pub(crate) fn verify(&self, each: &mut dyn FnMut(TableBlock)) -> Result<u64, Error> {
        let parts = TableHead::read(&self.file, &self.meta)?;
        if parts.footer != self.footer || parts.prefixes != self.prefixes {
            return Err(self
                .file
                .corrupt(self.footer.end(), "the file changed since it was opened"));
        }
        let mut tally = Tally::new(self, &parts);
        for block in Partitions::new(self) {
            let (block, key_last) = block?;
            tally.verify_block(block, &key_last)?;
            each(block);
        }
        tally.verify_sums()?;
        let mut end = self.footer.index_offset;
        for block in self.metadata_blocks() {
            self.read_frame(block)?;
            assert!(block.offset == end, "parts tile the file");
            end += u64::from(block.bytes);
            each(block);
        }
        assert!(end + FOOTER_BYTES as u64 == self.meta.bytes, "up to the footer");
        Ok(self.meta.bytes)
    }
}

/// Running totals over the entries verified so far.
struct Tally<'a> {
    table: &'a Table,
    parts: &'a TableHead,
    cursor: BlockCursor,
    key: Vec<u8>,
    entries: u64,
    sequence_min: u64,
    sequence_max: u64,
    live_bytes: Vec<u64>,
}

impl<'a> Tally<'a> {
    fn new(table: &'a Table, parts: &'a TableHead) -> Tally<'a> {
        Tally {
            table,
            parts,
            cursor: BlockCursor::default(),
            key: Vec::new(),
            entries: 0,
            sequence_min: u64::MAX,
            sequence_max: 0,
            live_bytes: vec![0; parts.references.len()],
        }
    }

    fn verify_block(&mut self, block: TableBlock, key_last: &[u8]) -> Result<(), Error> {
        let table = self.table;
        let corrupt = |what| table.file.corrupt(block.offset, what);
        let malformed = |_malformed| table.malformed(block.offset);
        let payload = table.read_frame(block)?;
        let decoded = Block::new(payload).map_err(malformed)?;
        let mut offsets = vec![0];
        self.cursor.enter(decoded, &table.file_ids).map_err(malformed)?;
        while let Some(entry) = self.cursor.entry() {
            self.verify_entry(&entry).map_err(corrupt)?;
            offsets.push(self.cursor.next_offset());
            self.cursor.advance(&table.file_ids).map_err(malformed)?;
        }
        offsets.pop(); // The last offset is the end of the entries, not the start of one.
        if !self.cursor.has_restarts_among(&offsets) {
            return Err(corrupt("restart points and entries disagree"));
        }
        if self.key != key_last {
            return Err(corrupt("block and index disagree"));
        }
        assert!(self.entries > 0, "a block has an entry");
        Ok(())
    }

    /// Adds the cursor's current entry.
    fn verify_entry(&mut self, entry: &Entry) -> Result<(), &'static str> {
        let key = self.cursor.key().ok_or("entry without a key")?;
        if self.entries == 0 && key != self.table.meta.key_first.as_ref() {
            return Err("first key and manifest disagree");
        }
        let absent = !self.parts.filter.may_contain(KeyHash::of(key))
            || !self.parts.prefixes.may_contain_range(key, None);
        if absent {
            return Err("a filter lacks a key");
        }
        if let Some(Payload::Stored(pointer)) = entry.value.payload() {
            let at = self.table.file_ids.iter().position(|id| *id == pointer.file_id);
            let live = at.and_then(|at| self.live_bytes.get_mut(at)).ok_or("unknown value file")?;
            *live = live.saturating_add(pointer.copy_bytes(key));
            let file = at.and_then(|at| self.table.references.get(at)).map(|found| &found.file);
            let end = pointer.offset.checked_add(pointer.stored_bytes().into());
            if file.is_none_or(|file| end.is_none_or(|end| end > file.bytes())) {
                return Err("a pointer leads out of its value file");
            }
        }
        self.key.clear();
        self.key.extend_from_slice(key);
        self.entries += 1;
        self.sequence_min = self.sequence_min.min(entry.sequence);
        self.sequence_max = self.sequence_max.max(entry.sequence);
        Ok(())
    }

    fn verify_sums(&self) -> Result<(), Error> {
        let footer = &self.table.footer;
        if (self.entries, self.sequence_min, self.sequence_max)
            != (footer.entries, footer.sequence_min, footer.sequence_max)
        {
            return Err(self.table.file.corrupt(footer.end(), "entries and footer disagree"));
        }
        let counted = self.parts.references.iter().map(|record| record.live_bytes);
        if !counted.eq(self.live_bytes.iter().copied()) {
            let offset = footer.references().offset;
            return Err(self.table.file.corrupt(offset, "entries and references disagree"));
        }
        Ok(())
    }
}
