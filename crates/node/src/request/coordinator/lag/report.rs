//! The state of the links to other datacenters, for `atoll status`, the console and metrics.

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::put::Liveness;
use atoll_protocol::wire::methods::ReplicationLink;

use super::{LagTracker, Missing};
use crate::cluster::state::View;

impl LagTracker {
    /// The number of hints that wait for delivery to the nodes of `dc`.
    pub(super) fn backlog_for(&self, view: &View, dc: DcIndex) -> u64 {
        view.topology.nodes_in(dc).map(|node| self.handoff.waiting_for(node)).sum()
    }

    /// A datacenter through which this node reaches `dc`, if it has no direct connection.
    pub(super) fn detour_to(&self, view: &View, dc: DcIndex) -> Option<DcIndex> {
        let topology = &view.topology;
        let peers = &self.peers;
        if topology.nodes_in(dc).any(|node| peers.liveness(node) == Liveness::Alive) {
            return None;
        }
        let has_relay = |via| {
            let relays: Vec<_> = topology.holders_in(via).collect();
            let is_relay = |node| relays.binary_search(&node).is_ok();
            topology.holders_in(dc).any(|target| peers.has_relay(target, is_relay))
        };
        let shares_data = |via| {
            view.in_use
                .iter()
                .any(|keyspace| [via, dc].iter().all(|dc| keyspace.replicas_in(topology, *dc) > 0))
        };
        topology.dc_indices().find(|via| has_relay(*via) && shares_data(*via))
    }

    pub(super) fn link_report(
        &self,
        view: &View,
        dc: DcIndex,
        missing: Missing,
    ) -> Option<ReplicationLink> {
        let peers = &self.peers;
        let bytes = peers.wan.path(dc).bytes();
        let mut link = ReplicationLink::new(view.dc_name(dc)?.clone());
        link.lag = self.lag(dc, missing);
        link.is_upper_bound = missing.bound != missing.tracked;
        link.backlog_hints = self.backlog_for(view, dc);
        link.queued_bytes = bytes.queued;
        link.sent_bytes = bytes.sent;
        link.uncompressed_bytes = bytes.uncompressed;
        link.detour = self.detour_to(view, dc).and_then(|via| view.dc_name(via).cloned());
        if let Some(samples) = self.state.lock().links.get(&dc) {
            link.bytes_per_second = samples.bytes_per_second;
            link.backlog_trend = samples.backlog.trend();
            link.catch_up = samples.backlog.time_to_drain().filter(|_| link.backlog_hints > 0);
        }
        let name = |node: NodeIndex| view.node_name(node).cloned();
        for node in
            view.topology.nodes_in(dc).filter(|node| peers.liveness(*node) != Liveness::Alive)
        {
            link.unreachable.extend(name(node));
            if peers.has_relay(node, |relay| view.topology.has(relay)) {
                link.reachable_elsewhere.extend(name(node));
            }
        }
        Some(link)
    }
}
