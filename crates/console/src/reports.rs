//! Routes for keyspaces and maintenance.

use atoll_admin::documents::explain::KeyReplicas;
use atoll_admin::documents::per_node::{NodeList, NodeResult};
use atoll_admin::documents::{hints, repair, ring, storage, tombstones, usage};
use atoll_client::admin::{HintsCommand, RepairCommand};
use atoll_client::on_blocking_thread;
use atoll_gateway::console::{Call, Route};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::route::{Reply, check_confirmation, get, name, post};

/// The hints to discard.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DropHints {
    /// The node that they are for.
    target: String,
    /// Repeats `target`.
    confirm: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RingQuery {
    /// List the owners of only this many partitions. The default is all.
    limit: Option<usize>,
}

pub(super) fn keyspace_routes() -> Vec<Route> {
    vec![
        get(
            "/v1/admin/keyspaces/{keyspace}/ring",
            "ring",
            "Show partition ownership, like `atoll ring`",
            ring,
        )
        .with_query::<RingQuery>(),
        get(
            "/v1/admin/keyspaces/{keyspace}/usage",
            "usage",
            "Estimate keys and bytes, like `atoll keyspace usage`",
            usage,
        ),
        get(
            "/v1/admin/keyspaces/{keyspace}/replicas",
            "replicas",
            "Show a key's versions at every replica, like `atoll explain`",
            replicas,
        )
        .with_key(),
    ]
}

pub(super) fn maintenance_routes() -> Vec<Route> {
    vec![
        get(
            "/v1/admin/repair",
            "repair",
            "Show repair progress, like `atoll repair status`",
            |call| repair(call, RepairCommand::Status),
        ),
        post("/v1/admin/repair/start", "repair_start", "Start a full repair", |call| {
            repair(call, RepairCommand::Start)
        }),
        post("/v1/admin/repair/pause", "repair_pause", "Pause repair", |call| {
            repair(call, RepairCommand::Pause)
        }),
        get("/v1/admin/hints", "hints", "List hints, like `atoll hints list`", |call| {
            hints(call, HintsCommand::List)
        }),
        post("/v1/admin/hints/replay", "hints_replay", "Retry the delivery of hints", |call| {
            hints(call, HintsCommand::Replay)
        }),
        post("/v1/admin/hints/drop", "hints_drop", "Discard the hints for a node", drop_hints)
            .with_body::<DropHints>(),
        get(
            "/v1/admin/tombstones",
            "tombstones",
            "Show what is not yet purged, like `atoll tombstones`",
            tombstones,
        ),
        get(
            "/v1/admin/storage",
            "storage",
            "Show the storage engines, like `atoll status --storage`",
            storage,
        ),
    ]
}

async fn ring(call: Call) -> Reply<ring::Ownership> {
    let limit = call.query::<RingQuery>()?.limit.unwrap_or(usize::MAX);
    Ok(ring::ownership(&call.client, name(&call.keyspace)?, limit).await?)
}

async fn usage(call: Call) -> Reply<usage::Usage> {
    Ok(usage::estimate(&call.client, &name(&call.keyspace)?).await?)
}

async fn replicas(call: Call) -> Reply<KeyReplicas> {
    let (explained, metadata) =
        call.client.explain_with_metadata(&call.keyspace, &call.key).await?;
    Ok(KeyReplicas::of(&explained, &metadata))
}

async fn repair(call: Call, command: RepairCommand) -> Reply<Vec<NodeResult<repair::Repair>>> {
    Ok(repair::document(&call.client.repair(command).await?))
}

async fn hints(call: Call, command: HintsCommand) -> Reply<Vec<NodeResult<hints::Hints>>> {
    Ok(hints::document(&call.client.hints(command).await?))
}

async fn drop_hints(call: Call) -> Reply<Vec<NodeResult<hints::Hints>>> {
    let DropHints { target, confirm } = call.body()?;
    let target = name(&target)?;
    check_confirmation(&confirm, &target)?;
    hints(call, HintsCommand::Drop { target: Some(target) }).await
}

async fn tombstones(call: Call) -> Reply<Vec<NodeResult<tombstones::Tombstones>>> {
    Ok(tombstones::document(&call.client.tombstones().await?))
}

async fn storage(call: Call) -> Reply<NodeList<storage::Storage>> {
    let reports = call.client.storage().await?;
    let activity = call.client.activity().await?;
    // Older nodes have no such report.
    let indexes = call.client.index_progress().await.unwrap_or_default();
    Ok(on_blocking_thread(move || storage::document(&reports, &activity, &indexes)).await)
}
