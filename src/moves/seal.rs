//! The old owner's side of a joint partition: it stops accepting writes that the new owner does not get.

use atoll_protocol::directory::Standing;
use atoll_protocol::ids::Epoch;
use atoll_protocol::token::Partition;
use atoll_seeded_bug::{Mutant, seeded_bug};
use futures_util::future::join_all;

use crate::deps::Deps;

/// Refuses from now on what was planned before these partitions became joint. Returns those for which everything is durable that was
/// accepted before. A node that may lack records seals none.
pub(super) async fn seal(deps: &Deps, partitions: Vec<(Partition, Epoch)>) -> Vec<Partition> {
    let Deps { cluster, replica, .. } = deps;
    if replica.standing() != Standing::Serving && !seeded_bug(Mutant::EmptySource) {
        return Vec::new();
    }
    let view = cluster.view();
    let is_joint = |(partition, since): &(Partition, Epoch)| {
        let joint = view.topology.move_of((cluster.own_dc(), *partition));
        joint.is_some_and(|next| next.joint() == Some(*since))
    };
    let sealed = partitions.into_iter().filter(is_joint).map(async |(partition, since)| {
        cluster.seal(partition, since);
        if seeded_bug(Mutant::DropBeforeSettled) {
            _ = replica.drop_ranges(replica.stored_range(partition, partition).as_slice());
        }
        replica.minted_durably(partition).await.ok().map(|_| partition)
    });
    join_all(sealed).await.into_iter().flatten().collect()
}
