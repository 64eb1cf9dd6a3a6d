//! [`Compactor`]: compaction and relocation, one bounded unit after the other.
//!
//! Called by maintenance, and by writers when level 0 is full; [`Flusher`](super::flusher::Flusher) and the facade use it,
//! and it depends only on the [`Store`].
//!
//! 1. `choose.rs` says which unit is due.
//! 2. The unit may be cut into pieces that other threads run in parallel (`share.rs`).
//! 3. The outcome is one edit of the manifest.
//! 4. A range drop is also one edit, and so is each table that `salvage.rs` rewrites.
//!
//! Invariants
//! - One unit, drop or salvage runs at a time.
//! - No state needs to survive a restart: an emptied value file simply has no references. The caller stores the progress of
//!   an expunge pass.

mod choose;

mod expunge;

mod stage;

mod rewrite;

mod salvage;

mod share;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::batch::Purpose;
use crate::compaction::{Demand, Expunging, Job, Outcome, Piece, split, split_relocation};
use crate::dropped::DroppedRange;
use crate::entry::Payload;
use crate::error::Error;
use crate::files::FileKind;
use crate::memtable::Memtable;
use crate::mutants::{Mutant, seeded_bug};
use crate::sstable::Table;
use crate::value_log::ExpiresSoon;
use crate::version::{LiveTable, Version};

use super::demand::Rewriting;
use super::progress::{Budget, Pending, Work};
use super::store::{Change, Store, unlink};
use super::view::ValueReader;

pub(super) use expunge::{Horizon, Pass, Sweep};
pub(super) use rewrite::OVERDUE_PERCENT;
pub use salvage::Salvaged;

use choose::{Backlog, RelocationState, Situation, Unit, choose_unit};
use share::{SharedUnit, Task};
use stage::Frames;

/// A unit of compaction writes at most about 1/8 of the free disk space, because its inputs are freed only when it ends.
const UNIT_FRACTION_OF_FREE: u64 = 8;

/// When a relocation is split between threads, each piece copies at most this many times `table_bytes`. With default options, its
/// value file is then as large as that of a relocation that is not split.
const RELOCATION_PIECE_TABLES: u64 = 2;

/// Limits on how much one compaction or relocation may write.
#[derive(Clone, Copy)]
struct UnitLimits {
    /// The work limit for each of the key ranges (pieces) into which the work is split.
    budget: Budget,
    /// The disk space that is left for the output of helper threads, after the budget of the first piece.
    spare_bytes: u64,
}

/// The caller's helper threads, which run parts of a compaction or relocation in parallel.
pub(super) struct Helpers {
    pub(super) count: usize,
    /// Wakes one helper thread.
    pub(super) wake: Box<dyn Fn() + Send + Sync>,
}

/// Merges tables downwards and empties value files.
pub(super) struct Compactor {
    /// Locked while a unit of compaction or relocation runs, so that only one runs at a time.
    running: Mutex<RelocationState>,
    /// Set while the space of deleted data is being reclaimed. Tables with entries up to this sequence number are then merged
    /// into the deepest level.
    reclaiming: Mutex<Option<u64>>,
    /// The latest expunge pass. Locked after `running` and `reclaiming`, and never during I/O.
    pub(super) expunge: Mutex<Option<Pass>>,
    /// The running unit, if it is split into key ranges (pieces) that other threads may work on.
    offered: Mutex<Option<Arc<SharedUnit>>>,
    /// The number of `maintain` calls since the last merge began that found the compactor busy. It estimates how many threads are
    /// available to share the next merge.
    helpers_seen: AtomicUsize,
    pub(super) helpers: OnceLock<Helpers>,
    /// The size of the values waiting to be sorted and compressed, as a percentage of the size at which writers are throttled.
    pub(super) backlog_percent: AtomicU64,
    pub(super) expires_soon: Mutex<Option<Arc<ExpiresSoon>>>,
    /// The damaged file that the last failed unit could not read.
    pub(super) blocking_file: Mutex<Option<String>>,
    store: Arc<Store>,
}

/// The result of one maintenance step.
pub(super) struct Step {
    pub(super) did: Option<Work>,
    pub(super) pending: Pending,
}

impl Compactor {
    pub(super) fn new(store: Arc<Store>) -> Compactor {
        Compactor {
            running: Mutex::default(),
            reclaiming: Mutex::default(),
            expunge: Mutex::default(),
            offered: Mutex::default(),
            helpers_seen: AtomicUsize::new(0),
            helpers: OnceLock::new(),
            backlog_percent: AtomicU64::new(0),
            expires_soon: Mutex::default(),
            blocking_file: Mutex::default(),
            store,
        }
    }

    /// Starts a reclamation pass over the entries up to `sequence`, all of which are in tables or sealed memtables.
    pub(super) fn begin_reclaim(&self, sequence: u64) {
        let mut reclaiming = self.reclaiming.lock();
        *reclaiming = Some(sequence).max(*reclaiming);
    }

    /// Whether a reclamation pass is running.
    pub(super) fn is_reclaiming(&self) -> bool {
        self.reclaiming.lock().is_some()
    }

    /// Runs one unit of work if any is due, after waiting for the running one.
    pub(super) fn compact(&self, budget: Budget, demand: Demand) -> Result<Option<Work>, Error> {
        self.run_unit(&mut self.running.lock(), budget, demand, Rewriting::Paused)
    }

    /// Runs one compaction or relocation, or helps with the one that another thread is running. Does neither if the caller has
    /// just flushed. Also reports whether more work is due.
    pub(super) fn step(
        &self,
        flushed: Option<Work>,
        budget: Budget,
        demand: Demand,
        rewriting: Rewriting,
    ) -> Result<Step, Error> {
        let Some(mut emptying) = self.running.try_lock() else {
            self.helpers_seen.fetch_add(usize::from(flushed.is_none()), Ordering::Relaxed);
            let has_helped = flushed.is_none() && self.help();
            return Ok(if has_helped {
                Step { did: Some(Work::Compaction), pending: Pending::More }
            } else {
                Step { did: flushed, pending: Pending::Nothing }
            });
        };
        let did = match flushed {
            Some(_) => flushed,
            None => self.run_unit(&mut emptying, budget, demand, rewriting)?,
        };
        let has_more = did.is_some()
            && self.choose(&mut emptying, self.situation(demand, rewriting)).is_some();
        let pending = if has_more { Pending::More } else { Pending::Nothing };
        Ok(Step { did, pending })
    }

    /// Drops the entries of `ranges` up to `sequence`, all of which are in tables or older memtables.
    pub(super) fn drop_ranges(&self, ranges: &[Range<&[u8]>], sequence: u64) -> Result<(), Error> {
        let _running = self.running.lock();
        self.store.value_files.dictionaries().retire();
        let some = ranges.iter().filter(|range| range.start < range.end);
        let dropped = some.map(|range| DroppedRange {
            id: self.store.file_ids.mint(),
            start: Bytes::copy_from_slice(range.start),
            end: Bytes::copy_from_slice(range.end),
            sequence,
        });
        let drops: Vec<DroppedRange> = dropped.collect();
        let version = self.store.tree.version();
        let is_whole = |live: &LiveTable| {
            // A table added since the drop took its sequence number may hold newer writes, so it must not be removed.
            live.table.meta().sequence_max <= sequence
                && drops.iter().any(|dropped| dropped.covers(live.key_first(), live.key_last()))
        };
        let whole: Vec<Arc<Table>> = version
            .tables()
            .filter(|(_, live)| is_whole(live))
            .map(|(_, live)| Arc::clone(&live.table))
            .collect();
        assert!(whole.iter().all(|table| table.meta().sequence_max <= sequence));
        drop(version);
        let change = Change {
            removes: whole.iter().map(|table| table.meta().file_id).collect(),
            obsolete: whole,
            drops,
            ..Change::default()
        };
        self.store.install(change, None)?;
        self.store.sweep();
        Ok(())
    }

    fn situation(&self, demand: Demand, rewriting: Rewriting) -> Situation {
        let free_bytes_min = self.store.reserve.limit(&self.store.options, Purpose::Store);
        Situation { demand, rewriting, free_bytes: self.store.free_bytes(), free_bytes_min }
    }

    /// Chooses the next unit of background work, and returns it with the set of tables that the choice was based on.
    fn choose(
        &self,
        emptying: &mut RelocationState,
        situation: Situation,
    ) -> Option<(Unit, Arc<Version>)> {
        let Store { options, tree, .. } = &*self.store;
        let mut reclaiming = self.reclaiming.lock();
        // Lock before loading the tree, which then has the memtable that the pass has sealed.
        let mut expunge = self.expunge.lock();
        let tree = tree.load_full();
        if let Some(pass) = &mut *expunge {
            pass.advance(&self.store, &tree, &mut emptying.stage);
        }
        // Postpone the reclamation pass until the memtables that it covers have been flushed.
        let oldest = tree.sealed.last().map(|memtable| memtable.sequence_last());
        let waits = oldest.is_some() && oldest <= *reclaiming;
        let pass = if waits { &mut None } else { &mut *reclaiming };
        let backlog = emptying.rewrite.update(options, &tree.version, &emptying.damaged);
        // Report no backlog if the disk has no room for sorting values, because throttling writers would not help then.
        let has_room = situation.rewrite_room() >= options.wal_segment_bytes_max;
        let unsorted_percent = if has_room { backlog } else { 0 };
        self.backlog_percent.store(unsorted_percent, Ordering::Relaxed);
        let backlog = Backlog { reclaiming: pass, unsorted_percent, expunge: expunge.as_ref() };
        let unit = choose_unit(options, emptying, &tree.version, situation, backlog)?;
        Some((unit, Arc::clone(&tree.version)))
    }

    /// Abandons planned work after `error`, so that the next attempt does not fail in the same way.
    fn replan(&self, emptying: &mut RelocationState, error: &Error) {
        match error {
            // The files to relocate were chosen when the disk had more room, so forget them and choose again.
            Error::Overloaded { .. } => {
                emptying.files_to_empty.clear();
                emptying.rewrite.pass.clear();
                emptying.stage.release_unless(|_| false);
            }
            // A damaged table cannot be merged, so a reclamation pass skips its remaining merges and only empties value files.
            Error::Corrupt { file, .. } => {
                *self.blocking_file.lock() = Some(file.clone());
                emptying.rewrite.damaged_table = FileKind::parse(file).map(|(_, id)| id);
                let mut reclaiming = self.reclaiming.lock();
                *reclaiming = reclaiming.map(|_| 0);
            }
            _ => {}
        }
    }

    fn run_unit(
        &self,
        emptying: &mut RelocationState,
        budget: Budget,
        demand: Demand,
        rewriting: Rewriting,
    ) -> Result<Option<Work>, Error> {
        let store = &*self.store;
        store.health.check_readable()?;
        let situation = self.situation(demand, rewriting);
        let Some((unit, version)) = self.choose(emptying, situation) else {
            return Ok(None);
        };
        let room =
            (situation.free_bytes / UNIT_FRACTION_OF_FREE).max(store.options.table_bytes / 16);
        // Raise the budget to one table if the disk has room, because a smaller one would produce many small tables.
        let budget = Budget { bytes: budget.bytes.max(store.options.table_bytes).min(room) };
        let spare_bytes = if situation.is_short() { 0 } else { room - budget.bytes };
        let limits = UnitLimits { budget, spare_bytes };
        let (work, task, files_to_empty) = match &unit {
            Unit::Merge(inputs) => {
                (Work::Compaction, Task::Merge(inputs.clone()), &emptying.files_to_empty)
            }
            Unit::Sample(file_id) => {
                self.sample(emptying, &version, *file_id);
                return Ok(Some(Work::Relocation));
            }
            Unit::Relocate(table) | Unit::Rewrite(table) => {
                let RelocationState { files_to_empty, rewrite, stage, .. } = &mut *emptying;
                let (files_to_empty, frames) = match unit {
                    Unit::Rewrite(_) => (&rewrite.pass, self.rewrite_frames()),
                    _ => (&*files_to_empty, Frames::Renew),
                };
                // Subtract the expected size of the output from the disk space that staging (a temporary sorted copy) may use.
                let output: u64 = files_to_empty
                    .iter()
                    .filter_map(|id| version.values().get(id))
                    .map(|live| live.live_bytes)
                    .sum();
                let room = (3 * situation.rewrite_room()).saturating_sub(output);
                // Skip staging while space is short: `choose_unit` then discards the staged data on every call, so it would never
                // finish.
                if !situation.is_short() && stage.step(store, &version, files_to_empty, room) {
                    return Ok(Some(Work::Relocation));
                }
                let task = Task::Relocate(*table, Arc::clone(&stage.staging), frames);
                (Work::Relocation, task, files_to_empty)
            }
        };
        let outcome = self.divide(&version, &task, files_to_empty, limits).and_then(|pieces| {
            self.run_shared(SharedUnit::new(&version, task, pieces, files_to_empty, budget))
        });
        let outcome =
            store.health.settle(outcome).inspect_err(|error| self.replan(emptying, error))?;
        drop(version);
        self.count_unit(work, &outcome);
        emptying.note_damaged(&outcome.damaged);
        if work == Work::Relocation && seeded_bug(Mutant::EmptiedFileUnlinkedEarly) {
            let kinds = [FileKind::Segment, FileKind::Values];
            let names = emptying
                .files_to_empty
                .union(&emptying.rewrite.pass)
                .flat_map(|id| kinds.map(|kind| kind.name(*id)));
            names.for_each(|name| _ = unlink(&*store.disk, &name));
        }
        store.install(outcome.into(), None)?;
        store.sweep();
        Ok(Some(work))
    }

    fn expunging(&self) -> Expunging {
        self.expunge.lock().as_ref().map_or(Expunging::No, Pass::rules)
    }

    /// A rewrite keeps compressed values and their dictionaries, unless an expunge pass is removing the old dictionaries.
    fn rewrite_frames(&self) -> Frames {
        match self.expunging() {
            Expunging::Rewriting { .. } if !seeded_bug(Mutant::DictionaryReused) => Frames::Renew,
            _ => Frames::Keep,
        }
    }

    /// Whether the disk has room for a sorted copy of the values of `memtable`, and few of them expire soon.
    pub(super) fn is_worth_sorting(&self, memtable: &Memtable) -> bool {
        let test = self.expires_soon.lock().clone();
        let mut all = 0;
        let mut expiring = 0;
        let walked = memtable.walk(&[], |_, stack| {
            if let Some(Payload::Logged { bytes, .. } | Payload::Inline(bytes)) =
                stack.payloads().next()
                && bytes.len() as u64 >= self.store.options.value_separation_bytes
            {
                all += bytes.len() as u64;
                if test.as_ref().is_some_and(|test| test(bytes)) {
                    expiring += bytes.len() as u64;
                }
            }
            stack.clear();
            Ok::<_, Error>(())
        });
        let room = self.situation(Demand::Busy, Rewriting::Early).rewrite_room();
        walked.is_ok() && all <= room && expiring <= all / rewrite::EXPIRING_FRACTION
    }

    /// Estimates how much of a value file is about to expire.
    fn sample(&self, emptying: &mut RelocationState, version: &Version, file_id: u64) {
        let test = self.expires_soon.lock().clone();
        let separation = self.store.options.value_separation_bytes;
        let lasting = test
            .zip(version.values().get(&file_id))
            .map(|(test, live)| live.file.lasting_bytes(&*test, separation));
        emptying.rewrite.lasting_bytes.insert(file_id, lasting.unwrap_or(u64::MAX));
    }

    /// Cuts `task` into one piece for this thread and one for each helper, as far as their output fits in `spare_bytes` of disk
    /// space. Without helpers, a merge gets one extra piece for each `maintain` call that found a unit running.
    fn divide(
        &self,
        version: &Version,
        task: &Task,
        files_to_empty: &BTreeSet<u64>,
        UnitLimits { budget, spare_bytes }: UnitLimits,
    ) -> Result<Vec<Piece>, Error> {
        let options = &self.store.options;
        let piece_bytes =
            options.table_bytes.saturating_mul(RELOCATION_PIECE_TABLES).min(budget.bytes).max(1);
        let fitting = usize::try_from(spare_bytes / piece_bytes).unwrap_or(usize::MAX);
        let helpers = self.helpers.get().map_or(0, |helpers| helpers.count.min(fitting));
        match task {
            Task::Relocate(first, ..) => {
                split_relocation(version, *first, files_to_empty, 1 + helpers, piece_bytes)
            }
            // Give each full table of the lower level its own piece.
            Task::Merge(inputs) if helpers > 0 => {
                Ok(split(version, inputs, 1 + helpers, options.table_bytes.div_ceil(2)))
            }
            Task::Merge(inputs) => {
                let callers = 1 + self.helpers_seen.swap(0, Ordering::Relaxed);
                Ok(split(version, inputs, callers.min(options.subcompactions_max), budget.bytes))
            }
        }
    }

    /// Offers the pieces of `unit` to other threads, runs those that none takes, and waits for the rest.
    fn run_shared(&self, unit: SharedUnit) -> Result<Outcome, Error> {
        let unit = Arc::new(unit);
        if unit.spare_pieces() > 0 {
            *self.offered.lock() = Some(Arc::clone(&unit));
        }
        if let Some(Helpers { wake, .. }) = self.helpers.get() {
            (0..unit.spare_pieces()).for_each(|_| wake());
        }
        while self.run_piece(&unit) {}
        *self.offered.lock() = None;
        let (mut parts, mut failed) = (Vec::new(), None);
        for result in unit.wait() {
            match result {
                Ok(part) => parts.push(part),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        let Some(error) = failed else {
            return Ok(unit.combine(parts));
        };
        // If any piece fails, discard the output of all pieces.
        let tables = parts.into_iter().flat_map(|part| part.finished.tables);
        let tables: Vec<Arc<Table>> = tables.collect();
        self.store.remove_unused(&tables);
        Err(error)
    }

    /// Runs one piece of another thread's compaction or relocation. Returns false if no piece is available.
    pub(super) fn help(&self) -> bool {
        let offered = self.offered.lock().clone();
        let has_helped = offered.is_some_and(|unit| self.run_piece(&unit));
        self.store.counters.subcompactions.add(u64::from(has_helped));
        has_helped
    }

    /// Runs an unclaimed piece of `unit`. Returns false if there is none.
    fn run_piece(&self, unit: &SharedUnit) -> bool {
        let Some(piece) = unit.take(&self.store.health) else {
            return false;
        };
        piece.run(self);
        true
    }

    fn job<'a>(
        &'a self,
        reading: &'a ValueReader<'a>,
        files_to_empty: &'a BTreeSet<u64>,
        budget: Budget,
    ) -> Job<'a> {
        Job {
            context: self.store.output_context(reading),
            merge: &*self.store.merge,
            budget_bytes: budget.bytes,
            files_to_empty,
            dropped: reading.version.dropped(),
            expunging: self.expunging(),
        }
    }

    fn count_unit(&self, work: Work, outcome: &Outcome) {
        let counters = &self.store.counters;
        let written = outcome.counts.table_bytes + outcome.counts.value_bytes;
        if work == Work::Relocation {
            counters.relocations.add(1);
            counters.relocated_bytes.add(written);
        } else {
            assert!(work == Work::Compaction, "a unit is one or the other");
            counters.compactions.add(1);
            counters.compacted_bytes.add(written);
            counters.compaction_bytes.add(outcome.taken_bytes);
        }
        counters.count_outputs(&outcome.counts);
    }
}
