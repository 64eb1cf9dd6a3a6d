//! Overwrites the keys of a damaged range before the salvage, so that it uncovers nothing.
//!
//! A purge is an engine delete above the old value. If that delete is unreadable, discarding it would bring the value back.
//!
//! Invariants
//! - Reads of a key fail until one durable put or delete hides both the damage and the older entries.
//! - The stripes are paused between reading a key's remains and overwriting it, so no write is lost.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::record::{Operand, Record};
use atoll_storage::{Batch, KeyRange};
use bytes::Bytes;

use super::sizes::Stored;
use super::{Inner, Replica, ReplicaError, StoredKey, deletions};
use crate::mutants::{Mutant, seeded_bug};

/// The keys examined per page. Each page reads the damaged table again; with 64-byte keys it takes 1 MiB.
const PAGE_KEYS: usize = 16 * 1_024;

/// The size at which a batch is written. It leaves room for one more record of the maximum size.
const BATCH_BYTES_MAX: usize = PAYLOAD_BYTES_MAX / 4;

/// What the other replicas know about a key.
pub(crate) struct PeerRecord {
    pub(crate) key: StoredKey,
    /// The join of the purge frontiers of those that are up to date. Without one, no cell is removed.
    pub(crate) frontier: Option<Arc<PurgeFrontier>>,
    /// The join of their records, read after the frontiers.
    pub(crate) held: Option<Record>,
}

impl Replica {
    /// A page of the keys whose value a salvage of `lost` could change, from the key `start`, and the start of the next page.
    /// Blocks on disk.
    pub(crate) fn uncovered_keys(
        &self,
        lost: &KeyRange,
        start: Bytes,
    ) -> Result<(Vec<StoredKey>, Option<Bytes>), ReplicaError> {
        let (engine, failed) = (&self.inner.engine, |error| self.inner.read_error(&error));
        let range = KeyRange { first: start, last: lost.last.clone() };
        let mut page: Vec<Bytes> = engine.remaining_keys(&range, PAGE_KEYS + 1).map_err(failed)?;
        let next: Option<Bytes> = if page.len() > PAGE_KEYS { page.pop() } else { None };
        let mut keys = Vec::new();
        for key in page.into_iter().filter_map(StoredKey::parse) {
            // A salvage also drops the readable entries of a range's first key.
            if *key.bytes() == lost.first
                || engine.remains(key.as_bytes()).map_err(failed)?.is_damaged
            {
                keys.push(key);
            }
        }
        Ok((keys, next))
    }

    /// The record of the stored key `key` without its unreadable entries, if anything can be read. Blocks on disk.
    pub(crate) fn readable_remains(&self, key: &[u8]) -> Option<Bytes> {
        self.inner.engine.remains(key).ok()?.value
    }

    /// Whether `key` has a value behind damage that was purged according to `frontier` and `held`. Blocks on disk.
    pub(crate) fn has_purged_remains(&self, state: &PeerRecord) -> Result<bool, ReplicaError> {
        let unchecked = PeerRecord { key: state.key.clone(), frontier: None, held: None };
        let Some(all) = self.inner.surviving_record(&unchecked)? else { return Ok(false) };
        let kept: Option<Record> = self.inner.surviving_record(state)?;
        let is_known =
            |dot| kept.iter().flat_map(Record::cells).any(|(cell_dot, _)| cell_dot == dot);
        Ok(all.values(self.inner.env.wall()).any(|(dot, _)| !is_known(dot)))
    }

    /// Durably replaces each key with its readable cells that were not purged. This gives up its unreadable entries, so the
    /// other replicas' records must have been gathered, and a new incarnation begun.
    pub(crate) async fn overwrite_remains(
        &self,
        keys: Vec<PeerRecord>,
    ) -> Result<(), ReplicaError> {
        let _alone = self.inner.ingesting.lock().await;
        let (paused, inner) = (self.pause_stripes().await?, self.inner.clone());
        let overwrite = move || {
            let written = inner.overwrite_remains(keys);
            drop(paused);
            written
        };
        self.inner.env.blocking(overwrite).await
    }
}

impl Inner {
    fn overwrite_remains(&self, keys: Vec<PeerRecord>) -> Result<(), ReplicaError> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        for state in keys {
            if bytes > BATCH_BYTES_MAX {
                self.replace_records(&std::mem::take(&mut records))?;
                bytes = 0;
            }
            let record: Option<Record> = self.surviving_record(&state)?;
            bytes += record.as_ref().map_or(0, Record::encoded_len);
            records.push((state.key, record));
        }
        self.replace_records(&records)
    }

    fn surviving_record(&self, state: &PeerRecord) -> Result<Option<Record>, ReplicaError> {
        let remains = self.engine.remains(state.key.as_bytes());
        let remains = remains.map_err(|error| self.read_error(&error))?;
        let own = match remains.value {
            Some(stored) if Operand::is_encoded(&stored) => Operand::without_lost_round(stored)
                .map(Some)
                .map_err(|error| ReplicaError::Storage(error.to_string())),
            stored => self.decode(stored),
        };
        let Some(own) = own? else { return Ok(None) };
        let is_checked = remains.is_damaged && !seeded_bug(Mutant::SalvageUncoversPurged);
        let Some(frontier) = state.frontier.as_ref().filter(|_| is_checked) else {
            return Ok(Some(own));
        };
        let none = Record::empty(own.conflict());
        let held: &Record = state.held.as_ref().unwrap_or(&none);
        if held.conflict() != own.conflict() {
            return Err(ReplicaError::Storage("a replica has another conflict mode".to_owned()));
        }
        Ok(Some(frontier.without_purged(own, held)).filter(|record| !record.is_empty()))
    }

    /// Puts or deletes `records` in one synced batch. The stripes must be paused.
    fn replace_records(&self, records: &[(StoredKey, Option<Record>)]) -> Result<(), ReplicaError> {
        let mut batch = Batch::new();
        batch.require_sync();
        for (key, record) in records {
            self.key_index.note(key.as_bytes());
            let mut pieces = record.iter().flat_map(Record::pieces).map(|piece| piece.encode());
            match pieces.next() {
                Some(first) => batch.put(key.as_bytes(), &first),
                None => batch.delete(key.as_bytes()),
            }
            pieces.for_each(|piece| batch.merge(key.as_bytes(), &piece));
        }
        let bytes = batch.encoded_len() as u64;
        let written = self.engine.write(batch);
        self.writes.add(bytes);
        written.map_err(|error| self.write_failed(&error))?;
        for (key, record) in records {
            let stored = record
                .as_ref()
                .map(|record| Stored::Record(record.encoded_len(), record.live_until()));
            self.sizes.note([(key.as_bytes(), stored.unwrap_or(Stored::Nothing))]);
            self.marks.mark(key.token());
            if record.is_none() {
                self.index_signals.note_removed(key);
            }
            if let Some(at) = record.as_ref().and_then(deletions::dead_from) {
                self.note_dead_from(key, at);
            }
        }
        self.watchers.wake_all();
        Ok(())
    }
}
