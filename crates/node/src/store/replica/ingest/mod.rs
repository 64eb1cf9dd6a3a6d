//! Bulk ingestion of records from another replica. The engine merges them with the stored records instead of replacing those.
//!
//! Invariants
//! - All stripes are paused during the commit. A stripe that had read a record before it would overwrite the ingested one.
//! - Nothing is ingested under a purge frontier: only a stripe can tell which of those cells were purged.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::merkle::Leaf;
use atoll_protocol::record::Record;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::{Partition, Token};
use atoll_storage::{Ingest, PreparedIngest, Unpacked};
use tokio::sync::oneshot;

use super::sizes::RecordSize;
use super::stripe::{Job, Resume};
use super::{Inner, Replica, ReplicaError, StoredKey, deletions};
use crate::mutants::{Mutant, seeded_bug};

/// Records that are written to files, but not visible yet.
pub(crate) struct RecordIngest {
    inner: Arc<Inner>,
    files: Ingest,
    contents: Contents,
}

#[derive(Default)]
struct Contents {
    records: u64,
    sizes: Vec<RecordSize>,
    places: BTreeSet<(KeyspaceId, Partition)>,
    /// For each Merkle leaf written: one of its tokens, and the earliest time at which it holds a tombstone or an expired value.
    leaves: BTreeMap<(Partition, Leaf), (Token, WallTime)>,
    /// The leaves in which a keyspace has tombstones or TTLs, with the earliest due time.
    purgeable: BTreeMap<(KeyspaceId, Partition, Leaf), WallTime>,
}

impl RecordIngest {
    /// Adds a record; keys must ascend. Blocks on disk.
    pub(crate) fn add(
        &mut self,
        key: &StoredKey,
        record: impl Into<Unpacked>,
    ) -> Result<(), ReplicaError> {
        let unpacked = record.into();
        let record = Record::decode(unpacked.value().clone())
            .map_err(|error| ReplicaError::Storage(error.to_string()))?;
        self.files
            .add_unpacked(key.as_bytes(), &unpacked)
            .map_err(|error| self.inner.write_failed(&error))?;
        self.inner.key_index.note(key.as_bytes());
        let (partitions, contents) = (self.inner.partitions, &mut self.contents);
        let (partition, leaf) = (key.partition(partitions), Leaf::of(key.token(), partitions));
        contents.records += 1;
        let (length, live_until) = (unpacked.value().len() as u64, Some(record.live_until()));
        contents.sizes.extend(self.inner.sizes.describe(key.as_bytes(), length, live_until));
        contents.places.extend(StoredKey::keyspace_in(key.as_bytes()).map(|id| (id, partition)));
        let (_, dead_from) =
            contents.leaves.entry((partition, leaf)).or_insert((key.token(), WallTime::MAX));
        if let Some(at) = deletions::dead_from(&record) {
            *dead_from = at.min(*dead_from);
            if let Some(keyspace) = StoredKey::keyspace_in(key.as_bytes()) {
                let first = contents.purgeable.entry((keyspace, partition, leaf)).or_insert(at);
                *first = at.min(*first);
            }
        }
        Ok(())
    }

    /// Syncs the data added so far, so that puts do not wait for one long sync later. Blocks on disk.
    pub(crate) fn write_back(&mut self) -> Result<(), ReplicaError> {
        self.files.write_back().map_err(|error| self.inner.write_failed(&error))
    }

    /// Whether the ingestion is large enough to be committed.
    pub(crate) fn is_full(&self) -> bool {
        self.files.is_full()
    }
}

impl Replica {
    /// Begins an ingestion.
    pub(crate) fn ingest(&self) -> RecordIngest {
        RecordIngest {
            inner: self.inner.clone(),
            files: self.inner.engine.ingest(),
            contents: Contents::default(),
        }
    }

    /// The maximum size of a memtable. Bulk transfers derive their own size limits from it.
    pub(crate) fn memtable_bytes(&self) -> u64 {
        self.inner.engine.options().memtable_bytes_max
    }

    /// Stores all records of `ingest` durably, or none. Returns their number.
    pub(crate) async fn commit_ingest(&self, ingest: RecordIngest) -> Result<u64, ReplicaError> {
        let RecordIngest { inner, files, contents } = ingest;
        if contents.records == 0 {
            return Ok(0);
        }
        let (_alone, engine) = (self.inner.ingesting.lock().await, inner.engine.clone());
        let prepared = inner
            .env
            .background(move || engine.prepare_ingest(files))
            .await
            .map_err(|error| inner.write_failed(&error))?;
        let paused = if seeded_bug(Mutant::IngestRacesStripes) {
            Vec::new()
        } else {
            self.pause_stripes().await?
        };
        let commit = move || {
            let committed = inner.commit_ingest(prepared, &contents);
            drop(paused);
            if committed.is_ok() {
                contents.sizes.iter().for_each(|size| inner.sizes.note_ingested(*size));
            }
            committed
        };
        self.inner.env.blocking(commit).await
    }

    /// Pauses every stripe once its pending writes are complete. Dropping the result resumes them.
    pub(super) async fn pause_stripes(&self) -> Result<Vec<Resume>, ReplicaError> {
        let mut answers = Vec::new();
        for stripe in self.stripes.iter() {
            let (paused, answer) = oneshot::channel();
            stripe.send(Job::Pause { paused }).await.map_err(|_| ReplicaError::Stopping)?;
            answers.push(answer);
        }
        futures_util::future::try_join_all(answers).await.map_err(|_| ReplicaError::Stopping)
    }
}

impl Inner {
    fn commit_ingest(
        &self,
        prepared: PreparedIngest,
        contents: &Contents,
    ) -> Result<u64, ReplicaError> {
        let has_frontier = contents.places.iter().any(|place| self.frontiers.has_any(*place));
        if has_frontier && !seeded_bug(Mutant::IngestIgnoresFrontier) {
            return Err(ReplicaError::Storage(
                "a purge frontier was adopted during the transfer".to_owned(),
            ));
        }
        if !self.engine.commit_ingest(prepared).map_err(|error| self.write_failed(&error))? {
            return Err(ReplicaError::Storage(
                "too many writes arrived during the ingestion".to_owned(),
            ));
        }
        for (&(keyspace, partition, leaf), &at) in &contents.purgeable {
            self.purge_index.omit(keyspace, partition, leaf, at, self.env.wall());
        }
        for &(token, dead_from) in
            contents.leaves.values().filter(|_| !seeded_bug(Mutant::IngestLeavesNoMarks))
        {
            self.marks.mark(token);
            self.deletions.note(token, dead_from);
        }
        self.index_signals.note_ingested(&contents.places);
        self.writes.wake();
        self.watchers.wake_all();
        Ok(contents.records)
    }

    /// Converts the error of a write that bypasses the stripes.
    pub(super) fn write_failed(&self, error: &atoll_storage::Error) -> ReplicaError {
        if error.may_have_applied() {
            // The state on disk is unknown, so the engine is unusable until it is reopened. Stop the node.
            self.env.exit(&format!("storage failed: {error}"));
        }
        self.read_error(error)
    }
}
