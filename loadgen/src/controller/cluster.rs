//! Reads the nodes' status before and after a run, and counts them meanwhile.
//!
//! Only coordinators can count hedged reads, and their counters cover all clients. The report shows how much the counters grew
//! during the run. A failed status query does not abort the run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use atoll_client::Client;
use atoll_client::admin::{NodeReport, NodeState, NodeStatus};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::clock;
use crate::driver::{Driver, nodes_up};
use crate::plan::Plan;
use crate::report::{Cluster, LinkTime};

/// The timeout of a status query.
pub(super) const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval between two counts of the nodes, and its growth per node: every node answers each query.
const COUNT_INTERVALS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_millis(50));

/// The connections for questions about the store.
#[derive(Clone)]
pub(crate) struct Control {
    /// Present if there is a profile.
    pub(crate) client: Option<Client>,
    /// Present with `--target`.
    pub(crate) driver: Option<Arc<dyn Driver>>,
}

/// The task that counts the nodes during a run.
pub(super) struct Census {
    over: CancellationToken,
    task: JoinHandle<Vec<(f64, Option<usize>)>>,
}

impl Control {
    /// Fetches the status of all nodes; `None` without a profile or on failure.
    pub(super) async fn status(&self) -> Option<Vec<NodeReport>> {
        timeout(STATUS_TIMEOUT, self.client.as_ref()?.status()).await.ok()?.ok()
    }

    /// Counts the nodes that are up, from the `start` of the warm-up. Of several shards, only the first does.
    pub(super) fn count_nodes(&self, plan: &Plan, start: Instant, tasks: &TaskTracker) -> Census {
        let (control, over, warmup) = (self.clone(), CancellationToken::new(), plan.warmup_seconds);
        if plan.agent(0) > 0 {
            over.cancel();
        }
        let token = over.clone();
        let task = tasks.spawn(async move {
            let (mut counts, mut at) = (Vec::new(), start);
            while let Some(count) = token.run_until_cancelled(control.nodes_up_at(at)).await {
                counts.push((at.duration_since(start).as_secs_f64() - warmup, count));
                let (least, per_node) = COUNT_INTERVALS;
                at = clock::now().max(at + least.max(per_node.mul_f64(count.unwrap_or(0) as f64)));
            }
            counts
        });
        Census { over, task }
    }

    async fn nodes_up_at(&self, at: Instant) -> Option<usize> {
        tokio::time::sleep_until(at.into()).await;
        match &self.client {
            Some(client) => timeout(STATUS_TIMEOUT, nodes_up(client)).await.ok()?,
            None => timeout(STATUS_TIMEOUT, self.driver.as_ref()?.nodes_up()).await.ok()?,
        }
    }
}

impl Census {
    /// Returns the counts; none if the store has never given one.
    pub(super) async fn stop(self) -> Vec<(f64, Option<usize>)> {
        self.over.cancel();
        let counts = self.task.await.ok();
        counts.filter(|counts| counts.iter().any(|(_, count)| count.is_some())).unwrap_or_default()
    }
}

/// Computes the counter differences between two status snapshots.
pub(super) fn compare(
    before: Option<Vec<NodeReport>>,
    after: Option<Vec<NodeReport>>,
) -> Option<Cluster> {
    let (before, after) = (before?, after?);
    let mut found = Cluster { nodes: after.len(), links: links(&after), ..Cluster::default() };
    for report in &after {
        let NodeState::Up(now) = &report.state else { continue };
        found.nodes_up += 1;
        if !found.versions.contains(&now.version) {
            found.versions.push(now.version.clone());
        }
        let then = before.iter().find(|other| other.node == report.node);
        let then = then.and_then(|report| match &report.state {
            // Use the earlier counters as a baseline only if the node has not restarted, which resets them.
            NodeState::Up(then) if then.incarnation == now.incarnation => Some(then),
            NodeState::Up(_) | NodeState::Down { .. } => None,
        });
        let grown =
            |count: fn(&NodeStatus) -> u64| count(now).saturating_sub(then.map_or(0, count));
        found.gets += grown(|status| status.gets);
        found.puts += grown(|status| status.puts);
        found.speculative += grown(|status| status.speculation.sent + status.speculation.replaced);
        found.speculative_won += grown(|status| status.speculation.won);
        found.repaired += grown(|status| status.repaired);
        found.missed += grown(|status| status.missed);
    }
    Some(found)
}

/// Median round trips between datacenters.
fn links(reports: &[NodeReport]) -> Vec<LinkTime> {
    let dc =
        |node: &str| reports.iter().find(|r| r.node.as_str() == node).map(|r| r.dc.to_string());
    let mut times: BTreeMap<(String, String), Vec<f64>> = BTreeMap::new();
    for report in reports {
        let NodeState::Up(status) = &report.state else { continue };
        for peer in &status.peers {
            if let (Some(rtt), Some(to)) = (peer.rtt, dc(peer.node.as_str())) {
                let pair = (report.dc.to_string(), to);
                times.entry(pair).or_default().push(rtt.as_secs_f64() * 1e3);
            }
        }
    }
    let link = |((from, to), mut times): ((String, String), Vec<f64>)| {
        times.sort_by(f64::total_cmp);
        let milliseconds = times.get(times.len() / 2).copied().unwrap_or_default();
        LinkTime { from, to, milliseconds, pairs: times.len() }
    };
    times.into_iter().map(link).collect()
}
