//! Checks `atoll upgrade` at each stage, and that a finalized cluster refuses the old build.
//!
//! If both builds have the same cluster version, the cluster must instead stay finalized throughout.

use std::fs;

use atoll_launcher::until;
use atoll_protocol::topology::ClusterVersion;
use serde_json::{Value, json};

use super::cluster::{Build, Cluster, Nodes};
use crate::Result;

const FINALIZE: &str = "atoll upgrade finalize --confirm upgrade";

/// The cluster version of the old build.
const OLD_VERSION: ClusterVersion = ClusterVersion::V7;

const EXIT_USAGE: i32 = 2;
const EXIT_DEGRADED: i32 = 8;

/// Whether the new build has a newer cluster version than the old one.
pub(super) fn is_needed() -> bool {
    OLD_VERSION < ClusterVersion::LATEST
}

/// The old nodes must finalize their new cluster themselves, at [`OLD_VERSION`].
pub(super) async fn check_founded(cluster: &Cluster) -> Result<()> {
    until("the cluster is founded", async || {
        check_status(cluster, "finalized", &[]).await.map_err(|error| error.to_string())
    })
    .await;
    check_version(cluster, OLD_VERSION).await
}

/// Finalization must be refused because of the `old` nodes.
pub(super) async fn check_blocked(cluster: &Cluster, old: &[&str]) -> Result<()> {
    if !is_needed() {
        return check_finalize(cluster).await;
    }
    let refused = cluster.programs(Build::New).run(&cluster.home, FINALIZE).await?;
    if refused.code != EXIT_USAGE || !refused.stderr.contains("runs an older release") {
        return Err(format!("finalization is not refused because of {old:?}: {refused:?}").into());
    }
    check_status(cluster, "blocked", old).await
}

/// The cluster must wait for the operator, although all nodes are new.
pub(super) async fn check_ready(cluster: &Cluster) -> Result<()> {
    check_version(cluster, OLD_VERSION).await?;
    check_status(cluster, if is_needed() { "ready" } else { "finalized" }, &[]).await
}

pub(super) async fn finalize(cluster: &Cluster) -> Result<()> {
    check_finalize(cluster).await?;
    check_data_types(cluster).await
}

/// The command must succeed, and leave the cluster at the latest version.
async fn check_finalize(cluster: &Cluster) -> Result<()> {
    cluster.programs(Build::New).stdout(&cluster.home, FINALIZE).await?;
    check_version(cluster, ClusterVersion::LATEST).await?;
    check_status(cluster, "finalized", &[]).await
}

/// The old command line must be able to count in a merged keyspace that the new one has created.
async fn check_data_types(cluster: &Cluster) -> Result<()> {
    cluster.atoll(Build::New, "keyspace create merged --kind merged").await?;
    cluster.healthy().await;
    for build in [Build::New, Build::Old] {
        cluster.atoll(build, "add views 2 -k merged").await?;
    }
    let sum = cluster.atoll(Build::Old, "get views -k merged -o raw").await?;
    if sum.trim() != "4" {
        return Err(format!("expected the sum 4, not `{sum}`").into());
    }
    Ok(())
}

/// A keyspace that is created after the finalization must be closed. Gives the client access to it.
pub(super) async fn create_with_grant(cluster: &Cluster, name: &str) -> Result<()> {
    cluster.atoll(Build::Old, &format!("keyspace create {name}")).await?;
    let shown = cluster.atoll(Build::Old, &format!("keyspace show {name} -o json")).await?;
    if is_needed() && serde_json::from_str::<Value>(&shown)?.get("access") != Some(&json!("closed"))
    {
        return Err(format!("a new keyspace is open after the finalization: {shown}").into());
    }
    cluster.atoll(Build::Old, &format!("keyspace grant {name} client write")).await.map(drop)
}

/// Tries the old build on the data of `node`, and then on a blank disk. Leaves the node stopped, with its data.
pub(super) async fn check_old_node_is_refused(
    cluster: &Cluster,
    nodes: &mut Nodes,
    node: usize,
) -> Result<()> {
    nodes.stop(node).await?;
    match nodes.start(cluster, node, Build::Old).await {
        Ok(()) => return Err("the old build starts on a finalized data directory".into()),
        Err(error) if error.to_string().contains("topology") => {}
        Err(error) => return Err(error),
    }
    let data = cluster.home.join(format!("n{node}"));
    fs::rename(&data, data.with_extension("kept"))?;
    nodes.start(cluster, node, Build::Old).await?;
    until("status names the old node", async || {
        check_too_old(cluster, node).await.map_err(|error| error.to_string())
    })
    .await;
    check_status(cluster, "finalized", &[]).await?;
    nodes.stop(node).await?;
    fs::rename(&data, data.with_extension("refused"))?;
    fs::rename(data.with_extension("kept"), data)?;
    eprintln!("verified: the old build is refused");
    Ok(())
}

async fn check_too_old(cluster: &Cluster, node: usize) -> Result<()> {
    let programs = cluster.programs(Build::New);
    let output = programs.run(&cluster.home, "atoll status --check -o json").await?;
    let status: Value = serde_json::from_str(&output.body)?;
    let mut problems =
        status.get("problem_details").and_then(Value::as_array).into_iter().flatten();
    let is_named = problems.any(|problem| {
        problem.get("code") == Some(&json!("release-too-old"))
            && problem.get("subject") == Some(&json!(format!("n{node}")))
    });
    if output.code != EXIT_DEGRADED || !is_named {
        return Err(format!("expected the problem `release-too-old` of n{node}: {output:?}").into());
    }
    Ok(())
}

async fn status(cluster: &Cluster) -> Result<Value> {
    Ok(serde_json::from_str(&cluster.atoll(Build::New, "upgrade status -o json").await?)?)
}

async fn check_version(cluster: &Cluster, version: ClusterVersion) -> Result<()> {
    let status = status(cluster).await?;
    if status.get("version") != Some(&json!(version)) {
        return Err(format!("expected cluster version {version}: {status}").into());
    }
    Ok(())
}

async fn check_status(cluster: &Cluster, state: &str, blockers: &[&str]) -> Result<()> {
    let status = status(cluster).await?;
    if status.get("state") != Some(&json!(state))
        || status.get("blockers") != Some(&json!(blockers))
    {
        return Err(format!("expected `{state}` with the blockers {blockers:?}: {status}").into());
    }
    Ok(())
}
