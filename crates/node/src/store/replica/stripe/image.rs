//! A record to write, with its cached encoding. Minted records were already encoded for replication, and records from peers
//! arrive encoded.
//!
//! Invariant: the cached bytes are the record's encoding, which is canonical.

use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::record::Record;
use atoll_storage::Batch;
use bytes::Bytes;

pub(super) struct Image {
    record: Record,
    bytes: Option<Bytes>,
}

impl Image {
    /// A record that was not encoded yet.
    pub(super) fn of(record: Record) -> Self {
        Self { record, bytes: None }
    }

    /// A record and its bytes.
    pub(super) fn encoded(record: Record, bytes: Bytes) -> Self {
        debug_assert_eq!(record.encode(), bytes, "equal records have equal bytes");
        Self { record, bytes: Some(bytes) }
    }

    pub(super) fn record(&self) -> &Record {
        &self.record
    }

    pub(super) fn into_record(self) -> Record {
        self.record
    }

    /// Joins `other` into the record.
    pub(super) fn join(&mut self, other: &Record) {
        self.record.join(other);
        self.bytes = None;
    }

    pub(super) fn encoded_len(&self) -> usize {
        self.bytes.as_ref().map_or_else(|| self.record.encoded_len(), Bytes::len)
    }

    /// Adds a put of the record to `batch`. The engine rejects values larger than a frame, so a larger record is split into
    /// pieces.
    pub(super) fn put_in(&self, batch: &mut Batch, key: &[u8]) {
        if self.encoded_len() <= PAYLOAD_BYTES_MAX {
            return batch.put(key, &self.bytes());
        }
        let pieces = self.record.pieces();
        let mut pieces = pieces.iter().map(Record::encode);
        if let Some(first) = pieces.next() {
            batch.put(key, &first);
        }
        pieces.for_each(|piece| batch.merge(key, &piece));
    }

    /// Adds the record to `batch` for the engine to merge with the stored one. It is split into pieces if it is larger than a
    /// frame.
    pub(super) fn merge_in(&self, batch: &mut Batch, key: &[u8]) {
        if self.encoded_len() <= PAYLOAD_BYTES_MAX {
            return batch.merge(key, &self.bytes());
        }
        self.record.pieces().iter().for_each(|piece| batch.merge(key, &piece.encode()));
    }

    /// Returns the cached encoding, or encodes the record.
    fn bytes(&self) -> Bytes {
        self.bytes.clone().unwrap_or_else(|| self.record.encode())
    }
}
