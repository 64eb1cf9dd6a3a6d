//! Data blocks: sorted entries with prefix-compressed keys.
//!
//! Filled by the table writer; searched by point reads, walked by cursors.
//!
//! 1. An entry stores the length of the prefix that its key shares with the previous key, and the remaining suffix.
//! 2. Every [`RESTART_SPAN_BYTES`], a key is stored in full (a restart point). The block ends with the prefixes and offsets of
//!    the restart points. Readers do not depend on their spacing.
//! 3. A lookup does a binary search on these prefixes, then scans forward from the restart point.
//! 4. A value is in the block, or a pointer is: the position of a value file among the table's references, and where in
//!    that file the value is.
//!
//! Invariants
//! - Decoding never panics; malformed bytes are [`Malformed`] (the frame's checksum has passed by then, so it means a
//!   bug or a targeted forgery, and is reported as corruption too).
//! - Keys of a block ascend, equal keys descend by sequence number.
//! - Point reads allocate and copy nothing but the entry they return.

mod cursor;

mod builder;

mod search;

mod entry;

#[cfg(test)]
mod tests;

pub(crate) use cursor::BlockCursor;

pub(super) use builder::BlockBuilder;

use bytes::Bytes;

use crate::codec::Reader;

use super::bisect::PREFIX_BYTES;

/// The distance in bytes between restart points, where a key is stored in full. This is four cache lines, of which a search scans
/// two on average, and cache misses dominate its cost. Each restart point takes 12 bytes (5 %), plus the lost prefix compression,
/// which is small because keys begin with a hash.
const RESTART_SPAN_BYTES: usize = 256;

/// Maximum entries between restart points. Bounds the scan when entries are tiny.
const RESTART_INTERVAL: usize = 16;

/// Length of one restart offset, in bytes: a 32-bit number.
const OFFSET_BYTES: usize = 4;

/// Length of a restart point, in bytes.
const RESTART_BYTES: usize = PREFIX_BYTES + OFFSET_BYTES;

/// Length of the count of restart points, in bytes: a 32-bit number.
const COUNT_BYTES: usize = 4;

/// The block's encoding is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

/// The payload of a data block, and where its restart points begin.
#[derive(Clone, Debug, Default)]
pub(crate) struct Block {
    payload: Bytes,
    body_bytes: usize,
    /// Number of restart points.
    restarts: usize,
}

impl Block {
    /// The block with this payload. Takes constant time: entries are checked as they are walked.
    pub(crate) fn new(payload: Bytes) -> Result<Block, Malformed> {
        let count_at = payload.len().checked_sub(COUNT_BYTES).ok_or(Malformed)?;
        let count =
            Reader::new(payload.get(count_at..).ok_or(Malformed)?).u32().ok_or(Malformed)?;
        let restarts = usize::try_from(count).map_err(|_| Malformed)?;
        let restarts_bytes = restarts.checked_mul(RESTART_BYTES).ok_or(Malformed)?;
        let body_bytes = count_at.checked_sub(restarts_bytes).ok_or(Malformed)?;
        if restarts == 0 || body_bytes == 0 {
            return Err(Malformed);
        }
        debug_assert!(body_bytes < count_at && count_at < payload.len());
        Ok(Block { payload, body_bytes, restarts })
    }

    /// The entries.
    fn body(&self) -> &[u8] {
        self.payload.get(..self.body_bytes).unwrap_or_default()
    }

    /// The key prefixes of the restart points.
    fn restart_prefixes(&self) -> &[[u8; PREFIX_BYTES]] {
        let end = self.body_bytes + self.restarts * PREFIX_BYTES;
        self.payload.get(self.body_bytes..end).unwrap_or_default().as_chunks().0
    }

    /// Offset of restart point number `at`.
    fn restart_offset(&self, at: usize) -> Option<usize> {
        let offsets = self.payload.get(self.body_bytes + self.restarts * PREFIX_BYTES..)?;
        let offset =
            offsets.as_chunks::<OFFSET_BYTES>().0.get(at).filter(|_| at < self.restarts)?;
        usize::try_from(u32::from_le_bytes(*offset)).ok()
    }
}
