//! How much waits for each target.

use std::collections::BTreeMap;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::{MonoTime, WallTime};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::runtime::per_node::PerNode;

/// What waits for one target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Waiting {
    /// Hints.
    pub(super) hints: u64,
    /// Bytes that they take.
    pub(super) bytes: u64,
    /// A lower bound on their stamps.
    pub(super) oldest: Option<WallTime>,
}

/// One entry per node of the topology.
pub(super) struct Backlogs {
    targets: PerNode<Backlog>,
}

/// What waits for one target, and who waits for it.
#[derive(Default)]
pub(super) struct Backlog {
    waiting: Mutex<Waiting>,
    /// How many hints of each stamp are queued for the writer.
    unwritten: Mutex<BTreeMap<WallTime, usize>>,
    /// Until when the deliveries to its neighbours leave it out.
    excluded_until: Mutex<MonoTime>,
    /// Told when there is something to deliver, or an operator wants it tried.
    wake: Notify,
}

impl Backlogs {
    pub(super) fn new(nodes: usize, found: BTreeMap<NodeIndex, Waiting>) -> Self {
        let backlog = move |target| {
            let waiting = Mutex::new(found.get(&target).copied().unwrap_or_default());
            Backlog { waiting, ..Backlog::default() }
        };
        Self { targets: PerNode::new(nodes, backlog) }
    }

    pub(super) fn of(&self, target: NodeIndex) -> &Backlog {
        &self.targets[target]
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (NodeIndex, &Backlog)> {
        self.targets.iter()
    }

    pub(super) fn wake_all(&self) {
        self.targets.values().for_each(|backlog| backlog.wake.notify_one());
    }
}

impl Backlog {
    pub(super) fn waiting(&self) -> Waiting {
        *self.waiting.lock()
    }

    /// A lower bound on the stamps of the queued and the stored hints.
    pub(super) fn oldest(&self) -> Option<WallTime> {
        // In this order, because a hint is stored before it leaves the queue.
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

    /// One more hint, of `since`.
    pub(super) fn add(&self, bytes: u64, since: WallTime) {
        let mut waiting = self.waiting.lock();
        waiting.hints += 1;
        waiting.bytes += bytes;
        waiting.oldest = Some(waiting.oldest.map_or(since, |oldest| oldest.min(since)));
        drop(waiting);
        self.wake.notify_one();
    }

    /// One hint less.
    pub(super) fn remove(&self, bytes: u64) {
        let mut waiting = self.waiting.lock();
        waiting.hints = waiting.hints.saturating_sub(1);
        waiting.bytes = waiting.bytes.saturating_sub(bytes);
        if waiting.hints == 0 {
            *waiting = Waiting::default();
        }
    }

    /// The oldest hint was found to be of `since`.
    pub(super) fn note_oldest(&self, since: Option<WallTime>) {
        self.waiting.lock().oldest = since;
    }

    /// Nothing waits any more; how many hints did.
    pub(super) fn clear(&self) -> u64 {
        std::mem::take(&mut *self.waiting.lock()).hints
    }

    /// Resolves once something was added, or an operator wants it tried, since it resolved last.
    pub(super) async fn woken(&self) {
        self.wake.notified().await;
    }
}
