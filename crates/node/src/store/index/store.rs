//! The open index store: a second instance of the storage engine, and what is kept in memory about it.
//!
//! Invariants
//! - A store is used only if it has this format, and the main store still has every write that it may have read.
//! - Its log is not synced. A power loss takes a suffix of its batches, and the position goes back with them.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use atoll_protocol::codec::decode_payload;
use atoll_protocol::directory::Progress;
use atoll_protocol::feed::{Position, StartHistory};
use atoll_protocol::index::{Index, IndexId};
use atoll_protocol::limits::INDEX_ENTRY_BYTES_MAX;
use atoll_protocol::record::Lock;
use atoll_protocol::token::Partition;
use atoll_storage::{Compression, Disk, Durability, Engine, Error, Options, ScanLimit};
use bytes::Bytes;
use parking_lot::Mutex;

use super::gaps::Gaps;
use super::layout::{self, FORMAT, PartitionSet, STATE, Section, Slot, State};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::disk::{DiskFolder, empty_folder};
use crate::store::replica::{JoinRecords, ReplicaError, StoredKey};

/// The folder of the index store in the data directory.
const FOLDER: &str = "indexes";

/// The main store's memtable size divided by that of the index store. At most three are in memory.
const MEMTABLE_FRACTION: u64 = 4;

/// The main store's cache size divided by that of the index store.
const CACHE_FRACTION: u64 = 8;

/// A query reads every table of level 0, so they are compacted at this number.
const TABLES_L0_TRIGGER: usize = 4;

/// The page size for reading whole sections.
const PAGE: ScanLimit = ScanLimit { entries_max: 1_024, bytes_max: 1 << 20 };

/// Where a node keeps its indexes. The folder is created with the first index.
#[derive(Clone)]
pub struct IndexFolder {
    root: Arc<dyn Disk>,
    options: Options,
    /// Whether the folder existed when the node started.
    pub(super) existed: bool,
}

/// Why the indexes cannot make progress.
#[derive(Debug, thiserror::Error)]
pub(super) enum IndexError {
    #[error("a record cannot be read: {0}")]
    Records(#[from] ReplicaError),
    #[error("the index store has failed: {0}")]
    Store(#[from] Error),
    #[error("the folder `{FOLDER}` cannot be used: {0}")]
    Folder(#[from] io::Error),
}

/// An index on this node. If its entries are dropped, it is replaced by a new one.
pub(super) struct LocalIndex {
    pub(super) index: Arc<Index>,
    pub(super) slot: Slot,
    pub(super) unbuilt: Mutex<PartitionSet>,
    pub(super) gaps: Mutex<Gaps>,
}

/// The ID and the unbuilt partitions of a stored index; `None` if they are missing.
pub(super) type StoredIndex = Option<(IndexId, PartitionSet)>;

/// The open store.
pub(super) struct Store {
    pub(super) engine: Engine,
    /// The indexes that are followed, in the order of their keyspaces. Only the writer changes the list.
    pub(super) indexes: Mutex<Arc<[Arc<LocalIndex>]>>,
    /// The indexed keys that are locked, as of the position.
    pub(super) locks: Mutex<BTreeMap<StoredKey, Lock>>,
    /// All writes up to this sequence number are indexed, in the partitions that are built.
    pub(super) position: AtomicU64,
}

impl IndexFolder {
    /// The folder in `root`, whose entries are `names`, beside a main store with these `options`.
    pub fn new(root: Arc<dyn Disk>, names: &[String], options: &Options) -> Self {
        let part = |bytes: u64| (bytes / MEMTABLE_FRACTION).max(1);
        let options = Options {
            memtable_bytes_max: part(options.memtable_bytes_max),
            memtables_sealed_max: 1,
            wal_segment_bytes_max: part(options.wal_segment_bytes_max),
            level_bytes_base: part(options.level_bytes_base),
            table_bytes: part(options.table_bytes),
            tables_l0_trigger: options.tables_l0_trigger.min(TABLES_L0_TRIGGER),
            cache_bytes: options.cache_bytes / CACHE_FRACTION,
            compression_bottom: Compression::Lz4,
            value_separation_bytes: u64::MAX,
            key_bytes_max: layout::HEAD_BYTES + INDEX_ENTRY_BYTES_MAX,
            reserve_bytes: 0,
            durability: Durability::Periodic,
            ..options.clone()
        };
        Self { root, options, existed: names.iter().any(|name| name == FOLDER) }
    }

    /// Opens the store for the process `start`, and empties it first if it cannot be used. Blocks on disk.
    pub(super) fn open(
        &self,
        history: &StartHistory,
        start: Progress,
    ) -> Result<Store, IndexError> {
        self.root.create_dir(FOLDER)?;
        let has_survived = |read: Progress| {
            let [read_up_to, start] =
                [read, start].map(|progress| Position { generation: 0, progress });
            // The history judges only the next start. This one may have begun on an older copy.
            let is_behind =
                read.boot != start.progress.boot && start.progress.sequence < read.sequence;
            history.resolve(&read_up_to, &start) >= read.sequence && !is_behind
                || seeded_bug(Mutant::IndexAheadOfLog)
        };
        match self.open_as_it_is(&has_survived) {
            Ok(Some(store)) => return Ok(store),
            Ok(None) => tracing::warn!("the indexes do not match the records, and are built again"),
            Err(error) if is_damage(&error) => {
                tracing::warn!(%error, "the indexes are damaged, and are built again")
            }
            Err(error) => return Err(error.into()),
        }
        self.empty()?;
        let store = self.open_as_it_is(&has_survived)?;
        Ok(store.ok_or_else(|| io::Error::other("it cannot be emptied"))?)
    }

    /// Durably removes the files of the store, which must be closed. Blocks on disk.
    pub(super) fn empty(&self) -> io::Result<()> {
        self.root.create_dir(FOLDER)?;
        empty_folder(&self.disk())
    }

    fn disk(&self) -> DiskFolder {
        DiskFolder::new(self.root.clone(), FOLDER)
    }

    fn open_as_it_is(
        &self,
        has_survived: &dyn Fn(Progress) -> bool,
    ) -> Result<Option<Store>, Error> {
        let engine =
            Engine::open(Arc::new(self.disk()), self.options.clone(), Arc::new(JoinRecords))?;
        let position = match engine.get(STATE)?.map(|bytes| decode_payload::<State>(&bytes)) {
            None if engine.sequence() == 0 => 0,
            Some(Ok(state)) if state.format == FORMAT && has_survived(state.read) => state.position,
            _ => return Ok(None),
        };
        let (indexes, locks) = Default::default();
        let store = Store { engine, indexes, locks, position: AtomicU64::new(position) };
        let locks = store.read_all(vec![layout::LOCKS]..vec![layout::LOCKS + 1])?;
        let parse = |(key, lock): (Bytes, Bytes)| {
            Some((StoredKey::parse(key.slice(1..))?, decode_payload(&lock).ok()?))
        };
        let Some(locks) = locks.into_iter().map(parse).collect() else {
            return Ok(None);
        };
        *store.locks.lock() = locks;
        Ok(Some(store))
    }
}

impl LocalIndex {
    pub(super) fn is_built(&self, partition: Partition) -> bool {
        !self.unbuilt.lock().contains(partition)
    }
}

impl Store {
    pub(super) fn indexes(&self) -> Arc<[Arc<LocalIndex>]> {
        self.indexes.lock().clone()
    }

    pub(super) fn find(&self, id: IndexId) -> Option<Arc<LocalIndex>> {
        self.indexes.lock().iter().find(|local| local.index.id == id).cloned()
    }

    /// The indexes that have any key in the store.
    pub(super) fn stored_indexes(&self) -> Result<BTreeMap<Slot, StoredIndex>, Error> {
        let (mut found, mut start) = (BTreeMap::new(), vec![layout::INDEXES]);
        loop {
            let page = self
                .engine
                .scan(&start..&[layout::INDEXES + 1], ScanLimit { entries_max: 1, ..PAGE })?;
            let slot = page.entries.first().and_then(|(key, _)| layout::index_in(key));
            if let Some(slot) = slot {
                let stored = self.engine.get(&layout::key(slot, Section::Unbuilt, &[]))?;
                let parts = stored.as_deref().and_then(<[u8]>::split_first_chunk);
                let parse = |(id, bits): (&_, &[u8])| {
                    (IndexId(*id), PartitionSet::from_bytes(bits.to_vec()))
                };
                found.insert(slot, parts.map(parse));
            }
            match slot.map(|slot| layout::whole(slot).end).or(page.next) {
                Some(next) => start = next,
                None => return Ok(found),
            }
        }
    }

    /// All keys and values in `range`.
    pub(super) fn read_all(&self, mut range: Range<Vec<u8>>) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let mut all = Vec::new();
        loop {
            let page = self.engine.scan(&range.start..&range.end, PAGE)?;
            all.extend(page.entries);
            match page.next {
                Some(next) => range.start = next,
                None => return Ok(all),
            }
        }
    }
}

/// Whether `error` will recur until the store is emptied.
pub(super) fn is_damage(error: &Error) -> bool {
    match error {
        Error::Corrupt { .. } | Error::Poisoned { .. } => true,
        // An operator has deleted its files.
        Error::Disk { source, .. } if source.kind() == io::ErrorKind::NotFound => true,
        _ => error.is_failed_read(),
    }
}
