//! Routes for the topology: members, plans, moves and autoscaling.

use std::collections::{BTreeMap, BTreeSet};

use atoll_client::{Change, Name, TopologyEdit};
use atoll_gateway::console::{Call, Route, RouteError, RouteResult};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reply::{check_confirmation, json};
use crate::cli::scale;
use crate::cli::topology::{Proposal, TopologyChanges, document};
use crate::operator::{self, Incomplete, MoveBacklog};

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

#[derive(Default, Serialize)]
struct Moves<'a> {
    remaining: usize,
    paused: bool,
    obstacle: Option<&'a str>,
    transfers: Vec<Transfer<'a>>,
}

#[derive(Serialize)]
struct Transfer<'a> {
    dc: &'a Name,
    from: &'a Name,
    to: &'a Name,
    copying: u32,
    switching: u32,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(
            "/v1/admin/topology",
            "topology",
            "Show all nodes, like `atoll topology show`",
            show,
        ),
        Route::post(
            "/v1/admin/topology/plan",
            "topology_plan",
            "Preview changes, like `atoll topology plan`",
            plan,
        )
        .with_body::<TopologyChanges>(),
        Route::post(
            "/v1/admin/topology/apply",
            "topology_apply",
            "Apply a plan, without waiting for data to move",
            apply,
        )
        .with_body::<ApplyPlan>(),
        Route::get(
            "/v1/admin/moves",
            "moves",
            "Show the partitions that are changing owners",
            moves,
        ),
        Route::post("/v1/admin/moves/pause", "moves_pause", "Pause data transfers", |call| {
            edit(call, TopologyEdit::Pause)
        }),
        Route::post("/v1/admin/moves/resume", "moves_resume", "Resume data transfers", |call| {
            edit(call, TopologyEdit::Resume)
        }),
        Route::get(
            "/v1/admin/scaling",
            "scaling",
            "Show autoscaling decisions, like `atoll scale status`",
            scaling,
        ),
    ]
}

async fn show(Call { client, .. }: Call) -> RouteResult {
    json(&document(&client, &client.topology().await?).await)
}

async fn plan(call: Call) -> RouteResult {
    json(&Proposal::new(&call.client, &call.body()?).await?)
}

async fn apply(call: Call) -> RouteResult {
    let (ApplyPlan { changes, epoch, confirm }, client) = (call.body()?, &call.client);
    let proposal = Proposal::new(client, &changes).await?;
    let current = client.topology().await?;
    check_confirmation(&confirm, current.cluster())?;
    if current.epoch().0 != epoch {
        return Err(RouteError::StalePlan(format!(
            "the plan is for epoch {epoch}, but the topology is at epoch {}; plan again, after any moves have finished or are paused",
            current.epoch()
        )));
    }
    match proposal.apply(client).await {
        Ok(topology) => json(&document(client, &topology).await),
        Err(Incomplete::Failed(error)) => Err(error.into()),
        Err(Incomplete::Unfinished(error)) => Err(RouteError::Incomplete(format!(
            "the changes are applied, but a drained node may stay a member: {error}; remove it again"
        ))),
    }
}

async fn edit(Call { client, .. }: Call, edit: TopologyEdit) -> RouteResult {
    let (_, topology) = operator::send(&client, &Change::Edits(vec![edit])).await?;
    json(&document(&client, &topology).await)
}

async fn moves(Call { client, .. }: Call) -> RouteResult {
    let topology = client.topology().await?;
    let paused = topology.is_paused();
    if topology.moves().len() + topology.factor_changes().count() == 0 {
        return json(&Moves { paused, ..Moves::default() });
    }
    let backlog = MoveBacklog::of(&client, &topology).await;
    let factors = client.cluster().await?.keyspaces.pairs(&topology);
    let mut counts = BTreeMap::<_, (u32, u32)>::new();
    for (place, state) in topology.moves() {
        let here = factors.iter().filter(|(dc, _)| *dc == place.0);
        for handover in
            BTreeSet::from_iter(here.flat_map(|(_, factor)| topology.handovers(place, *factor)))
        {
            let (copying, switching) = counts.entry(handover).or_default();
            *(if state.joint().is_some() { switching } else { copying }) += 1;
        }
    }
    let transfers = counts.into_iter().filter_map(|(handover, (copying, switching))| {
        let (from, to) = (topology.node(handover.from)?, topology.node(handover.to)?);
        Some(Transfer {
            dc: &topology.dc(to.dc)?.name,
            from: &from.name,
            to: &to.name,
            copying,
            switching,
        })
    });
    json(&Moves {
        remaining: backlog.partitions,
        paused,
        obstacle: backlog.waits.strip_prefix("; "),
        transfers: transfers.collect(),
    })
}

async fn scaling(Call { client, .. }: Call) -> RouteResult {
    let (topology, status) = (client.topology().await?, client.scaling().await?);
    json(&scale::document(topology.scaling(), &status))
}
