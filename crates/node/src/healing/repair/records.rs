//! Batches records into messages for other replicas, and joins received ones.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::wire::{Failure, Invalid, Purged, RECORDS_BYTES_MAX, RECORDS_MAX};
use bytes::Bytes;

use super::error::{RepairError, failure, malformed};
use super::state::LocalReplica;
use crate::runtime::join::join_all;
use crate::store::replica::{Applied, ReplicaError, StoredKey};

/// The delay and the number of retries when a stripe's queue is full.
const QUEUE_PAUSE: Duration = Duration::from_millis(50);
const QUEUE_ATTEMPTS: usize = 20;

/// Records of one message.
#[derive(Debug, Default)]
pub struct RecordBatch {
    /// Stored keys.
    pub keys: Vec<Bytes>,
    /// Length of each record, in the order of the keys.
    pub lengths: Vec<u32>,
    /// The concatenated records.
    pub payload: Vec<u8>,
}

impl RecordBatch {
    /// Whether the batch has reached its count or size limit.
    pub fn is_full(&self) -> bool {
        self.keys.len() >= RECORDS_MAX || self.payload.len() >= RECORDS_BYTES_MAX
    }

    /// Whether `record` still fits in the frame.
    pub fn takes(&self, record: &[u8]) -> bool {
        self.keys.is_empty() || self.payload.len() + record.len() <= PAYLOAD_BYTES_MAX
    }

    /// Adds the record of `key`, in stored form.
    pub fn add(&mut self, key: Bytes, record: &[u8]) {
        self.keys.push(key);
        self.lengths.push(u32::try_from(record.len()).unwrap_or(u32::MAX));
        self.payload.extend_from_slice(record);
    }
}

/// The result of joining records from a peer.
#[derive(Debug, Default)]
pub(super) struct Joined {
    /// The number of records received.
    pub(super) records: usize,
    /// The received cells that this node had already purged.
    pub(super) purged: Vec<Purged>,
}

impl LocalReplica {
    /// Merges a peer's records into the local replica. Resolves once they are durable.
    ///
    /// # Errors
    /// An invalid message, or a storage failure. Some of the records may have been stored.
    pub(super) async fn take_in(
        &self,
        keys: &[Bytes],
        lengths: &[u32],
        payload: Bytes,
    ) -> Result<usize, Failure> {
        if keys.len() > RECORDS_MAX {
            return Err(Invalid::Message { detail: "too many keys at once".to_owned() }.into());
        }
        let joined = self.join(keys, lengths, payload).await.map_err(failure)?;
        Ok(joined.records)
    }

    /// Merges a peer's records into the local replica. Resolves once they are durable.
    pub(super) async fn join(
        &self,
        keys: &[Bytes],
        lengths: &[u32],
        payload: Bytes,
    ) -> Result<Joined, RepairError> {
        self.join_records(split(keys, lengths, payload).ok_or_else(malformed)?).await
    }

    /// Durably joins the key-record pairs that [`split`] returns.
    pub(super) async fn join_records(
        &self,
        records: Vec<(Bytes, Bytes)>,
    ) -> Result<Joined, RepairError> {
        let mut joins = Vec::with_capacity(records.len());
        let (topology, mut places) = (self.cluster.view().topology.clone(), BTreeSet::new());
        for (key, record) in records.into_iter().filter(|(_, record)| !record.is_empty()) {
            // Skip the records of erased keyspaces. The peer may not know of the erasure yet.
            if StoredKey::keyspace_in(&key).is_some_and(|id| topology.is_erased(id)) {
                continue;
            }
            let key = StoredKey::parse(key).ok_or_else(malformed)?;
            let partition = key.partition(self.replica.partitions());
            places.extend(StoredKey::keyspace_in(key.as_bytes()).map(|id| (id, partition)));
            joins.push((key, record));
        }
        let outcomes = if self.replica.has_slow_syncs() {
            self.replica.apply_together(&joins).await
        } else {
            join_all(joins.iter().map(|(key, record)| self.join_one(key, record))).await
        };
        places.retain(|(keyspace, partition)| self.cluster.has_handed_over(*keyspace, *partition));
        self.received.lock().extend(places.into_iter().map(|(_, partition)| partition));
        let mut joined = Joined { records: joins.len(), purged: Vec::new() };
        for ((key, _), outcome) in joins.iter().zip(outcomes) {
            if let Applied::Stripped(dots) = outcome? {
                joined.purged.push(Purged { key: key.bytes().clone(), dots });
            }
        }
        Ok(joined)
    }

    async fn join_one(&self, key: &StoredKey, record: &Bytes) -> Result<Applied, ReplicaError> {
        let mut attempts = 0;
        loop {
            match self.replica.apply(key.clone(), record.clone()).await {
                Err(ReplicaError::Overloaded(_)) if attempts < QUEUE_ATTEMPTS => {
                    attempts += 1;
                    self.env.sleep(self.env.jitter(QUEUE_PAUSE)).await;
                }
                result => return result,
            }
        }
    }
}

/// Splits `payload` into one record per key; `None` if it does not match `lengths`.
pub(crate) fn split(
    keys: &[Bytes],
    lengths: &[u32],
    mut payload: Bytes,
) -> Option<Vec<(Bytes, Bytes)>> {
    let mut records = Vec::with_capacity(keys.len());
    for (key, length) in keys.iter().zip(lengths) {
        let length = usize::try_from(*length).ok().filter(|length| *length <= payload.len())?;
        records.push((key.clone(), payload.split_to(length)));
    }
    (payload.is_empty() && keys.len() == lengths.len()).then_some(records)
}
