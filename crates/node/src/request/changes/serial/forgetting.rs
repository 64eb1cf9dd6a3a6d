//! Removes the keys from decisions once their readers have had the time to fetch them.
//!
//! Invariant: nothing depends on this queue. The purge census finds the decisions that it drops, or fails to change.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::feed::READER_LIFETIME;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::record::Lock;
use atoll_protocol::serial::Step;
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::decision_key;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::request::changes::KeyChanges;
use crate::telemetry::Arrival;

/// The most decisions that wait: those of over 4,000 groups a second, in about 8 MiB.
const WAITING_MAX: usize = 1 << 16;

/// The most steps in flight: 3,000 a second, if each takes a third of a second.
const RUNNING_MAX: usize = 1_024;

/// The timeout of a step: many rounds between any two regions.
const FORGET_TIMEOUT: Duration = Duration::from_secs(5);

/// The decisions that wait, in the order of their due times.
#[derive(Default)]
pub(super) struct Forgetting(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    waiting: VecDeque<(MonoTime, KeyspaceId, Lock)>,
    /// The decisions in `waiting`, and the one for which the task sleeps.
    members: BTreeSet<(KeyspaceId, Lock)>,
    has_task: bool,
}

impl Forgetting {
    /// Returns whether the caller must start the task.
    fn push(&self, now: MonoTime, keyspace: KeyspaceId, lock: Lock) -> bool {
        let mut queue = self.0.lock();
        if queue.waiting.len() < WAITING_MAX {
            queue.waiting.push_back((now.after(READER_LIFETIME), keyspace, lock));
            queue.members.insert((keyspace, lock));
        }
        !std::mem::replace(&mut queue.has_task, true)
    }

    /// The next decision with its due time. After `None`, the task must end.
    fn pop(&self) -> Option<(MonoTime, KeyspaceId, Lock)> {
        let mut queue = self.0.lock();
        let next = queue.waiting.pop_front();
        if next.is_none() {
            *queue = Queue::default();
        }
        next
    }

    /// Notes that the time of a decision is over.
    fn release(&self, keyspace: KeyspaceId, lock: Lock) {
        self.0.lock().members.remove(&(keyspace, lock));
    }

    fn contains(&self, keyspace: KeyspaceId, lock: Lock) -> bool {
        self.0.lock().members.contains(&(keyspace, lock))
    }
}

impl KeyChanges {
    /// Makes the decision of `lock` done after [`READER_LIFETIME`]. All its keys must be finished.
    ///
    /// One that is that old already is made done at once. Otherwise each count of the census would queue it again.
    pub(super) fn forget_later(&self, keyspace: KeyspaceId, lock: Lock) {
        if lock.has_outlived_readers(self.env.wall()) {
            return self.forget(keyspace, lock, None);
        }
        if self.transactions.forgetting.push(self.env.mono(), keyspace, lock) {
            let node = self.clone();
            self.tasks.spawn_until_stopped("forget-decisions", async move {
                node.forget_when_due().await;
            });
        }
    }

    /// Whether the decision of `lock` has a term in the future, and already waits here.
    ///
    /// Such a term does not tell the census the decision's age. It would resolve the decision at each count, and queue it again.
    pub(in crate::request::changes) fn is_waiting_for_readers(
        &self,
        keyspace: KeyspaceId,
        lock: Lock,
    ) -> bool {
        lock.attempt.time.0 > self.env.wall().as_micros()
            && self.transactions.forgetting.contains(keyspace, lock)
    }

    async fn forget_when_due(&self) {
        let running = Arc::new(Semaphore::new(RUNNING_MAX));
        while let Some((due, keyspace, lock)) = self.transactions.forgetting.pop() {
            if due > self.env.mono() {
                self.env.sleep_until(due).await;
            }
            self.forget(keyspace, lock, running.clone().acquire_owned().await.ok());
            self.transactions.forgetting.release(keyspace, lock);
        }
    }

    fn forget(&self, keyspace: KeyspaceId, lock: Lock, permit: Option<OwnedSemaphorePermit>) {
        let Ok(target) = self.locate_by_id(keyspace, decision_key(lock.id())) else { return };
        let step = Arc::new(Step::Forget(lock.attempt));
        let arrival = Arrival { at: self.env.mono(), trace: None };
        let deadline = arrival.at.after(FORGET_TIMEOUT);
        // A driver that is a replica still has the key's term, so it proposes the step itself.
        self.send_step(target, step, 1, deadline, arrival, Box::new(move |_| drop(permit)));
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::Incarnation;
    use atoll_protocol::record::Term;
    use atoll_protocol::time::WallTime;
    use atoll_protocol::types::RequestId;
    use atoll_protocol::version::Timestamp;

    use super::*;

    #[test]
    fn the_queue_is_bounded_and_has_one_task() {
        let (queue, now, keyspace) = (Forgetting::default(), MonoTime::default(), KeyspaceId(7));
        let attempt = Term { time: Timestamp(5), incarnation: Incarnation(9) };
        let id =
            |index: usize| RequestId::from_parts(WallTime::default(), index.try_into().unwrap());
        let lock = |index| Lock::new(id(index), attempt);
        let tasks = (0..=WAITING_MAX).filter(|id| queue.push(now, keyspace, lock(*id))).count();
        assert_eq!(tasks, 1);
        let expected = (0..WAITING_MAX).map(|id| (now.after(READER_LIFETIME), keyspace, lock(id)));
        assert!(std::iter::from_fn(|| queue.pop()).eq(expected));
        assert!(queue.push(now, keyspace, lock(0)), "the task has ended");
    }

    #[test]
    fn a_decision_counts_as_waiting_until_it_is_released() {
        let (queue, keyspace) = (Forgetting::default(), KeyspaceId(7));
        let attempt = Term { time: Timestamp(5), incarnation: Incarnation(9) };
        let lock = Lock::new(RequestId::from_parts(WallTime::default(), 1), attempt);
        queue.push(MonoTime::default(), keyspace, lock);
        assert!(!queue.contains(KeyspaceId(8), lock));
        assert!(queue.pop().is_some());
        assert!(queue.contains(keyspace, lock), "the task sleeps until its due time");
        queue.release(keyspace, lock);
        assert!(!queue.contains(keyspace, lock));
    }
}
