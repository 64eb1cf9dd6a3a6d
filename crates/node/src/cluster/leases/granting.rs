//! This node as a grantor: it renews and stops leases, and names their holders.
//!
//! Invariant: holders are named by the topology of their lease, which may be older than this node's, and differ from a request's.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecSet;
use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::local_reads::{Grants, HOLDER_RTT_MAX};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use serde::{Deserialize, Serialize};

use super::Leases;
use crate::cluster::net::PeerMethod;
use crate::cluster::state::View;

/// Asks for a lease for the epoch of the frame. With a length of zero, it only reads the grantor's clock.
#[derive(Serialize, Deserialize)]
pub(crate) struct Renew {
    pub(super) length: Duration,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Renewed {
    pub(super) is_granted: bool,
    /// The grantor's monotonic time, in nanoseconds.
    pub(super) clock: u64,
}

/// Asks a grantor to let the lease of a holder end.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stop {
    pub(crate) holder: NodeIndex,
    /// How long renewals stay refused after the end: the time in which an [`Exclude`] can follow.
    pub(crate) grace: Duration,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Stopped {
    /// How long the lease still lasts, by the grantor's clock.
    pub(crate) left: Duration,
    /// The grantor's topology epoch.
    pub(crate) epoch: Epoch,
}

/// Tells a grantor that a request has waited for the end of the lease that it has stopped.
#[derive(Serialize, Deserialize)]
pub(crate) struct Exclude {
    pub(crate) holder: NodeIndex,
}

impl PeerMethod for Renew {
    const NAME: &'static str = "lease.renew";
    type Reply = Renewed;
}

impl PeerMethod for Stop {
    const NAME: &'static str = "lease.stop";
    type Reply = Stopped;
}

impl PeerMethod for Exclude {
    const NAME: &'static str = "lease.exclude";
    type Reply = ();
}

pub(super) struct Granting {
    pub(super) grants: Grants,
    /// The views of the epochs for which leases may be valid.
    views: Vec<Arc<View>>,
}

impl Granting {
    pub(super) fn new(now: MonoTime) -> Self {
        Self { grants: Grants::new(now), views: Vec::new() }
    }
}

impl Leases {
    /// Answers a renewal that `holder` has sent in `epoch`.
    pub(crate) fn grant(&self, holder: NodeIndex, epoch: Epoch, renew: &Renew) -> Renewed {
        let (view, now) = (self.cluster.view(), self.env.mono());
        // A definition from before cluster version 8 may arrive later than the topology. Without it, no holder could be named.
        let is_known = |id| view.keyspaces.by_id(id).is_some();
        let may_grant = !renew.length.is_zero()
            && !self.is_too_far(holder)
            && view.topology.epoch() == epoch
            && view.topology.keyspaces_with_leases().all(is_known);
        let Granting { grants, views } = &mut *self.granting.write();
        let is_granted = may_grant && grants.grant(holder, epoch, renew.length, now);
        if is_granted {
            let is_needed = |of: Epoch| of != epoch && grants.has_any(of, now);
            views.retain(|earlier| is_needed(earlier.topology.epoch()));
            views.push(view);
        }
        Renewed { is_granted, clock: now.as_nanos() }
    }

    pub(crate) fn stop(&self, &Stop { holder, grace }: &Stop) -> Stopped {
        let left = self.granting.write().grants.stop(holder, grace, self.env.mono());
        Stopped { left, epoch: self.peers.epoch() }
    }

    pub(crate) fn exclude(&self, &Exclude { holder }: &Exclude) {
        self.granting.write().grants.exclude(holder, self.env.mono());
    }

    /// Whether this node refuses `holder` a lease, because it is left out or too far away.
    pub(crate) fn refuses(&self, holder: NodeIndex) -> bool {
        self.is_too_far(holder)
            || self.granting.read().grants.excluded(self.env.mono()).any(|node| node == holder)
    }

    /// The holders that may rely on a lease from this node for keys of `partition`. Call it after the record was read or stored.
    pub(crate) fn named(&self, keyspace: KeyspaceId, partition: Partition) -> VecSet<NodeIndex> {
        let mut named = VecSet::new();
        if !self.cluster.ever_had_local_reads(keyspace) {
            return named;
        }
        let replicas_in =
            |view: &View| Some(view.replicas(view.keyspaces.by_id(keyspace)?, partition));
        let (now, granting) = (self.env.mono(), self.granting.read());
        if granting.grants.may_have_forgotten(now)
            && let Some(replicas) = replicas_in(&self.cluster.view())
        {
            let nodes = replicas.nodes.iter().map(|(node, _)| *node);
            named.extend(nodes.filter(|node| *node != self.cluster.own()));
        }
        for view in granting.views.iter().filter(|view| view.topology.has_local_reads(keyspace)) {
            let Some(replicas) = replicas_in(view) else { continue };
            let holders = replicas.holders().map(|(holder, _)| holder);
            named.extend(holders.filter(|it| granting.grants.has(*it, view.topology.epoch(), now)));
        }
        named
    }

    /// Stops renewing the leases of the epochs before `epoch`, and waits until they have ended.
    pub(crate) async fn outlast(&self, epoch: Epoch) {
        if self.cluster.view().topology.keyspaces_with_leases().next().is_none() {
            return;
        }
        let end = self.granting.write().grants.close_before(epoch);
        if self.env.mono() < end {
            self.env.sleep_until(end).await;
        }
    }

    /// Whether a listing that this node has just made may count for a page that was `planned` in this epoch. The page waits only for
    /// the holders of that epoch, so this waits until no other has a lease from this node.
    pub(crate) async fn confirm_listing(&self, keyspace: KeyspaceId, planned: Epoch) -> bool {
        if !self.cluster.ever_had_local_reads(keyspace) {
            return true;
        }
        let is_current = self.cluster.view().topology.epoch() <= planned;
        if is_current {
            self.outlast(planned).await;
        }
        is_current
    }

    fn is_too_far(&self, holder: NodeIndex) -> bool {
        self.peers.rtt(holder).is_some_and(|rtt| rtt > HOLDER_RTT_MAX)
    }
}
