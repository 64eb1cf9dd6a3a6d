//! [`Table`]: an open SSTable.
//!
//! Shared by versions and cursors through `Arc`; keeps its file and the value files it points into open, so that
//! it stays readable after they are unlinked.
//!
//! 1. `open` reads the footer and the parts in front of it, compares them with the manifest's [`TableMeta`], and opens
//!    the referenced value files.
//! 2. `gather` answers a point read: filter, top index, one partition, one block (more only if entries of the key cross
//!    blocks); the last two from the cache, if they are there.
//! 3. `cursor` walks entries from a key on, one block in memory at a time.
//! 4. `verify` reads the whole file again, for the scrub; `lost` says which keys cannot be read any more.
//!
//! Invariants: immutable; every block is checked when it is read from disk; no lock is taken but the cache's.

mod verify;

mod lost;

mod cursor;

mod walk;

pub(crate) use cursor::TableCursor;

use std::sync::Arc;

use bytes::Bytes;

use crate::cache::{Cache, CacheClass, CacheUse};
use crate::disk::Disk;
use crate::error::Error;
use crate::files::{FileKind, READ_AHEAD_BYTES, StoreFile};
use crate::finding::KeyRange;
use crate::value_log::{ValueFile, ValueFiles};

use super::TableMeta;
use super::block::Block;
use super::bloom::Filter;
use super::footer::{FOOTER_BYTES, Footer};
use super::frame::{self, BlockKind, TableBlock};
use super::index::{Handle, IndexBlock};
use super::prefixes::PrefixFilter;
use super::references::{self, ReferenceRecord};

/// The dependencies for opening tables.
#[derive(Clone, Copy)]
pub(crate) struct TableContext<'a> {
    /// The disk that holds the files.
    pub(crate) disk: &'a dyn Disk,
    /// The open value files.
    pub(crate) values: &'a ValueFiles,
    /// The block cache.
    pub(crate) cache: &'a Arc<Cache>,
}

/// A value file that a table points into.
#[derive(Clone)]
pub(crate) struct Reference {
    /// The open file.
    pub(crate) file: Arc<ValueFile>,
    /// The bytes of the file that the table's entries reference.
    pub(crate) live_bytes: u64,
    /// The uncompressed size of the referenced values. It is tracked only for sorted value files, and is 0 for others.
    pub(crate) raw_bytes: u64,
}

/// An immutable sorted file with its filters and its top index in memory.
pub(crate) struct Table {
    meta: TableMeta,
    file: StoreFile,
    footer: Footer,
    filter: Filter,
    prefixes: PrefixFilter,
    top: IndexBlock,
    references: Vec<Reference>,
    /// The file ids of `references`, for decoding pointers.
    file_ids: Vec<u64>,
    cache: Arc<Cache>,
}

/// The parts of a table that stay in memory while it is open.
struct TableHead {
    footer: Footer,
    filter: Filter,
    prefixes: PrefixFilter,
    references: Vec<ReferenceRecord>,
    top: IndexBlock,
}

impl Table {
    /// Opens the table that `meta` describes; a missing file is corruption, because the manifest lists it, and so is a
    /// missing value file.
    pub(crate) fn open(context: &TableContext<'_>, meta: TableMeta) -> Result<Table, Error> {
        let name = FileKind::Table.name(meta.file_id);
        let missing = "a table listed in the manifest is missing";
        let file = StoreFile::open_named(context.disk, &name, missing)?;
        let TableHead { footer, filter, prefixes, references: records, top } =
            TableHead::read(&file, &meta)?;
        let mut references = Vec::with_capacity(records.len());
        for record in &records {
            let values = context.values.open(context.disk, record.kind, record.file_id)?;
            if record.live_bytes > values.bytes() {
                let what = "the table points to more of a value file than there is in it";
                return Err(file.corrupt(footer.references().offset, what));
            }
            references.push(Reference {
                file: values,
                live_bytes: record.live_bytes,
                raw_bytes: record.raw_bytes,
            });
        }
        let file_ids: Vec<u64> = records.iter().map(|record| record.file_id).collect();
        assert!(footer.file_id == meta.file_id && footer.end() < meta.bytes);
        assert!(file_ids.len() == references.len());
        let cache = Arc::clone(context.cache);
        Ok(Table { meta, file, footer, filter, prefixes, top, references, file_ids, cache })
    }

    /// The table's metadata from the manifest.
    pub(crate) fn meta(&self) -> &TableMeta {
        &self.meta
    }

    /// The value files that its entries point into.
    pub(crate) fn references(&self) -> &[Reference] {
        &self.references
    }

    /// Whether the table may hold keys in `start..end`. Does no I/O.
    pub(crate) fn may_contain_range(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        start <= self.meta.key_last.as_ref()
            && end.is_none_or(|end| self.meta.key_first.as_ref() < end)
            && self.prefixes.may_contain_range(start, end)
    }

    /// Evicts the table's data blocks and index partitions from the cache. Does no I/O.
    ///
    /// A full cache keeps its old entries until new ones are read twice. The blocks of removed tables would therefore stay, and
    /// the preloaded blocks of their successors would evict each other.
    pub(crate) fn evict_blocks(&self) {
        for ordinal in 0..self.footer.filter().ordinal {
            self.cache.evict(self.meta.file_id, ordinal);
        }
    }

    /// The blocks between the data blocks and the footer, in the order of the file; reads nothing.
    fn metadata_blocks(&self) -> impl Iterator<Item = TableBlock> {
        let footer = self.footer;
        let parts = [footer.filter(), footer.prefixes(), footer.references(), footer.top()];
        let partitions = (0..self.top.len()).filter_map(|at| self.top.handle(at));
        partitions.map(|handle| block_of(BlockKind::Partition, &handle)).chain(parts)
    }

    /// A data block, from the cache or from disk.
    fn read_block(&self, handle: &Handle<'_>, fill: CacheUse) -> Result<Block, Error> {
        let payload = self.read_through(block_of(BlockKind::Data, handle), fill, Some)?;
        Block::new(payload).map_err(|_malformed| self.malformed(handle.offset))
    }

    /// The payload of a block from the cache, or from disk if it passes `check`.
    fn read_through(
        &self,
        block: TableBlock,
        fill: CacheUse,
        check: impl FnOnce(Bytes) -> Option<Bytes>,
    ) -> Result<Bytes, Error> {
        let (file_id, offset) = (self.meta.file_id, block.offset);
        self.cache.get_or_read(CacheClass::Block, file_id, block.ordinal, || {
            // A scan whose block crosses a multiple of `READ_AHEAD_BYTES` is likely to continue, so prefetch the following bytes.
            let end = offset + u64::from(block.bytes);
            if fill == CacheUse::Bypass && offset / READ_AHEAD_BYTES < end / READ_AHEAD_BYTES {
                self.file.read_ahead(offset, block.bytes.into());
            }
            let payload = frame::read_from(fill.source(), &self.file, file_id, block)?;
            let payload = check(payload).ok_or_else(|| self.malformed(offset))?;
            if fill != CacheUse::Bypass {
                self.cache.insert(file_id, block.ordinal, payload.clone());
            }
            Ok(payload)
        })
    }

    /// The payload of a block from disk.
    fn read_frame(&self, block: TableBlock) -> Result<Bytes, Error> {
        debug_assert!(block.offset + u64::from(block.bytes) <= self.footer.end());
        frame::read(&self.file, self.meta.file_id, block)
    }

    fn malformed(&self, offset: u64) -> Error {
        self.file.corrupt(offset, "block is malformed, or its entries are out of order")
    }
}

impl TableHead {
    /// Reads the footer, filters, references and top index from disk, and checks them against the manifest's `meta`.
    fn read(file: &StoreFile, meta: &TableMeta) -> Result<TableHead, Error> {
        let bytes = file.len()?;
        let footer_offset = bytes
            .checked_sub(FOOTER_BYTES as u64)
            .filter(|_| bytes == meta.bytes)
            .ok_or_else(|| file.corrupt(0, "the table's length is not what the manifest says"))?;
        let footer = file.read_exact(footer_offset, FOOTER_BYTES)?;
        let footer = Footer::decode(&footer, meta.file_id, footer_offset)
            .map_err(|what| file.corrupt(footer_offset, what))?;
        if !agrees(&footer, meta) {
            return Err(file.corrupt(footer_offset, "footer and manifest disagree"));
        }
        let read = |block| frame::read(file, meta.file_id, block);
        let malformed = |block: TableBlock, what| move || file.corrupt(block.offset, what);
        let filter = Filter::decode(read(footer.filter())?)
            .ok_or_else(malformed(footer.filter(), "filter is malformed"))?;
        let prefixes = PrefixFilter::decode(&read(footer.prefixes())?)
            .ok_or_else(malformed(footer.prefixes(), "prefix filter is malformed"))?;
        let references = references::decode(&read(footer.references())?)
            .ok_or_else(malformed(footer.references(), "references are malformed"))?;
        let top = IndexBlock::decode(read(footer.top())?)
            .ok_or_else(malformed(footer.top(), "top index is malformed"))?;
        let key_last = top.handle(top.len() - 1).map(|handle| handle.key_last);
        let first = (u64::from(footer.blocks), footer.index_offset);
        let end = (footer.filter().ordinal, footer.filter_offset);
        if key_last != Some(meta.key_last.as_ref()) || top.begins() != first || top.ends() != end {
            return Err(
                file.corrupt(footer.top().offset, "top index, footer and manifest disagree")
            );
        }
        Ok(TableHead { footer, filter, prefixes, references, top })
    }
}

fn agrees(footer: &Footer, meta: &TableMeta) -> bool {
    footer.entries == meta.entries
        && footer.sequence_min == meta.sequence_min
        && footer.sequence_max == meta.sequence_max
}

pub(super) fn block_of(kind: BlockKind, handle: &Handle<'_>) -> TableBlock {
    TableBlock { kind, ordinal: handle.ordinal, offset: handle.offset, bytes: handle.bytes }
}
