//! Admission control for puts. Capacity is checked first, because a failure after the record is sent has an unknown outcome.

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::limits::Limit;
use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::{Level, Responder, Tally};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;

use super::failure::overloaded;
use super::slots::OperationSlot;
use super::{Coordinator, Target, needs_other_dcs, quorum_spec};
use crate::cluster::state::PerReplica;
use crate::telemetry::counters::Counter;

impl Coordinator {
    /// Takes a slot for an operation that this node coordinates or forwards.
    ///
    /// # Errors
    /// [`Failure::Overloaded`].
    pub fn enter(&self) -> Result<OperationSlot, Failure> {
        self.inner.operations.slots.take().map_err(overloaded)
    }

    /// Like [`enter`](Self::enter), for an operation that ends a transaction or must not be shed.
    pub(in crate::request) fn enter_reserved(&self) -> Result<OperationSlot, Failure> {
        self.inner.operations.slots.take_reserved().map_err(overloaded)
    }

    /// Whether the outboxes to the replicas of a put have room for it.
    ///
    /// # Errors
    /// [`Failure::Overloaded`] if the level needs live replicas whose outboxes are full. Nothing was written.
    pub fn has_room(&self, target: &Target, level: Level, local: DcIndex) -> Result<(), Failure> {
        self.check_reachable(target, level, local, |node| self.inner.peers.is_full(node))
    }

    /// Like [`Self::has_room`], but also refuses a put that would miss `deadline` in the queue to another datacenter.
    pub(crate) fn has_room_until(
        &self,
        target: &Target,
        level: Level,
        local: DcIndex,
        deadline: MonoTime,
    ) -> Result<(), Failure> {
        self.has_room(target, level, local)?;
        if !self.waits_for_other_dcs(target, level) {
            return Ok(());
        }
        let is_late = |node: NodeIndex| {
            let backlog = self.inner.peers.request_backlog(node);
            backlog.is_some_and(|backlog| !backlog.fits(deadline.since(self.inner.env.mono())))
        };
        self.check_reachable(target, level, local, is_late)
            .inspect_err(|_| self.inner.counters.increment(Counter::RemoteRequestsShed))
    }

    /// Whether a put at `level` may depend on the queues to other datacenters. That includes a level that this datacenter
    /// normally meets alone, while one of its replicas is down or the replication factor changes.
    pub(super) fn waits_for_other_dcs(&self, target: &Target, level: Level) -> bool {
        let (own, own_dc) = (self.inner.cluster.own(), self.inner.cluster.own_dc());
        if level.is_local() || target.replicas.nodes.iter().all(|(_, dc)| *dc == own_dc) {
            return false;
        }
        let is_down_here = |&(node, dc): &(NodeIndex, DcIndex)| {
            dc == own_dc && node != own && self.inner.peers.liveness(node) == Liveness::Down
        };
        needs_other_dcs(&target.view, &target.keyspace, level, own_dc)
            || target.replicas.next.is_some()
            || target.replicas.nodes.iter().any(is_down_here)
    }

    /// Refuses a put whose level needs a live peer that `is_full`.
    fn check_reachable(
        &self,
        target: &Target,
        level: Level,
        local: DcIndex,
        is_full: impl Fn(NodeIndex) -> bool,
    ) -> Result<(), Failure> {
        let (cluster, peers) = (&self.inner.cluster, &self.inner.peers);
        let (own, own_dc) = (cluster.own(), cluster.own_dc());
        let is_full = |node: NodeIndex| node != own && is_full(node);
        if !target.replicas.nodes.iter().any(|(node, _)| is_full(*node)) {
            return Ok(());
        }
        let nodes: PerReplica<_> = target.replicas.complete().collect();
        let is_down = |node: NodeIndex| node != own && peers.liveness(node) == Liveness::Down;
        // A remote replica with a full outbox is still reachable if another replica of its datacenter can relay the put to it.
        let has_relay = |dc: DcIndex| {
            let mut there = nodes.iter().filter(|(_, its)| *its == dc);
            dc != own_dc && there.any(|(node, _)| !is_down(*node) && !is_full(*node))
        };
        let spec = quorum_spec(target, level, local)?;
        let (mut alive, mut reachable) = (Tally::new(&spec), Tally::new(&spec));
        for &(node, dc) in &nodes {
            let replica = Responder { dc, membership: target.replicas.membership(node) };
            if is_down(node) {
                alive.fail(replica);
                reachable.fail(replica);
            } else if is_full(node) && !has_relay(dc) {
                reachable.fail(replica);
            }
        }
        // Report overload only if the full outboxes are the cause. With too few live replicas, the put later fails as
        // unavailable.
        let is_refused =
            spec.impossibility(&alive).is_none() && spec.impossibility(&reachable).is_some();
        if is_refused { Err(overloaded(Limit::OutboxFrames)) } else { Ok(()) }
    }
}
