//! The keys and values of the index store.
//!
//! ```text
//! 0                              ─▶ State
//! 1 │ stored key                 ─▶ Lock            a key that a transaction has locked
//! 2 │ index │ 0 │ entry          ─▶ nothing         `protocol::index`
//! 2 │ index │ 1 │ stored key     ─▶ its entries     each after its length (2 bytes), without the key at its end
//! 2 │ index │ 2                  ─▶ IndexId │ PartitionSet, the partitions that are not built
//! ```
//!
//! `index` is a [`Slot`]. It is short, because memtables sort fastest by the first eight bytes of a key.
//! The store never needs a migration: one of another format is emptied and built again.

use std::ops::Range;

use atoll_protocol::directory::Progress;
use atoll_protocol::scan::after_prefix;
use atoll_protocol::token::{Partition, Partitions};
use bytes::{Buf, BufMut};
use serde::{Deserialize, Serialize};

/// The version of this layout, and of the entries in it.
pub(super) const FORMAT: u8 = 2;

/// The key of the [`State`].
pub(super) const STATE: &[u8] = &[0];

/// The first bytes of the other keys.
pub(super) const LOCKS: u8 = 1;
pub(super) const INDEXES: u8 = 2;

/// The bytes before an entry or a stored key in the range of an index.
pub(super) const HEAD_BYTES: usize = 1 + size_of::<Slot>() + 1;

/// The number of an index in this store. It is used again after the range of the index has been dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot(pub(super) u16);

/// The sections in the range of an index.
#[derive(Clone, Copy)]
pub(super) enum Section {
    Entries = 0,
    Keys = 1,
    Unbuilt = 2,
}

/// How far the indexes have followed the main store. Every batch writes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) format: u8,
    /// All writes up to this sequence number are indexed.
    pub(super) position: u64,
    /// The process, and the highest sequence number that it may have read.
    pub(super) read: Progress,
}

/// A set of partitions, with one bit for each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PartitionSet {
    bits: Vec<u8>,
    count: u32,
}

impl PartitionSet {
    pub(super) fn all(partitions: Partitions) -> Self {
        let mut set = Self::from_bytes(vec![0; partitions.count().div_ceil(8) as usize]);
        partitions.iter().for_each(|partition| set.insert(partition));
        set
    }

    pub(super) fn from_bytes(bits: Vec<u8>) -> Self {
        Self { count: bits.iter().map(|byte| byte.count_ones()).sum(), bits }
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bits
    }

    pub(super) fn count(&self) -> u32 {
        self.count
    }

    pub(super) fn contains(&self, Partition(number): Partition) -> bool {
        self.bits.get(number as usize / 8).is_some_and(|byte| byte >> (number % 8) & 1 == 1)
    }

    pub(super) fn insert(&mut self, partition: Partition) {
        if !self.contains(partition) {
            self.count += 1;
            self.flip(partition);
        }
    }

    pub(super) fn remove(&mut self, partition: Partition) {
        if self.contains(partition) {
            self.count -= 1;
            self.flip(partition);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Partition> {
        let used = (0_u32..).zip(&self.bits).filter(|(_, byte)| **byte != 0);
        let all = used.flat_map(|(place, _)| place * 8..place * 8 + 8).map(Partition);
        all.filter(|partition| self.contains(*partition)).take(self.count as usize)
    }

    fn flip(&mut self, Partition(number): Partition) {
        if let Some(byte) = self.bits.get_mut(number as usize / 8) {
            *byte ^= 1 << (number % 8);
        }
    }
}

/// The key of `rest` in a section of an index.
pub(super) fn key(index: Slot, section: Section, rest: &[u8]) -> Vec<u8> {
    [&[INDEXES][..], &index.0.to_be_bytes(), &[section as u8], rest].concat()
}

/// The keys of `range` in a section of an index.
pub(super) fn range(index: Slot, section: Section, range: Range<&[u8]>) -> Range<Vec<u8>> {
    key(index, section, range.start)..key(index, section, range.end)
}

/// All keys of an index.
pub(super) fn whole(index: Slot) -> Range<Vec<u8>> {
    let start = [&[INDEXES][..], &index.0.to_be_bytes()].concat();
    start.clone()..after_prefix(start)
}

/// The index that `key` belongs to.
pub(super) fn index_in(key: &[u8]) -> Option<Slot> {
    Some(Slot(u16::from_be_bytes(*key.strip_prefix(&[INDEXES])?.first_chunk()?)))
}

/// The key of the lock of a stored key.
pub(super) fn lock_key(stored: &[u8]) -> Vec<u8> {
    [&[LOCKS], stored].concat()
}

/// Encodes the `entries` of the user's `key`.
pub(super) fn encode_entries(entries: &[Vec<u8>], key: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for entry in entries {
        let fields = entry.strip_suffix(key).expect("an entry ends with its key");
        bytes.put_u16(u16::try_from(fields.len()).expect("fields are cut"));
        bytes.put_slice(fields);
    }
    bytes
}

/// The inverse of [`encode_entries`].
pub(super) fn decode_entries(mut bytes: &[u8], key: &[u8]) -> Vec<Vec<u8>> {
    let next = || {
        let length = bytes.try_get_u16().ok()?;
        Some([bytes.split_off(..usize::from(length))?, key].concat())
    };
    std::iter::from_fn(next).collect()
}
