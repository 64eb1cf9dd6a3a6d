//! Reclamation: returns the disk space of deleted data without waiting for more writes.
//!
//! Flush and compaction are driven by sizes, and a deletion is small whatever it hides. So the caller asks at regular intervals:
//!
//! 1. [`Engine::plan_reclaim`] estimates the bytes that deletions hide from a sample of their keys (`engine/sample.rs`), and decides
//!    whether freeing them is worth a pass (`policy.rs`). Values that were replaced by much shorter ones count as deleted
//!    (`engine/shrinks.rs`).
//! 2. [`Engine::begin_reclaim`] seals the memtable and starts the pass.
//! 3. [`Engine::maintain`] does the pass in ordinary units: it merges everything written so far into the deepest level, then
//!    empties the value files that hold garbage (`compactor/choose.rs`).
//!
//! `expunge.rs` has the exhaustive form of the pass, which removes every trace of deleted data.
//!
//! Invariants
//! - Nothing of this is stored: after a restart the sample is rebuilt from the memtable and the upper levels.
//! - The estimate decides only when compaction runs, never what it keeps.

mod expunge;

mod policy;

#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::batch::Purpose;
use crate::cache::CacheUse;
use crate::error::Error;
use crate::version::Version;

use super::Engine;
use super::sample::{Estimate, entry_sizes};
use super::shrinks::{Shrinks, WrittenKeys, hidden_bytes};
use super::store::Store;
use super::tree::Tree;

pub use expunge::Expunge;

use policy::Evidence;

/// Minimum number of intervals (calls of `plan_reclaim`) between the starts of two reclamation passes, unless the disk is full.
const INTERVALS_BETWEEN_PASSES: u64 = 3;

/// The count of recently deleted bytes decays by 1/16 with each call of `plan_reclaim`.
const RECENT_DECAY: u64 = 16;

/// The kind of reclamation pass that is needed to free the disk space of deleted data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reclaim {
    /// Flush, merge all levels, then empty value files.
    Everything,
    /// Only empty value files: compaction has already removed the deleted keys from the tables.
    ValueFiles,
}

/// The reclamation state that is kept between calls of `plan_reclaim`. The time between two calls is called an interval.
pub(super) struct Reclaimer {
    state: Mutex<State>,
    /// Whether all new garbage in value files is attributed to deletions rather than overwrites. This is set after a range
    /// deletion, and for the first call of `plan_reclaim`.
    counts_all: AtomicBool,
    /// The latest estimate. It has its own lock, so that reading statistics does not wait for the key lookups of `plan_reclaim`.
    published: Mutex<Published>,
}

/// The latest estimate of how much disk space deleted data occupies, as reported in the statistics.
#[derive(Clone, Copy, Default)]
struct Published {
    hidden_bytes: u64,
    /// The size of all tables and of the values that they pointed to when the estimate was made.
    referenced_bytes: u64,
}

#[derive(Default)]
struct State {
    /// The estimate of the data that deletions have made obsolete. `None` until the first call of `plan_reclaim`.
    estimate: Option<Estimate>,
    shrinks: Shrinks,
    /// The bytes that recent deletions have made obsolete, as a decaying sum.
    recent_bytes: u64,
    /// Recently deleted bytes that compaction has already turned into garbage in value files.
    exposed_bytes: u64,
    /// The bytes of garbage in value files at the last call of `plan_reclaim`.
    value_garbage_bytes: u64,
    /// The store's total of written bytes at the last call of `plan_reclaim`.
    written_bytes: u64,
    /// The total number of flushes, compactions and relocations at the last call of `plan_reclaim`.
    units: u64,
    /// The remaining calls of `plan_reclaim` before another pass may start.
    intervals_left: u64,
}

impl Engine {
    /// Whether deleted data takes enough disk space to reclaim it now. To be called every few seconds: the bytes written
    /// between two calls are the measure of load.
    ///
    /// Cost: a few hundred lookups if keys were deleted, and a few dozen if keys were written. They read only the values
    /// below small merge operands. The first call reads the tables above the deepest level, up to 256 MiB of them.
    pub fn plan_reclaim(&self) -> Option<Reclaim> {
        let store = &*self.store;
        let mut state = self.reclaimer.state.lock();
        let mut written_keys: WrittenKeys = std::mem::take(&mut *store.written_keys.lock());
        let tree = store.tree.load_full();
        let sizes = |key: &[u8]| sizes_if_replaced(store, &tree, key);
        let counters = &store.counters;
        let units =
            counters.flushes.value() + counters.compactions.value() + counters.relocations.value();
        if std::mem::replace(&mut state.units, units) != units {
            state.refresh(&tree);
        }
        let estimate = state.estimate.get_or_insert_with(|| {
            written_keys = store.deletions.rebuild(&tree);
            Estimate::default()
        });
        let (keys, hidden) = estimate.add(&store.deletions, sizes);
        let deleted_bytes = estimate.bytes();
        // A tombstone counts both as a deletion and as a value that has shrunk, so take the larger estimate instead of the sum.
        let hidden = hidden.max(state.shrinks.add(written_keys, sizes));
        let garbage_bytes = deleted_bytes.max(state.shrinks.bytes());
        state.recent_bytes = decayed(state.recent_bytes).saturating_add(hidden);
        let is_dropping = !tree.version.dropped().is_empty();
        let counts_all = self.reclaimer.counts_all.swap(is_dropping, Ordering::Relaxed);
        state.note_exposed(&tree.version, (!counts_all).then_some(keys));
        state.intervals_left = state.intervals_left.saturating_sub(1);
        let written = store.counters.written_bytes.value();
        let (table_bytes, value_bytes) = stored_bytes(&tree.version);
        let memtable_bytes: u64 = tree.memtables().map(|memtable| memtable.bytes()).sum();
        let evidence = Evidence {
            garbage_bytes,
            recent_bytes: state.recent_bytes,
            written_bytes: written - std::mem::replace(&mut state.written_bytes, written),
            table_bytes,
            data_bytes: table_bytes + value_bytes + memtable_bytes,
            garbage_bytes_min: store.options.memtable_bytes_max / policy::MEMTABLE_FRACTION,
            is_full: !self.has_space_for(Purpose::Store),
        };
        if self.compactor.is_reclaiming() {
            return None;
        }
        *self.reclaimer.published.lock() = Published {
            // Some of the garbage may be in memtables, which the reported disk sizes omit, so subtract their size.
            hidden_bytes: garbage_bytes.saturating_sub(memtable_bytes),
            referenced_bytes: referenced_bytes(&tree.version),
        };
        if state.intervals_left > 0 && !evidence.is_full {
            return None;
        }
        // The estimate may be outdated, so look the sampled keys up again before starting a pass.
        let garbage_bytes = if evidence.is_due() { state.refresh(&tree) } else { 0 };
        if (Evidence { garbage_bytes, ..evidence }).is_due() {
            return Some(Reclaim::Everything);
        }
        let exposed = state.exposed_bytes;
        let evidence = Evidence { garbage_bytes: exposed, recent_bytes: exposed, ..evidence };
        evidence.is_due().then_some(Reclaim::ValueFiles)
    }

    /// Starts a pass; [`maintain`](Engine::maintain) does the work.
    ///
    /// Cost: seals the memtable, which writers wait for.
    ///
    /// # Errors
    /// No pass was started: [`Error::Closed`], [`Error::Overloaded`], [`Error::Disk`]. Unknown: [`Error::Poisoned`].
    pub fn begin_reclaim(&self, what: Reclaim) -> Result<(), Error> {
        let mut state = self.reclaimer.state.lock();
        let mut sequence = 0;
        if what == Reclaim::Everything {
            sequence = self.with_reserve(|| self.writer.seal_active())?;
            state.estimate = state.estimate.as_ref().map(|_| Estimate::default());
            state.shrinks = Shrinks::default();
        }
        state.exposed_bytes = 0;
        state.intervals_left = INTERVALS_BETWEEN_PASSES;
        self.compactor.begin_reclaim(sequence);
        Ok(())
    }

    /// Whether the disk has enough free space for a write of `purpose`; true if it cannot be measured.
    ///
    /// Cost: one `statvfs`.
    pub fn has_space_for(&self, purpose: Purpose) -> bool {
        let Store { reserve, options, .. } = &*self.store;
        self.store.free_bytes() >= reserve.limit(options, purpose)
            || purpose != Purpose::Store && reserve.is_held()
    }

    /// Deletes the placeholder file that reserves disk space, to make room on a full disk for other files that a deletion needs.
    /// Returns whether there was one.
    pub fn release_reserve(&self) -> bool {
        self.store.reserve.is_held() && self.store.reserve.release(&*self.store.disk)
    }

    /// Runs `work`. If it fails because the disk is full and there is reserved space to release, releases it and retries once.
    pub(super) fn with_reserve<T>(&self, work: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
        match work() {
            Err(error) if self.store.reserve.release_if_full(&*self.store.disk, &error) => work(),
            result => result,
        }
    }
}

impl Reclaimer {
    /// Creates the state for a newly opened store whose live tables are `version`.
    pub(super) fn new(version: &Version) -> Reclaimer {
        let state = State { value_garbage_bytes: value_garbage(version), ..State::default() };
        Reclaimer {
            state: Mutex::new(state),
            counts_all: AtomicBool::new(true),
            published: Mutex::default(),
        }
    }

    /// The latest estimate of the bytes that deletions and much shorter values made obsolete, less what compaction has removed
    /// since.
    pub(super) fn hidden_bytes(&self, version: &Version) -> u64 {
        let published: Published = *self.published.lock();
        let removed = published.referenced_bytes.saturating_sub(referenced_bytes(version));
        published.hidden_bytes.saturating_sub(removed)
    }

    /// Records that ranges were dropped.
    pub(super) fn note_drop(&self) {
        self.counts_all.store(true, Ordering::Relaxed);
    }
}

impl State {
    /// Looks the sampled keys up again; returns the new estimate.
    fn refresh(&mut self, tree: &Tree) -> u64 {
        let deleted = self.estimate.as_mut().map_or(0, |estimate| estimate.refresh(tree));
        deleted.max(self.shrinks.refresh(|key| entry_sizes(tree, key)))
    }

    /// Adds the new garbage in value files to `exposed_bytes`, up to what recent deletions plus `deleted_keys` values of average
    /// size can explain. The rest comes from overwrites, which ordinary relocation handles. With `None`, all of it is added.
    fn note_exposed(&mut self, version: &Version, deleted_keys: Option<u64>) {
        let garbage = value_garbage(version);
        let growth = garbage.saturating_sub(self.value_garbage_bytes);
        let entries: u64 = version.tables().map(|(_, live)| live.table.meta().entries).sum();
        let mean = stored_bytes(version).1 / entries.max(1);
        let explained = deleted_keys
            .map_or(growth, |keys| keys.saturating_mul(mean).saturating_add(self.recent_bytes));
        self.exposed_bytes = (decayed(self.exposed_bytes) + growth.min(explained)).min(garbage);
        self.value_garbage_bytes = garbage;
    }
}

/// The sizes of the entries of `key`. Empty if the newest is a small merge operand that keeps the large value below it, which
/// is then no garbage.
fn sizes_if_replaced(store: &Store, tree: &Tree, key: &[u8]) -> Vec<u64> {
    let sizes = entry_sizes(tree, key);
    let older = hidden_bytes(&sizes);
    let joined = || store.view(tree).find(key, CacheUse::Bypass).ok().flatten();
    let is_amended =
        older > 0 && joined().is_some_and(|value| hidden_bytes(&[value.len(), older]) == 0);
    if is_amended { Vec::new() } else { sizes }
}

fn decayed(bytes: u64) -> u64 {
    bytes - bytes.div_ceil(RECENT_DECAY)
}

/// Bytes of all tables, and of all value files.
fn stored_bytes(version: &Version) -> (u64, u64) {
    let tables = version.tables().map(|(_, live)| live.table.meta().bytes).sum();
    (tables, version.values().values().map(|live| live.file.bytes()).sum())
}

/// Bytes of value files that no table points to.
fn value_garbage(version: &Version) -> u64 {
    version.values().values().map(|live| live.file.bytes().saturating_sub(live.live_bytes)).sum()
}

/// Bytes of all tables, and of the values that they point to.
fn referenced_bytes(version: &Version) -> u64 {
    let (tables, values) = stored_bytes(version);
    tables + values - value_garbage(version)
}
