//! Routes for the topology: members, plans, moves and autoscaling.

use atoll_admin::documents::topology::TopologyDocument;
use atoll_admin::documents::{moves, scaling};
use atoll_admin::plan::{Proposal, TopologyChanges};
use atoll_client::admin::{Change, TopologyEdit};
use atoll_gateway::console::{Call, Route, RouteError};
use atoll_protocol::ids::Epoch;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::route::{Reply, check_confirmation, get, post};

/// Changes whose plan was reviewed.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ApplyPlan {
    changes: TopologyChanges,
    /// The epoch of the plan.
    epoch: u64,
    /// The name of the cluster.
    confirm: String,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        get("/v1/admin/topology", "topology", "Show all nodes, like `atoll topology show`", show),
        post(
            "/v1/admin/topology/plan",
            "topology_plan",
            "Preview changes, like `atoll topology plan`",
            plan,
        )
        .with_body::<TopologyChanges>(),
        post(
            "/v1/admin/topology/apply",
            "topology_apply",
            "Apply a plan, without waiting for data to move",
            apply,
        )
        .with_body::<ApplyPlan>(),
        get("/v1/admin/moves", "moves", "Show the partitions that are changing owners", moves),
        post("/v1/admin/moves/pause", "moves_pause", "Pause data transfers", |call| {
            edit(call, TopologyEdit::Pause)
        }),
        post("/v1/admin/moves/resume", "moves_resume", "Resume data transfers", |call| {
            edit(call, TopologyEdit::Resume)
        }),
        get(
            "/v1/admin/scaling",
            "scaling",
            "Show autoscaling decisions, like `atoll scale status`",
            scaling,
        ),
    ]
}

async fn show(Call { client, .. }: Call) -> Reply<TopologyDocument> {
    Ok(TopologyDocument::fetch(&client, &client.topology().await?).await)
}

async fn plan(call: Call) -> Reply<Proposal> {
    Ok(Proposal::new(&call.client, &call.body::<TopologyChanges>()?.parse()?).await?)
}

async fn apply(call: Call) -> Reply<TopologyDocument> {
    let ApplyPlan { changes, epoch, confirm } = call.body()?;
    let client = &call.client;
    let proposal = Proposal::new(client, &changes.parse()?).await?;
    check_confirmation(&confirm, proposal.cluster())?;
    let applied = proposal.apply_at(client, Epoch(epoch)).await?;
    let removing = proposal.start_removals(client).await.map_err(|error| {
        RouteError::Incomplete(format!(
            "the changes are applied, but a drained node may stay a member: {error}; remove it again"
        ))
    })?;
    Ok(TopologyDocument::fetch(client, &removing.unwrap_or(applied)).await)
}

async fn edit(Call { client, .. }: Call, edit: TopologyEdit) -> Reply<TopologyDocument> {
    let (_, topology) = client.change(Change::Edits(vec![edit])).await?;
    Ok(TopologyDocument::fetch(&client, &topology).await)
}

async fn moves(Call { client, .. }: Call) -> Reply<moves::Moves> {
    Ok(moves::fetch(&client).await?)
}

async fn scaling(Call { client, .. }: Call) -> Reply<Vec<scaling::Autoscaling>> {
    let topology = client.topology().await?;
    let status = client.scaling().await?;
    Ok(scaling::document(topology.scaling(), &status))
}
