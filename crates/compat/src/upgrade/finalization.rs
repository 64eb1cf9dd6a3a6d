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
const CREATE_WITH_DATA_TYPES: &str = "atoll keyspace create merged --data-types";

const EXIT_USAGE: i32 = 2;
const EXIT_DEGRADED: i32 = 8;

/// The version of a new cluster, once it has finalized itself if its release does so.
pub(super) async fn founded_version(cluster: &Cluster) -> Result<ClusterVersion> {
    let version = until("the cluster is founded", async || {
        let status = status(cluster).await.map_err(|error| error.to_string())?;
        let is_founded = status.get("state") != Some(&json!("founding"));
        let version = status.get("version").filter(|version| is_founded && !version.is_null());
        version.cloned().ok_or_else(|| status.to_string())
    });
    Ok(serde_json::from_value(version.await)?)
}

/// A release that has `atoll upgrade` has finalized its new cluster at its own version. An older one cannot be finalized.
pub(super) async fn check_all_old(cluster: &Cluster) -> Result<()> {
    match cluster.atoll(Build::Old, "upgrade --help").await {
        Ok(_) => check_status(cluster, "finalized", &[]).await,
        Err(_) => check_blocked(cluster, &["n0", "n1", "n2"]).await,
    }
}

/// Finalization must be refused because of the `old` nodes.
pub(super) async fn check_blocked(cluster: &Cluster, old: &[&str]) -> Result<()> {
    if !cluster.needs_finalization() {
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
    if !cluster.needs_finalization() {
        return check_status(cluster, "finalized", &[]).await;
    }
    if cluster.old_version < ClusterVersion::V5 {
        let refused =
            cluster.programs(Build::New).run(&cluster.home, CREATE_WITH_DATA_TYPES).await?;
        if refused.code == 0 || !refused.stderr.contains("atoll upgrade finalize") {
            return Err(
                format!("data types are not refused before finalization: {refused:?}").into()
            );
        }
    }
    check_status(cluster, "ready", &[]).await
}

pub(super) async fn finalize(cluster: &Cluster) -> Result<()> {
    check_finalize(cluster).await?;
    check_data_types(cluster).await
}

/// The command must succeed, and leave the cluster at the latest version.
async fn check_finalize(cluster: &Cluster) -> Result<()> {
    let latest = ClusterVersion::LATEST;
    cluster.programs(Build::New).stdout(&cluster.home, FINALIZE).await?;
    let status = status(cluster).await?;
    if status.get("version") != Some(&json!(latest)) {
        return Err(format!("expected cluster version {latest}: {status}").into());
    }
    check_status(cluster, "finalized", &[]).await
}

/// The old command line must be able to count in a merged keyspace.
async fn check_data_types(cluster: &Cluster) -> Result<()> {
    cluster.programs(Build::New).stdout(&cluster.home, CREATE_WITH_DATA_TYPES).await?;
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
    let problem = format!("node n{node} runs a release that is too old");
    until("status names the old node", async || {
        let programs = cluster.programs(Build::New);
        match programs.run(&cluster.home, "atoll status --check").await {
            Ok(status) if status.code == EXIT_DEGRADED && status.stderr.contains(&problem) => {
                Ok(())
            }
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    check_status(cluster, "finalized", &[]).await?;
    nodes.stop(node).await?;
    fs::rename(&data, data.with_extension("refused"))?;
    fs::rename(data.with_extension("kept"), data)?;
    eprintln!("verified: the old build is refused");
    Ok(())
}

async fn status(cluster: &Cluster) -> Result<Value> {
    Ok(serde_json::from_str(&cluster.atoll(Build::New, "upgrade status -o json").await?)?)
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
