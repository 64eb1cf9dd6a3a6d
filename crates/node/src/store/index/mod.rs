//! A node's secondary indexes: entries for its own records, in a second store that can always be rebuilt.
//!
//! ```text
//! main store ── keys written since the position ──▶ follow.rs ─┐
//!            └─ the records of a partition ───────▶ build.rs ──┴▶ writer.rs ─▶ index store ─▶ list.rs ─▶ query
//! ```
//!
//! 1. The topology defines the indexes. The store and its workers (`workers.rs`) exist from the first index on.
//! 2. Each node builds an index when it learns of it, and lists only partitions that are built.
//! 3. If passes fall behind, stripes pause after they have written indexed keys. A failing store slows nothing.
//!
//! Invariant: in a built partition, every record that was last written at or before the position has all its entries. Other
//! entries may exist: they only propose keys.
//!
//! Source: `docs/internals/indexes.md`.

mod verify;
mod workers;
mod list;
mod follow;
mod build;
mod writer;
mod store;
mod gaps;
mod layout;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::directory::Progress;
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::index::Index;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::Topology;
use atoll_storage::{Expunge, KeyRange};
use parking_lot::{Mutex, RwLock};

use super::meta::Meta;
use super::replica::Replica;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::runtime::workers::Workers;
use crate::telemetry::conditions::Conditions;

use store::{IndexError, Store, is_damage};
use workers::{Compactor, Indexer};
use writer::Writer;

pub(crate) use list::{EntryLists, EntryRequest};
pub use store::IndexFolder;

/// Passes that take longer than this slow down the writes of indexed keys.
const LAG_MAX: Duration = Duration::from_millis(100);

/// A stripe pauses for each indexed key for the excess lag divided by this: 100 µs at a lag of 200 ms.
const LAG_PER_PAUSE: u32 = 1_000;

/// The indexes of one node. Cheap to clone.
#[derive(Clone)]
pub struct Indexes {
    inner: Arc<Inner>,
}

/// What the indexes use of their node.
pub(crate) struct IndexParts {
    pub(crate) env: Env,
    pub(crate) tasks: Tasks,
    pub(crate) workers: Workers,
    pub(crate) conditions: Conditions,
    pub(crate) meta: Arc<Meta>,
    pub(crate) replica: Replica,
    pub(crate) folder: IndexFolder,
    /// This process, and the main store's sequence number at its start.
    pub(crate) start: Progress,
}

/// The totals of a node's queries since it started.
#[derive(Debug, Default)]
pub(crate) struct QueryCounts {
    pub(crate) pages: AtomicU64,
    pub(crate) nodes_asked: AtomicU64,
    pub(crate) second_reads: AtomicU64,
    pub(crate) entries_examined: AtomicU64,
}

struct Inner {
    env: Env,
    tasks: Tasks,
    workers: Workers,
    conditions: Conditions,
    meta: Arc<Meta>,
    replica: Replica,
    folder: IndexFolder,
    start: Progress,
    /// The indexes of the topology, in the order of their keyspaces and names.
    definitions: RwLock<Arc<[Arc<Index>]>>,
    /// Blocking jobs hold a read guard while they use the store, so that its files are removed only when it is closed.
    open: RwLock<Option<Open>>,
    /// Lets one listing at a time wait for the writer.
    follower: Arc<tokio::sync::Mutex<()>>,
    has_workers: AtomicBool,
    /// Whether the folder may have files.
    has_files: AtomicBool,
    /// Whether the store must be emptied.
    is_damaged: AtomicBool,
    lag_micros: AtomicU64,
    counts: QueryCounts,
}

struct Open {
    store: Arc<Store>,
    writer: Mutex<Writer>,
}

impl Indexes {
    pub(crate) fn new(parts: IndexParts) -> Self {
        let IndexParts { env, tasks, workers, conditions, meta, replica, folder, start } = parts;
        let has_files = AtomicBool::new(folder.existed);
        let (definitions, open, has_workers, is_damaged, lag_micros, counts) = Default::default();
        let inner = Inner {
            env,
            tasks,
            workers,
            conditions,
            meta,
            replica,
            folder,
            start,
            definitions,
            open,
            follower: Arc::default(),
            has_workers,
            has_files,
            is_damaged,
            lag_micros,
            counts,
        };
        Self { inner: Arc::new(inner) }
    }

    /// Takes the definitions from `topology`, and starts the workers if they have anything to do.
    pub(crate) fn define(&self, topology: &Topology) {
        let inner = &self.inner;
        let all = topology
            .indexes()
            .flat_map(|(keyspace, indexes)| indexes.iter().map(move |it| (keyspace, it)));
        let all: Vec<_> = all.collect();
        let known = self.definitions();
        if !known.iter().map(|it| (it.keyspace, (&it.name, &it.definition))).eq(all.iter().copied())
        {
            let new = all.iter().map(|(id, (name, definition))| {
                Index::new(*id, (*name).clone(), (*definition).clone())
            });
            self.set_definitions(new.map(Arc::new).collect());
        }
        if (!all.is_empty() || self.has_files()) && !inner.has_workers.swap(true, Ordering::AcqRel)
        {
            inner.workers.start(&inner.tasks, "indexes", Indexer::new(self.clone()));
            let compactor = Compactor { indexes: self.clone(), reclaim_at: MonoTime::default() };
            inner.workers.start(&inner.tasks, "indexes", compactor);
        }
    }

    /// The index `name` of `keyspace`.
    pub(crate) fn find(&self, keyspace: KeyspaceId, name: &Name) -> Option<Arc<Index>> {
        let definitions = self.inner.definitions.read();
        let place = definitions
            .binary_search_by_key(&(keyspace, name), |index| (index.keyspace, &index.name));
        definitions.get(place.ok()?).cloned()
    }

    /// Each index, with the number of its partitions that are built.
    pub(crate) fn progress(&self) -> Vec<(Arc<Index>, u32)> {
        let (followed, all) = (self.followed(), self.inner.replica.partitions().count());
        let built = |index: &Arc<Index>| {
            let place = followed.binary_search_by_key(&(index.keyspace, &index.name), |it| {
                (it.index.keyspace, &it.index.name)
            });
            let local = followed.get(place.ok()?).filter(|local| local.index.id == index.id)?;
            Some(all - local.unbuilt.lock().count())
        };
        self.definitions().iter().map(|index| (index.clone(), built(index).unwrap_or(0))).collect()
    }

    /// Whether `partition`, or every partition, is built in all indexes of the keyspaces that `is_meant` accepts.
    pub(crate) fn is_built(
        &self,
        partition: Option<Partition>,
        is_meant: &dyn Fn(KeyspaceId) -> bool,
    ) -> bool {
        let (definitions, followed) = (self.definitions(), self.followed());
        let unlisted = self.inner.replica.index_signals().unlisted.lock();
        let is_place = |other| partition.is_none_or(|partition| partition == other);
        let is_built = |index: &Arc<Index>| {
            let local = followed.iter().find(|local| local.index.id == index.id);
            local.is_some_and(|local| {
                partition.map_or_else(|| local.unbuilt.lock().count() == 0, |it| local.is_built(it))
            })
        };
        definitions.iter().filter(|index| is_meant(index.keyspace)).all(is_built)
            && !unlisted
                .ingested
                .iter()
                .any(|(keyspace, other)| is_meant(*keyspace) && is_place(*other))
    }

    /// The disk space of the store. Blocks.
    pub(crate) fn bytes(&self) -> u64 {
        let statistics = self.inner.open.read().as_ref().map(|open| open.store.engine.statistics());
        statistics.map_or(0, |all| all.table_bytes + all.wal_bytes)
    }

    /// How long the current pass has taken, or the last one if writes have followed it.
    pub(crate) fn lag(&self) -> Duration {
        Duration::from_micros(self.inner.lag_micros.load(Ordering::Relaxed))
    }

    pub(crate) fn counts(&self) -> &QueryCounts {
        &self.inner.counts
    }

    /// Whether the store may have files.
    pub(crate) fn has_files(&self) -> bool {
        self.inner.has_files.load(Ordering::Acquire)
    }

    /// Runs `salvage`, which may uncover older records in `ranges` without writing them. Their partitions are durably marked
    /// for a build first, and nothing is built meanwhile. Blocks on disk.
    pub(crate) fn around_salvage<T>(
        &self,
        ranges: &[KeyRange],
        salvage: impl FnOnce() -> T,
    ) -> Result<T, String> {
        if seeded_bug(Mutant::SalvageKeepsReady) {
            return Ok(salvage());
        }
        if let Some(open) = &*self.inner.open.read() {
            let mut writer = open.writer.lock();
            let marked = writer.define(&self.definitions()).and_then(|()| {
                for range in ranges {
                    let [first, last] =
                        [&range.first, &range.last].map(|key| writer.partition_of(key).0);
                    (first..=last)
                        .for_each(|number| writer.mark_unbuilt(Partition(number), &|_| true));
                }
                writer.save().and_then(|()| open.store.engine.sync())
            });
            if marked.is_ok() {
                self.inner.replica.index_signals().changed.notify_one();
                return Ok(salvage());
            }
        }
        let mut open = self.inner.open.write();
        self.empty(&mut open).map_err(|error| error.to_string())?;
        Ok(salvage())
    }

    /// Drops the entries of `keyspaces`, which must have no records, and begins to remove all traces of dropped data from the
    /// files. Blocks on disk.
    pub(crate) fn begin_erasure(&self, keyspaces: &BTreeSet<KeyspaceId>) -> Result<(), String> {
        let erase = |open: &Open| {
            let (mut writer, all) = (open.writer.lock(), self.definitions());
            writer.define(
                &all.iter().filter(|index| !keyspaces.contains(&index.keyspace)).cloned().collect(),
            )?;
            open.store.engine.begin_expunge().map(drop)
        };
        let erased = self
            .prepare()
            .and_then(|()| Ok(self.inner.open.read().as_ref().map_or(Ok(()), erase)?));
        erased.map_err(|error| self.noted(error).to_string())
    }

    /// Whether the erasure has ended. It also has if the store was emptied since. Blocks on disk.
    pub(crate) fn is_erased(&self) -> Result<bool, String> {
        let open = self.inner.open.read();
        let Some(open) = &*open else { return Ok(!self.has_files()) };
        let pass = open
            .store
            .engine
            .poll_expunge()
            .map_err(|error| self.noted(error.into()).to_string())?;
        Ok(pass.is_none_or(Expunge::is_done))
    }

    /// Closes the store, after its workers have stopped. A failure costs at most a build. Blocks on disk.
    pub(crate) fn close(&self) {
        let Some(Open { store, writer }) = self.inner.open.write().take() else { return };
        if let Err(error) = writer.into_inner().save().and_then(|()| store.engine.close()) {
            tracing::warn!(%error, "the index store was not closed cleanly");
        }
    }

    fn definitions(&self) -> Arc<[Arc<Index>]> {
        self.inner.definitions.read().clone()
    }

    fn set_definitions(&self, definitions: Arc<[Arc<Index>]>) {
        let signals = self.inner.replica.index_signals();
        signals.set_keyspaces(definitions.iter().map(|index| index.keyspace).collect());
        *self.inner.definitions.write() = definitions;
        signals.changed.notify_one();
    }

    /// The indexes of the store, for a task that must not wait. There are none while the store is being opened or emptied.
    fn followed(&self) -> Arc<[Arc<store::LocalIndex>]> {
        let open = self.inner.open.try_read();
        open.and_then(|open| Some(open.as_ref()?.store.indexes())).unwrap_or_default()
    }

    /// The partitions that remain to be built, in all indexes.
    pub(crate) fn unbuilt_count(&self) -> u64 {
        let all = self.inner.replica.partitions().count();
        self.progress().iter().map(|(_, built)| u64::from(all - built)).sum()
    }

    /// Empties the store if it is damaged or unused, and opens it if there are indexes. Blocks on disk.
    fn prepare(&self) -> Result<(), IndexError> {
        let (inner, is_used) = (&self.inner, !self.definitions().is_empty());
        let is_useless =
            || inner.is_damaged.load(Ordering::Acquire) || !is_used && self.has_files();
        if !is_useless() && inner.open.read().is_some() == is_used {
            return Ok(());
        }
        let mut open = inner.open.write();
        if is_useless() {
            self.empty(&mut open)?;
        }
        if is_used && open.is_none() {
            let history = inner.meta.start_history().map_err(std::io::Error::other)?;
            inner.has_files.store(true, Ordering::Release);
            let store = Arc::new(inner.folder.open(&history, inner.start)?);
            *open = Some(Open {
                writer: Mutex::new(Writer::new(store.clone(), inner.replica.clone(), inner.start)),
                store,
            });
        }
        Ok(())
    }

    fn empty(&self, open: &mut Option<Open>) -> Result<(), IndexError> {
        *open = None;
        self.set_lag(Duration::ZERO);
        if self.has_files() {
            // If this fails, the files that remain must not be opened.
            self.inner.is_damaged.store(true, Ordering::Release);
            self.inner.folder.empty()?;
        }
        self.inner.has_files.store(false, Ordering::Release);
        self.inner.is_damaged.store(false, Ordering::Release);
        Ok(())
    }

    /// Like [`Writer::follow`], for the current definitions. It also sets the pause of the stripes.
    fn follow(&self, writer: &mut Writer, sequence: u64) -> Result<bool, IndexError> {
        let Inner { env, replica, .. } = &*self.inner;
        writer.define(&self.definitions())?;
        let now = env.mono();
        let began = writer.pass.as_ref().map_or(now, |pass| pass.began);
        let has_caught_up = writer.follow(sequence, now)?;
        let is_behind = writer.store.position.load(Ordering::Acquire) < replica.sequence();
        self.set_lag(if is_behind { env.mono().since(began) } else { Duration::ZERO });
        Ok(has_caught_up)
    }

    fn set_lag(&self, lag: Duration) {
        self.inner
            .lag_micros
            .store(u64::try_from(lag.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
        self.inner.replica.index_signals().set_pause(lag.saturating_sub(LAG_MAX) / LAG_PER_PAUSE);
    }

    /// Stops slowing down writes after a failure of the store, and has a damaged store emptied.
    fn noted(&self, error: IndexError) -> IndexError {
        if let IndexError::Store(failure) = &error {
            self.set_lag(Duration::ZERO);
            if is_damage(failure) && !self.inner.is_damaged.swap(true, Ordering::AcqRel) {
                tracing::warn!(%failure, "the indexes are damaged, and are built again");
                self.inner.replica.index_signals().changed.notify_one();
            }
        }
        error
    }
}
