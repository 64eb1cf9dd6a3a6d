//! [`Engine`]: the facade of the storage crate.
//!
//! Opened once by the node, shared by all its threads; the only way in and out of the store. Each part has its own state and
//! its own locks, private to its files, and knows only the parts below it:
//!
//! ```text
//! Writer       the log and the active memtable: group commit, back-pressure
//!   │
//! Flusher      sealed memtables become tables
//!   │  └─────▶ LogSync     fsyncs of the log
//! Compactor    tables are merged, value files emptied, damaged files replaced
//!   │
//! Store        disk, cache, manifest, and the tree that reads see
//! ```
//!
//! 1. Writes go to the [`Writer`]. Reads (`read.rs`) take a point-in-time view from the [`Store`], without locks.
//! 2. [`maintain`](Engine::maintain) does one bounded unit of background work per call.
//! 3. `scrub.rs` finds damaged files, `survey.rs` says which keys cannot be read because of them, and the [`Compactor`] replaces them.
//! 4. `reclaim/` decides when deleted data is worth a flush and a compaction of its own, and expunges it on request.
//! 5. `ingest.rs` adds finished files, and `recovery.rs` opens a store.
//!
//! Invariants
//! - A thread that holds a lock of one part takes only locks of parts below it: no part has a reference to one above.
//! - No thread, clock or timer is used; every bound is in [`Options`].

mod recovery;

mod ingest;

mod reclaim;

mod changes;

mod lengths;

mod remains;

mod read;

mod tags;

mod debt;

mod writer;

mod flusher;

mod log_sync;

mod compactor;

mod scrub;

mod survey;

mod warm;

mod store;

mod recent;

mod sample;

mod shrinks;

mod snapshot;

mod view;

mod extents;

mod scan;

mod tree;

mod demand;

mod reserve;

mod statistics;

mod progress;

mod health;

use std::ops::Range;
use std::sync::Arc;

use crate::batch::{Batch, Purpose};
use crate::compaction::Demand;
use crate::disk::{Disk, Lock};
use crate::error::Error;
use crate::finding::KeyRange;
use crate::merge::MergeOperator;
use crate::options::Options;
use crate::quarantine::{KeyTags, Quarantine};
use crate::sectors::{Sectors, WatchedDisk};
use crate::version::LEVELS;

pub use changes::{ChangePage, Revision};
pub use compactor::Salvaged;
pub use debt::Debt;
pub use health::Status;
pub use ingest::{INGEST_SEQUENCE_GAP, Ingest, PreparedIngest};
pub use lengths::LengthPage;
pub use progress::{Budget, Pending, Progress, Work};
pub use reclaim::{Expunge, Reclaim};
pub(crate) use recovery::{live_segments, refuse_headless_store};
pub use remains::Remains;
pub use scan::{DigestPage, ScanLimit, ScanPage};
pub use scrub::{ScrubPosition, ScrubStep};
pub use snapshot::Snapshot;
pub use statistics::{LevelShape, Statistics, ValueSizes};
pub use survey::Survey;
pub use tags::TagScan;

use compactor::{Compactor, Helpers};
use demand::{DemandMeter, Rewriting};
use flusher::Flusher;
use log_sync::LogSync;
use reclaim::Reclaimer;
use recovery::Opened;
use reserve::Reserve;
use store::Store;
use warm::Warmer;
use writer::{Writer, WriterDeps};

/// An idle store flushes its memtable if it is more than 1/32 full, so that those values are compressed too.
const IDLE_FLUSH_FRACTION: u64 = 32;

/// A key-value store in one directory.
pub struct Engine {
    writer: Writer,
    flusher: Arc<Flusher>,
    compactor: Arc<Compactor>,
    store: Arc<Store>,
    warmer: Warmer,
    demand: DemandMeter,
    reclaimer: Reclaimer,
    sectors: Arc<Sectors>,
    /// The lock on the store's directory. It is the last field, so that it is released after all others are dropped.
    _lock: Box<dyn Lock>,
}

impl Engine {
    /// Opens the store at the root of `disk`, creating it if there is none.
    ///
    /// After a crash, the log is replayed and copied to a new segment. Every acknowledged write is recovered, possibly followed
    /// by a prefix of the writes that were in flight.
    ///
    /// Cost: reads and rewrites the log, and reads the filters and top index of every table. On a full disk, the reserve is
    /// released to make room.
    ///
    /// # Errors
    /// [`Error::Locked`] if another engine has the store open. [`Error::Corrupt`] if durable data is damaged or missing, in which
    /// case nothing is changed. [`Error::InvalidOptions`]; [`Error::Disk`]; [`Error::Poisoned`] if a sync failed (reopen on a
    /// healthy disk).
    pub fn open(
        disk: Arc<dyn Disk>,
        options: Options,
        merge: Arc<dyn MergeOperator>,
    ) -> Result<Engine, Error> {
        Engine::open_for_readers(disk, options, merge, 1)
    }

    /// Like [`open`](Engine::open), with enough cache shards for this many concurrent `readers`.
    ///
    /// # Errors
    /// As [`open`](Engine::open).
    pub fn open_for_readers(
        disk: Arc<dyn Disk>,
        options: Options,
        merge: Arc<dyn MergeOperator>,
        readers: usize,
    ) -> Result<Engine, Error> {
        let sectors = Arc::new(Sectors::new(disk));
        let disk: Arc<dyn Disk> = Arc::new(WatchedDisk(Arc::clone(&sectors)));
        let opened =
            recovery::open(Arc::clone(&disk), options.clone(), Arc::clone(&merge), readers);
        let opened = match opened {
            Err(error) if Reserve::default().release_if_full(&*disk, &error) => {
                recovery::open(disk, options, merge, readers)
            }
            opened => opened,
        };
        let engine = Engine::assemble(opened?, sectors);
        engine.store.reserve.ensure(&*engine.store.disk, &engine.store.options);
        Ok(engine)
    }

    fn assemble(opened: Opened, sectors: Arc<Sectors>) -> Engine {
        let Opened { store, log, lock } = opened;
        let store = Arc::new(store);
        let log_sync = Arc::new(LogSync::new(Arc::clone(log.durable()), Arc::clone(&store)));
        let compactor = Arc::new(Compactor::new(Arc::clone(&store)));
        let flusher = Arc::new(Flusher::new(
            Arc::clone(&log_sync),
            Arc::clone(&compactor),
            Arc::clone(&store),
        ));
        let writer = Writer::new(
            log,
            WriterDeps {
                flusher: Arc::clone(&flusher),
                compactor: Arc::clone(&compactor),
                log_sync,
                store: Arc::clone(&store),
            },
        );
        Engine {
            writer,
            flusher,
            compactor,
            reclaimer: Reclaimer::new(&store.tree.version()),
            store,
            warmer: Warmer::default(),
            demand: DemandMeter::default(),
            sectors,
            _lock: lock,
        }
    }

    /// Appends `batch` to the log and makes it visible to reads, as a whole.
    ///
    /// With [`Durability::Fsync`](crate::Durability::Fsync) it returns once the batch is durable: after the first fsync
    /// that starts after this call, shared with every batch that queued while the previous one ran; no delay is added.
    /// Blocks the calling thread. With [`Durability::Periodic`](crate::Durability::Periodic) it returns after the append.
    ///
    /// Back-pressure: if more than `memtables_sealed_max` memtables wait for a flush, or level 0 has `tables_l0_max`
    /// tables, the writer flushes or compacts itself first. So nothing grows without bound, and nothing deadlocks, even
    /// if [`maintain`](Engine::maintain) is never called.
    ///
    /// Cost: one log append of `batch.encoded_len()` bytes, no reads.
    ///
    /// # Errors
    /// Nothing was written: [`Error::Overloaded`] (retry later), [`Error::TooLarge`], [`Error::Closed`],
    /// [`Error::Disk`] and [`Error::Corrupt`] (from inline flush or compaction). [`Error::Poisoned`]: unknown, see
    /// [`Error::may_have_applied`].
    pub fn write(&self, batch: Batch) -> Result<(), Error> {
        self.writer.write(batch)
    }

    /// Like `write`, but returns the batch unwritten if the call would block.
    ///
    /// A write does not block if durability is [`Durability::Periodic`](crate::Durability::Periodic), the batch requires no sync,
    /// no other thread is writing, and no flush or compaction is needed first. The append then costs less than handing the batch
    /// to another thread.
    ///
    /// # Errors
    /// As [`write`](Engine::write).
    pub fn try_write(&self, batch: Batch) -> Result<Result<(), Batch>, Error> {
        self.writer.try_write(batch)
    }

    /// Deletes all existing keys in `start..end`, for example a partition that has moved away. Durable on return. Earlier
    /// snapshots and later writes are unaffected.
    ///
    /// Cost: waits for running flushes and compactions, then writes one manifest edit, regardless of the range's size. Tables
    /// entirely within the range are freed immediately, and the rest once maintenance has rewritten the overlapping tables.
    ///
    /// # Errors
    /// Nothing is dropped: [`Error::Closed`], [`Error::Overloaded`], [`Error::Disk`]. Unknown: [`Error::Poisoned`].
    pub fn drop_range(&self, range: Range<&[u8]>) -> Result<(), Error> {
        self.drop_ranges(&[range])
    }

    /// Drops several ranges with one manifest edit.
    ///
    /// # Errors
    /// As [`drop_range`](Engine::drop_range).
    pub fn drop_ranges(&self, ranges: &[Range<&[u8]>]) -> Result<(), Error> {
        self.with_reserve(|| self.writer.drop_ranges(ranges))?;
        self.reclaimer.note_drop();
        Ok(())
    }

    /// Does one bounded unit of flush, compaction or relocation; the caller repeats it from a thread while there is work.
    ///
    /// A flush writes one memtable, whatever the budget; a compaction takes about `budget` bytes from its inputs, and
    /// at least one output table's worth; a relocation counts the values that it copies, too. Several threads may call it: one
    /// flushes while another compacts, and [`Progress::Idle`] also means that other threads do all that is due.
    ///
    /// # Errors
    /// [`Error::Disk`], [`Error::Overloaded`] and [`Error::Corrupt`]: nothing changed, try again later.
    /// [`Error::Closed`], [`Error::Poisoned`]: stop.
    pub fn maintain(&self, budget: Budget) -> Result<Progress, Error> {
        self.maintain_with(budget, None)
    }

    /// Like [`maintain`](Engine::maintain), but postpones the rewrite of values in key order, and an expunge pass.
    ///
    /// # Errors
    /// As [`maintain`](Engine::maintain).
    pub fn maintain_without_rewrite(&self, budget: Budget) -> Result<Progress, Error> {
        self.maintain_with(budget, Some(Rewriting::Paused))
    }

    /// Announces `count` threads that call [`help`](Engine::help) when they are woken. Compactions and relocations are then cut
    /// into up to `1 + count` pieces, and the budget applies to each. `wake` is called for each piece that is offered.
    ///
    /// Only the first call has an effect. Maintenance never waits for a helper to start.
    pub fn set_helpers(&self, count: usize, wake: impl Fn() + Send + Sync + 'static) {
        self.compactor.helpers.get_or_init(|| Helpers { count, wake: Box::new(wake) });
    }

    /// Runs one piece of another thread's compaction or relocation, and returns whether there was one. That thread commits the
    /// result or reports the error.
    pub fn help(&self) -> bool {
        self.compactor.help()
    }

    /// Sets the test for values that expire too soon to be worth rewriting. By default, none do.
    pub fn set_expires_soon(&self, test: impl Fn(&bytes::Bytes) -> bool + Send + Sync + 'static) {
        *self.compactor.expires_soon.lock() = Some(Arc::new(test));
    }

    fn maintain_with(
        &self,
        budget: Budget,
        rewriting: Option<Rewriting>,
    ) -> Result<Progress, Error> {
        let progress = self.with_reserve(|| self.maintain_once(budget, rewriting))?;
        if progress == Progress::Idle {
            self.store.reserve.ensure(&*self.store.disk, &self.store.options);
        }
        Ok(progress)
    }

    /// Makes every completed write durable, without blocking writers. Called at each interval of
    /// [`Durability::Periodic`](crate::Durability::Periodic).
    ///
    /// # Errors
    /// [`Error::Poisoned`] if the sync fails, now or ever before; [`Error::Closed`].
    pub fn sync(&self) -> Result<(), Error> {
        self.writer.sync()
    }

    /// Verifies one live table or value file in full, bypassing the cache.
    ///
    /// A cycle begins at [`ScrubPosition::default`] and ends when a step has no `next`. Files created in the meantime are checked
    /// in this cycle or the next. `on_read` is called with the size of each block or record read, and may block to limit the
    /// rate.
    ///
    /// Cost: reads one file, up to about `table_bytes` for a table or `wal_segment_bytes_max` for a value file. Keeps one block
    /// or record in memory. Holds no lock, but pins the file while reading it.
    ///
    /// # Errors
    /// [`Error::Poisoned`]. Damaged or unreadable files are reported in the returned step instead.
    pub fn scrub(
        &self,
        from: ScrubPosition,
        on_read: &mut dyn FnMut(u64),
    ) -> Result<ScrubStep, Error> {
        scrub::scrub(&self.store, from, on_read)
    }

    /// The tables and value files whose reads have failed with `EIO`, and that wait for [`recheck_reads`](Engine::recheck_reads).
    pub fn failing_files(&self) -> Vec<String> {
        self.sectors.suspects()
    }

    /// The files in which [`recheck_reads`](Engine::recheck_reads) has found a bad sector, until they are removed.
    pub fn files_with_bad_sectors(&self) -> Vec<String> {
        self.sectors.confirmed()
    }

    /// Reads the [failing files](Engine::failing_files) again. Call it every [`RECHECK_INTERVAL`](crate::RECHECK_INTERVAL). A range that keeps
    /// failing while other reads succeed is a bad sector, and reads of it then return [`Error::Corrupt`]. Returns the files
    /// in which this call has found one.
    ///
    /// Cost: reads each of these files once, and then only its unreadable pages.
    pub fn recheck_reads(&self) -> Vec<String> {
        self.sectors.recheck()
    }

    /// The position after all files that are live now. Under steady writes a scrub may never run out of newer files, so its caller
    /// must end the cycle at such a position. Reads nothing from disk.
    pub fn scrub_end(&self) -> ScrubPosition {
        scrub::end(&self.store)
    }

    /// The position of a scrub that has read `bytes`, over any number of cycles, and the approximate bytes of one cycle. Reads
    /// nothing from disk.
    pub fn scrub_position_after(&self, bytes: u128) -> (ScrubPosition, u64) {
        scrub::position_after(&self.store, bytes)
    }

    /// Finds the keys that are unreadable because of damage to `file`, a name reported by the scrub or an error.
    ///
    /// Cost: reads a table; for a value file, all tables that point into it and the values that they point to there. `on_read`
    /// is called with the bytes of every table. Holds no lock.
    ///
    /// # Errors
    /// [`Error::Corrupt`] names another file that is damaged, too, and is to be salvaged first; [`Error::Disk`];
    /// [`Error::Poisoned`].
    pub fn survey(&self, file: &str, on_read: &mut dyn FnMut(u64)) -> Result<Survey, Error> {
        survey::survey(&self.store, file, on_read)
    }

    /// Rewrites one table that depends on the damaged `file`: the file itself, or a table that points into it. Unreadable entries
    /// within `repaired` (ascending, without overlap) are discarded. Repeat while it returns [`Salvaged::More`].
    /// If the file is in [quarantine](Engine::quarantine), lifts that instead.
    ///
    /// Discarded entries are lost, and older entries of their keys become visible again. That can undo a delete, so the caller
    /// should first check their [`remains`](Engine::remains) and overwrite them.
    ///
    /// Cost: reads and writes one table and its values in `file`. Waits for a running compaction, and blocks new ones.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if other keys are lost, too: ask [`survey`](Engine::survey) again. [`Error::Disk`],
    /// [`Error::Overloaded`]: nothing changed. [`Error::Closed`], [`Error::Poisoned`].
    pub fn salvage(&self, file: &str, repaired: &[KeyRange]) -> Result<Salvaged, Error> {
        self.compactor.salvage(file, repaired)
    }

    /// Rewrites the damaged table `file` without its unreadable blocks, so that compaction can continue. Within the `lost` ranges,
    /// reads of keys with one of the `tags` keep failing, also after a restart. Keys with other tags count as repaired, as in a
    /// [`salvage`](Engine::salvage). A later call can remove tags. Does nothing for other files.
    ///
    /// Release 0.1.2 and older cannot open the store afterwards.
    ///
    /// # Errors
    /// As [`salvage`](Engine::salvage).
    pub fn quarantine(&self, file: &str, lost: &[KeyRange], tags: KeyTags) -> Result<(), Error> {
        self.compactor.quarantine(file, lost, tags)
    }

    /// The quarantines that are in effect.
    pub fn quarantines(&self) -> Vec<Arc<Quarantine>> {
        self.store.tree.load().version.quarantines().to_vec()
    }

    /// The damaged file that has made a compaction fail since the last call.
    pub fn take_blocking_file(&self) -> Option<String> {
        self.compactor.blocking_file.lock().take()
    }

    /// The number of tables that point into the value file `file`. Calling [`salvage`](Engine::salvage) this many times rewrites
    /// each of them once, even if some calls return [`Salvaged::Again`].
    pub fn count_referrers(&self, file: &str) -> usize {
        self.compactor.count_referrers(file)
    }

    /// The options that it was opened with.
    pub fn options(&self) -> &Options {
        &self.store.options
    }

    /// How much of the values is sorted and compressed. Takes no lock.
    pub fn value_sizes(&self) -> ValueSizes {
        ValueSizes::of(&self.store.tree.version())
    }

    /// Returns counters and sizes, which are not read atomically. Waits for no I/O, except for a file removal or the creation of
    /// a spare log segment that is in progress.
    pub fn statistics(&self) -> Statistics {
        let (store, tree) = (&*self.store, self.store.tree.load_full());
        let shape = |level| {
            let tables = tree.version.level(level);
            let bytes = tables.iter().map(|live| live.table.meta().bytes).sum();
            LevelShape { tables: tables.len() as u64, bytes }
        };
        let levels: Vec<LevelShape> = (0..LEVELS).map(shape).collect();
        let values = tree.version.values();

        Statistics {
            status: store.health.status(),
            sequence_visible: store.tree.sequence_visible(),
            tables: levels.iter().map(|level| level.tables).sum(),
            tables_l0: tree.version.level(0).len() as u64,
            table_bytes: levels.iter().map(|level| level.bytes).sum(),
            levels,
            dropped_ranges: tree.version.dropped().len() as u64,
            value_files: values.len() as u64,
            value_file_bytes: values.values().map(|live| live.file.bytes()).sum(),
            value_live_bytes: values.values().map(|live| live.live_bytes).sum(),
            values: ValueSizes::of(&tree.version),
            hidden_bytes: self.reclaimer.hidden_bytes(&tree.version),
            memtable_bytes: tree.memtables().map(|memtable| memtable.bytes()).sum(),
            memtables_sealed: tree.sealed.len() as u64,
            wal_bytes: self.writer.log_bytes(),
            spare_segments: self.writer.spare_segments(),
            removals_pending: store.removals.count() as u64,
            cache: store.cache.statistics(),
            ..store.counters.collect()
        }
    }

    /// Refuses further writes, flushes every memtable and makes all data durable. Reads still work, and the directory stays
    /// locked until the engine is dropped. Idempotent.
    ///
    /// # Errors
    /// Those of a flush. The engine is closed regardless, and unflushed writes remain in the log.
    pub fn close(&self) -> Result<(), Error> {
        self.writer.close()
    }

    /// One call of maintenance:
    ///
    /// 1. Unlink files that no version needs and no reader holds any more.
    /// 2. Create the next log segment before the active one is full, so that writers need not wait for it.
    /// 3. Flush the oldest sealed memtable, if there is one. An idle store seals the active one first.
    /// 4. Sync the log if it has many unsynced bytes.
    /// 5. If nothing was flushed, run one unit of compaction or relocation, or help with another thread's unit.
    /// 6. While there are no writes, preload the key tree into the cache.
    fn maintain_once(
        &self,
        budget: Budget,
        rewriting: Option<Rewriting>,
    ) -> Result<Progress, Error> {
        self.store.health.check_writable()?;
        self.store.sweep();
        self.writer.prepare_spare()?;
        let written_bytes = self.store.counters.written_bytes.value();
        let demand = self.demand.observe(self.store.tree.sequence_visible(), written_bytes);
        let is_worth_flushing = self.store.tree.load().active.bytes()
            > self.store.options.memtable_bytes_max / IDLE_FLUSH_FRACTION;
        if self.demand.is_idle() && is_worth_flushing && self.has_space_for(Purpose::Store) {
            self.writer.seal_active()?;
        }
        let flushed =
            self.flusher.try_flush_oldest(rewriting.unwrap_or(self.demand.by_flush_rate()))?;
        let rewriting = rewriting.unwrap_or(self.demand.rewriting(demand, flushed));
        self.writer.write_behind()?;
        let has_sealed = !self.store.tree.load().sealed.is_empty();
        let step = self.compactor.step(flushed, budget, demand, rewriting)?;
        let did = match step.did {
            // Ignore errors while warming the cache: reads of the table will report them.
            None if demand == Demand::Calm => self.warmer.warm_table(&self.store).unwrap_or(None),
            did => did,
        };
        Ok(match did {
            Some(did) if has_sealed => Progress::Worked { did, pending: Pending::More },
            Some(did) => Progress::Worked { did, pending: step.pending },
            None => Progress::Idle,
        })
    }
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine")
            .field("status", &self.store.health.status())
            .finish_non_exhaustive()
    }
}
