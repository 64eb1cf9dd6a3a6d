//! Cleanup queue: tracks the partitions that may contain records which this node no longer owns, and when to drop them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::{VecMap, VecSet, sort};
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;

/// How long records are kept after a handover. By then, requests planned before it have finished or are rejected.
pub(super) const KEPT_FOR: Duration = Duration::from_secs(10);

/// The maximum wait for more partitions to drop together. A drop costs a flush and a compaction, however few partitions it has.
const BATCH_WAIT_MAX: Duration = Duration::from_secs(300);

/// A batch is dropped once no partition has joined it for this long, because the next move may be stuck on a node that is down.
const NEXT_WAIT_MAX: Duration = Duration::from_secs(30);

/// The partitions that a node owns or is taking over, by keyspace. Keyspaces with the same replicas share one set.
pub(super) type Owned = VecMap<KeyspaceId, Arc<BTreeSet<Partition>>>;

/// Partitions that may contain records to drop.
#[derive(Default)]
pub(super) struct PendingCleanup {
    /// The ownership at the last poll.
    owned: Owned,
    /// When each partition was last queued by a move. Every move restarts its delay, because requests may still read the records.
    since: BTreeMap<Partition, MonoTime>,
    /// When each partition was first and last queued by an erasure. It is cleaned after the first delay, and again after the last.
    erasures: BTreeMap<Partition, (MonoTime, MonoTime)>,
    /// When each erased keyspace was noticed.
    erased: VecMap<KeyspaceId, MonoTime>,
}

impl PendingCleanup {
    /// Updates the ownership, and queues the partitions that need cleanup. Those in `received` may have received records of any
    /// keyspace since the last poll.
    pub(super) fn note(&mut self, mut owned: Owned, received: &BTreeSet<Partition>, now: MonoTime) {
        owned.retain(|keyspace, _| !self.erased.contains_key(keyspace));
        if !self.erased.is_empty() {
            self.queue_erasure(received.iter().copied(), now);
        }
        let sets = distinct(&owned);
        let is_lost =
            |partition: &Partition| sets.iter().any(|partitions| !partitions.contains(partition));
        let mut lost: BTreeSet<Partition> = received.iter().copied().filter(is_lost).collect();
        let mut compared = VecSet::new();
        for (keyspace, before) in &self.owned {
            if let Some(present) = owned.get(keyspace)
                && !Arc::ptr_eq(before, present)
                && compared.insert((Arc::as_ptr(before), Arc::as_ptr(present)))
            {
                lost.extend(before.difference(present));
            }
        }
        self.since.extend(lost.into_iter().map(|partition| (partition, now)));
        self.owned = owned;
    }

    /// Queues the partitions of an erased keyspace, once. If its ownership was never seen, these are all of `candidates`.
    pub(super) fn note_erased(
        &mut self,
        keyspace: KeyspaceId,
        candidates: impl IntoIterator<Item = Partition>,
        now: MonoTime,
    ) {
        if self.erased.contains_key(&keyspace) {
            return;
        }
        self.erased.insert(keyspace, now);
        match self.owned.remove(&keyspace) {
            Some(owned) => self.queue_erasure(owned.iter().copied(), now),
            None => self.queue_erasure(candidates, now),
        }
    }

    fn queue_erasure(&mut self, partitions: impl IntoIterator<Item = Partition>, now: MonoTime) {
        for partition in partitions {
            self.erasures.entry(partition).or_insert((now, now)).1 = now;
        }
    }

    /// Whether `keyspace` was erased so long before `now` that no more writes to it are in flight.
    pub(super) fn is_gone(&self, keyspace: KeyspaceId, now: MonoTime) -> bool {
        self.erased.get(&keyspace).is_some_and(|at| now.since(*at) >= KEPT_FOR)
    }

    /// The ownership at the last poll.
    pub(super) fn owned(&self) -> &Owned {
        &self.owned
    }

    /// Whether a move has queued `partition`, and not only an erasure.
    pub(super) fn has_moved(&self, partition: Partition) -> bool {
        self.since.contains_key(&partition)
    }

    /// The number of queued partitions.
    pub(super) fn len(&self) -> usize {
        self.queued().count()
    }

    /// Each queued partition, with the start of its delay.
    fn queued(&self) -> impl Iterator<Item = (MonoTime, Partition)> {
        let erasures =
            self.erasures.iter().filter(|(partition, _)| !self.since.contains_key(partition));
        let moves = self.since.iter().map(|(partition, since)| (*since, *partition));
        moves.chain(erasures.map(|(partition, (first, _))| (*first, *partition)))
    }

    /// The partitions whose delay has passed: those owned for no keyspace, in order, and those still owned for some, oldest first.
    pub(super) fn due(&self, now: MonoTime) -> (Vec<Partition>, Vec<Partition>) {
        let mut due: Vec<_> =
            self.queued().filter(|(since, _)| now.since(*since) >= KEPT_FOR).collect();
        sort::ascending(&mut due);
        let sets = distinct(&self.owned);
        let is_foreign =
            |partition: &Partition| sets.iter().all(|owned| !owned.contains(partition));
        let (mut foreign, shared): (Vec<Partition>, Vec<Partition>) =
            due.into_iter().map(|(_, partition)| partition).partition(is_foreign);
        sort::ascending(&mut foreign);
        (foreign, shared)
    }

    /// Whether the drop may be delayed further to batch more partitions.
    pub(super) fn may_wait(&self, now: MonoTime) -> bool {
        let waited = || self.since.values().map(|since| now.since(*since));
        waited().any(|span| span < NEXT_WAIT_MAX) && waited().all(|span| span < BATCH_WAIT_MAX)
    }

    /// Schedules another drop of these partitions after [`KEPT_FOR`].
    pub(super) fn postpone(&mut self, dropped: &[Partition], now: MonoTime) {
        self.since.extend(dropped.iter().map(|partition| (*partition, now)));
    }

    /// Removes partitions from the queue, after a cleanup that began at `began`.
    pub(super) fn forget(&mut self, dropped: &[Partition], began: MonoTime) {
        for partition in dropped {
            self.since.remove(partition);
            if let Some((_, last)) = self.erasures.remove(partition)
                && began.since(last) < KEPT_FOR
            {
                self.erasures.insert(*partition, (last, last));
            }
        }
    }
}

/// The distinct partition sets in `owned`. Several keyspaces may share a set.
fn distinct(owned: &Owned) -> Vec<&Arc<BTreeSet<Partition>>> {
    let mut seen = VecSet::new();
    owned.values().filter(|set| seen.insert(Arc::as_ptr(set))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: KeyspaceId = KeyspaceId(1);
    const B: KeyspaceId = KeyspaceId(2);

    fn partitions(all: &[u32]) -> Vec<Partition> {
        all.iter().copied().map(Partition).collect()
    }

    fn owned(of_a: &[u32], of_b: &[u32]) -> Owned {
        let shared = |all| Arc::new(partitions(all).into_iter().collect());
        VecMap::from([(A, shared(of_a)), (B, shared(of_b))])
    }

    /// The partitions due at 17 s, given the ownership for keyspaces `A` and `B` at 0 s, 5 s and 8 s.
    fn due_after(
        looks: [(&[u32], &[u32]); 3],
        received: &[u32],
    ) -> (Vec<Partition>, Vec<Partition>) {
        let at = |seconds| MonoTime::ZERO.after(Duration::from_secs(seconds));
        let mut leftovers = PendingCleanup::default();
        for ((of_a, of_b), seconds) in looks.into_iter().zip([0, 5, 8]) {
            let received = if seconds == 5 { partitions(received) } else { Vec::new() };
            leftovers.note(owned(of_a, of_b), &received.into_iter().collect(), at(seconds));
        }
        leftovers.due(at(17))
    }

    #[test]
    fn the_wait_for_more_partitions_is_bounded() {
        let at = |seconds| MonoTime::ZERO.after(Duration::from_secs(seconds));
        let mut leftovers = PendingCleanup::default();
        leftovers.note(owned(&[1, 2], &[1, 2]), &BTreeSet::new(), at(0));
        leftovers.note(owned(&[2], &[2]), &BTreeSet::new(), at(10));
        assert_eq!([39, 40].map(|now| leftovers.may_wait(at(now))), [true, false], "none follows");
        leftovers.note(owned(&[], &[]), &BTreeSet::new(), at(300));
        assert_eq!([309, 310].map(|now| leftovers.may_wait(at(now))), [true, false]);
        leftovers.forget(&partitions(&[1]), at(310));
        assert!(leftovers.may_wait(at(310)));
    }

    #[test]
    fn later_erasures_do_not_postpone_a_cleanup_but_a_move_does() {
        let at = |seconds| MonoTime::ZERO.after(Duration::from_secs(seconds));
        let mut leftovers = PendingCleanup::default();
        leftovers.note(owned(&[1, 2], &[1, 2]), &BTreeSet::new(), at(0));
        for second in 1..=9 {
            leftovers.note_erased(KeyspaceId(10 + second), partitions(&[1, 2]), at(second));
        }
        leftovers.note(owned(&[1, 2], &[1]), &BTreeSet::new(), at(5));
        assert_eq!([10, 11].map(|now| leftovers.due(at(now)).1), [vec![], partitions(&[1])]);
        leftovers.forget(&partitions(&[1]), at(11));
        assert_eq!(leftovers.due(at(18)).1, partitions(&[2]));
        assert_eq!(leftovers.due(at(19)).1, partitions(&[2, 1]), "writes may have been in flight");
        leftovers.forget(&partitions(&[1, 2]), at(19));
        assert_eq!(leftovers.len(), 0);
    }

    #[test]
    fn what_others_own_is_due_some_time_after_it_was_lost() {
        let due = |foreign: &[u32], shared: &[u32]| (partitions(foreign), partitions(shared));
        assert_eq!(due_after([(&[1], &[1]), (&[1], &[1]), (&[1], &[1])], &[1]), due(&[], &[]));
        assert_eq!(due_after([(&[1], &[1]), (&[], &[]), (&[], &[])], &[]), due(&[1], &[]));
        assert_eq!(due_after([(&[1], &[1]), (&[], &[1]), (&[], &[1])], &[]), due(&[], &[1]));
        assert_eq!(
            due_after([(&[1], &[1]), (&[1], &[1]), (&[], &[])], &[]),
            due(&[], &[]),
            "too early"
        );
        assert_eq!(
            due_after([(&[1], &[1]), (&[], &[]), (&[], &[1])], &[]),
            due(&[], &[1]),
            "for one keyspace it is owned again",
        );
        assert_eq!(
            due_after([(&[], &[2]), (&[], &[2]), (&[], &[2])], &[1, 2]),
            due(&[1], &[2]),
            "records came, but what they came for was taken back between two looks",
        );
    }
}
