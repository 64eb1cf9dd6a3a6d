//! Pagination of scans.
//!
//! `view.rs` fills the pages.
//!
//! Invariant: a page ends at the first limit that it reaches, and then includes the start key of the next page.

use std::ops::Range;

use bytes::Bytes;

/// Maximum keys examined per requested entry. Bounds the work for a page over deleted keys.
const KEYS_EXAMINED_PER_ENTRY: usize = 16;

/// Maximum number of entries to preallocate for a page.
const ENTRIES_AHEAD_MAX: usize = 1_024;

/// Bounds of one [`ScanPage`] or [`DigestPage`]; it ends at whichever is reached first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanLimit {
    /// Maximum number of entries; 0 counts as 1.
    pub entries_max: usize,
    /// Bytes of keys and values (or digests) after which the page ends; the entry that reaches it is the last.
    pub bytes_max: usize,
}

/// Some entries of a range, in key order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanPage {
    /// Keys and values. Deleted keys count towards a page's work limit, so it may be short or empty even though `next` is set.
    pub entries: Vec<(Bytes, Bytes)>,
    /// Start of the next page; `None` when the range is exhausted.
    pub next: Option<Vec<u8>>,
    /// Number of keys examined.
    pub examined: usize,
}

/// Keys of a range with the digests of their values, in key order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DigestPage {
    /// Keys, and the XXH3-64 of the value that a get would return. May be fewer than the limit, even none, although
    /// `next` is set.
    pub entries: Vec<(Bytes, u64)>,
    /// Start of the next page; `None` when the range is exhausted.
    pub next: Option<Vec<u8>>,
    /// Number of keys examined.
    pub examined: usize,
}

/// The end of its range from which a page is filled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Reverse,
}

/// A page being filled.
pub(super) struct Page<T> {
    limit: ScanLimit,
    /// All keys, concatenated to share one allocation.
    keys: Vec<u8>,
    /// The end offset of each key in `keys`, and its result.
    kept: Vec<(usize, T)>,
    bytes: usize,
    pub(super) examined: usize,
    next: Option<Vec<u8>>,
}

impl<T> Page<T> {
    pub(super) fn new(limit: ScanLimit) -> Page<T> {
        let limit = ScanLimit { entries_max: limit.entries_max.max(1), ..limit };
        let kept = Vec::with_capacity(limit.entries_max.min(ENTRIES_AHEAD_MAX));
        Page { limit, keys: Vec::new(), kept, bytes: 0, examined: 0, next: None }
    }

    /// Counts `key` as examined. If `found` holds a size and a result, adds them to the page.
    pub(super) fn examine(&mut self, key: &[u8], found: Option<(usize, T)>) {
        self.examined += 1;
        if let Some((bytes, value)) = found {
            self.bytes += key.len() + bytes;
            self.keys.extend_from_slice(key);
            self.kept.push((self.keys.len(), value));
        }
        assert!(self.kept.len() <= self.limit.entries_max);
    }

    pub(super) fn is_full(&self) -> bool {
        let examined_max = self.limit.entries_max.saturating_mul(KEYS_EXAMINED_PER_ENTRY);
        self.kept.len() >= self.limit.entries_max
            || self.bytes >= self.limit.bytes_max
            || self.examined >= examined_max
    }

    /// The part of `range` that this page covers.
    pub(super) fn part_of<'a>(&'a self, range: Range<&'a [u8]>) -> Range<&'a [u8]> {
        range.start..self.next.as_deref().unwrap_or(range.end)
    }

    /// The next page starts at `next`.
    pub(super) fn end_before(&mut self, next: Option<&[u8]>) {
        self.next = next.map(<[u8]>::to_vec);
    }

    /// The entries, and the start of the next page.
    pub(super) fn into_entries(self) -> (Vec<(Bytes, T)>, Option<Vec<u8>>) {
        let keys = Bytes::from(self.keys);
        let mut begin = 0;
        let entries = self.kept.into_iter().map(|(end, value)| {
            let key = keys.slice(begin..end);
            begin = end;
            (key, value)
        });
        (entries.collect(), self.next)
    }
}
