//! What a change still waits for: data that moves, nodes that are down, hints, and nodes that have not heard of it.

use std::time::Duration;

use atoll_client::admin::{NodeReport, NodeState, Topology};
use atoll_client::{Client, Error as ClientError};
use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::report::activity::REPLICAS_COPY;
use atoll_protocol::report::due_before_leaving;
use atoll_protocol::wire::HintsCommand;

use super::{POLL_INTERVAL, Progress};

/// Longest wait until all nodes know of a change: twice the time that a node has to fetch the topology.
const KNOWN_MAX: Duration = Duration::from_secs(10);

/// What is left to move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveBacklog {
    /// Partitions that change their owners, and replicas that are new to a keyspace.
    pub partitions: usize,
    /// What blocks the moves, with the remedy.
    pub obstacle: Option<String>,
}

impl MoveBacklog {
    /// What is left by `topology`.
    pub async fn of(client: &Client, topology: &Topology) -> Self {
        let mut partitions = topology.moves().len();
        if topology.factor_changes().next().is_some() {
            partitions += new_replicas(client).await;
        }
        Self { partitions, obstacle: obstacle(client, topology).await }
    }
}

/// New replicas of keyspaces that are still to be copied; 0 if no node says.
async fn new_replicas(client: &Client) -> usize {
    let reports = client.activity().await.unwrap_or_default();
    let told = reports.iter().filter_map(|report| report.told.as_ref().ok());
    let copiers =
        told.flat_map(|activity| &activity.workers).filter(|worker| worker.name == REPLICAS_COPY);
    copiers.map(|copier| usize::try_from(copier.pending).unwrap_or(0)).sum()
}

/// What keeps data from moving, and what helps.
pub(super) async fn obstacle(client: &Client, topology: &Topology) -> Option<String> {
    if topology.is_paused() {
        return Some("moves are paused until `atoll topology resume`".to_owned());
    }
    let (mut starting, mut down) = (Vec::new(), Vec::new());
    let reports = client.status().await.ok()?;
    for report in reports.iter().filter(|report| matches!(report.state, NodeState::Down { .. })) {
        let Some((index, _)) = topology.node_by_name(&report.node) else { continue };
        if topology.member(index).never_came() {
            starting.extend((topology.node(index)?.capacity > 0).then_some(report.node.as_str()));
        } else if topology.holds_data(index) && !topology.is_lost(index) {
            down.push(report.node.as_str());
        }
    }
    match (down.is_empty(), starting.is_empty()) {
        (false, _) => Some(format!(
            "those of {} wait: start what is down, or remove it with --lost",
            down.join(" and ")
        )),
        (true, false) => Some(format!("waiting for {} to start and join", starting.join(" and "))),
        (true, true) => None,
    }
}

/// The hints that one of the `departing` nodes has to deliver first, in words. A node that does not answer cannot deliver them.
pub(super) async fn undelivered(
    client: &Client,
    topology: &Topology,
    departing: &[Name],
) -> Option<String> {
    let reports = client.hints(HintsCommand::List).await.ok()?;
    reports.iter().filter(|report| departing.contains(&report.node)).find_map(|report| {
        let (index, _) = topology.node_by_name(&report.node)?;
        let due = due_before_leaving(topology, index, &report.told.as_ref().ok()?.waiting);
        let targets: Vec<&str> = due.iter().map(|hints| hints.target.as_str()).collect();
        let (node, named) = (&report.node, targets.join(" and "));
        (!targets.is_empty())
            .then(|| format!("{node} still has hints for {named}: `atoll hints` lists them"))
    })
}

/// Waits until all nodes that are up have `epoch`, for [`KNOWN_MAX`] at most. A node without it still needs the old replicas, so
/// that it is not yet safe to stop another one: returns a warning that names such nodes.
pub(super) async fn wait_until_known(client: &Client, epoch: Epoch) -> Option<String> {
    let is_behind =
        |report: &&NodeReport| matches!(&report.state, NodeState::Up(node) if node.epoch < epoch);
    let mut behind = "some nodes".to_owned();
    let known = async {
        loop {
            if let Ok(reports) = client.status().await {
                let names = reports.iter().filter(is_behind).map(|report| report.node.as_str());
                behind = names.collect::<Vec<_>>().join(", ");
            }
            if behind.is_empty() {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL / 10).await;
        }
    };
    tokio::time::timeout(KNOWN_MAX, known).await.err()?;
    Some(format!(
        "{behind} may not know the change yet: check `atoll status` before you stop a node"
    ))
}

/// Waits until no partition moves and no keyspace gets other replicas; returns the topology then.
pub async fn wait_until_settled(
    client: &Client,
    report: &mut impl FnMut(Progress),
) -> Result<Topology, ClientError> {
    let mut polls: u64 = 0;
    loop {
        let topology = client.topology().await?;
        if topology.moves().len() + topology.factor_changes().count() == 0 {
            if let Some(warning) = wait_until_known(client, topology.epoch()).await {
                report(Progress::Warning(warning));
            }
            return Ok(topology);
        }
        // The backlog costs a request to every node.
        if polls.is_multiple_of(10) {
            report(Progress::MoveBacklog(MoveBacklog::of(client, &topology).await));
        }
        polls += 1;
        tokio::time::sleep(POLL_INTERVAL / 10).await;
    }
}
