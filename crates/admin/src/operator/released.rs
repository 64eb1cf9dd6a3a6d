//! Operator commands for a node of release `4bece52` or older, which takes only single edits.
//!
//! The command is planned here, by the code that newer nodes run. It is not one decision with that plan's checks, and a removal is
//! complete only if the command is repeated until it reports no departing node.

use atoll_client::{
    Change, ChangeReport, Client, Error as ClientError, KeyspaceEdit, NodeState, Rejection,
    RejectionReason, Topology, TopologyEdit,
};
use atoll_protocol::change::{Plan, plan, plan_keyspace};
use atoll_protocol::ids::{Name, NodeIndex};

use super::waiting::undelivered;

/// Makes `change` with the requests of older releases; `None` if they cannot express it.
pub(super) async fn send(
    client: &Client,
    change: &Change,
) -> Result<Option<(ChangeReport, Topology)>, ClientError> {
    let mut report = ChangeReport::default();
    match change {
        Change::Edits(edits) => {
            return Ok(Some((report, client.change_topology(edits.clone()).await?)));
        }
        Change::DropKeyspace { keyspace, keep } => {
            report.keyspace = Some(client.drop_keyspace(keyspace.as_str(), *keep).await?);
        }
        Change::Keyspace { keyspace, edits, factors } => {
            report = alter(client, keyspace, edits, factors).await?;
        }
        _ => return change_nodes(client, change).await,
    }
    Ok(Some((report, client.topology().await?)))
}

/// The factors go first: they are what a node refuses most often.
async fn alter(
    client: &Client,
    name: &Name,
    edits: &[KeyspaceEdit],
    factors: &[(Name, u8)],
) -> Result<ChangeReport, ClientError> {
    let mut report = ChangeReport::default();
    if !factors.is_empty() {
        let (topology, view) = (client.topology().await?, client.cluster().await?);
        let unknown = || atoll_client::Invalid::UnknownKeyspace { name: name.clone() };
        let keyspace = view.keyspaces.by_name(name).ok_or_else(unknown)?;
        let plan = plan_keyspace(keyspace.id, &[], factors, &topology, &view.keyspaces);
        let Plan { edits, actions, .. } = plan.map_err(ClientError::Rejected)?;
        client.change_topology(edits).await?;
        report.actions = actions;
        let reports = client.keyspace_reports().await?;
        report.keyspace = reports.into_iter().find(|report| report.definition.id == keyspace.id);
    }
    for edit in edits {
        report.keyspace = Some(client.change_keyspace(name.as_str(), edit.clone()).await?);
    }
    Ok(report)
}

async fn change_nodes(
    client: &Client,
    change: &Change,
) -> Result<Option<(ChangeReport, Topology)>, ClientError> {
    let (before, view) = (client.topology().await?, client.cluster().await?);
    let mut plan = plan(change, &before, &view.keyspaces).map_err(ClientError::Rejected)?;
    if !plan.restrict_to_released() {
        return Ok(None);
    }
    let names = |nodes: &[NodeIndex]| -> Vec<Name> {
        nodes.iter().filter_map(|node| Some(before.node(*node)?.name.clone())).collect()
    };
    check_silent(client, &names(&plan.lost)).await?;
    let mut topology = client.change_topology(plan.edits).await?;
    let mut departing = names(&plan.departing);
    let has_data = plan.departing.iter().any(|node| topology.holds_data(*node));
    if !has_data && undelivered(client, &topology, &departing).await.is_none() {
        let removals = departing.drain(..).map(|node| TopologyEdit::Remove { node });
        topology = client.change_topology(removals.collect()).await?;
    }
    Ok(Some((ChangeReport { actions: plan.actions, departing, keyspace: None }, topology)))
}

async fn check_silent(client: &Client, lost: &[Name]) -> Result<(), ClientError> {
    if lost.is_empty() {
        return Ok(());
    }
    let reports = client.status().await?;
    let Some(running) = reports
        .iter()
        .find(|report| lost.contains(&report.node) && matches!(report.state, NodeState::Up(_)))
    else {
        return Ok(());
    };
    let detail = format!(
        "`{}` answers, so it is not lost; remove it without --lost, or stop it first",
        running.node
    );
    Err(ClientError::Rejected(Rejection::new(RejectionReason::NodeAnswers, detail)))
}
