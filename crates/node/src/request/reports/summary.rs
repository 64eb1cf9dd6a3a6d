//! Node summaries for the web console.

use std::time::Duration;

use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::report::SummaryAnswer;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{DcLinks, NodeSummary, PeerReply, PeerRequest};

use super::Reports;
use crate::runtime::join::join_all;

impl Reports {
    /// Asks the nodes that are up for their summaries.
    pub(crate) async fn summaries(&self, deadline: MonoTime) -> Vec<(Name, SummaryAnswer)> {
        let view = self.cluster.view();
        let nodes = view
            .topology
            .node_indices()
            .filter_map(|node| Some((node, view.node_name(node)?.clone())));
        join_all(
            nodes.map(|(node, name)| async move { (name, self.summary_of(node, deadline).await) }),
        )
        .await
    }

    async fn summary_of(&self, node: NodeIndex, deadline: MonoTime) -> SummaryAnswer {
        if node == self.cluster.own() {
            return SummaryAnswer::Summary(self.own_summary());
        }
        if self.parts.deps.lives(node)
            && let Ok((PeerReply::Summary(summary), _)) =
                self.peers.invoke(node, &PeerRequest::Summary, deadline).await
        {
            return SummaryAnswer::Summary(summary);
        }
        if self.parts.deps.lives(node) {
            return SummaryAnswer::Silent;
        }
        let state = self.peers.state(node);
        SummaryAnswer::Down(state.ever_connected.then_some(state.silent_for))
    }

    pub(crate) fn own_summary(&self) -> Box<NodeSummary> {
        let facts = &self.parts.facts;
        let [reads, writes] = self.parts.scaling.durations().reads_and_writes();
        let stored = self.replica.statistics();
        Box::new(NodeSummary {
            version: facts.version.clone(),
            boot: facts.boot,
            uptime: self.env.mono().since(facts.started),
            data_bytes: stored.table_bytes + stored.value_file_bytes + stored.memtable_bytes,
            certificate_expiry: self.parts.certificates.as_ref().map(|own| own.not_after()),
            reads,
            writes,
            links: self.dc_links(),
            conditions: self.current_conditions(),
        })
    }

    fn dc_links(&self) -> Vec<DcLinks> {
        let (view, lags) = (self.cluster.view(), self.coordinator.replication_lag());
        let links_to = |dc| {
            let lag = lags.iter().find(|(lag_dc, _)| *lag_dc == dc).map(|(_, lag)| *lag);
            let mut links = DcLinks {
                dc: view.dc_name(dc)?.clone(),
                reachable: 0,
                rtt: None,
                lag,
                sent_bytes: 0,
            };
            let mut rtts = Vec::new();
            let live: Vec<_> =
                view.topology.nodes_in(dc).filter(|node| self.parts.deps.lives(*node)).collect();
            for node in &live {
                let state = self.peers.state(*node);
                links.reachable += 1;
                rtts.extend(state.rtt);
                links.sent_bytes += state.path.map_or(0, |path| path.sent_bytes);
            }
            let mean = rtts.iter().sum::<Duration>().checked_div(u32::try_from(rtts.len()).ok()?);
            links.rtt = self.probed_rtt(dc, &live).or(mean);
            Some(links)
        };
        view.topology.dc_indices().filter_map(links_to).collect()
    }

    /// The round-trip time to one of the `live` nodes of another datacenter. Neighbours choose different ones.
    fn probed_rtt(&self, dc: DcIndex, live: &[NodeIndex]) -> Option<Duration> {
        if dc == self.cluster.own_dc() {
            return None;
        }
        let target = live.get(usize::from(self.cluster.own().0).checked_rem(live.len())?)?;
        self.round_trips.measure(&self.parts.deps, dc, *target)
    }
}
