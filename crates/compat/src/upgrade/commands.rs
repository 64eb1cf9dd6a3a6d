//! Operator commands that both builds must be able to run at every stage of an upgrade.

use futures_util::future::try_join_all;
use serde_json::Value;

use super::cluster::{Build, Cluster};
use crate::Result;

const REPORTS: [&str; 11] = [
    "status --storage",
    "status --workers",
    "status --counters",
    "topology show",
    "hints list",
    "repair status",
    "tombstones",
    "scale status",
    "redis list",
    "password list",
    "upgrade status",
];

/// Runs the commands with each build, and reads their results with the other one.
pub(super) async fn check(cluster: &Cluster, stage: &str) -> Result<()> {
    for [build, other] in [[Build::New, Build::Old], [Build::Old, Build::New]] {
        let name = format!("{stage}-{build:?}").to_lowercase();
        try_join_all(REPORTS.map(|report| cluster.atoll(build, report))).await?;
        cluster.atoll(build, &format!("keyspace create {name} --conflict lww --ttl 1h")).await?;
        cluster.atoll(build, &format!("keyspace alter {name} --record-bytes-max 4321")).await?;
        let shown = cluster.atoll(other, &format!("keyspace show {name} -o json")).await?;
        if serde_json::from_str::<Value>(&shown)?.get("record_bytes_max") != Some(&4321.into()) {
            return Err(format!("{other:?} does not see the altered keyspace: {shown}").into());
        }
        let typed = cluster.programs(build).run(&cluster.home, "atoll get hash -k redis").await?;
        if typed.code != 2 || !typed.stderr.contains("Redis hash") {
            return Err(format!("{build:?} does not report a typed value: {typed:?}").into());
        }
        // One cursor continues through all stages.
        cluster
            .atoll(build, "changes --prefix old/ --cursor feed.cursor --until-caught-up")
            .await?;
        let repository = format!("backup-{name} --no-encryption");
        cluster.atoll(build, &format!("backup create {repository} -k redis")).await?;
        cluster.atoll(Build::New, &format!("backup verify {repository}")).await?;
    }
    Ok(())
}
