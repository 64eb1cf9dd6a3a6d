//! One row of a file, whatever its format.

use std::time::SystemTime;

use atoll_protocol::record::ValueType;
use bytes::{Bytes, BytesMut};

/// Size of an arena chunk: several hundred typical rows share one allocation.
const CHUNK_BYTES: usize = 64 * 1_024;

/// A key with its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The line on which it starts, from 1. In a Redis snapshot, the number of the entry.
    pub line: u64,
    /// The key.
    pub key: Bytes,
    /// The first value.
    pub value: Bytes,
    /// Expiry and siblings, if there are any.
    pub more: Option<Box<More>>,
}

/// The optional parts of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct More {
    /// When the first value expires.
    pub expires_at: Option<SystemTime>,
    /// Its type.
    pub value_type: ValueType,
    /// Values that were written concurrently with the first.
    pub siblings: Vec<ExpiringValue>,
}

/// A value with its expiry time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExpiringValue {
    /// The value.
    pub value: Bytes,
    /// Its type.
    pub value_type: ValueType,
    /// When it expires.
    pub expires_at: Option<SystemTime>,
}

/// Stores many keys and values in one allocation.
#[derive(Debug, Default)]
pub(crate) struct Arena {
    chunk: BytesMut,
}

impl Row {
    pub(crate) fn new(
        line: u64,
        key: Bytes,
        first: ExpiringValue,
        siblings: Vec<ExpiringValue>,
    ) -> Self {
        let ExpiringValue { value, value_type, expires_at } = first;
        let has_more =
            expires_at.is_some() || !siblings.is_empty() || value_type != ValueType::PLAIN;
        Self {
            line,
            key,
            value,
            more: has_more.then(|| Box::new(More { expires_at, value_type, siblings })),
        }
    }

    /// The values after the first.
    pub fn siblings(&self) -> &[ExpiringValue] {
        self.more.as_ref().map_or(&[], |more| &more.siblings)
    }

    /// The first value.
    pub fn first(&self) -> ExpiringValue {
        let (value_type, expires_at) =
            self.more.as_ref().map(|more| (more.value_type, more.expires_at)).unwrap_or_default();
        ExpiringValue { value: self.value.clone(), value_type, expires_at }
    }

    /// All values.
    pub fn values(&self) -> impl Iterator<Item = ExpiringValue> {
        std::iter::once(self.first()).chain(self.siblings().iter().cloned())
    }

    /// Total bytes of the key and all values.
    pub fn size(&self) -> usize {
        let siblings: usize = self.siblings().iter().map(|sibling| sibling.value.len()).sum();
        self.key.len() + self.value.len() + siblings
    }

    /// The row without the values that have expired at `now`; `None` if all have.
    pub fn unexpired(self, now: SystemTime) -> Option<Self> {
        if self.more.is_none() {
            return Some(self);
        }
        let mut live = self.values().filter(|value| value.expires_at.is_none_or(|at| at > now));
        Some(Self::new(self.line, self.key.clone(), live.next()?, live.collect()))
    }
}

impl Arena {
    /// A copy of `bytes`.
    pub(crate) fn keep(&mut self, bytes: &[u8]) -> Bytes {
        if self.chunk.capacity() < bytes.len() {
            self.chunk = BytesMut::with_capacity(CHUNK_BYTES.max(bytes.len()));
        }
        self.chunk.extend_from_slice(bytes);
        self.chunk.split().freeze()
    }
}
