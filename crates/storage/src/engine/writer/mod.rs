//! [`Writer`]: the write path, from a batch to the log and the memtable.
//!
//! 1. Refuse a batch if the disk has too little free space for its purpose (`reserve.rs`).
//! 2. With `Durability::Fsync`, queue: one writer leads a group and does the rest for it (`queue.rs`). Take the log lock;
//!    refuse if closed or poisoned.
//! 3. Make room: seal a full memtable (`segments.rs`); if too many are sealed or level 0 is full, flush or compact first.
//! 4. Append the group as one record; fsync (with `Durability::Fsync`).
//! 5. Release the log lock, insert the group into the memtable, and publish its sequence number to make it visible.
//!
//! Invariants
//! - Every visible write is in the log, and durable with `Durability::Fsync`.
//! - An error before step 4 writes nothing. An error of the append or the fsync poisons the engine, except a full disk,
//!   which writes nothing either.
//! - A panic while the log is locked or a batch is inserted poisons the engine: log and memtable might disagree.
//! - The locks are taken in the order log, inserting, spare; then those of the parts below. A read takes none of them.

mod queue;

mod segments;

mod short_lock;

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use crate::batch::{Batch, EncodedBatch, OperationKind, Purpose, operations};
use crate::codec::length_u32;
use crate::compaction::Demand;
use crate::error::{Error, Limit};
use crate::manifest::TableRecord;
use crate::mutants::{Mutant, seeded_bug};
use crate::options::{Durability, Options};
use crate::sstable::Table;
use crate::wal::{Log, Segment};

use super::compactor::Compactor;
use super::flusher::Flusher;
use super::health::Health;
use super::log_sync::LogSync;
use super::progress::Budget;
use super::store::{Change, Flushed, Store};

use queue::{CommitQueue, Group, Turn};
use short_lock::ShortLock;

/// Log bytes between two checks of free disk space. A check costs about as much as an append.
const FREE_SPACE_EVERY_BYTES: u64 = 1_024 * 1_024;

/// Maintenance syncs the log once this many bytes are unsynced. Syncing 8 MiB takes about 10 ms.
const WRITE_BEHIND_BYTES: u64 = 8 * 1_024 * 1_024;

/// Maximum bytes of log to preallocate at once. The triggering write waits for this: at 1 MiB, p99 latency is 5 ms.
const PADDING_BYTES_MAX: u64 = 256 * 1_024;

/// Appends batches to the log and inserts them into the active memtable.
pub(super) struct Writer {
    /// Held while a batch is appended.
    log: ShortLock<OpenLog>,
    /// Held while a batch is inserted in the memtable; taken before `log` is released, so that inserts are in the order of
    /// appends.
    inserting: ShortLock<()>,
    queue: CommitQueue,
    /// An empty segment for when the active one is full.
    spare: parking_lot::Mutex<Option<Segment>>,
    /// Bytes of the active segment.
    log_bytes: AtomicU64,
    /// Bytes that may be appended before the free space is checked again.
    unchecked_bytes_left: AtomicU64,
    flusher: Arc<Flusher>,
    compactor: Arc<Compactor>,
    log_sync: Arc<LogSync>,
    store: Arc<Store>,
}

/// The state protected by the log lock.
struct OpenLog {
    log: Log,
    /// The number of level 0 tables when a writer's compaction last failed on a damaged table, or 0 after a successful one.
    /// Writers do not try again until level 0 has grown beyond this.
    blocked_tables: usize,
}

/// The lower layers of the engine that the writer depends on.
pub(super) struct WriterDeps {
    pub(super) flusher: Arc<Flusher>,
    pub(super) compactor: Arc<Compactor>,
    pub(super) log_sync: Arc<LogSync>,
    pub(super) store: Arc<Store>,
}

impl Writer {
    pub(super) fn new(log: Log, deps: WriterDeps) -> Writer {
        let WriterDeps { flusher, compactor, log_sync, store } = deps;
        let log = log.preallocating(padding_bytes(&store.options));
        Writer {
            queue: CommitQueue::new(store.options.writers_queued_max, Arc::clone(&store.health)),
            log_bytes: log.active().bytes().into(),
            log: ShortLock::new(OpenLog { log, blocked_tables: 0 }),
            unchecked_bytes_left: AtomicU64::new(0),
            inserting: ShortLock::new(()),
            spare: parking_lot::Mutex::new(None),
            flusher,
            compactor,
            log_sync,
            store,
        }
    }

    /// See [`Engine::write`](super::Engine::write).
    pub(super) fn write(&self, mut batch: Batch) -> Result<(), Error> {
        self.store.health.check_writable()?;
        check_sizes(&self.store.options, &batch)?;
        if batch.is_empty() {
            return Ok(());
        }
        self.check_free_space(&batch)?;
        let deleted = batch.take_deleted();
        self.enqueue(batch).inspect(|()| self.store.deletions.note(&deleted))
    }

    fn enqueue(&self, batch: Batch) -> Result<(), Error> {
        let _entered = self.queue.enter()?;
        if self.store.options.durability == Durability::Periodic {
            return self.commit_alone(self.log.lock_spinning(), batch);
        }
        match self.queue.join(batch) {
            Turn::Done(outcome) => outcome,
            Turn::Lead(mut group) => {
                let outcome = self.lead(&mut group);
                group.complete(outcome)
            }
        }
    }

    /// See [`Engine::try_write`](super::Engine::try_write).
    pub(super) fn try_write(&self, mut batch: Batch) -> Result<Result<(), Batch>, Error> {
        self.store.health.check_writable()?;
        check_sizes(&self.store.options, &batch)?;
        if batch.is_empty() {
            return Ok(Ok(()));
        }
        if self.store.options.durability != Durability::Periodic || batch.needs_sync() {
            return Ok(Err(batch));
        }
        let Some(log) = self.log.try_lock().filter(|open| self.has_room(&open.log)) else {
            return Ok(Err(batch));
        };
        self.check_free_space(&batch)?;
        let _entered = self.queue.enter()?;
        let deleted = batch.take_deleted();
        self.commit_alone(log, batch)?;
        self.store.deletions.note(&deleted);
        Ok(Ok(()))
    }

    /// Makes every completed write durable, without blocking other writers.
    pub(super) fn sync(&self) -> Result<(), Error> {
        self.store.health.check_writable()?;
        let plan = self.log.lock().log.plan_sync();
        self.log_sync.run(&plan)
    }

    /// With `Durability::Periodic`, syncs the log if many bytes are unsynced, so that a flush need not wait for one long sync.
    pub(super) fn write_behind(&self) -> Result<(), Error> {
        if self.store.options.durability == Durability::Fsync
            || self.log_sync.unsynced_bytes(self.log_bytes()) < WRITE_BEHIND_BYTES
        {
            return Ok(());
        }
        let plan = self.log.lock().log.plan_sync();
        self.log_sync.run(&plan)
    }

    /// Drops everything that was written so far in `ranges`.
    pub(super) fn drop_ranges(&self, ranges: &[Range<&[u8]>]) -> Result<(), Error> {
        self.store.health.check_writable()?;
        if ranges.iter().all(|range| range.start >= range.end) {
            return Ok(());
        }
        if !self.store.tree.load().active.is_empty() {
            self.ensure_spare()?;
        }
        let (sequence, plan) = {
            let mut open = self.log.lock();
            // Start a new memtable. A memtable merges operands in advance, and must not merge deleted ones with later ones.
            self.seal(&mut open.log)?;
            (open.log.active().sequence_last(), open.log.plan_sync())
        };
        // Sync first. Otherwise, new writes after a crash could reuse sequence numbers that the drop covers.
        self.log_sync.run(&plan)?;
        self.flusher.drop_ranges(ranges, sequence)
    }

    /// Replaces the active memtable with an empty one, so that maintenance flushes it. Returns the last sequence number written.
    pub(super) fn seal_active(&self) -> Result<u64, Error> {
        let mut open = self.log.lock();
        self.store.health.check_writable()?;
        self.seal(&mut open.log)?;
        Ok(open.log.active().sequence_last())
    }

    /// Takes the ingested `table` and adds it to level 0 as the newest table. If other writes have already reached the sequence
    /// numbers that it uses, does nothing and leaves `table` with the caller.
    pub(super) fn add_table(&self, table: &mut Option<Arc<Table>>) -> Result<(), Error> {
        let mut open = self.log.lock();
        let _guard = PoisonOnPanic(&self.store.health);
        self.store.health.check_writable()?;
        let Some(meta) = table
            .as_ref()
            .map(|table| table.meta().clone())
            .filter(|meta| meta.sequence_min > open.log.active().sequence_last())
        else {
            return Ok(());
        };
        self.seal(&mut open.log)?;
        self.flusher.flush_all()?;
        let flushed =
            Flushed { sequence: meta.sequence_max, segment_low_water: open.log.active().file_id() };
        let adds = vec![TableRecord { level: 0, meta, trimmed_to: None }];
        self.store.install(
            Change { adds, opened: table.take().into_iter().collect(), ..Change::default() },
            Some(flushed),
        )?;
        open.log.skip_to(flushed.sequence);
        self.store.tree.publish(flushed.sequence);
        Ok(())
    }

    /// Refuses further writes, and flushes every memtable.
    pub(super) fn close(&self) -> Result<(), Error> {
        let mut open = self.log.lock();
        self.store.health.check_readable()?;
        self.store.health.close();
        self.seal(&mut open.log)?;
        self.flusher.flush_all()?;
        assert!(self.store.tree.load().active.is_empty());
        self.discard_spare();
        self.store.sweep();
        Ok(())
    }

    /// Bytes of the active log segment.
    pub(super) fn log_bytes(&self) -> u64 {
        self.log_bytes.load(Ordering::Relaxed)
    }

    /// Number of spare log segments: 0 or 1.
    pub(super) fn spare_segments(&self) -> u8 {
        u8::from(self.spare.lock().is_some())
    }

    /// Whether a write needs no flush, no compaction and no new segment first.
    fn has_room(&self, log: &Log) -> bool {
        let (tree, options) = (self.store.tree.load(), &self.store.options);
        tree.active.bytes() < options.memtable_bytes_max
            && log.active().bytes() < options.wal_segment_bytes_max
            && tree.sealed.len() <= options.memtables_sealed_max
            && tree.version.level(0).len() < options.tables_l0_max
    }

    /// Takes the insert lock, waiting until all appended records are in the memtable.
    ///
    /// # Errors
    /// [`Error::Poisoned`] if an insert has panicked.
    fn lock_inserting(&self) -> Result<MutexGuard<'_, ()>, Error> {
        let inserting = self.inserting.lock_spinning();
        self.store.health.check_readable()?;
        Ok(inserting)
    }

    fn lead(&self, group: &mut Group<'_>) -> Result<(), Error> {
        let mut open = self.log.lock();
        self.prepare_commit(&mut open)?;
        self.commit(open, &mut group.close(), || group.hand_over())
    }

    fn commit_alone(&self, mut open: MutexGuard<'_, OpenLog>, batch: Batch) -> Result<(), Error> {
        self.prepare_commit(&mut open)?;
        self.commit(open, &mut [batch.into_encoded()], || {})
    }

    /// Appends `batches` to the log as one record, and inserts them into the memtable. The log lock is released before the
    /// insert, so that the next writer can append in the meantime.
    fn commit(
        &self,
        mut open: MutexGuard<'_, OpenLog>,
        batches: &mut [EncodedBatch],
        on_logged: impl FnOnce(),
    ) -> Result<(), Error> {
        let store = &*self.store;
        let _log_guard = PoisonOnPanic(&store.health);
        let log = &mut open.log;
        let count = length_u32(batches.iter().map(|batch| batch.digests.len()).sum());
        let appended = store
            .health
            .settle(log.append(batches, count))
            .inspect_err(|_| self.unchecked_bytes_left.store(0, Ordering::Relaxed))?;
        let needs_sync = store.options.durability == Durability::Fsync
            || batches.iter().any(|batch| batch.needs_sync);
        if needs_sync && !seeded_bug(Mutant::AckBeforeFsync) {
            self.log_sync.run(&log.plan_sync())?;
        }
        let bytes = appended.operations.len() as u64;
        self.log_bytes.store(log.active().bytes(), Ordering::Relaxed);
        let tree = store.tree.load();
        assert!(tree.active.segment_id() == log.active().file_id(), "one memtable per segment");
        let _inserting = self.lock_inserting()?;
        drop(open);
        // Dropped before the insert lock is released, so that after a panic the next writer finds the engine poisoned.
        let _guard = PoisonOnPanic(&store.health);
        on_logged();
        let sequence_last = appended.sequence_first + u64::from(count) - 1;
        let digests = batches.iter().flat_map(|batch| batch.digests.iter().copied());
        let mut recent = store.recent.begin(appended.sequence_first);
        // Hold this lock during the insert, so that `plan_reclaim` cannot look up a sampled key before it is in the memtable.
        let mut written_keys = store.written_keys.lock();
        let written = operations(appended.operations).zip(digests).map(|(operation, digest)| {
            let operation = operation.expect("a batch encodes what it decodes");
            store.cache.invalidate_row(&operation.key, sequence_last);
            if let Some(recent) = &mut recent {
                recent.push(&operation.key);
            }
            if operation.kind != OperationKind::Delete {
                written_keys.note(&operation.key);
            }
            operation.into_logged(appended.begin, digest)
        });
        tree.active.insert(appended.sequence_first, written, &*store.merge);
        drop(written_keys);
        assert!(tree.active.sequence_last() == sequence_last, "log and memtable agree");
        if let Some(recent) = recent {
            store.recent.add(recent);
        }
        store.tree.publish(sequence_last);
        store.counters.groups.add(1);
        store.counters.entries.add(u64::from(count));
        store.counters.written_bytes.add(bytes);
        Ok(())
    }

    fn prepare_commit(&self, open: &mut OpenLog) -> Result<(), Error> {
        self.store.health.check_writable()?;
        self.make_room(open)
    }

    /// Seals, flushes and compacts as needed before a write. A damaged table blocks compaction, but repairing it requires writes.
    /// So level 0 may exceed its limit until the repair, and compaction is retried for each new table.
    fn make_room(&self, open: &mut OpenLog) -> Result<(), Error> {
        let (store, options) = (&*self.store, &self.store.options);
        if store.tree.load().active.bytes() >= options.memtable_bytes_max
            || open.log.active().bytes() >= options.wal_segment_bytes_max
        {
            self.seal(&mut open.log)?;
        }
        while store.tree.load().sealed.len() > options.memtables_sealed_max {
            store.counters.stalls.add(1);
            self.flusher.flush_oldest()?;
        }
        let level_0 = || store.tree.load().version.level(0).len();
        while level_0() >= options.tables_l0_max && level_0() > open.blocked_tables {
            store.counters.stalls.add(1);
            open.blocked_tables = match self.compactor.compact(Budget::default(), Demand::Busy) {
                Err(Error::Corrupt { .. }) => level_0(),
                compacted => compacted.map(|_| 0)?,
            };
        }
        Ok(())
    }

    /// Refuses `batch` if the disk has too little free space for its purpose. Releases the reserved space first if the purpose
    /// allows.
    fn check_free_space(&self, batch: &Batch) -> Result<(), Error> {
        let Store { disk, options, reserve, .. } = &*self.store;
        let (unchecked, bytes) = (&self.unchecked_bytes_left, batch.encoded_len() as u64);
        let spend = |left: u64| left.checked_sub(bytes);
        if unchecked.try_update(Ordering::Relaxed, Ordering::Relaxed, spend).is_ok() {
            return Ok(());
        }
        let free = disk.free_bytes();
        let free = free.map_err(|error| Error::disk("measure the space of", "/", error))?;
        let spare = free.saturating_sub(reserve.limit(options, Purpose::Store));
        unchecked.store(spare.min(FREE_SPACE_EVERY_BYTES).saturating_sub(bytes), Ordering::Relaxed);
        let limit = reserve.limit(options, batch.purpose());
        let may_release = batch.purpose() != Purpose::Store && reserve.is_held();
        if free >= limit || may_release && reserve.release(&**disk) {
            return Ok(());
        }
        Err(Error::Overloaded { what: Limit::DiskFreeBytes, limit })
    }
}

/// How many bytes of the log to preallocate at once. Preallocation only speeds up syncs, so it is off unless writes wait for
/// them.
fn padding_bytes(options: &Options) -> usize {
    let segment_bytes = options.wal_segment_bytes_max.min(options.memtable_bytes_max);
    match options.durability {
        Durability::Fsync => usize::try_from(PADDING_BYTES_MAX.min(segment_bytes / 4)).unwrap_or(0),
        Durability::Periodic => 0,
    }
}

fn check_sizes(options: &Options, batch: &Batch) -> Result<(), Error> {
    let sizes = [
        (Limit::KeyBytes, batch.key_bytes_longest(), options.key_bytes_max),
        (Limit::ValueBytes, batch.value_bytes_longest(), options.value_bytes_max),
        (Limit::BatchBytes, batch.encoded_len(), options.batch_bytes_max),
    ];
    match sizes.into_iter().find(|(_, got, limit)| got > limit) {
        Some((what, got, limit)) => {
            Err(Error::TooLarge { what, limit: limit as u64, got: got as u64 })
        }
        None => Ok(()),
    }
}

/// Poisons the engine if it is dropped by a panic.
struct PoisonOnPanic<'a>(&'a Health);

impl Drop for PoisonOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.poison("a writer panicked while it wrote");
        }
    }
}
