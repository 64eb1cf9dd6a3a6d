//! One row of a file, whatever its format.

use std::io;
use std::time::SystemTime;

use atoll_protocol::limits::{KEY_BYTES_MAX, RECORD_BYTES_MAX_CEILING};
use bytes::{Bytes, BytesMut};

use crate::cli::exported::{ExpiringValue, Rest};

/// Longest text of one row, in bytes. The largest record is 1 MiB; JSON may write each of its bytes as six.
pub(super) const ROW_TEXT_BYTES_MAX: usize = 6 * RECORD_BYTES_MAX_CEILING + 6 * KEY_BYTES_MAX + 64;

/// Bytes that are allocated at once: some hundred rows share an allocation.
const CHUNK_BYTES: usize = 64 * 1_024;

/// One record of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    /// The line that it begins on, from 1.
    pub(super) line: u64,
    /// Its key.
    pub(super) key: Bytes,
    /// Its value.
    pub(super) value: Bytes,
    /// What an export of Atoll says beside that.
    pub(super) more: Option<Box<More>>,
}

/// What a row of an export of Atoll has beside key and value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct More {
    /// When the value expires.
    pub(super) expires_at: Option<SystemTime>,
    /// Values that were written concurrently.
    pub(super) siblings: Vec<ExpiringValue>,
}

impl Row {
    /// The row of `key` and `value`, as `rest` has it.
    ///
    /// # Errors
    /// What is wrong with `rest`.
    pub(super) fn new(
        line: u64,
        (key, value): (Bytes, Bytes),
        rest: Option<Rest>,
    ) -> Result<Self, String> {
        let Some(rest) = rest else { return Ok(Self { line, key, value, more: None }) };
        let (key, first, siblings) = rest.restore(key, value)?;
        let more = Some(Box::new(More { expires_at: first.expires_at, siblings }));
        Ok(Self { line, key, value: first.value, more })
    }

    /// Bytes of key and values.
    pub(super) fn len(&self) -> usize {
        let siblings = self.more.iter().flat_map(|more| &more.siblings);
        self.key.len() + self.value.len() + siblings.map(|of| of.value.len()).sum::<usize>()
    }
}

/// A row that cannot be loaded, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Malformed {
    /// The line that it begins on, from 1.
    pub(super) line: u64,
    /// What is wrong with it, and what helps.
    pub(super) problem: String,
    /// The row as it is written.
    pub(super) text: Vec<u8>,
}

/// A row or what is wrong with it; outside of that, what the system said.
pub(super) type RowResult = io::Result<Result<Row, Malformed>>;

/// Keeps keys and values, many in one allocation.
#[derive(Debug, Default)]
pub(super) struct Arena {
    chunk: BytesMut,
}

impl Arena {
    /// A copy of `bytes`.
    pub(super) fn keep(&mut self, bytes: &[u8]) -> Bytes {
        if self.chunk.capacity() < bytes.len() {
            self.chunk = BytesMut::with_capacity(CHUNK_BYTES.max(bytes.len()));
        }
        self.chunk.extend_from_slice(bytes);
        self.chunk.split().freeze()
    }
}
