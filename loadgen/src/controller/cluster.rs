//! Reads the nodes' status before and after a run.
//!
//! Only coordinators can count hedged reads, and their counters cover all clients. The report shows how much the counters grew
//! during the run. A failed status query does not abort the run.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_client::{Client, NodeReport, NodeState, NodeStatus};

use crate::report::{Cluster, LinkTime};

/// The timeout of a status query.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Fetches the status of all nodes; `None` without a cluster or on failure.
pub(super) async fn fetch_status(client: Option<&Client>) -> Option<Vec<NodeReport>> {
    let client = client?;
    tokio::time::timeout(STATUS_TIMEOUT, client.status()).await.ok()?.ok()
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
