//! [`Flusher`]: turns sealed memtables into tables of level 0, and their log segments into value files.
//!
//! Called by maintenance, and by writers when too many memtables wait.
//!
//! 1. Sync the memtable's segment and those before it (they are synced already with `Durability::Fsync`).
//! 2. Write the keys, with small values inline and pointers into the segment for large ones. Under light writes, large ones are
//!    sorted and compressed at once, which saves reading the segment later.
//! 3. Commit the table and the log's new low-water mark.
//! 4. Unlink the segment if nothing points into it; otherwise it lives as long as its values.
//!
//! Invariants
//! - Order on disk: values synced, table synced, directory synced, manifest edit synced, and only then anything unlinked.
//! - Memtables are flushed oldest first, so that level 0 is ordered by age and the log shrinks from its old end.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::compaction::{OutputRules, Outputs};
use crate::error::Error;
use crate::files::FileKind;
use crate::fold::Floor;
use crate::manifest::TableRecord;
use crate::memtable::Memtable;
use crate::mutants::{Mutant, seeded_bug};
use crate::sstable::Table;

use super::compactor::Compactor;
use super::demand::Rewriting;
use super::log_sync::LogSync;
use super::progress::Work;
use super::store::{Change, Flushed, Removal, Store, unlink};

/// Flushes memtables, one at a time.
pub(super) struct Flusher {
    /// Held while a memtable is flushed.
    running: Mutex<()>,
    log_sync: Arc<LogSync>,
    compactor: Arc<Compactor>,
    store: Arc<Store>,
}

impl Flusher {
    pub(super) fn new(
        log_sync: Arc<LogSync>,
        compactor: Arc<Compactor>,
        store: Arc<Store>,
    ) -> Flusher {
        Flusher { running: Mutex::new(()), log_sync, compactor, store }
    }

    /// Flushes the oldest sealed memtable, if there is one; waits for a running flush first.
    pub(super) fn flush_oldest(&self) -> Result<Option<Work>, Error> {
        self.flush(&self.running.lock(), Rewriting::Paused)
    }

    /// Like `flush_oldest`, but does nothing if another thread is flushing.
    pub(super) fn try_flush_oldest(&self, rewriting: Rewriting) -> Result<Option<Work>, Error> {
        self.running.try_lock().map_or(Ok(None), |running| self.flush(&running, rewriting))
    }

    /// Flushes every sealed memtable.
    pub(super) fn flush_all(&self) -> Result<(), Error> {
        let running = self.running.lock();
        while self.flush(&running, Rewriting::Paused)?.is_some() {}
        assert!(self.store.tree.load().sealed.is_empty());
        Ok(())
    }

    /// Drops the entries of `ranges` up to `sequence`. Waits for any running flush and compaction, which would not apply the
    /// drop.
    pub(super) fn drop_ranges(&self, ranges: &[Range<&[u8]>], sequence: u64) -> Result<(), Error> {
        let _running = self.running.lock();
        self.compactor.drop_ranges(ranges, sequence)
    }

    fn flush(
        &self,
        _running: &MutexGuard<'_, ()>,
        rewriting: Rewriting,
    ) -> Result<Option<Work>, Error> {
        let store = &*self.store;
        store.health.check_readable()?;
        let tree = store.tree.load_full();
        let Some(memtable) = tree.sealed.last() else {
            return Ok(None);
        };
        let segment_id = memtable.segment_id();
        if !seeded_bug(Mutant::FlushedSegmentNotSynced) {
            self.log_sync.sync_sealed(segment_id)?;
        }
        let is_sorted = rewriting == Rewriting::Early && self.compactor.is_worth_sorting(memtable);
        let files_to_empty = BTreeSet::from_iter(is_sorted.then_some(segment_id));
        let tables = store.health.settle(write_memtable(store, memtable, files_to_empty))?;
        assert!(tables.iter().all(|t| t.meta().sequence_max <= memtable.sequence_last()));
        let newer = tree.sealed.iter().rev().nth(1).unwrap_or(&tree.active);
        let flushed =
            Flushed { sequence: memtable.sequence_last(), segment_low_water: newer.segment_id() };
        assert!(flushed.segment_low_water > segment_id, "the log moves forward");
        let name = FileKind::Segment.name(segment_id);
        if seeded_bug(Mutant::WalRemovedBeforeManifest) {
            unlink(&*store.disk, &name);
        }
        let points_here = |table: &Arc<Table>| {
            table.references().iter().any(|reference| reference.file.file_id() == segment_id)
        };
        let stays = tables.iter().any(points_here);
        let adds = tables.iter().map(record).collect();
        let change = Change { adds, opened: tables, ..Change::default() };
        store.install(change, Some(flushed))?;
        if !stays || seeded_bug(Mutant::PointedSegmentUnlinked) {
            store.removals.extend([Removal::unread(name)]);
        }
        store.counters.flushes.add(1);
        store.sweep();
        Ok(Some(Work::Flush))
    }
}

/// Writes `memtable` to one table, or to none if all of it was dropped.
fn write_memtable(
    store: &Store,
    memtable: &Memtable,
    files_to_empty: BTreeSet<u64>,
) -> Result<Vec<Arc<Table>>, Error> {
    let version = store.tree.version();
    let reading = store.reading(&version);
    let rules = OutputRules {
        logged_in: Some(memtable.segment_id()),
        files_to_empty,
        compression: store.options.compression,
        table_bytes: u64::MAX,
        repaired: Vec::new(),
    };
    let mut outputs = Outputs::new(store.output_context(&reading), rules);
    memtable.walk(version.dropped(), |key, stack| {
        let fold = stack.fold(key, Floor::Maybe, &*store.merge, &reading)?;
        outputs.add(key, fold).map(|_bytes| ())
    })?;
    let finished = outputs.finish()?;
    store.counters.count_outputs(&finished.counts);
    store.counters.flushed_bytes.add(finished.counts.table_bytes + finished.counts.value_bytes);
    assert!(finished.tables.len() <= 1, "a flush does not split");
    Ok(finished.tables)
}

fn record(table: &Arc<Table>) -> TableRecord {
    TableRecord { level: 0, meta: table.meta().clone(), trimmed_to: None }
}
