//! Discards the hints of a drained or coordinator-only node that could resurrect a key. Purges wait for these hints, but those of
//! earlier releases did not, and the node may have been down since then.
//!
//! The counters in a purge frontier reject most late records. They miss an `lww` value from a retired incarnation, because the
//! tombstone that replaced the value does not name that incarnation. Such a value is judged by its timestamp: the owners have
//! seen every write up to the frontier's timestamp, so an older write that they lack must have been superseded.

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::Record;
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::Failure;
use bytes::Bytes;

use super::Handoff;
use super::ship::Keyed;
use crate::healing::repair::RecordBatch;
use crate::store::replica::{ReadSource, StoredKey};

impl Handoff {
    /// Replaces the superseded ones of `records` with empty records, which a merge ignores.
    pub(super) async fn without_superseded(
        &self,
        records: Vec<Keyed>,
    ) -> Result<RecordBatch, Failure> {
        let mut batch = RecordBatch::default();
        for (key, mut record) in records {
            if let Some((stored, written)) = self.before_frontier(&key, &record)
                && self.stored_timestamp(stored).await?.is_none_or(|own| own > written)
            {
                record.clear();
            }
            batch.add(key, &record);
        }
        Ok(batch)
    }

    /// The key and timestamp of an `lww` record that is not later than its purge frontier.
    fn before_frontier(&self, key: &Bytes, record: &Bytes) -> Option<(StoredKey, Timestamp)> {
        let (replica, key) = (&self.inner.replica, StoredKey::parse(key.clone())?);
        let frontier = replica.frontiers().covering(&key, replica.partitions())?;
        let record: Record = Record::decode(record.clone()).ok()?;
        let written: Timestamp = record.timestamp_max();
        let is_lww = record.conflict() == Conflict::Lww && !record.is_serial();
        (is_lww && written <= frontier.timestamp()).then_some((key, written))
    }

    async fn stored_timestamp(&self, key: StoredKey) -> Result<Option<Timestamp>, Failure> {
        let replica = self.inner.replica.clone();
        let read = self.inner.env.blocking(move || replica.read_encoded(&key, ReadSource::Disk));
        let stored = read.await.map_err(|error| Failure::Storage { detail: error.to_string() })?;
        let record = stored.map(Record::decode).transpose();
        let record = record.map_err(|error| Failure::Storage { detail: error.to_string() })?;
        Ok(record.as_ref().map(Record::timestamp_max))
    }
}
