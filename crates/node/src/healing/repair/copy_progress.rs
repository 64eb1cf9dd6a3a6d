//! What a refill, a move or a change of factors has copied so far, and why it does not advance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

use super::owned::MerkleTreeId;
use super::pace::FEW_RECORDS;
use crate::cluster::state::View;

/// How often the progress of a running copy is reported.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Work that has not advanced for this long is reported as stalled. That is several timeouts of a call, and longer than a restart.
pub(crate) const STALLED_AFTER: Duration = Duration::from_secs(30);

/// The comparisons of one tree with one peer that count as progress. A job needs no more, so further ones are retries.
const COMPARISONS_MAX: u8 = 4;

/// A page of this size is progress, even with few records.
const PAGE_BYTES: usize = 64 << 10;

/// The number of peers whose failures a description names.
const NAMED_MAX: usize = 2;

/// The progress of one job, shared by all its transfers. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct CopyProgress(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    keys: u64,
    /// The trees that were copied in bulk, or compared with some peer.
    copied: BTreeSet<MerkleTreeId>,
    /// How often each tree was compared with each peer.
    comparisons: BTreeMap<(NodeIndex, MerkleTreeId), u8>,
    /// The last failure with each peer, since the job last advanced.
    failures: VecMap<NodeIndex, String>,
    /// When the job was first seen without progress.
    idle_since: Option<MonoTime>,
}

impl CopyProgress {
    /// The number of records received.
    pub(crate) fn keys(&self) -> u64 {
        self.0.lock().keys
    }

    /// Whether the bulk of `tree` is here. It may still lack recent writes.
    pub(crate) fn is_copied(&self, tree: MerkleTreeId) -> bool {
        self.0.lock().copied.contains(&tree)
    }

    /// How often this node has caught up with `peer` in `tree`.
    pub(crate) fn comparisons(&self, peer: NodeIndex, tree: MerkleTreeId) -> u8 {
        self.0.lock().comparisons.get(&(peer, tree)).copied().unwrap_or(0)
    }

    /// Whether the job has not advanced for [`STALLED_AFTER`]. Must be called regularly.
    pub(crate) fn is_stalled(&self, now: MonoTime) -> bool {
        now.since(*self.0.lock().idle_since.get_or_insert(now)) >= STALLED_AFTER
    }

    /// The failures since the job last advanced, in words.
    pub(crate) fn describe_failures(&self, view: &View) -> Option<String> {
        let state = self.0.lock();
        let describe =
            |(peer, cause): (&NodeIndex, &String)| format!("{}: {cause}", view.label(*peer));
        let named: Vec<String> = state.failures.iter().take(NAMED_MAX).map(describe).collect();
        (!named.is_empty()).then(|| named.join("; "))
    }

    /// Requires new comparisons with `peer`.
    pub(crate) fn forget_comparisons(&self, peer: NodeIndex) {
        self.0.lock().comparisons.retain(|(compared, _), _| *compared != peer);
    }

    /// Starts over, for the next job.
    pub(crate) fn reset(&self) {
        *self.0.lock() = State::default();
    }

    /// Notes progress that is not a transfer.
    pub(crate) fn note_advance(&self) {
        self.0.lock().advance();
    }

    /// Notes why the job cannot copy from `peer`.
    pub(crate) fn note_failure(&self, peer: NodeIndex, cause: String) {
        self.0.lock().failures.insert(peer, cause);
    }

    /// Notes a page of records. A small one may hold only writes in flight, which a stuck job receives too.
    pub(super) fn note_page(&self, records: usize, bytes: usize) {
        let mut state = self.0.lock();
        state.keys += records as u64;
        if records > FEW_RECORDS || bytes >= PAGE_BYTES {
            state.advance();
        }
    }

    pub(super) fn note_copied(&self, trees: impl IntoIterator<Item = MerkleTreeId>) {
        let mut state = self.0.lock();
        for tree in trees {
            if state.copied.insert(tree) {
                state.advance();
            }
        }
    }

    pub(super) fn note_compared(&self, peer: NodeIndex, trees: &[MerkleTreeId]) {
        let mut state = self.0.lock();
        for &tree in trees {
            state.copied.insert(tree);
            let count = state.comparisons.entry((peer, tree)).or_default();
            if *count < COMPARISONS_MAX {
                *count += 1;
                state.advance();
            }
        }
    }
}

impl State {
    fn advance(&mut self) {
        self.idle_since = None;
        self.failures.clear();
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::merkle::PlacementGroup;
    use atoll_protocol::token::Partition;

    use super::*;

    #[test]
    fn retries_and_writes_in_flight_are_no_progress() {
        let tree = MerkleTreeId { sets: PlacementGroup(1), partition: Partition(0) };
        let (progress, peer) = (CopyProgress::default(), NodeIndex(1));
        let mut now = MonoTime::ZERO;
        let mut stalls_despite = |event: &dyn Fn()| {
            progress.is_stalled(now);
            now = now.after(STALLED_AFTER);
            event();
            progress.is_stalled(now)
        };
        assert!(stalls_despite(&|| progress.note_page(FEW_RECORDS, 100)));
        assert!(!stalls_despite(&|| progress.note_page(FEW_RECORDS + 1, 100)));
        assert!(!stalls_despite(&|| progress.note_page(1, PAGE_BYTES)));
        for count in 1..=COMPARISONS_MAX + 1 {
            let is_stalled = stalls_despite(&|| progress.note_compared(peer, &[tree]));
            assert_eq!(is_stalled, count > COMPARISONS_MAX);
        }
        assert_eq!(progress.keys(), 2 * FEW_RECORDS as u64 + 2);
    }
}
