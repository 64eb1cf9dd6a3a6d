//! The hint store: a separate, small instance of the storage engine.
//!
//! ```text
//! target u16 │ 0 │ since u64 │ stored key   ─▶ nothing       the order of delivery: oldest first
//! target u16 │ 1 │ stored key               ─▶ since u64 │ record   the hint; one per target and key
//! ff ff ff 00                               ─▶ first u64 │ replicated u64   the checkpoint
//! ff ff ff 01                               ─▶ nothing       present only after a clean shutdown with complete hints
//! ```
//!
//! All integers are big-endian, so that they sort as numbers; `since` is a stamp (`stamps.rs`). The record is
//! empty where the holder replicates the key: it reads its own when it delivers.
//!
//! A damaged store is emptied when it is opened. Everything is compared at startup anyway; hints only speed up that repair.
//!
//! Invariant: both entries of a hint are written, and removed, in one batch.

use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::WallTime;
use atoll_storage::{
    Batch, Disk, Durability, Engine, Error, MergeError, MergeOperator, Options, Purpose, Salvaged,
    ScanLimit, Survey,
};
use bytes::{Buf, BufMut, Bytes};

use super::backlog::Waiting;
use crate::runtime::disk::empty_folder;
use crate::store::replica::StoredKey;

/// The tag bytes of the two entry kinds.
const ORDER: u8 = 0;
const HINT: u8 = 1;

/// Bytes before the stored key in an order entry: target, kind, write time.
const ORDER_HEAD_BYTES: usize = 2 + 1 + 8;

/// Bytes before the stored key in a hint: target, kind.
const HINT_HEAD_BYTES: usize = 2 + 1;

/// Bytes of a hint's value before the record.
const SINCE_BYTES: usize = 8;

/// The memtable size: about 30,000 hints. There are rarely more than two memtables.
const MEMTABLE_BYTES: u64 = 4 * 1_024 * 1_024;

/// The block cache size. Apart from existence checks, hints are read once and in order.
const CACHE_BYTES: u64 = 1_024 * 1_024;

/// The batch size for counting the entries of a store.
const COUNTED_AT_ONCE: usize = 4_096;

/// The keys of the checkpoint and of the clean-shutdown marker. They sort after the range that older releases read.
const CHECKPOINT_KEY: [u8; 4] = [0xff, 0xff, 0xff, 0];
const COMPLETE_KEY: [u8; 4] = [0xff, 0xff, 0xff, 1];

/// The saved replication progress (`checkpoint.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    /// A time before all writes of the data directory.
    pub(super) first: WallTime,
    /// Every write before this time has reached every datacenter.
    pub(super) replicated: WallTime,
}

/// The contents of the store when it was opened.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) waiting: VecMap<NodeIndex, Waiting>,
    /// The latest stored write time (`stamps.rs`).
    pub(super) newest: WallTime,
    pub(super) checkpoint: Option<Checkpoint>,
    /// Whether the last shutdown was clean, and every missed write had a hint at that time.
    pub(super) is_complete: bool,
}

/// A hint, without its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hint {
    /// When the target first missed the key.
    pub(super) since: WallTime,
    pub(super) key: StoredKey,
}

/// The stored value of a hint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// When the target first missed the key.
    pub(super) since: WallTime,
    /// The record that is kept for the target; empty if this node sends its own replica's record instead.
    pub(super) record: Bytes,
}

/// The hint store of one node. Cheap to clone.
#[derive(Clone)]
pub struct HintStore {
    engine: Arc<Engine>,
    found: Arc<Found>,
}

impl HintStore {
    /// Opens the store at the root of `disk`, with a scaled-down copy of `options`. Blocks on disk.
    ///
    /// Cost: reads all hints.
    ///
    /// # Errors
    /// Those of [`Engine::open`], except for corruption.
    pub fn open(disk: &Arc<dyn Disk>, options: &Options) -> Result<Self, Error> {
        match Self::try_open(disk, options) {
            Err(error @ Error::Corrupt { .. }) => {
                tracing::error!(%error, "the hints are damaged and dropped; replicas are compared instead");
                empty_folder(&**disk).map_err(|_| error)?;
                Self::try_open(disk, options)
            }
            opened => opened,
        }
    }

    fn try_open(disk: &Arc<dyn Disk>, options: &Options) -> Result<Self, Error> {
        let options = Options {
            memtable_bytes_max: MEMTABLE_BYTES.min(options.memtable_bytes_max),
            wal_segment_bytes_max: (2 * MEMTABLE_BYTES).min(options.wal_segment_bytes_max),
            cache_bytes: CACHE_BYTES.min(options.cache_bytes),
            reserve_bytes: 0,
            durability: Durability::Fsync,
            // Require twice as much free disk space as the main store, so that hints are refused before records are.
            free_bytes_min: options.free_bytes_min * 2,
            ..options.clone()
        };
        let engine = Engine::open(disk.clone(), options, Arc::new(NeverMerged))?;
        let mut found = count(&engine)?;
        found.checkpoint = engine.get(&CHECKPOINT_KEY)?.and_then(parse_checkpoint);
        found.newest = found
            .newest
            .max(found.checkpoint.map(|checkpoint| checkpoint.replicated).unwrap_or_default());
        found.is_complete = engine.get(&COMPLETE_KEY)?.is_some();
        if found.is_complete {
            let mut batch = Batch::new();
            batch.delete(&COMPLETE_KEY);
            batch.set_purpose(Purpose::Dequeue);
            // Ignore a rejected write, because the node must start even on a full disk. The next checkpoint removes the marker.
            if let Err(error) = engine.write(batch)
                && error.may_have_applied()
            {
                return Err(error);
            }
        }
        Ok(Self { engine: Arc::new(engine), found: Arc::new(found) })
    }

    /// The contents of the store when it was opened.
    pub(super) fn found(&self) -> &Found {
        &self.found
    }

    /// The hint for `target` and `key`, if there is one. Blocks on disk.
    pub(super) fn find(&self, target: NodeIndex, key: &StoredKey) -> Result<Option<Entry>, Error> {
        let value = self.engine.get(&hint_key(target, key))?;
        let entry = |mut record: Bytes| {
            let since = WallTime::from_micros(record.try_get_u64().unwrap_or(0));
            Entry { since, record }
        };
        Ok(value.map(entry))
    }

    /// At most `hints_max` hints for `target`, in order: those that follow `after`, or else those from the write time `from`.
    /// Blocks on disk.
    pub(super) fn page(
        &self,
        target: NodeIndex,
        from: WallTime,
        after: Option<&Hint>,
        hints_max: usize,
    ) -> Result<Vec<Hint>, Error> {
        let mut start = match after {
            Some(hint) => [order_key(target, &hint.key, hint.since), vec![0]].concat(),
            None => [&head(target, ORDER)[..], &from.as_micros().to_be_bytes()].concat(),
        };
        let end = head(target, HINT);
        let mut hints = Vec::new();
        loop {
            let limit = ScanLimit { entries_max: hints_max - hints.len(), bytes_max: usize::MAX };
            let page = self.engine.scan(&start..&end, limit)?;
            hints.extend(page.entries.iter().filter_map(|(key, _)| parse_order(key)));
            match page.next {
                Some(next) if hints.len() < hints_max => start = next,
                _ => return Ok(hints),
            }
        }
    }

    /// Writes a batch; it is durable on return. Blocks on disk.
    pub(super) fn write(&self, batch: Batch) -> Result<(), Error> {
        if batch.is_empty() { Ok(()) } else { self.engine.write(batch) }
    }

    /// Stores the last checkpoint of a clean shutdown. Blocks on disk.
    pub(super) fn mark_complete(&self, checkpoint: Checkpoint) -> Result<(), Error> {
        let mut batch = Batch::new();
        batch.put(&CHECKPOINT_KEY, &checkpoint.encode());
        batch.put(&COMPLETE_KEY, &[]);
        self.engine.write(batch)
    }

    /// Stores a checkpoint of a running node. Blocks on disk.
    pub(super) fn write_checkpoint(&self, checkpoint: Checkpoint) -> Result<(), Error> {
        let mut batch = Batch::new();
        batch.put(&CHECKPOINT_KEY, &checkpoint.encode());
        batch.delete(&COMPLETE_KEY);
        self.engine.write(batch)
    }

    /// Forgets the hints for `target`. Blocks on disk.
    pub(super) fn drop_all(&self, target: NodeIndex) -> Result<(), Error> {
        self.engine.drop_range(&head(target, ORDER)..&head(target, HINT + 1))
    }

    /// Its engine, for a pass that rewrites all files.
    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// See [`Engine::failing_files`].
    pub(crate) fn failing_files(&self) -> Vec<String> {
        self.engine.failing_files()
    }

    /// See [`Engine::recheck_reads`]. Blocks on disk.
    pub(crate) fn recheck_reads(&self) {
        for file in self.engine.recheck_reads() {
            tracing::error!(file, "a file of the hints has a bad sector");
        }
    }

    /// The files with a confirmed bad sector.
    pub(super) fn damaged_files(&self) -> Vec<String> {
        self.engine.files_with_bad_sectors()
    }

    /// Replaces the damaged `file`, without its unreadable entries. All hints must have been dropped. Blocks on disk.
    pub(super) fn salvage(&self, file: &str) -> Result<(), Error> {
        while let Survey::Lost(lost) = self.engine.survey(file, &mut drop)?
            && self.engine.salvage(file, &lost)? == Salvaged::More
        {}
        Ok(())
    }

    /// Does one unit of flush or compaction, if there is one. Blocks on disk.
    pub(super) fn maintain(&self) -> Result<(), Error> {
        self.engine.maintain(atoll_storage::Budget::default()).map(drop)
    }

    /// The write time of the hint for `target` and `key`, if there is one. Blocks on disk.
    ///
    /// # Errors
    /// Those of [`Engine::get`].
    pub fn keeps(&self, target: NodeIndex, key: &StoredKey) -> Result<Option<WallTime>, Error> {
        Ok(self.find(target, key)?.map(|entry| entry.since))
    }

    /// Closes the engine; every other call fails afterwards. Blocks on disk.
    ///
    /// # Errors
    /// Those of [`Engine::close`].
    pub fn close(&self) -> Result<(), Error> {
        self.engine.close()
    }
}

/// Adds the entries of a hint to `batch`.
pub(super) fn put(batch: &mut Batch, target: NodeIndex, key: &StoredKey, entry: &Entry) {
    batch.put(&order_key(target, key, entry.since), &[]);
    let value = [&entry.since.as_micros().to_be_bytes()[..], &entry.record].concat();
    batch.put(&hint_key(target, key), &value);
}

/// Adds the removal of a hint's entries to `batch`.
pub(super) fn remove(batch: &mut Batch, target: NodeIndex, key: &StoredKey, since: WallTime) {
    batch.delete(&order_key(target, key, since));
    batch.delete(&hint_key(target, key));
}

/// Bytes that a hint of `key` takes, before compression.
pub(super) fn bytes_of(key: &StoredKey, record: &[u8]) -> u64 {
    let heads = ORDER_HEAD_BYTES + HINT_HEAD_BYTES + SINCE_BYTES;
    (heads + 2 * key.as_bytes().len() + record.len()) as u64
}

impl Checkpoint {
    fn encode(self) -> Vec<u8> {
        [self.first, self.replicated].map(|stamp| stamp.as_micros().to_be_bytes()).concat()
    }
}

fn parse_checkpoint(mut value: Bytes) -> Option<Checkpoint> {
    let mut stamp = || value.try_get_u64().ok().map(WallTime::from_micros);
    Some(Checkpoint { first: stamp()?, replicated: stamp()? })
}

/// Counts the stored hints by target. Blocks on disk.
fn count(engine: &Engine) -> Result<Found, Error> {
    let (mut start, end) = (Vec::new(), vec![u8::MAX; 3]);
    let mut found = Found::default();
    loop {
        let limit = ScanLimit { entries_max: COUNTED_AT_ONCE, bytes_max: usize::MAX };
        let page = engine.scan(&start..&end, limit)?;
        for (entry, value) in &page.entries {
            let mut head = &entry[..];
            let (Ok(target), Ok(kind)) = (head.try_get_u16(), head.try_get_u8()) else { continue };
            let waiting = found.waiting.entry(NodeIndex(target)).or_default();
            waiting.bytes += (entry.len() + value.len()) as u64;
            if kind == ORDER {
                waiting.hints += 1;
                let since = WallTime::from_micros(head.try_get_u64().unwrap_or(0));
                found.newest = found.newest.max(since);
                // Entries are sorted oldest first.
                waiting.oldest.get_or_insert(since);
            }
        }
        match page.next {
            Some(next) => start = next,
            None => return Ok(found),
        }
    }
}

fn head(target: NodeIndex, kind: u8) -> Vec<u8> {
    let mut head = target.0.to_be_bytes().to_vec();
    head.put_u8(kind);
    head
}

fn order_key(target: NodeIndex, key: &StoredKey, since: WallTime) -> Vec<u8> {
    let mut entry = head(target, ORDER);
    entry.put_u64(since.as_micros());
    entry.put_slice(key.as_bytes());
    entry
}

fn hint_key(target: NodeIndex, key: &StoredKey) -> Vec<u8> {
    let mut entry = head(target, HINT);
    entry.put_slice(key.as_bytes());
    entry
}

/// Parses an order entry; `None` for other entries.
fn parse_order(entry: &[u8]) -> Option<Hint> {
    let mut rest = entry.get(HINT_HEAD_BYTES - 1..)?;
    if rest.try_get_u8().ok()? != ORDER {
        return None;
    }
    let since = WallTime::from_micros(rest.try_get_u64().ok()?);
    Some(Hint { since, key: StoredKey::parse(Bytes::copy_from_slice(rest))? })
}

/// A placeholder merge operator: this store only puts and deletes, so the engine never has values to merge.
struct NeverMerged;

impl MergeOperator for NeverMerged {
    fn merge(
        &self,
        _key: &[u8],
        _existing: Option<&Bytes>,
        _operands: &[Bytes],
    ) -> Result<Bytes, MergeError> {
        Err(MergeError::new("hints are never merged"))
    }
}
