//! Changes that have met the lock of a transaction wait in their key's queue.
//!
//! 1. If another node's round has taken the lock, they go to the proposer for all datacenters, so that all regions share one queue.
//! 2. They run again behind the next step that ends a transaction, or when this replica's lock changes.
//! 3. The lock's driver is asked, and its attempt resolved unless it is working. A change that has waited for half of its time fails.
//!
//! A lock that does not [wait](Holder::waits_for) fails at once.
//!
//! Invariant: the timer of a lock outlives its waiters. Clients with short timeouts would otherwise never free a key.

use std::collections::VecDeque;
use std::time::Duration;

use atoll_protocol::record::{Holder, Lock};
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::patience;
use atoll_protocol::wire::Failure;

use super::queue::Turn;
use super::route::HOPS_MAX;
use super::{KeyChanges, Pending};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::Target;
use crate::telemetry::counters::Counter;

/// The first and the longest pause between two looks at the local record. They matter only if the finish runs at another node.
const POLL: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(50));

/// How long a lock is in the way before its driver is asked: most locks within a datacenter are gone by then.
const ASK_AFTER: Duration = Duration::from_millis(10);

/// The changes of one round that have met a lock.
pub(super) struct Blocked {
    pub(super) holder: Holder,
    pub(super) changes: Vec<Pending>,
    /// Whether another node's round has taken the lock.
    pub(super) is_contended: bool,
}

/// What waits in a queue.
struct Waiting {
    /// The changes that were removed, because they have waited long enough, or do not wait.
    late: Vec<Pending>,
    /// When the next one has; `None` if none is left.
    next_late: Option<MonoTime>,
    oldest_lock: Option<Lock>,
    has_ending: bool,
}

impl KeyChanges {
    /// Returns when the key's queue should run again. `seen` is the last lock that it has waited for, and since when.
    pub(super) async fn wait_for_unlock(
        &self,
        turn: &mut Turn,
        blocked: Blocked,
        seen: &mut Option<(Lock, MonoTime)>,
    ) {
        let Blocked { holder, mut changes, is_contended } = blocked;
        let lock = holder.lock;
        changes
            .extract_if(.., |pending| !pending.waits_for(holder))
            .for_each(|pending| self.fail_locked(pending, holder));
        if is_contended {
            changes = self.pass_to_common_proposer(changes);
        }
        let Some(target) = changes.first().map(|first| first.request.target.clone()) else {
            return;
        };
        turn.put_back(changes);
        let (_, since) = seen.insert(
            seen.filter(|(earlier, _)| *earlier == lock).unwrap_or((lock, self.env.mono())),
        );
        let mut has_asked = false;
        loop {
            let now = self.env.mono();
            let (waiting, arrival) = turn.watch(|queue| {
                self.note_waiters(queue, now);
                Waiting::of(queue, holder, now)
            });
            waiting.late.into_iter().for_each(|pending| self.fail_locked(pending, holder));
            if waiting.has_ending
                || waiting.next_late.is_none() && seeded_bug(Mutant::PatienceEndsWithWaiter)
            {
                return;
            }
            let patience = patience(lock, waiting.oldest_lock, self.round_trip(&target));
            let due = since.after(if holder.driver.is_some() && !has_asked {
                ASK_AFTER
            } else {
                patience
            });
            if due <= now {
                self.resolve(target.keyspace.id, holder, Some(target.key.clone()), *since);
                (*since, has_asked) = (now, true);
                if waiting.next_late.is_none() {
                    return;
                }
                continue;
            }
            let poll = now.after((now.since(*since) / 4).clamp(POLL.0, POLL.1));
            self.env.until(waiting.next_late.unwrap_or(due).min(due).min(poll), arrival).await;
            let stored = self.coordinator.own_record(&target).await.ok().flatten();
            if stored.and_then(|record| record.lock()) != Some(lock) {
                let now = self.env.mono();
                drop(turn.watch(|queue| self.note_waiters(queue, now)));
                return;
            }
        }
    }

    fn fail_locked(&self, pending: Pending, held: Holder) {
        let target = &pending.request.target;
        if pending.waits_for(held) {
            self.counters.increment(Counter::LockTimeouts);
        } else if pending.holder().is_some_and(|own| own.waits) {
            // It gives way to an older attempt, whose driver may be dead.
            self.resolve(target.keyspace.id, held, Some(target.key.clone()), self.env.mono());
        }
        (pending.answer)(Err(Failure::locked(pending.request.level)));
    }

    /// Marks the key as contended, and forwards the changes to its proposer. Returns those that stay here.
    fn pass_to_common_proposer(&self, mut changes: Vec<Pending>) -> Vec<Pending> {
        let Some(first) = changes.first() else { return changes };
        self.queues.note_contended(first.request.target.stored.token(), self.env.mono());
        let proposers = self.proposers_of(&first.request).into_vec();
        if proposers.first().is_some_and(|best| *best != self.cluster.own()) {
            for pending in changes.extract_if(.., |pending| pending.request.hops < HOPS_MAX) {
                self.forward(pending, proposers.clone(), None);
            }
        }
        changes
    }

    /// The round-trip time to the farthest replica.
    pub(super) fn round_trip(&self, target: &Target) -> Duration {
        target
            .replicas
            .nodes
            .iter()
            .filter_map(|(node, _)| self.peers.rtt(*node))
            .max()
            .unwrap_or_default()
    }
}

impl Pending {
    fn waits_for(&self, held: Holder) -> bool {
        self.holder().is_none_or(|own| own.waits_for(held))
    }
}

impl Waiting {
    fn of(queue: &mut VecDeque<Pending>, held: Holder, now: MonoTime) -> Self {
        let limit = |Pending { request, .. }: &Pending| {
            request.arrival.at.after(request.deadline.since(request.arrival.at) / 2)
        };
        let has_ending = queue.front().is_some_and(Pending::ends_transaction);
        let mut late = Vec::new();
        let is_late = |pending: &Pending| limit(pending) <= now || !pending.waits_for(held);
        if !has_ending && queue.iter().any(is_late) {
            let waiting: Vec<_>;
            (late, waiting) = queue.drain(..).partition(is_late);
            *queue = waiting.into();
        }
        let oldest_lock =
            queue.iter().filter_map(|pending| pending.step.as_ref()?.taken_lock()).min();
        Self { late, next_late: queue.iter().map(limit).min(), oldest_lock, has_ending }
    }
}
