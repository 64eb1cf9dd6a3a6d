//! Whether an impaired node leaves a write to another replica. A declined write has had no effect.

use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::Level;
use atoll_protocol::wire::Failure;

use super::{Coordinator, Inner, Target};
use crate::cluster::state::Impairment;
use crate::mutants::{Mutant, seeded_bug};

/// The origin of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Client,
    Peer,
}

impl Coordinator {
    /// Declines a write because this node is stopping or its disk is stalled. If all replicas are stalled, the write waits here.
    pub(crate) fn check_health(
        &self,
        target: &Target,
        level: Level,
        source: Source,
    ) -> Result<(), Failure> {
        let health = &self.inner.cluster.health;
        if source == Source::Peer && health.has(Impairment::Stopping) {
            return Err(self.stopping());
        }
        // A write from a peer is declined only after a longer stall. Replicas that stall together would otherwise reject each
        // other's writes before gossip has told them that the others are stalled too.
        let stall =
            if source == Source::Client { Impairment::DiskStalled } else { Impairment::DiskHung };
        if health.has(stall) && self.has_healthy_replica(target, level) {
            return Err(Failure::Storage {
                detail: "the disk is stalled; see `atoll status`".to_owned(),
            });
        }
        Ok(())
    }

    /// Declines a write that may compute an expiry time while this node cannot trust its clock.
    pub(crate) fn check_clock(&self, target: &Target) -> Result<(), Failure> {
        if self.inner.env.is_clock_in_doubt() {
            self.inner.env.request_clock_check();
            return Err(self.not_serving("its clock has just stepped, and it is asking its peers for the time; retry the request"));
        }
        if self.inner.cluster.health.has(Impairment::ClockDisputed)
            && target.replicas.nodes.len() >= 3
            && !seeded_bug(Mutant::DisputedClockSetsExpiry)
        {
            return Err(self.not_serving("its clock disagrees with those of its peers, and no majority decides; correct the wrong clocks, or start the nodes that are down"));
        }
        Ok(())
    }

    fn has_healthy_replica(&self, target: &Target, level: Level) -> bool {
        let Inner { env, cluster, peers, .. } = &*self.inner;
        target.replicas.complete().any(|(node, dc)| {
            (dc == cluster.own_dc() || !level.is_local())
                && peers.liveness(node) == Liveness::Alive
                && !peers.is_avoided(node, env.mono())
        })
    }
}
