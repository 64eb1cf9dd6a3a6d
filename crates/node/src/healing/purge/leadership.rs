//! Queues the Merkle leaves that may hold tombstones in the partitions whose purge this node leads, and follows leader changes.
//!
//! Invariant: a node discards the deletion marks of what it does not lead. So it counts a partition again when it starts to lead a
//! keyspace there, or when the keyspace moves to another family.

use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::token::Partition;

use super::{Family, Purge};
use crate::mutants::{Mutant, seeded_bug};

impl Purge {
    /// Queues the due leaves of the trees that this node leads. Other trees are tracked by their own leaders.
    pub(super) fn take_due(&self, families: &[Family]) {
        let (now, replica) = (self.deps().env.wall(), &self.deps().replica);
        for partition in replica.deletions().due_partitions(now) {
            let leaves = replica.deletions().take(partition, now);
            let led = families.iter().filter_map(|family| Some((family, family.tree(partition)?)));
            led.for_each(|(family, tree)| self.ledger(family).add_pending(tree, &leaves));
            replica.purge_index().retain(partition, |id| led_in(families, id, partition).is_some());
        }
    }

    /// Forgets the trees that this node no longer leads, and schedules a count wherever its duties have changed.
    pub(super) fn follow_leadership(&self, before: &[Family], after: &[Family]) {
        for (keep, ledger) in self.inner.ledgers.lock().iter_mut() {
            ledger.retain(|tree| {
                let mut families = after.iter().filter(|family| family.keep_deletions == *keep);
                families.any(|family| family.tree(tree.partition) == Some(tree))
            });
        }
        let replica = &self.deps().replica;
        for partition in replica.partitions().iter() {
            let has_changed = |id| led_in(before, id, partition) != led_in(after, id, partition);
            if before.iter().chain(after).any(|family| family.led.contains(&partition))
                && replica.purge_index().may_have(partition, has_changed)
                && !seeded_bug(Mutant::NewLeaderSkipsCount)
            {
                replica.deletions().note_partition(partition);
            }
        }
    }
}

/// The placement group and `keep_deletions` of `keyspace`, if this node leads its purge in `partition`.
fn led_in(
    families: &[Family],
    keyspace: KeyspaceId,
    partition: Partition,
) -> Option<(PlacementGroup, Duration)> {
    let family: &Family = families.iter().find(|family| family.keyspaces.contains(&keyspace))?;
    family.led.contains(&partition).then_some((family.group, family.keep_deletions))
}
