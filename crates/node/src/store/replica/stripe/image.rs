//! A record to write. Minted records were already encoded for replication, and records from peers arrive encoded, so a batch keeps
//! only those bytes and a summary. They are decoded again only if the batch has another job for the key, or if it fails.
//!
//! Invariant: the bytes are the record's encoding, which is canonical.

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::record::{Operand, Record, RoundId};
use atoll_protocol::time::WallTime;
use atoll_storage::Batch;
use bytes::Bytes;

use super::super::deletions;
use super::versions::Version;

pub(super) struct Image {
    content: Content,
    pub(super) encoded_len: usize,
    pub(super) conflict: Conflict,
    pub(super) is_serial: bool,
    /// The earliest purge time, if the record has a tombstone or a TTL.
    pub(super) dead_from: Option<WallTime>,
    pub(super) live_until: WallTime,
    pub(super) version: Option<Version>,
    /// The round in the engine that has the same value. The record is then written without it.
    pub(super) base: Option<RoundId>,
}

enum Content {
    Encoded(Bytes),
    Decoded(Box<Record>),
}

impl Image {
    /// A record that was not encoded yet.
    pub(super) fn of(record: Record) -> Self {
        let summary = Self::summarize(&record, record.encoded_len(), Bytes::new());
        Self { content: Content::Decoded(Box::new(record)), ..summary }
    }

    /// A record whose value is that of the round `base`, if the engine holds one.
    pub(super) fn keeping(record: Record, base: Option<RoundId>) -> Self {
        Self { base, ..Self::of(record) }
    }

    /// A record and its bytes.
    pub(super) fn encoded(record: &Record, bytes: Bytes) -> Self {
        debug_assert_eq!(record.encode(), bytes, "equal records have equal bytes");
        Self::summarize(record, bytes.len(), bytes)
    }

    fn summarize(record: &Record, encoded_len: usize, bytes: Bytes) -> Self {
        Self {
            content: Content::Encoded(bytes),
            encoded_len,
            conflict: record.conflict(),
            is_serial: record.is_serial(),
            dead_from: deletions::dead_from(record),
            live_until: record.live_until(),
            version: Version::of(record, encoded_len),
            base: None,
        }
    }

    pub(super) fn to_record(&self) -> Record {
        match &self.content {
            Content::Encoded(bytes) => Record::decode(bytes.clone()).expect("it encodes a record"),
            Content::Decoded(record) => Record::clone(record),
        }
    }

    /// Joins `other` into the record.
    pub(super) fn join(&mut self, other: &Record) {
        let mut record: Record = self.to_record();
        let base = self.base.filter(|_| other.accepted().is_none());
        record.join(other);
        *self = Self::keeping(record, base);
    }

    /// Adds the record to `batch` with `add`, which is a put or a merge. The engine rejects values larger than a frame, so a larger
    /// record is split into pieces, and the later pieces are merged into the first.
    pub(super) fn add_to(&self, batch: &mut Batch, key: &[u8], add: fn(&mut Batch, &[u8], &[u8])) {
        if let Some(base) = self.base {
            return batch.merge(key, &Operand::on(base, &self.to_record()).encode());
        }
        if self.encoded_len <= PAYLOAD_BYTES_MAX {
            return match &self.content {
                Content::Encoded(bytes) => add(batch, key, bytes),
                Content::Decoded(record) => add(batch, key, &record.encode()),
            };
        }
        let pieces = self.to_record().pieces();
        let mut pieces = pieces.iter().map(Record::encode);
        if let Some(first) = pieces.next() {
            add(batch, key, &first);
        }
        pieces.for_each(|piece| batch.merge(key, &piece));
    }
}
