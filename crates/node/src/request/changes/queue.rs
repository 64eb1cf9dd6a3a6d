//! The keys that this node is proposing for, with the changes that wait, and the keys that it has lost to other proposers.
//!
//! Invariant: a queue exists exactly while one [`Turn`] exists for it. Queues are bounded by the operation slots.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use atoll_protocol::ids::DcIndex;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::Contention;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Token;
use atoll_protocol::types::Kind;
use parking_lot::MutexGuard;
use tokio::sync::oneshot;

use super::{KeyChange, Pending};
use crate::request::coordinator::needs_other_dcs;
use crate::runtime::env::Sizing;
use crate::runtime::sharded::Sharded;
use crate::store::replica::{Replica, StoredKey};

/// The maximum number of changes in one consensus round. A stripe applies this many in well under a millisecond.
const ROUND_CHANGES_MAX: usize = 1_024;

/// The most patches in one consensus round. Each has its own copy of the value until the round ends, so up to 64 MiB together.
const ROUND_PATCHES_MAX: usize = 64;

type Queues = Arc<Sharded<BTreeMap<StoredKey, Queue>>>;

struct Queue {
    /// The steps that end transactions come first.
    changes: VecDeque<Pending>,
    /// Dropped by the next change that arrives, which wakes a proposer that waits for a lock.
    waker: Option<oneshot::Sender<()>>,
}

pub(super) struct EditQueues {
    queues: Queues,
    /// The edits of data types that wait for other datacenters. They have their own queues, so that they never delay local edits.
    remote_edits: Queues,
    contention: Sharded<Contention>,
}

/// The right to propose for one key.
pub(super) struct Turn {
    queues: Queues,
    /// The key; `None` once its queue has been removed.
    key: Option<StoredKey>,
}

impl EditQueues {
    pub(super) fn new(sizing: Sizing) -> Self {
        let queues = || Arc::new(Sharded::new(sizing));
        Self { queues: queues(), remote_edits: queues(), contention: Sharded::new(sizing) }
    }

    /// Queues a change for its key; `own` is this node's datacenter. If no proposal is running for that queue, returns the `Turn`
    /// with which the caller must start one.
    pub(super) fn push(&self, pending: Pending, own: DcIndex) -> Option<Turn> {
        let KeyChange { target, level, .. } = &pending.request;
        let is_remote = target.kind == Kind::Merged
            && needs_other_dcs(&target.view, &target.keyspace, *level, own);
        let queues = if is_remote { &self.remote_edits } else { &self.queues };
        match queues.lock(target.stored.token().0).entry(target.stored.clone()) {
            Entry::Occupied(mut queue) => {
                let Queue { changes, waker } = queue.get_mut();
                if pending.ends_transaction() {
                    changes.push_front(pending)
                } else {
                    changes.push_back(pending)
                }
                *waker = None;
                None
            }
            Entry::Vacant(vacant) => {
                let key = Some(vacant.key().clone());
                vacant.insert(Queue { changes: [pending].into(), waker: None });
                Some(Turn { queues: queues.clone(), key })
            }
        }
    }

    /// Whether a change of the serial `key` is queued that may need fewer replicas than `level`.
    pub(crate) fn has_weaker_level(&self, key: &StoredKey, level: Level) -> bool {
        let is_weaker = |next: &Pending| ![level, Level::All].contains(&next.request.level);
        level != Level::Quorum
            && self
                .queues
                .lock(key.token().0)
                .get(key)
                .is_some_and(|queue| queue.changes.iter().any(is_weaker))
    }

    /// The table that has the mark of `token`.
    pub(super) fn contention(&self, token: Token) -> MutexGuard<'_, Contention> {
        self.contention.lock(token.0)
    }

    pub(crate) fn note_contended(&self, token: Token, now: MonoTime) {
        self.contention(token).on_rival(token, now);
    }

    pub(super) fn is_contended(&self, token: Token, now: MonoTime) -> bool {
        !self.contention(token).left(token, now).is_zero()
    }
}

impl Turn {
    /// Takes the changes for the next round, which all have the same consistency level. `None` gives up the right to propose.
    pub(super) fn next_batch(&mut self, replica: &Replica) -> Option<Vec<Pending>> {
        let mut queues = self.queues.lock(self.key.as_ref()?.token().0);
        let queue = &mut queues.get_mut(self.key.as_ref()?)?.changes;
        let Some(first) = queue.front() else {
            queues.remove(&self.key.take()?);
            return None;
        };
        // On a full disk, the end of a transaction must not share its round with writes.
        let (level, is_alone) =
            (first.request.level, first.ends_transaction() && replica.is_refusing());
        // Outside a serial keyspace, a patch shares its round with nothing.
        let is_patch = |pending: &Pending| pending.request.change.action.is_patch();
        let (changes_max, patches_max) = match first.request.target.kind {
            Kind::Serial => (ROUND_CHANGES_MAX, ROUND_PATCHES_MAX),
            _ if is_patch(first) => (1, 1),
            _ => (ROUND_CHANGES_MAX, 0),
        };
        let mut patches = 0;
        let count = queue
            .iter()
            .take(changes_max)
            .take_while(|next| {
                patches += usize::from(is_patch(next));
                next.request.level == level
                    && (!is_alone || next.ends_transaction())
                    && patches <= patches_max
            })
            .count();
        Some(if count == queue.len() {
            std::mem::take(queue).into()
        } else {
            queue.drain(..count).collect()
        })
    }

    /// Returns changes that have met a lock to the head of the queue.
    pub(super) fn put_back(&mut self, blocked: Vec<Pending>) {
        self.with_queue(|Queue { changes, .. }| {
            let later = changes
                .split_off(changes.iter().take_while(|next| next.ends_transaction()).count());
            changes.extend(blocked.into_iter().chain(later));
        });
    }

    /// Calls `look` with the waiting changes. The receiver ends when the next one arrives.
    pub(super) fn watch<T>(
        &mut self,
        look: impl FnOnce(&mut VecDeque<Pending>) -> T,
    ) -> (T, oneshot::Receiver<()>) {
        let (waker, arrival) = oneshot::channel();
        self.with_queue(|queue| {
            queue.waker = Some(waker);
            (look(&mut queue.changes), arrival)
        })
    }

    fn with_queue<T>(&mut self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let key = self.key.as_ref().expect("the turn has not ended");
        change(self.queues.lock(key.token().0).get_mut(key).expect("a turn has a queue"))
    }
}

impl Drop for Turn {
    /// Removes the key's queue. It can still contain changes only if the node is stopping.
    fn drop(&mut self) {
        drop(self.key.take().and_then(|key| self.queues.lock(key.token().0).remove(&key)));
    }
}
