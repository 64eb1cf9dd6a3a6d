//! Removes a node from a cluster that serves: has it hand its data and its hints over, waits for that, and removes it.
//!
//! This is what `atoll topology remove`, `atoll dev remove` and the demo do. If it is interrupted, the data moves on, and the next
//! attempt goes on from there.

use std::time::Duration;

use atoll_client::{Client, Error as ClientError, NodeReport, NodeState, Topology, TopologyEdit};
use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::wire::HintsCommand;

use crate::handoff::due_before_leaving;
use crate::moves::REPLICAS_COPY;

/// Between two looks at how much is left.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Longest wait until all nodes know of a change: twice the time that a node has to fetch the topology.
const KNOWN_MAX: Duration = Duration::from_secs(10);

/// What becomes of a node that is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It runs, and hands its data over.
    Leaving,
    /// It is gone for good; the other replicas have its data.
    Lost,
}

impl Fate {
    /// Has `node` hold no data any more.
    pub(crate) fn edit(self, node: Name) -> TopologyEdit {
        match self {
            Self::Leaving => TopologyEdit::Weigh { node, capacity: 0 },
            Self::Lost => TopologyEdit::Lose { node },
        }
    }
}

/// Removes `old`, with the node that `add` adds in its place; returns the topology without it.
pub(crate) async fn replace(
    client: &Client,
    (old, fate): (Name, Fate),
    add: impl FnOnce(u32) -> TopologyEdit,
    tell: &mut impl FnMut(&Left),
) -> Result<Topology, ClientError> {
    let topology = client.topology().await?;
    let capacity = topology.node_by_name(&old).map(|(_, node)| node.capacity);
    // If it is on its way out already, the new one gets the share of an ordinary node.
    let capacity = capacity.filter(|capacity| *capacity > 0).unwrap_or(100);
    client.change_topology(vec![add(capacity), fate.edit(old.clone())]).await?;
    remove(client, (old, fate), tell).await
}

/// Removes `node`; returns the topology without it. `tell` hears how much is left, again and again.
pub(crate) async fn remove(
    client: &Client,
    (node, fate): (Name, Fate),
    tell: &mut impl FnMut(&Left),
) -> Result<Topology, ClientError> {
    let mut topology = client.topology().await?;
    while let Some((index, found)) = topology.node_by_name(&node)
        && topology.holds_data(index)
    {
        if found.capacity > 0 || topology.is_lost(index) != (fate == Fate::Lost) {
            topology = client.change_topology(vec![fate.edit(node.clone())]).await?;
            continue;
        }
        tell(&Left::of(client, &topology).await);
        tokio::time::sleep(LOOK_EVERY).await;
        topology = client.topology().await?;
    }
    let mut told = String::new();
    while fate == Fate::Leaving
        && let Some(waits) = undelivered(client, &topology, &node).await
    {
        if waits != told {
            told.clone_from(&waits);
            tell(&Left { partitions: 0, waits });
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let topology = client.change_topology(vec![TopologyEdit::Remove { node }]).await?;
    if let Some(warning) = wait_until_known(client, topology.epoch()).await {
        tell(&Left { partitions: 0, waits: format!("; {warning}") });
    }
    Ok(topology)
}

/// The hints that `leaver` has to deliver first, as the end of a sentence. A node that does not answer cannot deliver them.
async fn undelivered(client: &Client, topology: &Topology, leaver: &Name) -> Option<String> {
    let (index, _) = topology.node_by_name(leaver)?;
    let reports = client.hints(HintsCommand::List).await.ok()?;
    let status = reports.into_iter().find(|report| report.node == *leaver)?.told.ok()?;
    let due = due_before_leaving(topology, index, &status.waiting);
    let targets: Vec<&str> = due.iter().map(|hints| hints.target.as_str()).collect();
    (!targets.is_empty()).then(|| {
        let targets = targets.join(" and ");
        format!("; {leaver} still has hints for {targets}: `atoll hints` lists them")
    })
}

/// Waits until all nodes that are up have `epoch`, for [`KNOWN_MAX`] at most. A node without it still needs the old replicas, so
/// that it is not yet safe to stop another one: returns a warning that names such nodes.
pub(crate) async fn wait_until_known(client: &Client, epoch: Epoch) -> Option<String> {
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
            tokio::time::sleep(LOOK_EVERY / 10).await;
        }
    };
    tokio::time::timeout(KNOWN_MAX, known).await.err()?;
    Some(format!(
        "{behind} may not know the change yet: check `atoll status` before you stop a node"
    ))
}

/// What is left to move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Left {
    /// Partitions that change their owners, and replicas that are new to a keyspace.
    pub(crate) partitions: usize,
    /// Which of them do not move, as the end of a sentence; nothing if all do.
    pub(crate) waits: String,
}

impl Left {
    /// What is left by `topology`.
    pub(crate) async fn of(client: &Client, topology: &Topology) -> Self {
        let mut partitions = topology.moves().len();
        if topology.factor_changes().next().is_some() {
            partitions += new_replicas(client).await;
        }
        Self { partitions, waits: waiting(client, topology).await }
    }
}

/// New replicas of keyspaces that are still to be copied; 0 if no node says.
async fn new_replicas(client: &Client) -> usize {
    let reports = client.activity().await.unwrap_or_default();
    let told = reports.iter().filter_map(|report| report.told.as_ref().ok());
    let copiers = told.flat_map(|activity| &activity.workers).filter(|of| of.name == REPLICAS_COPY);
    copiers.map(|copier| usize::try_from(copier.pending).unwrap_or(0)).sum()
}

async fn waiting(client: &Client, topology: &Topology) -> String {
    if topology.is_paused() {
        return "; moves are paused until `atoll topology resume`".to_owned();
    }
    away(client, topology).await.map_or_else(String::new, |away| {
        format!("; those of {away} wait: start what is down, or remove it with --lost")
    })
}

/// Nodes with data that are down, in words: their partitions do not move.
pub(crate) async fn away(client: &Client, topology: &Topology) -> Option<String> {
    let reports = client.status().await.ok()?;
    let is_away = |report: &&NodeReport| {
        let index = topology.node_by_name(&report.node).map(|(index, _)| index);
        let is_needed = |index| topology.holds_data(index) && !topology.is_lost(index);
        matches!(report.state, NodeState::Down { .. }) && index.is_some_and(is_needed)
    };
    let away: Vec<&str> = reports.iter().filter(is_away).map(|of| of.node.as_str()).collect();
    (!away.is_empty()).then(|| away.join(" and "))
}
