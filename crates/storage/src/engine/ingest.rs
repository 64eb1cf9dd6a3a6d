//! Bulk ingestion: sorted merge operands become one table and a few value files, without the log or a memtable.
//!
//! 1. [`Ingest::add`] compresses large values into a sorted value file, and keeps keys and small values in memory.
//! 2. [`Engine::prepare_ingest`] writes the table. Its sequence numbers lie ahead of the log, so writes continue meanwhile.
//! 3. [`Engine::commit_ingest`] stops writes, flushes the memtables, and adds the table to level 0 with one manifest edit. The log
//!    continues after the table's sequence numbers.
//!
//! Invariants
//! - An ingestion is atomic, and ordered after every write that returned before its commit.
//! - Uncommitted files are removed by maintenance, or as orphans after a crash.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::batch::Purpose;
use crate::compaction::{Demand, OutputRules, Outputs};
use crate::entry::{Entry, Payload, Pointer, Value};
use crate::error::{Error, Limit};
use crate::files::FileKind;
use crate::fold::Fold;
use crate::sstable::Table;
use crate::value_log::{Effort, SortedFiles, SortedWriter, Unpacked, ValueWriter};

use super::store::{Removal, Store};
use super::{Budget, Engine};

/// The number of sequence numbers left free for ordinary writes between the preparation and the commit of an ingestion. They last
/// several seconds at the highest write rate.
pub const INGEST_SEQUENCE_GAP: u64 = 1 << 21;

/// A memtable above this size is flushed while an ingestion is prepared, because flushing it during the commit would block
/// writes. A smaller one takes only about 1 ms to flush.
const EARLY_FLUSH_BYTES: u64 = 2 << 20;

/// Bytes between two checks of the free disk space.
const FREE_SPACE_EVERY_BYTES: u64 = 1 << 20;

/// Maximum number of value files per ingestion, so that they average at least 8 MiB. Each has one compression dictionary, so
/// values that arrive with yet another dictionary are recompressed.
const VALUE_FILES_MAX: usize = 8;

/// A bulk ingestion in progress, which collects merge operands in key order.
pub struct Ingest {
    store: Arc<Store>,
    entries: Vec<(Box<[u8]>, Payload)>,
    values: SortedFiles,
    /// The ids of the value files that no table refers to yet. They are removed if the ingestion is dropped.
    value_files: Vec<u64>,
    bytes: u64,
    memory_bytes: u64,
    next_space_check: u64,
}

/// An ingestion whose files are written and synced, but not yet committed to the store.
pub struct PreparedIngest {
    store: Arc<Store>,
    table: Option<Arc<Table>>,
    bytes: u64,
}

impl Ingest {
    /// Adds an operand. After an error the ingestion must be dropped.
    ///
    /// # Errors
    /// [`Error::TooLarge`], [`Error::Overloaded`] for a full disk, [`Error::Disk`], [`Error::Poisoned`].
    ///
    /// # Panics
    /// If keys do not ascend.
    pub fn add(&mut self, key: &[u8], operand: &Bytes) -> Result<(), Error> {
        self.add_unpacked(key, &operand.clone().into())
    }

    /// Like [`add`](Ingest::add), for an operand that may be compressed already.
    ///
    /// # Errors
    /// As [`add`](Ingest::add).
    ///
    /// # Panics
    /// If keys do not ascend.
    pub fn add_unpacked(&mut self, key: &[u8], unpacked: &Unpacked) -> Result<(), Error> {
        let operand = unpacked.value();
        assert!(self.entries.last().is_none_or(|(last, _)| **last < *key), "keys ascend");
        self.check(key, operand)?;
        let payload = if operand.len() as u64 >= self.store.options.value_separation_bytes {
            let appended = self.append(unpacked);
            Payload::Stored(self.store.health.settle(appended)?)
        } else {
            self.memory_bytes += operand.len() as u64;
            // Copy the operand, because a slice of it would keep the caller's whole buffer alive.
            Payload::Inline(Bytes::copy_from_slice(operand))
        };
        self.bytes += (key.len() + operand.len()) as u64;
        self.memory_bytes += (key.len() + size_of::<(Box<[u8]>, Payload)>()) as u64;
        self.entries.push((key.into(), payload));
        Ok(())
    }

    /// Syncs the values written so far, at most once per 256 KiB. Frequent calls keep each sync short, so that log syncs do not
    /// wait long for the device. Does not make the ingested data visible or durable.
    ///
    /// # Errors
    /// [`Error::Disk`], [`Error::Poisoned`]. The ingestion must then be dropped.
    pub fn write_back(&mut self) -> Result<(), Error> {
        self.store.health.settle(self.values.sync_records())
    }

    /// Whether the ingestion should be committed: its data is as large as a log segment, or it uses more than a quarter of a
    /// memtable's memory.
    pub fn is_full(&self) -> bool {
        self.bytes >= self.store.options.wal_segment_bytes_max
            || self.memory_bytes > self.store.options.memtable_bytes_max / 4
    }

    fn check(&mut self, key: &[u8], operand: &[u8]) -> Result<(), Error> {
        let Store { options, reserve, .. } = &*self.store;
        for (what, got, limit) in [
            (Limit::KeyBytes, key.len(), options.key_bytes_max),
            (Limit::ValueBytes, operand.len(), options.value_bytes_max),
        ] {
            if got > limit {
                return Err(Error::TooLarge { what, limit: limit as u64, got: got as u64 });
            }
        }
        if self.bytes >= self.next_space_check {
            let limit = reserve.limit(options, Purpose::Store);
            // The entries buffered in memory will be written to a table, so count their size as already used.
            if self.store.free_bytes().saturating_sub(self.memory_bytes) < limit {
                return Err(Error::Overloaded { what: Limit::DiskFreeBytes, limit });
            }
            self.next_space_check = self.bytes + FREE_SPACE_EVERY_BYTES;
        }
        Ok(())
    }

    /// Writes `operand` to a value file.
    fn append(&mut self, operand: &Unpacked) -> Result<Pointer, Error> {
        self.values.append(operand, || {
            let Store { disk, value_files, options, file_ids, .. } = &*self.store;
            let file_id = file_ids.mint();
            self.value_files.push(file_id);
            let file = ValueWriter::create(&**disk, file_id)?;
            Ok(SortedWriter::new(file, value_files.dictionaries(), options, Effort::Fast))
        })
    }

    fn write_table(&mut self) -> Result<Option<Arc<Table>>, Error> {
        self.store.counters.encoded_values.add(self.values.encoded_values());
        self.values.finish()?;
        let (store, version) = (&*self.store, self.store.tree.version());
        let reading = store.reading(&version);
        let rules = OutputRules {
            logged_in: None,
            files_to_empty: BTreeSet::new(),
            compression: store.options.compression,
            table_bytes: u64::MAX,
            repaired: Vec::new(),
        };
        let mut outputs = Outputs::new(store.output_context(&reading), rules);
        let first = store.tree.sequence_visible() + INGEST_SEQUENCE_GAP + 1;
        for (sequence, (key, payload)) in (first..).zip(self.entries.drain(..)) {
            outputs.add(&key, Fold::One(Entry { sequence, value: Value::Merge(payload) }))?;
        }
        let mut finished = outputs.finish()?;
        assert!(finished.tables.len() <= 1, "an ingestion does not split");
        assert!(finished.counts.value_bytes == 0, "values are written once");
        self.value_files.clear();
        Ok(finished.tables.pop())
    }
}

impl Engine {
    /// Begins a bulk ingestion.
    pub fn ingest(&self) -> Ingest {
        Ingest {
            store: Arc::clone(&self.store),
            entries: Vec::new(),
            values: SortedFiles::new(VALUE_FILES_MAX),
            value_files: Vec::new(),
            bytes: 0,
            memory_bytes: 0,
            next_space_check: 0,
        }
    }

    /// Completes the files of `ingest`. Compacts level 0 first if more tables there would slow down writers.
    ///
    /// # Errors
    /// Those of a flush or compaction. The store's content is unchanged.
    pub fn prepare_ingest(&self, mut ingest: Ingest) -> Result<PreparedIngest, Error> {
        let store = &self.store;
        assert!(Arc::ptr_eq(store, &ingest.store), "it was begun by this engine");
        store.health.check_writable()?;
        // Make room for three tables in level 0: the ingested one, and up to two from the flushes that it causes.
        while store.tree.load().version.level(0).len() + 3 >= store.options.tables_l0_near_max()
            && self.compactor.compact(Budget::default(), Demand::Busy)?.is_some()
        {}
        let table = store.health.settle(ingest.write_table())?;
        let prepared = PreparedIngest { store: Arc::clone(store), table, bytes: ingest.bytes };
        if store.tree.load().active.bytes() > EARLY_FLUSH_BYTES {
            self.writer.seal_active()?;
        }
        self.flusher.flush_oldest()?;
        Ok(prepared)
    }

    /// Merges the operands into the store, durably. Returns false, and discards them, if another ingestion or more than
    /// [`INGEST_SEQUENCE_GAP`] operations were written since the preparation.
    ///
    /// # Errors
    /// As [`write`](Engine::write).
    pub fn commit_ingest(&self, mut prepared: PreparedIngest) -> Result<bool, Error> {
        assert!(Arc::ptr_eq(&self.store, &prepared.store), "it was prepared by this engine");
        self.writer.add_table(&mut prepared.table)?;
        let is_committed = prepared.table.is_none();
        self.store.counters.written_bytes.add(if is_committed { prepared.bytes } else { 0 });
        Ok(is_committed)
    }
}

impl Drop for Ingest {
    fn drop(&mut self) {
        for file_id in self.value_files.drain(..) {
            self.store.removals.extend([Removal::unread(FileKind::Values.name(file_id))]);
        }
    }
}

impl Drop for PreparedIngest {
    fn drop(&mut self) {
        if let Some(table) = self.table.take() {
            self.store.remove_unused(&[table]);
        }
    }
}
