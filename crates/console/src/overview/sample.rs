//! Samples of the whole cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_admin::report::{ClusterReport, NodeHealth};
use atoll_client::{Client, Name};
use atoll_node::server::node::GatewayHost;
use atoll_protocol::report::SummaryAnswer;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::NodeSummary;
use tokio::sync::Mutex;

use super::commits::Commits;
use super::rates::Rates;

/// The wait for a node's summary: over twice the longest round trip on Earth.
pub(super) const TIMEOUT: Duration = Duration::from_millis(900);

/// Large clusters need longer to deliver all answers: 3 s for 1,000 nodes.
const TIMEOUT_PER_NODE: Duration = Duration::from_millis(3);

/// The time between samples of up to 50 nodes.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Large clusters are sampled less often, at about 50 nodes per second.
const INTERVAL_PER_NODE: Duration = Duration::from_millis(20);

/// A sample is replaced this much before its interval ends, so that a caller who polls at that interval always gets a new one.
const SLACK: Duration = Duration::from_millis(500);

pub(super) struct Sampler {
    pub(super) host: GatewayHost,
    /// The last sample, and when it is due for replacement. The lock is held while one is taken.
    last: Mutex<Option<(Arc<Sample>, MonoTime)>>,
    commits: Mutex<Commits>,
}

pub(super) struct Sample {
    pub(super) at: WallTime,
    /// It is not redacted.
    pub(super) report: ClusterReport,
    summaries: BTreeMap<Name, Box<NodeSummary>>,
    pub(super) rates: BTreeMap<Name, Rates>,
}

impl Sampler {
    pub(super) fn new(host: GatewayHost) -> Self {
        Self { host, last: Mutex::default(), commits: Mutex::default() }
    }

    pub(super) async fn current(&self, client: &Client) -> Arc<Sample> {
        let env = self.host.env();
        let mut last = self.last.lock().await;
        if let Some((sample, _)) = last.as_ref().filter(|(_, due)| env.mono() < *due) {
            return sample.clone();
        }
        let previous = last.as_ref().map(|(sample, _)| sample.clone());
        let mut sample = self.take(previous).await;
        self.commits.lock().await.add_to(&mut sample, client).await;
        let sample = Arc::new(sample);
        *last = Some((sample.clone(), env.mono().after(sample.interval() - SLACK)));
        sample
    }

    async fn take(&self, previous: Option<Arc<Sample>>) -> Sample {
        let at = self.host.env().wall();
        let nodes = self.host.topology().0.node_indices().count();
        let timeout = TIMEOUT.max(TIMEOUT_PER_NODE * u32::try_from(nodes).unwrap_or(u32::MAX));
        let deadline = self.host.env().mono().after(timeout);
        let (answers, mut replication) =
            tokio::join!(self.host.summaries(deadline), self.host.replication(deadline));
        let host = self.host.clone();
        let evaluate = move || {
            let report = atoll_gateway::report::build(&host, |topology| {
                answers
                    .iter()
                    .filter_map(|(node, answer)| NodeHealth::from_summary(topology, node, answer))
                    .map(|node| NodeHealth { replication: replication.remove(&node.name), ..node })
                    .collect()
            });
            Sample::new(at, report, answers, previous.as_deref())
        };
        self.host.env().blocking(evaluate).await
    }
}

impl Sample {
    pub(super) fn new(
        at: WallTime,
        report: ClusterReport,
        answers: Vec<(Name, SummaryAnswer)>,
        previous: Option<&Self>,
    ) -> Self {
        let summaries = BTreeMap::from_iter(answers.into_iter().filter_map(|(node, answer)| {
            let SummaryAnswer::Summary(summary) = answer else { return None };
            Some((node, summary))
        }));
        let rates = summaries.iter().filter_map(|(node, summary)| {
            Some((node.clone(), Rates::between(previous?.summaries.get(node)?, summary)?))
        });
        Self { at, report, rates: rates.collect(), summaries }
    }

    pub(super) fn summary(&self, node: &NodeHealth) -> Option<&NodeSummary> {
        self.summaries.get(&node.name).map(Box::as_ref)
    }

    pub(super) fn interval(&self) -> Duration {
        INTERVAL_MIN
            .max(INTERVAL_PER_NODE * u32::try_from(self.report.nodes.len()).unwrap_or(u32::MAX))
    }
}
