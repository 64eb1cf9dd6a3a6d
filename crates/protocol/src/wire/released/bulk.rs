//! Bulk transfer: pieces of a token range streamed between nodes, and batches for `load` and
//! restore.
//!
//! The payload of a piece is a sequence of records in key order, followed by a checksum. All integers are little-endian.
//!
//! ```text
//! record    u32 key length | u32 record length | stored key | record
//! trailer   u64 XXH3 of all records
//! ```

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::PutBody;
use crate::ids::Name;
use crate::limits::PAYLOAD_BYTES_MAX;
use crate::quorum::Level;

/// Maximum keys per batch.
pub const BATCH_KEYS_MAX: usize = 256;

/// The size of the checksum.
const TRAILER_BYTES: usize = size_of::<u64>();

/// Independent requests to one keyspace. Each has its own result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchRequest<T> {
    /// The keyspace.
    pub keyspace: Name,
    /// The consistency level of each request.
    pub level: Level,
    /// The requests; at most [`BATCH_KEYS_MAX`].
    pub items: Vec<T>,
}

/// One put of a batch; see [`PutRequest`](super::PutRequest).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchedPut {
    /// The key.
    pub key: Bytes,
    /// The causal context of the versions to replace.
    pub context: Option<Bytes>,
    /// The kind of value.
    pub body: PutBody,
    /// Its TTL.
    pub ttl: Option<Duration>,
    /// The length of the value in the payload, in bytes.
    pub length: usize,
}

/// Encodes stored keys with their records.
pub fn encode_piece(records: &[(Bytes, Bytes)]) -> Bytes {
    debug_assert!(records.is_sorted_by(|left, right| left.0 < right.0), "keys ascend");
    let bytes = TRAILER_BYTES
        + records
            .iter()
            .map(|(key, record)| 2 * size_of::<u32>() + key.len() + record.len())
            .sum::<usize>();
    assert!(bytes <= PAYLOAD_BYTES_MAX, "a piece fits a frame");
    let mut piece = Vec::with_capacity(bytes);
    for (key, record) in records {
        for part in [key, record] {
            piece.put_u32_le(u32::try_from(part.len()).unwrap_or(u32::MAX));
        }
        piece.put_slice(key);
        piece.put_slice(record);
    }
    piece.put_u64_le(xxh3_64(&piece));
    assert_eq!(piece.len(), bytes, "the buffer did not grow");
    piece.into()
}

/// Decodes a piece into keys and records. Returns `None` if it is corrupt or its keys are not
/// strictly ascending.
pub fn decode_piece(mut piece: Bytes) -> Option<Vec<(Bytes, Bytes)>> {
    let checksum = piece.split_off(piece.len().checked_sub(TRAILER_BYTES)?).get_u64_le();
    if checksum != xxh3_64(&piece) {
        return None;
    }
    let mut records: Vec<(Bytes, Bytes)> = Vec::new();
    while !piece.is_empty() {
        let lengths =
            [piece.try_get_u32_le().ok()? as usize, piece.try_get_u32_le().ok()? as usize];
        let [key, record] =
            lengths.map(|length| (length <= piece.len()).then(|| piece.split_to(length)));
        let key = key.filter(|key| records.last().is_none_or(|(last, _)| last < key))?;
        records.push((key, record?));
    }
    Some(records)
}
