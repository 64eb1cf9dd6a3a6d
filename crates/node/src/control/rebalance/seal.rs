//! Write fencing (*sealing*): the old owner of a joint partition stops accepting writes that the new owner would not receive.
//!
//! The successor of a lost owner asks all remaining owners to seal the partition, including those in other datacenters.

use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::Epoch;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::Move;

use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;

/// The number of partitions that are sealed (closed to outdated requests) concurrently. Each takes a place in a queue that client
/// writes share.
const AT_ONCE: usize = 256;

/// The syncs until the requests of the previous epoch have ended: two to store the topology, and three for a put.
const DRAIN_SYNCS: u32 = 5;

/// The longest wait for those syncs, well below the timeout of the call.
const DRAIN_MAX: Duration = Duration::from_secs(2);

/// How much longer a seal waits on a slow disk. A put that it refused would have no time left for a second attempt.
pub(super) fn drain_time(deps: &Deps) -> Option<Duration> {
    deps.replica.slow_batch_time().map(|time| (time * DRAIN_SYNCS).min(DRAIN_MAX))
}

/// Starts rejecting requests planned before these partitions became joint. Returns the partitions whose previously accepted
/// writes are all durable. A node that may be missing records returns none.
pub(super) async fn seal(deps: &Deps, partitions: Vec<(Partition, Epoch)>) -> Vec<Partition> {
    if let Some(time) = drain_time(deps) {
        deps.env.sleep(time).await;
    }
    let mut sealed = Vec::new();
    for batch in partitions.chunks(AT_ONCE) {
        sealed.extend(seal_batch(deps, batch.to_vec()).await);
    }
    sealed
}

/// Waits until no holder of local reads has a lease from this node for an earlier topology. Such a lease is as good as a read that a
/// seal refuses, so the seal must not be confirmed before.
pub(super) async fn outlast_leases(deps: &Deps) {
    deps.leases.outlast(deps.cluster.view().topology.epoch()).await;
}

async fn seal_batch(deps: &Deps, partitions: Vec<(Partition, Epoch)>) -> Vec<Partition> {
    let Deps { cluster, replica, .. } = deps;
    if deps.standing_for_peers() != ServingState::Serving && !seeded_bug(Mutant::EmptySource) {
        return Vec::new();
    }
    let view = cluster.view();
    let sealed = partitions.into_iter().map(async |(partition, since)| {
        let is_joint = |place| view.topology.move_of(place).and_then(Move::joint) == Some(since);
        let is_joint_here = is_joint((cluster.own_dc(), partition));
        let elsewhere = view.topology.dc_indices().filter(|dc| *dc != cluster.own_dc());
        let mut elsewhere = elsewhere.map(|dc| (dc, partition));
        let is_source =
            elsewhere.any(|place| is_joint(place) && view.topology.replaces_lost(place));
        if !is_joint_here && !is_source {
            return None;
        }
        if is_source {
            cluster.raise_floor(partition, since);
        }
        if is_joint_here {
            cluster.seal(partition, since);
        }
        if seeded_bug(Mutant::DropBeforeSettled) {
            _ = replica.drop_ranges(replica.stored_range(partition, partition).as_slice());
        }
        replica.minted_durably(partition).await.ok().map(|_| partition)
    });
    join_all(sealed).await.into_iter().flatten().collect()
}
