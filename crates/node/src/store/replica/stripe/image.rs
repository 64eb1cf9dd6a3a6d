//! A record that will be written, with its bytes if they exist already: a minted record was encoded to be shipped, one from a
//! peer came encoded.
//!
//! Invariant: the bytes are those of the record (equal records have equal bytes).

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

    /// Length of the bytes.
    pub(super) fn encoded_len(&self) -> usize {
        self.bytes.as_ref().map_or_else(|| self.record.encoded_len(), Bytes::len)
    }

    /// Has a batch replace what is stored by the record. The engine takes no value that is longer than a frame: a longer record
    /// is written in pieces.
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

    /// Has a batch join the record to what is stored; in pieces as above.
    pub(super) fn merge_in(&self, batch: &mut Batch, key: &[u8]) {
        if self.encoded_len() <= PAYLOAD_BYTES_MAX {
            return batch.merge(key, &self.bytes());
        }
        self.record.pieces().iter().for_each(|piece| batch.merge(key, &piece.encode()));
    }

    /// The bytes; encoded now if they do not exist yet.
    fn bytes(&self) -> Bytes {
        self.bytes.clone().unwrap_or_else(|| self.record.encode())
    }
}
