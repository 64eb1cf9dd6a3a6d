//! The group commit queue: one writer leads each group while the others wait.
//!
//! Used by the [`Writer`](super::Writer) with `Durability::Fsync`. It does not access the log.
//!
//! 1. A writer adds its batch to the last group in the queue, or begins a new one, which it will lead.
//! 2. If no writer leads, it leads at once. Otherwise the first of a group waits for its turn, the others for the outcome.
//! 3. The leader closes its group as late as possible, so it includes the batches queued during the previous fsync without
//!    needing a timer.
//! 4. Once the group is in the log, the next group's first writer leads. Once it is in the memtable, all followers are woken at once.
//!
//! Invariants
//! - At most one leader; its group is at the front of the queue until it is closed.
//! - Every group gets exactly one outcome, also if its leader panics (the engine is then poisoned).
//! - The queue holds at most `waiting_max` writers.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::batch::{Batch, EncodedBatch};
use crate::error::{Error, Limit};

use crate::engine::health::Health;

/// Maximum total size of the batches that are combined into one group commit. Writing this much takes longer than the fsync
/// (about 0.6 ms against 0.4 ms), so larger groups would gain nothing.
const GROUP_BYTES_MAX: usize = 1_024 * 1_024;

pub(super) struct CommitQueue {
    state: Mutex<State>,
    waiting_max: usize,
    /// The number of writers that are queued or are committing without a group.
    waiting: AtomicUsize,
    health: Arc<Health>,
}

struct State {
    /// The groups of batches that are waiting to be committed, in commit order.
    forming: VecDeque<Arc<PendingGroup>>,
    leadership: Leadership,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Leadership {
    Vacant,
    Taken,
}

/// Batches that will be committed together. Writers may add theirs until the group's first writer (its leader) starts the commit.
struct PendingGroup {
    parts: Mutex<PendingBatches>,
    /// Set when the group's first writer becomes the leader.
    turn: OnceLock<()>,
    outcome: OnceLock<Result<(), Error>>,
}

#[derive(Default)]
struct PendingBatches {
    parts: Vec<EncodedBatch>,
    bytes: usize,
}

/// The result of joining the queue.
pub(super) enum Turn<'a> {
    /// The caller is the leader and must commit this group.
    Lead(Group<'a>),
    /// Another writer committed the batch, with this result.
    Done(Result<(), Error>),
}

/// A writer's role in its group.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// The first writer, which becomes the leader immediately or when its turn comes.
    First,
    Follower,
}

impl CommitQueue {
    pub(super) fn new(waiting_max: usize, health: Arc<Health>) -> CommitQueue {
        let state = State { forming: VecDeque::new(), leadership: Leadership::Vacant };
        let waiting = AtomicUsize::new(0);
        CommitQueue { state: Mutex::new(state), waiting_max, waiting, health }
    }

    /// Counts a writer against the queue limit until the returned guard is dropped.
    pub(super) fn enter(&self) -> Result<QueueSlot<'_>, Error> {
        let entered = QueueSlot { queue: self };
        if self.waiting.fetch_add(1, Ordering::Relaxed) >= self.waiting_max {
            let limit = self.waiting_max as u64;
            return Err(Error::Overloaded { what: Limit::WritersQueued, limit });
        }
        Ok(entered)
    }

    /// Queues `batch` and waits until it is this writer's turn, or its batch was committed by another.
    pub(super) fn join(&self, batch: Batch) -> Turn<'_> {
        let mut state = self.state.lock();
        let (group, role) = state.add(batch.into_encoded());
        let leads = role == Role::First && state.leadership == Leadership::Vacant;
        if leads {
            assert!(state.forming.len() == 1, "no writer waits without a leader");
            state.leadership = Leadership::Taken;
        }
        drop(state);
        match role {
            Role::Follower => Turn::Done(group.outcome.wait().clone()),
            Role::First => {
                if !leads {
                    group.turn.wait();
                }
                Turn::Lead(Group {
                    queue: self,
                    group,
                    outcome: None,
                    leadership: Leadership::Taken,
                })
            }
        }
    }
}

impl State {
    /// Adds a batch to the last group if it fits, or else starts a new group.
    fn add(&mut self, part: EncodedBatch) -> (Arc<PendingGroup>, Role) {
        let bytes = part.operations().len();
        if let Some(last) = self.forming.back() {
            let mut parts = last.parts.lock();
            if parts.bytes.saturating_add(bytes) <= GROUP_BYTES_MAX {
                parts.bytes += bytes;
                parts.parts.push(part);
                drop(parts);
                return (Arc::clone(last), Role::Follower);
            }
        }
        let parts = Mutex::new(PendingBatches { parts: vec![part], bytes });
        let (turn, outcome) = (OnceLock::new(), OnceLock::new());
        let group = Arc::new(PendingGroup { parts, turn, outcome });
        self.forming.push_back(Arc::clone(&group));
        (group, Role::First)
    }
}

/// A guard that holds a writer's slot in the queue.
pub(super) struct QueueSlot<'a> {
    queue: &'a CommitQueue,
}

impl Drop for QueueSlot<'_> {
    fn drop(&mut self) {
        self.queue.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The leader's handle to its group.
pub(super) struct Group<'a> {
    queue: &'a CommitQueue,
    group: Arc<PendingGroup>,
    outcome: Option<Result<(), Error>>,
    leadership: Leadership,
}

impl Group<'_> {
    /// Closes the group to new followers and returns its batches.
    pub(super) fn close(&mut self) -> Vec<EncodedBatch> {
        let mut state = self.queue.state.lock();
        let closed = state.forming.pop_front();
        assert!(closed.is_some_and(|closed| Arc::ptr_eq(&closed, &self.group)), "it is in front");
        drop(state);
        let parts = std::mem::take(&mut self.group.parts.lock().parts);
        assert!(!parts.is_empty(), "the leader's own batch is in it");
        parts
    }

    /// Passes leadership to the next group. Idempotent.
    pub(super) fn hand_over(&mut self) {
        if std::mem::replace(&mut self.leadership, Leadership::Vacant) == Leadership::Vacant {
            return;
        }
        let mut state = self.queue.state.lock();
        // If the leader failed before closing the group, dequeue it now. Its followers get the same error.
        state.forming.retain(|forming| !Arc::ptr_eq(forming, &self.group));
        match state.forming.front() {
            Some(next) => next.turn.set(()).expect("a group's turn comes once"),
            None => state.leadership = Leadership::Vacant,
        }
    }

    /// Hands leadership on, wakes the followers, and returns the outcome for the leader itself.
    pub(super) fn complete(mut self, outcome: Result<(), Error>) -> Result<(), Error> {
        self.outcome = Some(outcome.clone());
        outcome
    }
}

impl Drop for Group<'_> {
    fn drop(&mut self) {
        let outcome = self.outcome.take().unwrap_or_else(|| {
            let cause = "a writer panicked while it led a group";
            self.queue.health.poison(cause);
            Err(Error::Poisoned { cause: cause.to_owned() })
        });
        self.hand_over();
        self.group.outcome.set(outcome).expect("a group has one outcome");
    }
}
