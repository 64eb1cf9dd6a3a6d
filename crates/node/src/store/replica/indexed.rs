//! What secondary indexes (`store/index`) read from the replica, and what the replica tells them.
//!
//! The engine lists the keys that were written. It does not list keys that were removed, so those are noted here.
//!
//! Invariant: a note may be lost. The entries that it would have removed only propose keys, and a sweep removes them later.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use atoll_protocol::collections::VecSet;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{Pace, RangeEntry, Told};
use atoll_storage::{ScanLimit, ScanPage};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::{Replica, ReplicaError, StoredKey, read};
use crate::mutants::{Mutant, seeded_bug};

/// The most removed keys that wait for the indexes: a few megabytes, and more than a purge removes between two passes.
const REMOVED_KEYS_MAX: usize = 16_384;

/// Parsing this many bytes of a record takes about as long as indexing a small one.
const BYTES_PER_PAUSE: usize = 8 << 10;

/// The longest pause after one batch. The other keys of the stripe wait too, and must meet their deadlines.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The changes of a replica that the engine does not list as writes.
#[derive(Debug, Default)]
pub(crate) struct Unlisted {
    /// Keys that were removed.
    pub(crate) removed: BTreeSet<StoredKey>,
    /// Whether more keys were removed than `removed` has.
    pub(crate) needs_sweep: bool,
    /// Partitions that have received an ingestion. Building them again is cheaper than following it.
    pub(crate) ingested: BTreeSet<(KeyspaceId, Partition)>,
}

/// The signals between the replica and the indexes. Without indexes they cost one atomic load for each batch.
#[derive(Debug, Default)]
pub(crate) struct IndexSignals {
    is_used: AtomicBool,
    keyspaces: RwLock<VecSet<KeyspaceId>>,
    /// How long a stripe pauses for each indexed key that it writes, in microseconds.
    pause_micros: AtomicU32,
    pub(crate) unlisted: Mutex<Unlisted>,
    /// Notified when the indexes have work.
    pub(crate) changed: Notify,
}

impl IndexSignals {
    /// Sets the keyspaces that have indexes.
    pub(crate) fn set_keyspaces(&self, keyspaces: VecSet<KeyspaceId>) {
        self.is_used.store(!keyspaces.is_empty(), Ordering::Release);
        *self.keyspaces.write() = keyspaces;
    }

    /// Makes the stripes pause this long for each indexed key.
    pub(crate) fn set_pause(&self, pause: Duration) {
        self.pause_micros
            .store(u32::try_from(pause.as_micros()).unwrap_or(u32::MAX), Ordering::Relaxed);
    }

    /// Notes that keys were written, each with the size of its record. Returns how long their stripe must pause.
    pub(super) fn note_written<'a>(
        &self,
        writes: impl Iterator<Item = (&'a StoredKey, usize)>,
    ) -> Duration {
        if !self.is_used.load(Ordering::Acquire) {
            return Duration::ZERO;
        }
        let keyspaces = self.keyspaces.read();
        let indexed = writes.filter(|(key, _)| is_among(key, &keyspaces));
        let count: u64 = indexed.map(|(_, bytes)| (1 + bytes / BYTES_PER_PAUSE) as u64).sum();
        if count > 0 {
            self.changed.notify_one();
        }
        Duration::from_micros(count * u64::from(self.pause_micros.load(Ordering::Relaxed)))
            .min(PAUSE_MAX)
    }

    /// Notes that `key` was removed from the engine.
    pub(super) fn note_removed(&self, key: &StoredKey) {
        if !is_among(key, &self.keyspaces.read()) || seeded_bug(Mutant::PurgedEntryKept) {
            return;
        }
        self.note(|unlisted| {
            if unlisted.removed.len() < REMOVED_KEYS_MAX {
                unlisted.removed.insert(key.clone());
            } else {
                unlisted.needs_sweep = true;
            }
        });
    }

    /// Notes that ranges of keys were dropped.
    pub(super) fn note_dropped(&self) {
        self.note(|unlisted| unlisted.needs_sweep = true);
    }

    /// Notes that these partitions have received an ingestion.
    pub(super) fn note_ingested(&self, places: &BTreeSet<(KeyspaceId, Partition)>) {
        let keyspaces = self.keyspaces.read();
        let indexed = places.iter().filter(|(keyspace, _)| keyspaces.contains(keyspace));
        self.note(|unlisted| unlisted.ingested.extend(indexed));
    }

    fn note(&self, change: impl FnOnce(&mut Unlisted)) {
        if self.is_used.load(Ordering::Acquire) {
            change(&mut self.unlisted.lock());
            self.changed.notify_one();
        }
    }
}

impl Replica {
    pub(crate) fn index_signals(&self) -> &IndexSignals {
        &self.inner.index_signals
    }

    /// The first keys in `range` that `takes` accepts and that were written after `since`, and where the next page starts.
    /// It fails if the range is quarantined for a keyspace that `wants` accepts. Blocks on disk.
    pub(crate) fn written_since(
        &self,
        range: Range<&[u8]>,
        since: u64,
        limit: ScanLimit,
        wants: &dyn Fn(KeyspaceId) -> bool,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> Result<(Vec<Bytes>, Option<Vec<u8>>), ReplicaError> {
        let wants = |tag| wants(KeyspaceId(tag));
        let page = self.inner.engine.for_tags(&wants).changed_since(range, since, limit, takes);
        let page = page.map_err(|error| self.inner.read_error(&error))?;
        Ok((page.entries.into_iter().map(|(key, _)| key).collect(), page.next))
    }

    /// A page of the records of `keyspace` in `range`, which must lie within one partition. Blocks on disk.
    pub(crate) fn records_to_index(
        &self,
        keyspace: KeyspaceId,
        range: Range<&[u8]>,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> Result<ScanPage, ReplicaError> {
        let (inner, wants) = (&self.inner, |tag| tag == keyspace.0);
        let indexed = inner.read_indexed(keyspace, &range, limit, takes);
        let page = indexed
            .unwrap_or_else(|| inner.engine.for_tags(&wants).scan(range, limit, takes, None));
        page.map_err(|error| inner.read_error(&error))
    }

    /// The stored bytes of `key`. A record that is in memory is not added to the cache. Blocks on disk.
    pub(crate) fn peek(&self, key: &StoredKey) -> Result<Option<Bytes>, ReplicaError> {
        let engine = &self.inner.engine;
        let stored = engine.peek_in_memory(key.as_bytes()).or_else(|_| engine.get(key.as_bytes()));
        stored.map_err(|error| self.inner.read_error(&error))
    }

    /// Decodes the stored bytes of a key.
    pub(crate) fn decode_whole(stored: Bytes) -> Result<Record, ReplicaError> {
        Record::decode(read::whole(stored)?)
            .map_err(|error| ReplicaError::Storage(error.to_string()))
    }

    /// What a listing says about `key` under the name `entry`, and its record; `None` if it has none. Blocks on disk.
    pub(crate) fn describe(
        &self,
        key: &StoredKey,
        entry: Bytes,
        told: Told,
    ) -> Result<Option<(RangeEntry, Option<Bytes>)>, ReplicaError> {
        let inner = &self.inner;
        if told == Told::Digests {
            let digest =
                inner.engine.digest(key.as_bytes()).map_err(|error| inner.read_error(&error))?;
            return Ok(digest.map(|digest| (RangeEntry { key: entry, digest, bytes: None }, None)));
        }
        // Only a read from memory uses the cache of whole rows.
        let (engine, stored) = (&inner.engine, key.as_bytes());
        let record = engine.get_in_memory(stored).or_else(|_| engine.get(stored));
        let record = record.map_err(|error| inner.read_error(&error))?;
        let keyspace = StoredKey::keyspace_in(key.as_bytes()).unwrap_or(KeyspaceId(0));
        record
            .map(|record| inner.describe(keyspace, entry, record, told, inner.env.wall()))
            .transpose()
    }

    /// Runs `list` like the listing of a scan: where blocking is allowed, and only if this replica serves reads.
    pub(crate) async fn run_index_listing<T: Send + 'static>(
        &self,
        deadline: MonoTime,
        list: impl FnOnce() -> Result<T, ReplicaError> + Send + 'static,
    ) -> Result<T, ReplicaError> {
        self.run_listing(Pace::Prompt, deadline, |_, _| list()).await
    }
}

fn is_among(key: &StoredKey, keyspaces: &VecSet<KeyspaceId>) -> bool {
    StoredKey::keyspace_in(key.as_bytes()).is_some_and(|keyspace| keyspaces.contains(&keyspace))
}
