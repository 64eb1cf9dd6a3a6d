//! Routes for keyspaces and maintenance.

use atoll_client::{HintsCommand, RepairCommand};
use atoll_gateway::console::{Call, Route, RouteResult};
use schemars::JsonSchema;
use serde::Deserialize;

use super::reply::{check_confirmation, json, name};
use crate::cli::{explain, hints, keyspace, repair, ring, status, tombstones};

/// The hints to discard.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DropHints {
    /// The node that they are for.
    target: String,
    /// Repeats `target`.
    confirm: String,
}

pub(super) fn keyspace_routes() -> Vec<Route> {
    vec![
        Route::get(
            "/v1/admin/keyspaces/{keyspace}/ring",
            "ring",
            "Show partition ownership, like `atoll ring`",
            ring,
        ),
        Route::get(
            "/v1/admin/keyspaces/{keyspace}/usage",
            "usage",
            "Estimate keys and bytes, like `atoll keyspace usage`",
            usage,
        ),
        Route::get(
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
        Route::get(
            "/v1/admin/repair",
            "repair",
            "Show repair progress, like `atoll repair status`",
            |call| repair(call, RepairCommand::Status),
        ),
        Route::post("/v1/admin/repair/start", "repair_start", "Start a full repair", |call| {
            repair(call, RepairCommand::Start)
        }),
        Route::post("/v1/admin/repair/pause", "repair_pause", "Pause repair", |call| {
            repair(call, RepairCommand::Pause)
        }),
        Route::get("/v1/admin/hints", "hints", "List hints, like `atoll hints list`", |call| {
            hints(call, HintsCommand::List)
        }),
        Route::post(
            "/v1/admin/hints/replay",
            "hints_replay",
            "Retry the delivery of hints",
            |call| hints(call, HintsCommand::Replay),
        ),
        Route::post(
            "/v1/admin/hints/drop",
            "hints_drop",
            "Discard the hints for a node",
            drop_hints,
        )
        .with_body::<DropHints>(),
        Route::get(
            "/v1/admin/tombstones",
            "tombstones",
            "Show what is not yet purged, like `atoll tombstones`",
            tombstones,
        ),
        Route::get(
            "/v1/admin/storage",
            "storage",
            "Show the storage engines, like `atoll status --storage`",
            storage,
        ),
    ]
}

async fn ring(call: Call) -> RouteResult {
    json(&ring::ownership(&call.client, name(&call.keyspace)?).await?)
}

async fn usage(call: Call) -> RouteResult {
    json(&keyspace::estimate(&call.client, &name(&call.keyspace)?).await?)
}

async fn replicas(call: Call) -> RouteResult {
    json(&explain::document(&call.client.explain(&call.keyspace, &call.key).await?))
}

async fn repair(call: Call, command: RepairCommand) -> RouteResult {
    json(&repair::document(&call.client.repair(command).await?))
}

async fn hints(call: Call, command: HintsCommand) -> RouteResult {
    json(&hints::document(&call.client.hints(command).await?))
}

async fn drop_hints(call: Call) -> RouteResult {
    let DropHints { target, confirm } = call.body()?;
    let target = name(&target)?;
    check_confirmation(&confirm, &target)?;
    hints(call, HintsCommand::Drop { target: Some(target) }).await
}

async fn tombstones(call: Call) -> RouteResult {
    json(&tombstones::document(&call.client.tombstones().await?))
}

async fn storage(call: Call) -> RouteResult {
    json(&status::storage_document(&call.client.storage().await?))
}
