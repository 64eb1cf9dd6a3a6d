//! The cursor from which a scan or a query resumes.
//!
//! ```text
//! offset size field
//!      0    1 version    1
//!      1    8 query      digest of keyspace, filter, segment and order: another scan refuses the cursor
//!      9    8 checksum   xxh3 of everything else
//!     17    … place      stored key at which the scan resumes (inclusive; exclusive in reverse)
//! ```
//!
//! For a query, the digest is that of its index, range and order, and the place lies among the entries of the index.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use xxhash_rust::xxh3::xxh3_64;

use super::{KeyFilter, Order, Segment};
use crate::ids::KeyspaceId;
use crate::limits::INDEX_ENTRY_BYTES_MAX;
use crate::token::Token;
use crate::topology::digest::Canonical;

const VERSION: u8 = 1;

/// The size of the version, the query digest and the checksum.
const HEAD_BYTES: usize = 1 + 8 + 8;

/// The maximum length of a resume position: the longest entry of an index, and one byte to point past it. Stored keys are shorter.
const PLACE_BYTES_MAX: usize = INDEX_ENTRY_BYTES_MAX + 1;

/// The position at which a scan resumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// A digest of the scan's keyspace, filter, segment and order.
    query: u64,
    /// The stored key at which the scan resumes (inclusive; exclusive in reverse).
    pub place: Bytes,
}

/// An error from decoding a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CursorError {
    /// The cursor was altered or truncated.
    #[error("the cursor is damaged; pass it exactly as it was returned")]
    Damaged,
    /// It belongs to another scan.
    #[error(
        "the cursor belongs to a scan of other keys; ask for the same keyspace, prefix, range and segment"
    )]
    OtherScan,
}

impl CursorError {
    /// The message for the cursor of a query.
    pub fn for_query(self) -> String {
        match self {
            Self::Damaged => self.to_string(),
            Self::OtherScan => {
                "the cursor belongs to another query; ask for the same index, operands and direction".to_owned()
            }
        }
    }
}

impl Cursor {
    /// The cursor at `place` of the scan for `keys` of `keyspace` in `segment`.
    pub fn new((keyspace, keys, segment): (KeyspaceId, &KeyFilter, Segment), place: Bytes) -> Self {
        assert!(place.len() <= PLACE_BYTES_MAX, "a place is not longer than a key");
        let mut query = Canonical::new();
        query.number(keyspace.0).bytes(&keys.prefix).bytes(&keys.from).bytes(&keys.to);
        query.number(u64::from(segment.index)).number(u64::from(segment.of));
        Self { query: query.finish(), place }
    }

    /// The cursor at the beginning of the query for `entries` of the index with this ID.
    pub fn of_query(index: &[u8], entries: &Range<Vec<u8>>) -> Self {
        let query =
            Canonical::new().bytes(index).bytes(&entries.start).bytes(&entries.end).finish();
        Self { query, place: Bytes::new() }
    }

    /// Turns the cursor of a forward scan into that of the scan of the same keys in `order`.
    #[must_use]
    pub fn in_order(self, order: Order) -> Self {
        match order {
            Order::Forward => self,
            Order::Reverse => Self { query: !self.query, ..self },
        }
    }

    /// The cursor of the same scan at `place`.
    #[must_use]
    pub fn at(&self, place: Bytes) -> Self {
        Self { place, ..self.clone() }
    }

    /// Encodes the cursor.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(HEAD_BYTES + self.place.len());
        bytes.put_u8(VERSION);
        bytes.put_u64_le(self.query);
        bytes.put_u64_le(self.checksum());
        bytes.put_slice(&self.place);
        bytes.freeze()
    }

    /// Decodes a cursor, and checks that it belongs to the same scan as `self`.
    ///
    /// # Errors
    /// [`CursorError`].
    pub fn follow(&self, mut bytes: Bytes) -> Result<Self, CursorError> {
        if !(HEAD_BYTES..=HEAD_BYTES + PLACE_BYTES_MAX).contains(&bytes.len())
            || bytes.get_u8() != VERSION
        {
            return Err(CursorError::Damaged);
        }
        let (query, checksum) = (bytes.get_u64_le(), bytes.get_u64_le());
        let cursor = Self { query, place: bytes };
        if cursor.checksum() != checksum {
            return Err(CursorError::Damaged);
        }
        if query != self.query {
            return Err(CursorError::OtherScan);
        }
        Ok(cursor)
    }

    /// Whether `bytes` is a cursor for the same keys as `self`, but in the other direction.
    pub fn is_opposite(&self, bytes: Bytes) -> bool {
        Self { query: !self.query, place: Bytes::new() }.follow(bytes).is_ok()
    }

    /// The token at which an encoded cursor resumes. It is not validated, because it serves only for routing and progress
    /// reports.
    pub fn token_in(encoded: &[u8]) -> Option<Token> {
        let token = encoded.get(HEAD_BYTES..)?.first_chunk()?;
        Some(Token(u64::from_be_bytes(*token)))
    }

    fn checksum(&self) -> u64 {
        xxh3_64(&[&[VERSION], &self.query.to_le_bytes()[..], &self.place].concat())
    }
}
