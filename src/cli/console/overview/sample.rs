//! Samples of the whole cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_client::{Name, Topology};
use atoll_node::request::service::{Availability, NodeOverview, SummaryAnswer};
use atoll_node::server::node::GatewayHost;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::NodeSummary;
use tokio::sync::Mutex;

use super::rates::Rates;

/// The wait for a node's summary: over twice the longest round trip on Earth.
pub(super) const TIMEOUT: Duration = Duration::from_millis(900);

/// The time between samples of up to 50 nodes.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Large clusters are sampled less often, at about 50 queries per second.
const INTERVAL_PER_NODE: Duration = Duration::from_millis(20);

/// A sample is replaced this much before its interval ends, so that a caller who polls at that interval always gets a new one.
const SLACK: Duration = Duration::from_millis(500);

pub(super) struct Sampler {
    pub(super) host: GatewayHost,
    /// The last sample, and when it is due for replacement. The lock is held while one is taken.
    last: Mutex<Option<(Arc<Sample>, MonoTime)>>,
}

pub(super) struct Sample {
    pub(super) at: WallTime,
    pub(super) taken_by: Name,
    pub(super) topology: Arc<Topology>,
    pub(super) availability: Vec<Availability>,
    pub(super) nodes: Vec<NodeSample>,
}

pub(super) struct NodeSample {
    pub(super) node: Name,
    pub(super) dc: Name,
    pub(super) rack: Name,
    pub(super) answer: SummaryAnswer,
    pub(super) rates: Option<Rates>,
}

/// The nodes of one datacenter; there is at least one.
pub(super) struct DcSample<'a> {
    pub(super) name: &'a Name,
    pub(super) nodes: Vec<&'a NodeSample>,
    /// Those that are not marked down.
    pub(super) up: usize,
}

impl Sampler {
    pub(super) fn new(host: GatewayHost) -> Self {
        Self { host, last: Mutex::default() }
    }

    pub(super) async fn current(&self) -> Arc<Sample> {
        let (env, mut last) = (self.host.env(), self.last.lock().await);
        if let Some((sample, _)) = last.as_ref().filter(|(_, due)| env.mono() < *due) {
            return sample.clone();
        }
        let previous = last.as_ref().map_or(&[][..], |(sample, _)| &sample.nodes);
        let sample = Arc::new(self.take(previous).await);
        *last = Some((sample.clone(), env.mono().after(sample.interval() - SLACK)));
        sample
    }

    async fn take(&self, previous: &[NodeSample]) -> Sample {
        let (at, deadline) = (self.host.env().wall(), self.host.env().mono().after(TIMEOUT));
        let mut answers = BTreeMap::from_iter(self.host.summaries(deadline).await);
        let previous =
            BTreeMap::from_iter(previous.iter().filter_map(|of| Some((&of.node, of.summary()?))));
        let (topology, _) = self.host.topology();
        let reached = reachability(&topology, &answers);
        let overview = self.host.overview(&|from, to| reached.get(&(from, to)) == Some(&false));
        let nodes =
            overview.nodes.into_iter().filter_map(|NodeOverview { name, dc, rack, .. }| {
                let mut node = NodeSample {
                    answer: answers.remove(&name)?,
                    node: name,
                    dc,
                    rack,
                    rates: None,
                };
                node.rates = previous
                    .get(&node.node)
                    .and_then(|before| Rates::between(before, node.summary()?));
                Some(node)
            });
        Sample {
            at,
            taken_by: overview.node,
            topology,
            availability: overview.availability,
            nodes: nodes.collect(),
        }
    }
}

impl Sample {
    pub(super) fn interval(&self) -> Duration {
        INTERVAL_MIN.max(INTERVAL_PER_NODE * u32::try_from(self.nodes.len()).unwrap_or(u32::MAX))
    }

    pub(super) fn dcs(&self) -> Vec<DcSample<'_>> {
        let dcs = self.topology.dcs().iter().map(|dc| {
            let nodes = Vec::from_iter(self.nodes.iter().filter(|node| node.dc == dc.name));
            let up =
                nodes.iter().filter(|node| !matches!(node.answer, SummaryAnswer::Down(_))).count();
            DcSample { name: &dc.name, nodes, up }
        });
        dcs.filter(|dc| !dc.nodes.is_empty()).collect()
    }
}

impl NodeSample {
    pub(super) fn summary(&self) -> Option<&NodeSummary> {
        let SummaryAnswer::Summary(summary) = &self.answer else { return None };
        Some(summary)
    }
}

/// By pair of datacenters: whether any node of the first that has answered reaches the second.
fn reachability<'a>(
    topology: &'a Topology,
    answers: &'a BTreeMap<Name, SummaryAnswer>,
) -> BTreeMap<(&'a Name, &'a Name), bool> {
    let mut reached = BTreeMap::new();
    for node in topology.node_indices().filter_map(|index| topology.node(index)) {
        if let (Some(dc), Some(SummaryAnswer::Summary(summary))) =
            (topology.dc(node.dc), answers.get(&node.name))
        {
            for link in &summary.links {
                *reached.entry((&dc.name, &link.dc)).or_default() |= link.reachable > 0;
            }
        }
    }
    reached
}
