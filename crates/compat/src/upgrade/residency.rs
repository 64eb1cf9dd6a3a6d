//! Residency rules are refused until finalization. Afterwards, the old build's programs use the keyspace, but cannot back it up.

use atoll_protocol::topology::ClusterVersion;

use super::cluster::{Build, Cluster};
use crate::Result;

const CREATE: &str = "keyspace create resident --residency eu";

pub(super) async fn check_refused(cluster: &Cluster) -> Result<()> {
    if is_tested(cluster) {
        let refused =
            cluster.programs(Build::New).run(&cluster.home, &format!("atoll {CREATE}")).await?;
        if refused.code == 0 || !refused.stderr.contains("upgrade") {
            return Err(format!(
                "a residency rule is not refused before finalization: {refused:?}"
            )
            .into());
        }
    }
    Ok(())
}

pub(super) async fn finish(cluster: &Cluster) -> Result<()> {
    if !is_tested(cluster) {
        return Ok(());
    }
    cluster.atoll(Build::New, CREATE).await?;
    cluster.atoll(Build::Old, "set key value -k resident").await?;
    cluster.atoll(Build::Old, "keyspace show resident -o json").await?;
    let backup = cluster
        .programs(Build::Old)
        .run(&cluster.home, "atoll backup create undeclared --no-encryption -k resident")
        .await?;
    if backup.code == 0 || !backup.stderr.contains("--location") {
        return Err(format!("an old program backs up a resident keyspace: {backup:?}").into());
    }
    // The later checks back up all keyspaces.
    cluster.atoll(Build::New, "keyspace alter resident --residency none").await.map(drop)
}

/// Whether the old build has `atoll upgrade`, and lacks residency rules.
fn is_tested(cluster: &Cluster) -> bool {
    (ClusterVersion::V2..ClusterVersion::V7).contains(&cluster.old_version)
}
