//! [`Outputs`]: writes folded keys into one or more new tables, and values into new value files.
//!
//! Used by compaction (many tables of `table_bytes`), by flush (one table, however large) and by relocation.
//!
//! 1. The folded entries of each key are appended. When a table reaches its target size, the next key starts a new one.
//! 2. [`OutputRules`] decide where a payload is stored. Small ones go into the table. Large ones stay in their file, unless they
//!    exist only in memory or their file is being emptied: then they go to a new value file.
//! 3. `finish` completes the value files, then the tables, makes the names durable, and opens the tables for reading.
//!
//! Invariants
//! - All entries of a key go into one table, so that tables of a level never overlap.
//! - A value file is synced before the first table that points into it is finished.
//! - Unfinished output files are removed. If that fails, the next open removes them as orphans.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use crate::batch::OperationKind;
use crate::codec::length_u32;
use crate::entry::{Entry, Fetch, Payload, Pointer, Value};
use crate::error::Error;
use crate::files::{FileKind, ROOT};
use crate::finding::KeyRange;
use crate::fold::Fold;
use crate::mutants::{Mutant, seeded_bug};
use crate::options::{Compression, Options};
use crate::sstable::{Table, TableContext, TableMeta, TableShape, TableWriter};
use crate::value_log::{Effort, SortedFiles, SortedWriter, Unpacked, ValueKind, ValueWriter};

/// Maximum number of sorted value files that one output may create. Each has one compression dictionary. With more, merging small
/// value files could just produce small files again.
const SORTED_FILES_MAX: usize = 4;

/// Allocates file ids.
#[derive(Debug)]
pub(crate) struct FileIds {
    next: AtomicU64,
}

impl FileIds {
    /// Creates an allocator whose first id is `next`.
    pub(crate) fn starting_at(next: u64) -> FileIds {
        FileIds { next: AtomicU64::new(next) }
    }

    /// Allocates an id that the store has never used.
    pub(crate) fn mint(&self) -> u64 {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        assert!(id < u64::MAX, "file ids are exhausted");
        id
    }

    /// The lowest id that has not been allocated yet.
    pub(crate) fn next(&self) -> u64 {
        self.next.load(Ordering::Relaxed)
    }
}

/// The dependencies for creating output files.
#[derive(Clone, Copy)]
pub(crate) struct OutputContext<'a> {
    /// Disk, cache and open value files.
    pub(crate) tables: TableContext<'a>,
    /// The options that determine the table layout.
    pub(crate) options: &'a Options,
    /// Allocates the ids of new files.
    pub(crate) file_ids: &'a FileIds,
    /// Reads the values to relocate, and looks up the kinds of their files.
    pub(crate) values: &'a dyn Values,
}

/// Read access to the value files that the input tables point into.
pub(crate) trait Values: Fetch {
    /// The kind of value file `file_id`.
    fn kind(&self, file_id: u64) -> ValueKind;

    /// Reads a value of `key`, for a caller that reads in key order. If the value should be copied without recompression, the
    /// result also includes its compressed form.
    fn fetch_in_order(&self, key: &[u8], pointer: &Pointer) -> Result<Unpacked, Error>;
}

/// Controls the placement of values, and the size and compression of output tables.
pub(crate) struct OutputRules {
    /// For a flush, the log segment that contains the memtable's values.
    pub(crate) logged_in: Option<u64>,
    /// The value files whose values are copied to new files. In a flush, this can contain only the memtable's log segment.
    pub(crate) files_to_empty: BTreeSet<u64>,
    /// How blocks are compressed.
    pub(crate) compression: Compression,
    /// A table that has reached this many bytes is finished.
    pub(crate) table_bytes: u64,
    /// Key ranges that the caller has repaired. An entry in them is discarded if its value must be moved but is unreadable.
    pub(crate) repaired: Vec<KeyRange>,
}

/// New tables being written.
pub(crate) struct Outputs<'a> {
    context: OutputContext<'a>,
    rules: OutputRules,
    writer: Option<TableWriter>,
    /// The file for large values that result from merging operands. It is uncompressed, because these values are recent and often
    /// overwritten. If `files_to_empty` has any files, all new values go to `sorted` instead.
    joined: Option<ValueWriter>,
    sorted: SortedFiles,
    finished: Vec<TableWriter>,
    /// Value files with damage.
    damaged: BTreeSet<u64>,
    /// The files created so far. They are removed if this is dropped before `finish` succeeds.
    created: Vec<(FileKind, u64)>,
    pub(crate) counts: Counts,
}

/// Output statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// The number of keys whose entries were written unmerged, because the merge operator failed or a value is damaged.
    pub(crate) unfolded_keys: u64,
    /// Bytes of finished tables.
    pub(crate) table_bytes: u64,
    /// Values that were encoded for a sorted file, rather than copied in their compressed form.
    pub(crate) encoded_values: u64,
    /// Bytes of the value files.
    pub(crate) value_bytes: u64,
    /// Values that could not be moved, because they are damaged.
    pub(crate) damaged_values: u64,
}

impl Counts {
    /// Adds `other` to these counts.
    pub(crate) fn add(&mut self, other: &Counts) {
        self.unfolded_keys += other.unfolded_keys;
        self.table_bytes += other.table_bytes;
        self.encoded_values += other.encoded_values;
        self.value_bytes += other.value_bytes;
        self.damaged_values += other.damaged_values;
    }
}

/// Completed outputs.
pub(crate) struct Finished {
    /// The new tables, opened and in key order.
    pub(crate) tables: Vec<Arc<Table>>,
    /// Value files that could not be emptied because a value is damaged.
    pub(crate) damaged: BTreeSet<u64>,
    /// Output statistics.
    pub(crate) counts: Counts,
}

impl<'a> Outputs<'a> {
    /// Creates empty outputs that follow `rules`.
    pub(crate) fn new(context: OutputContext<'a>, rules: OutputRules) -> Outputs<'a> {
        Outputs {
            context,
            rules,
            writer: None,
            joined: None,
            sorted: SortedFiles::new(SORTED_FILES_MAX),
            finished: Vec::new(),
            damaged: BTreeSet::new(),
            created: Vec::new(),
            counts: Counts::default(),
        }
    }

    /// Appends the folded entries of `key`, which must be greater than all previous keys. Returns the value bytes written.
    pub(crate) fn add(&mut self, key: &[u8], fold: Fold) -> Result<u64, Error> {
        match fold {
            Fold::Nothing => Ok(0),
            Fold::One(entry) => {
                self.make_room();
                self.add_entry(key, entry)
            }
            Fold::Unfolded(entries) => {
                self.counts.unfolded_keys += 1;
                self.make_room();
                let mut bytes = 0;
                for entry in entries {
                    bytes += self.add_entry(key, entry)?;
                }
                Ok(bytes)
            }
        }
    }

    /// Ends the current table, so that the next key starts a new one.
    pub(crate) fn end_table(&mut self) {
        self.finished.extend(self.writer.take());
    }

    /// Completes all files, durably, and opens the tables.
    pub(crate) fn finish(mut self) -> Result<Finished, Error> {
        self.counts.encoded_values = self.sorted.encoded_values();
        self.counts.value_bytes = match self.joined.take() {
            Some(file) => file.finish()?,
            None => self.sorted.finish()?,
        };
        self.finished.extend(self.writer.take());
        let writers = std::mem::take(&mut self.finished);
        let metas: Result<Vec<TableMeta>, Error> =
            writers.into_iter().map(TableWriter::finish).collect();
        let metas = metas?;
        if !metas.is_empty() && !seeded_bug(Mutant::TableNameNotSynced) {
            self.context.tables.disk.sync_dir(ROOT)?;
        }
        self.counts.table_bytes = metas.iter().map(|meta| meta.bytes).sum();
        let opened: Result<Vec<_>, Error> = metas
            .into_iter()
            .map(|meta| Table::open(&self.context.tables, meta).map(Arc::new))
            .collect();
        let tables = opened?;
        debug_assert!(
            tables.is_sorted_by(|left, right| left.meta().key_last < right.meta().key_first)
        );
        self.created.clear();
        Ok(Finished { tables, damaged: std::mem::take(&mut self.damaged), counts: self.counts })
    }

    /// Appends one entry to the current table. Returns the number of value bytes that this wrote to a value file.
    fn add_entry(&mut self, key: &[u8], entry: Entry) -> Result<u64, Error> {
        let (entry, written) = match entry.value.payload() {
            None => (entry, 0),
            Some(payload) => {
                let Some((payload, written)) = self.place(key, &entry, payload)? else {
                    return Ok(0);
                };
                let value = entry.value.with_payload(payload);
                (Entry { sequence: entry.sequence, value }, written)
            }
        };
        self.open_writer()?;
        if let Some(Payload::Stored(pointer)) = entry.value.payload() {
            self.declare(pointer);
        }
        let writer = self.writer.as_mut().expect("it was opened above");
        writer.add(key, &entry)?;
        Ok(written)
    }

    /// Decides where to store a payload. Returns the new payload and the value bytes written, or `None` to discard the entry.
    fn place(
        &mut self,
        key: &[u8],
        entry: &Entry,
        payload: &Payload,
    ) -> Result<Option<(Payload, u64)>, Error> {
        let separate = payload.len() >= self.context.options.value_separation_bytes;
        Ok(Some(match payload {
            Payload::Inline(bytes) if separate => {
                self.write_value(key, entry, &bytes.clone().into())?
            }
            Payload::Inline(_) => (payload.clone(), 0),
            Payload::Logged { bytes, .. } if !separate => (Payload::Inline(bytes.clone()), 0),
            Payload::Logged { bytes, .. } if !self.rules.files_to_empty.is_empty() => {
                self.write_value(key, entry, &bytes.clone().into())?
            }
            Payload::Logged { bytes, offset, digest } => {
                let file_id = self.rules.logged_in.expect("only a flush has logged payloads");
                let bytes = length_u32(bytes.len());
                let pointer =
                    Pointer { file_id, offset: *offset, bytes, encoded_bytes: 0, digest: *digest };
                (Payload::Stored(pointer), 0)
            }
            Payload::Stored(pointer) if self.rules.files_to_empty.contains(&pointer.file_id) => {
                match self.context.values.fetch_in_order(key, pointer) {
                    Ok(value) => self.write_value(key, entry, &value)?,
                    Err(Error::Corrupt { .. }) if seeded_bug(Mutant::RelocationBlessesDamage) => {
                        self.write_value(key, entry, &Bytes::from_static(b"anything").into())?
                    }
                    Err(Error::Corrupt { .. }) if self.is_repaired(key) => return Ok(None),
                    Err(Error::Corrupt { .. }) => {
                        // Keep the pointer, so that reads still report the damage. The file cannot be emptied until it is
                        // repaired.
                        self.counts.damaged_values += 1;
                        self.damaged.insert(pointer.file_id);
                        (payload.clone(), 0)
                    }
                    Err(error) => return Err(error),
                }
            }
            Payload::Stored(_) => (payload.clone(), 0),
        }))
    }

    fn is_repaired(&self, key: &[u8]) -> bool {
        let key = Bytes::copy_from_slice(key);
        KeyRange { first: key.clone(), last: key }.is_within(&self.rules.repaired)
    }

    fn write_value(
        &mut self,
        key: &[u8],
        entry: &Entry,
        value: &Unpacked,
    ) -> Result<(Payload, u64), Error> {
        let OutputContext { tables, options, file_ids, .. } = self.context;
        let mut create = || {
            let file_id = file_ids.mint();
            self.created.push((FileKind::Values, file_id));
            ValueWriter::create(tables.disk, file_id)
        };
        let pointer = if self.rules.files_to_empty.is_empty() {
            let file = match &mut self.joined {
                Some(file) => file,
                None => self.joined.insert(create()?),
            };
            let kind = match &entry.value {
                Value::Merge(_) => OperationKind::Merge,
                Value::Put(_) | Value::Delete => OperationKind::Put,
            };
            file.append(kind, key, value.value())?
        } else {
            let dictionaries = tables.values.dictionaries();
            self.sorted.append(value, || {
                Ok(SortedWriter::new(create()?, dictionaries, options, Effort::Normal))
            })?
        };
        Ok((Payload::Stored(pointer), u64::from(pointer.bytes)))
    }

    /// Declares the kind of `pointer`'s file to the table writer.
    fn declare(&mut self, pointer: &Pointer) {
        let writer = self.writer.as_mut().expect("the caller opened it");
        if writer.is_declared(pointer.file_id) {
            return;
        }
        let kind = if self.rules.logged_in == Some(pointer.file_id) {
            ValueKind::Segment
        } else if pointer.encoded_bytes > 0 {
            ValueKind::Sorted
        } else if self.joined.as_ref().is_some_and(|own| own.file_id() == pointer.file_id) {
            ValueKind::Values
        } else {
            self.context.values.kind(pointer.file_id)
        };
        writer.declare(pointer.file_id, kind);
    }

    /// Ends the current table if it has reached the target size.
    fn make_room(&mut self) {
        if self.writer.as_ref().is_some_and(|writer| writer.bytes() >= self.rules.table_bytes) {
            self.end_table();
        }
    }

    fn open_writer(&mut self) -> Result<(), Error> {
        if self.writer.is_some() {
            return Ok(());
        }
        let file_id = self.context.file_ids.mint();
        self.created.push((FileKind::Table, file_id));
        let shape = TableShape {
            block_bytes: self.context.options.block_bytes,
            bloom_bits_per_key: self.context.options.bloom_bits_per_key,
            compression: self.rules.compression,
        };
        let disk = self.context.tables.disk;
        self.writer = Some(TableWriter::create(disk, file_id, shape)?);
        Ok(())
    }
}

impl Drop for Outputs<'_> {
    fn drop(&mut self) {
        for (kind, file_id) in &self.created {
            // Best effort: the next open removes any remaining file as an orphan.
            let _ = self.context.tables.disk.remove(&kind.name(*file_id));
        }
    }
}
