//! A ring of recently written keys, so that a change feed that keeps up need not walk memtables and tables.
//!
//! Invariants
//! - A commit is added before it becomes visible.
//! - The ring has no gap. An ingestion skips sequence numbers, so the next commit empties the ring.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::mutants::{Mutant, seeded_bug};

/// The size of the ring: about 80,000 keys of 40 bytes.
const RING_BYTES: usize = 4 * 1_024 * 1_024;

/// The ring stops recording keys once this many bytes have been added without anyone reading it.
const UNREAD_BYTES_MAX: usize = 4 * RING_BYTES;

/// The keys of one commit, in sequence order.
pub(super) struct Commit {
    sequence_first: u64,
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

/// A ring buffer of recently written keys. It stays empty and costs nothing until a change feed first reads it.
#[derive(Default)]
pub(super) struct RecentKeys {
    /// The bytes that may still be added before recording stops. Each read of the ring resets it to `UNREAD_BYTES_MAX`.
    credit: AtomicUsize,
    ring: Mutex<Ring>,
}

#[derive(Default)]
struct Ring {
    commits: VecDeque<Arc<Commit>>,
    bytes: usize,
}

impl Commit {
    pub(super) fn push(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(&0).chain(&self.ends);
        starts.zip(&self.ends).filter_map(|(start, end)| self.bytes.get(*start..*end))
    }

    /// The sequence number that follows its last key.
    fn sequence_end(&self) -> u64 {
        self.sequence_first + self.ends.len() as u64
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.bytes.capacity() + self.ends.capacity() * size_of::<usize>()
    }
}

impl RecentKeys {
    /// Returns an empty list in which the writer records the keys of a commit, or `None` if no change feed has read recently.
    pub(super) fn begin(&self, sequence_first: u64) -> Option<Commit> {
        let is_used = self.credit.load(Ordering::Relaxed) > 0;
        is_used.then(|| Commit { sequence_first, bytes: Vec::new(), ends: Vec::new() })
    }

    pub(super) fn add(&self, commit: Commit) {
        let mut ring = self.ring.lock();
        let credit = self.credit.load(Ordering::Relaxed).saturating_sub(commit.size());
        self.credit.store(credit, Ordering::Relaxed);
        let end = ring.commits.back().map_or(commit.sequence_first, |last| last.sequence_end());
        assert!(end <= commit.sequence_first, "commits are added in order");
        if credit == 0 || end < commit.sequence_first && !seeded_bug(Mutant::RingMissesIngest) {
            *ring = Ring::default();
        }
        ring.bytes += commit.size();
        ring.commits.push_back(Arc::new(commit));
        while ring.bytes > RING_BYTES {
            ring.bytes -= ring.commits.pop_front().map_or(0, |oldest| oldest.size());
        }
    }

    /// Returns the commits with writes after sequence number `since`, or `None` if the ring lacks any of those up to `visible`.
    pub(super) fn after(&self, since: u64, visible: u64) -> Option<Vec<Arc<Commit>>> {
        let ring = self.ring.lock();
        self.credit.store(UNREAD_BYTES_MAX, Ordering::Relaxed);
        if since >= visible {
            return Some(Vec::new());
        }
        let is_complete = ring.commits.front()?.sequence_first <= since + 1
            && ring.commits.back()?.sequence_end() > visible;
        let first = ring.commits.partition_point(|commit| commit.sequence_end() <= since + 1);
        debug_assert!(!is_complete || first < ring.commits.len(), "something was written since");
        is_complete.then(|| ring.commits.range(first..).cloned().collect())
    }
}
