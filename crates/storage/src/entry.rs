//! Entries: a put, a merge operand or a delete, with its sequence number.
//!
//! Memtables and SSTables store entries. Reads and compactions collect them by key and fold them.
//!
//! 1. A payload is in memory, in a value file, or both (a memtable's log segment later becomes a value file).
//! 2. A reader that needs its bytes asks a [`Fetch`]; flush and compaction move it without reading them.
//!
//! Invariants
//! - Within a source, entries are ordered by key, then by sequence number, newest first.
//! - A put or a delete is a *base*: it shadows all older entries of its key.
//! - A pointer refers to immutable bytes. Its digest is the XXH3 of the uncompressed value.

use bytes::Bytes;

use crate::codec::varint_bytes;
use crate::error::Error;

/// One operation on a key, without the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// Replaces the previous value.
    Put(Payload),
    /// A merge operand, which the merge operator combines with the previous value.
    Merge(Payload),
    /// A tombstone, which shadows all older entries.
    Delete,
}

/// The location of the bytes of a put or an operand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Payload {
    /// In memory, or in the block of a table.
    Inline(Bytes),
    /// In memory, and at `offset` of the log segment that belongs to the same memtable.
    Logged {
        /// The bytes.
        bytes: Bytes,
        /// The offset in the segment.
        offset: u64,
        /// The digest, computed at write time so that a flush need not read the value.
        digest: u64,
    },
    /// In a value file.
    Stored(Pointer),
}

/// The location and digest of a value in a value file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pointer {
    /// The value file.
    pub(crate) file_id: u64,
    /// The offset of the value.
    pub(crate) offset: u64,
    /// Its uncompressed length.
    pub(crate) bytes: u32,
    /// The length of its encoding in a sorted value file. 0 in other files, which hold the plain value.
    pub(crate) encoded_bytes: u32,
    /// XXH3-64 of the value.
    pub(crate) digest: u64,
}

impl Pointer {
    /// The number of bytes that the value occupies in its file, after any compression.
    pub(crate) fn stored_bytes(&self) -> u32 {
        if self.encoded_bytes == 0 { self.bytes } else { self.encoded_bytes }
    }

    /// Bytes that a copy of the value would take in a value file, as an operation on `key`. Sorted files omit the key.
    pub(crate) fn copy_bytes(&self, key: &[u8]) -> u64 {
        let key_bytes = if self.encoded_bytes == 0 { key.len() as u64 } else { 0 };
        let stored = u64::from(self.stored_bytes());
        1 + varint_bytes(key_bytes) + varint_bytes(stored) + key_bytes + stored
    }
}

/// Reads values that are stored in value files instead of in tables.
pub(crate) trait Fetch {
    /// Reads the value at `pointer`. A digest mismatch is reported as corruption.
    fn fetch(&self, pointer: &Pointer) -> Result<Bytes, Error>;
}

/// The digest of a value, as stored in pointers and returned by digest scans.
pub(crate) fn digest(value: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(value)
}

impl Value {
    /// The payload; `None` for a delete.
    pub(crate) fn payload(&self) -> Option<&Payload> {
        match self {
            Value::Put(payload) | Value::Merge(payload) => Some(payload),
            Value::Delete => None,
        }
    }

    /// Returns the same operation with a different payload.
    pub(crate) fn with_payload(&self, payload: Payload) -> Value {
        match self {
            Value::Put(_) => Value::Put(payload),
            Value::Merge(_) => Value::Merge(payload),
            Value::Delete => Value::Delete,
        }
    }

    /// The stored length of the payload; 0 for a delete.
    pub(crate) fn payload_bytes(&self) -> u64 {
        match self.payload() {
            Some(Payload::Stored(pointer)) => pointer.stored_bytes().into(),
            other => other.map_or(0, Payload::len),
        }
    }

    /// Whether it shadows all older entries, as a put or a delete does.
    pub(crate) fn is_base(&self) -> bool {
        !matches!(self, Value::Merge(_))
    }
}

impl Payload {
    /// Length in bytes.
    pub(crate) fn len(&self) -> u64 {
        match self {
            Payload::Inline(bytes) | Payload::Logged { bytes, .. } => bytes.len() as u64,
            Payload::Stored(pointer) => u64::from(pointer.bytes),
        }
    }

    /// Returns the bytes, reading them through `fetch` if they are in a value file.
    pub(crate) fn load(&self, fetch: &dyn Fetch) -> Result<Bytes, Error> {
        match self {
            Payload::Inline(bytes) | Payload::Logged { bytes, .. } => Ok(bytes.clone()),
            Payload::Stored(pointer) => fetch.fetch(pointer),
        }
    }

    /// The digest of the bytes; reads nothing.
    pub(crate) fn digest(&self) -> u64 {
        match self {
            Payload::Inline(bytes) => digest(bytes),
            Payload::Logged { digest, .. } => *digest,
            Payload::Stored(pointer) => pointer.digest,
        }
    }
}

/// A value and the sequence number of the write that made it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The entry's position in the store's order of writes. The result of a merge has the sequence number of its newest input.
    pub(crate) sequence: u64,
    /// The operation and its payload.
    pub(crate) value: Value,
}
