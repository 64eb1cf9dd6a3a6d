//! The adjacent partitions that one round of a scan reads.

use std::ops::Range;
use std::time::Duration;

use atoll_protocol::index::IndexId;
use atoll_protocol::token::{Partition, Partitions, Token};

use crate::store::replica::StoredKey;

/// The leading partitions of a range.
pub(super) struct Window {
    /// The range of stored keys that the window covers.
    pub(super) range: Range<Vec<u8>>,
    /// The partition numbers; never empty.
    pub(super) numbers: Range<u32>,
    /// Set in a query, which lists these instead of the keys of the range.
    pub(super) entries: Option<Entries>,
    partitions: Partitions,
}

/// The entries of an index that a round lists.
pub(super) struct Entries {
    pub(super) index: IndexId,
    pub(super) range: Range<Vec<u8>>,
    /// The token of all keys, in a query of one group.
    pub(super) group: Option<Token>,
    /// How long replicas wait for locks; `None` if the level ignores them.
    pub(super) lock_wait: Option<Duration>,
}

impl Window {
    /// Up to `count` partitions from the start of `range`, and at least one.
    pub(super) fn new(partitions: Partitions, mut range: Range<Vec<u8>>, count: usize) -> Self {
        // A cursor may be any position, also one that is shorter than a token.
        range.start.resize(range.start.len().max(size_of::<Token>()), 0);
        let number = |token| partitions.partition_of(Token(token)).0;
        let first = number(token_in(&range.start));
        // The range's end is exclusive. If it is a bare token without a key, the last token in the range is the one before it.
        let is_excluded = range.end.len() == size_of::<Token>();
        let last = number(token_in(&range.end).saturating_sub(is_excluded.into()));
        let more = u32::try_from(count.saturating_sub(1)).unwrap_or(u32::MAX);
        let last = last.clamp(first, first.saturating_add(more));
        let mut window = Self { range, numbers: first..last + 1, entries: None, partitions };
        window.range.end = window.end_of(Partition(last));
        window
    }

    /// The end of the window in `partition` (exclusive).
    pub(super) fn end_of(&self, partition: Partition) -> Vec<u8> {
        let end = self.partitions.token_range(partition).map(|tokens| StoredKey::range(tokens).end);
        end.filter(|end| *end < self.range.end).unwrap_or_else(|| self.range.end.clone())
    }

    /// The first position of the window in `partition`.
    pub(super) fn start_of(&self, partition: Partition) -> Vec<u8> {
        let token = self.partitions.token_range(partition).map_or(u64::MAX, |(first, _)| first.0);
        self.range.start.as_slice().max(&token.to_be_bytes()[..]).to_vec()
    }

    /// The number of its partitions that lie wholly before `next`; all if there is no such position.
    pub(super) fn count_before(&self, next: Option<&[u8]>) -> usize {
        let number = |next| self.partitions.partition_of(Token(token_in(next))).0;
        (self.numbers.start..next.map_or(self.numbers.end, number)).len()
    }
}

fn token_in(position: &[u8]) -> u64 {
    StoredKey::head(position).map_or(u64::MAX, |token| token.0)
}
