//! [`Quarantine`]: the unreadable key ranges of a table that was rewritten without them, stored in the manifest.
//!
//! Keys of different owners are interleaved, and are repaired at different times. A quarantine therefore applies only to keys with
//! certain *tags*: eight bytes at a fixed offset of the key.
//!
//! Invariant: reads of a quarantined key fail even if it was written since, because compaction may have joined that write with
//! older entries that the lost ones hid.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Buf;

use crate::error::Error;
use crate::files::FileKind;
use crate::finding::KeyRange;

/// Selects keys by a big-endian number within them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyTags {
    /// The offset of the tag in a key. A key that is too short has no tag.
    pub offset: u8,
    /// The selected tags.
    pub values: BTreeSet<u64>,
}

/// Keys that are unreadable because a damaged table may have had entries for them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Quarantine {
    /// The id of the damaged table, which no longer exists.
    pub(crate) file_id: u64,
    /// The lost ranges, ascending and without overlap.
    pub ranges: Vec<KeyRange>,
    /// The keys in these ranges that are not repaired yet.
    pub tags: KeyTags,
}

impl KeyTags {
    /// Selects the keys that have one of `values` at `offset`.
    pub fn new(offset: u8, values: impl IntoIterator<Item = u64>) -> Self {
        Self { offset, values: values.into_iter().collect() }
    }

    fn selects(&self, key: &[u8]) -> bool {
        let tag = key.get(usize::from(self.offset)..).and_then(|mut rest| rest.try_get_u64().ok());
        tag.is_some_and(|tag| self.values.contains(&tag))
    }
}

impl Quarantine {
    /// The name of the damaged table.
    pub fn file(&self) -> String {
        FileKind::Table.name(self.file_id)
    }

    /// Whether this record ends the quarantine of its table.
    pub(crate) fn is_lifted(&self) -> bool {
        self.tags.values.is_empty() || self.ranges.is_empty()
    }

    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.range_from(key).is_some_and(|lost| lost.first <= key) && self.tags.selects(key)
    }

    /// Whether `range` may have quarantined keys with a tag that `wants` accepts.
    pub(crate) fn overlaps(&self, range: &Range<&[u8]>, wants: &dyn Fn(u64) -> bool) -> bool {
        !range.is_empty()
            && self.range_from(range.start).is_some_and(|lost| lost.first < range.end)
            && self.tags.values.iter().any(|tag| wants(*tag))
    }

    /// The error of a read.
    pub(crate) fn error(&self) -> Error {
        Error::corrupt(&self.file(), 0, "its unreadable key ranges are not repaired yet")
    }

    /// The first range that does not end before `key`.
    fn range_from(&self, key: &[u8]) -> Option<&KeyRange> {
        self.ranges.get(self.ranges.partition_point(|range| range.last < key))
    }
}
