//! Tracks the hint backlog of each target.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::{MonoTime, WallTime};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::runtime::per_node::PerNode;

/// Statistics of the stored hints for one target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Waiting {
    /// The number of hints.
    pub(super) hints: u64,
    /// Their total size.
    pub(super) bytes: u64,
    /// No stored hint is for a write older than this time (a stamp, see `stamps.rs`).
    pub(super) oldest: Option<WallTime>,
}

/// The hint backlog for each node of the topology.
pub(super) struct Backlogs {
    targets: PerNode<Backlog>,
}

/// The hint backlog of one target.
#[derive(Default)]
pub(super) struct Backlog {
    waiting: Mutex<Waiting>,
    /// The number of hints that are queued but not yet stored, by the time (`stamps.rs`) of the missed write.
    unwritten: Mutex<BTreeMap<WallTime, usize>>,
    /// Until this time, the target is left out of relayed deliveries to other nodes of its datacenter.
    excluded_until: Mutex<MonoTime>,
    /// Whether the node has reported a storage failure, such as a full disk, and has stored no hinted value since.
    pub(super) is_refusing: AtomicBool,
    /// Notified when a hint is added or an operator requests a replay.
    wake: Notify,
}

impl Backlogs {
    pub(super) fn new(nodes: usize, found: VecMap<NodeIndex, Waiting>) -> Self {
        let targets = PerNode::<Backlog>::of_defaults(nodes);
        for (target, waiting) in found {
            *targets[target].waiting.lock() = waiting;
        }
        Self { targets }
    }

    pub(super) fn of(&self, target: NodeIndex) -> &Backlog {
        &self.targets[target]
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (NodeIndex, &Backlog)> {
        self.targets.used()
    }

    pub(super) fn wake_all(&self) {
        self.all().for_each(|(_, backlog)| backlog.wake.notify_one());
    }
}

impl Backlog {
    pub(super) fn waiting(&self) -> Waiting {
        *self.waiting.lock()
    }

    /// A lower bound on the write times of the queued and the stored hints.
    pub(super) fn oldest(&self) -> Option<WallTime> {
        // Check the queue first, because a hint is stored before it leaves the queue.
        let unwritten = self.unwritten.lock().keys().next().copied();
        unwritten.into_iter().chain(self.waiting().oldest).min()
    }

    pub(super) fn has_unwritten(&self) -> bool {
        !self.unwritten.lock().is_empty()
    }

    pub(super) fn add_unwritten(&self, since: WallTime) {
        *self.unwritten.lock().entry(since).or_default() += 1;
    }

    pub(super) fn remove_unwritten(&self, since: WallTime) {
        let mut unwritten = self.unwritten.lock();
        if let Some(count @ 2..) = unwritten.remove(&since) {
            unwritten.insert(since, count - 1);
        }
    }

    pub(super) fn exclude_until(&self, until: MonoTime) {
        *self.excluded_until.lock() = until;
    }

    pub(super) fn is_excluded(&self, now: MonoTime) -> bool {
        now < *self.excluded_until.lock()
    }

    /// Counts a stored hint for a write made at time `since`.
    pub(super) fn add(&self, bytes: u64, since: WallTime) {
        let mut waiting = self.waiting.lock();
        waiting.hints += 1;
        waiting.bytes += bytes;
        waiting.oldest = Some(waiting.oldest.map_or(since, |oldest| oldest.min(since)));
        drop(waiting);
        self.wake.notify_one();
    }

    /// Subtracts a removed hint.
    pub(super) fn remove(&self, bytes: u64) {
        let mut waiting = self.waiting.lock();
        waiting.hints = waiting.hints.saturating_sub(1);
        waiting.bytes = waiting.bytes.saturating_sub(bytes);
        if waiting.hints == 0 {
            *waiting = Waiting::default();
        }
    }

    /// Sets the write time of the oldest stored hint.
    pub(super) fn note_oldest(&self, since: Option<WallTime>) {
        self.waiting.lock().oldest = since;
    }

    /// Resets the backlog, and returns the number of hints that it had.
    pub(super) fn clear(&self) -> u64 {
        std::mem::take(&mut *self.waiting.lock()).hints
    }

    /// Resolves once a hint has been added or a replay requested since the previous wait.
    pub(super) async fn woken(&self) {
        self.wake.notified().await;
    }
}
