//! Schedules the delivery of puts and offers to the replicas that missed them.

use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::put::Miss;
use atoll_protocol::time::WallTime;

use super::{Coordinator, Target};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{StoredKey, WriteOutcome};

impl Coordinator {
    /// Schedules delivery of a write to `owner`. A hint stores only the key, so it requires the record to be durable here.
    /// Otherwise anti-entropy compares the partition, as it does after a refusal by an overloaded or full replica.
    pub(super) fn deliver_later(
        &self,
        owner: NodeIndex,
        key: &StoredKey,
        planned: Epoch,
        stamp: WallTime,
        own: WriteOutcome,
        miss: Miss,
    ) {
        let is_outdated =
            self.inner.peers.is_outdated(planned) && !seeded_bug(Mutant::OutdatedPutLeavesNoHint);
        if own == WriteOutcome::Durable && (miss == Miss::Unheard || is_outdated) {
            self.inner.handoff.miss_at(owner, key, stamp);
        } else {
            self.inner.handoff.compare_since(owner, key, stamp);
        }
    }

    /// Schedules delivery of a record that was sent to no replica, because it was minted after a timeout or a topology change.
    pub(super) fn deliver_unsent(&self, target: &Target, outcome: WriteOutcome) {
        let (cluster, own) = (&self.inner.cluster, self.inner.cluster.own());
        // A former replica drops the record with its partition. Sending it could restore cells that were purged since.
        let is_replica = |target: &Target| {
            target.replicas.is_complete(own)
                && !cluster.has_handed_over(target.keyspace.id, target.partition)
        };
        let Some(Target { replicas, .. }) = self.relocate(target).filter(is_replica) else {
            return;
        };
        let stamp = self.inner.handoff.stamp();
        for &(peer, _) in replicas.nodes.iter().filter(|(node, _)| *node != own) {
            self.deliver_later(
                peer,
                &target.stored,
                target.planned(),
                stamp,
                outcome,
                Miss::Unheard,
            );
        }
    }
}
