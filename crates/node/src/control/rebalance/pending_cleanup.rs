//! Cleanup queue: tracks the partitions that may contain records which this node no longer owns, and when to drop them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;

/// How long records are kept that other nodes own. Requests that were planned before are over by then, or refused.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// Longest wait for more partitions to drop together. A drop costs a flush and a compaction, however few partitions it has.
const BATCH_WAIT_MAX: Duration = Duration::from_secs(300);

/// Longest wait for the next partition: a move may be stuck, for example while its new owner is down.
const NEXT_WAIT_MAX: Duration = Duration::from_secs(30);

/// The partitions that a node owns for each keyspace, or takes over. Keyspaces with the same replicas share them.
pub(super) type Owned = BTreeMap<KeyspaceId, Arc<BTreeSet<Partition>>>;

/// Partitions in which something may have to be dropped.
#[derive(Default)]
pub(super) struct PendingCleanup {
    /// What was owned at the last look.
    owned: Owned,
    /// Since when others own something in each.
    since: BTreeMap<Partition, MonoTime>,
}

impl PendingCleanup {
    /// Notes what is owned now. In the partitions `received` records of any keyspace may have been stored since the last look.
    pub(super) fn note(&mut self, owned: Owned, received: &BTreeSet<Partition>, now: MonoTime) {
        let is_lost = |of: &Partition| owned.values().any(|partitions| !partitions.contains(of));
        let mut lost: BTreeSet<Partition> = received.iter().copied().filter(is_lost).collect();
        for (keyspace, before) in &self.owned {
            if let Some(present) = owned.get(keyspace) {
                lost.extend(before.difference(present));
            }
        }
        self.since.extend(lost.into_iter().map(|partition| (partition, now)));
        self.owned = owned;
    }

    /// Whether `keyspace` was there at the last look.
    pub(super) fn knows(&self, keyspace: KeyspaceId) -> bool {
        self.owned.contains_key(&keyspace)
    }

    /// How many partitions there are.
    pub(super) fn len(&self) -> usize {
        self.since.len()
    }

    /// Those where it happened long enough ago: first the ones of which nothing is owned, then the others.
    pub(super) fn due(&self, now: MonoTime) -> (Vec<Partition>, Vec<Partition>) {
        let due = self.since.iter().filter(|(_, since)| now.since(**since) >= KEPT_FOR);
        let is_foreign = |of: &Partition| self.owned.values().all(|owned| !owned.contains(of));
        due.map(|(partition, _)| *partition).partition(is_foreign)
    }

    /// Whether all may still wait for more partitions.
    pub(super) fn may_wait(&self, now: MonoTime) -> bool {
        let waited = || self.since.values().map(|since| now.since(*since));
        waited().any(|span| span < NEXT_WAIT_MAX) && waited().all(|span| span < BATCH_WAIT_MAX)
    }

    /// Has them dropped once more after [`KEPT_FOR`].
    pub(super) fn postpone(&mut self, dropped: &[Partition], now: MonoTime) {
        self.since.extend(dropped.iter().map(|partition| (*partition, now)));
    }

    /// Forgets those that hold nothing of others any more.
    pub(super) fn forget(&mut self, dropped: &[Partition]) {
        dropped.iter().for_each(|partition| _ = self.since.remove(partition));
    }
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
        BTreeMap::from([(A, shared(of_a)), (B, shared(of_b))])
    }

    /// What is due after 17 s if the node owned this for the keyspaces `A` and `B` at 0 s, at 5 s and at 8 s.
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
        leftovers.forget(&partitions(&[1]));
        assert!(leftovers.may_wait(at(310)));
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
