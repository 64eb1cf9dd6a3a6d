//! Atomic batches are refused until finalization. Afterwards, the old build's clients work on the keys that they lock.

use std::fs;

use atoll_protocol::topology::ClusterVersion;

use super::cluster::{Build, Cluster};
use crate::Result;

const TRANSFER: &str = "atoll batch transfer.jsonl --atomic -k accounts";
const OPERATIONS: &str =
    "{\"op\":\"add\",\"key\":\"from\",\"by\":-1}\n{\"op\":\"add\",\"key\":\"to\",\"by\":1}\n";

/// The number of transfers, and of the old client's additions beside them.
const ROUNDS: i64 = 30;

/// Creates the keyspace on nodes of the old build.
pub(super) async fn create(cluster: &Cluster) -> Result<()> {
    fs::write(cluster.home.join("transfer.jsonl"), OPERATIONS)?;
    if is_tested(cluster) {
        cluster.atoll(Build::Old, "keyspace create accounts --conflict serial").await?;
    }
    Ok(())
}

/// [`finish`] finds any write of a refused batch.
pub(super) async fn check_refused(cluster: &Cluster) -> Result<()> {
    if is_tested(cluster) {
        let refused = cluster.programs(Build::New).run(&cluster.home, TRANSFER).await?;
        if refused.code == 0 || !refused.stderr.contains("upgrade") {
            return Err(
                format!("a transaction is not refused before finalization: {refused:?}").into()
            );
        }
    }
    Ok(())
}

pub(super) async fn finish(cluster: &Cluster) -> Result<()> {
    if !is_tested(cluster) {
        return Ok(());
    }
    let repeat = async |build, command| -> Result<()> {
        for _ in 0..ROUNDS {
            cluster.programs(build).stdout(&cluster.home, command).await?;
        }
        Ok(())
    };
    tokio::try_join!(
        repeat(Build::New, TRANSFER),
        repeat(Build::Old, "atoll add to 100 -k accounts")
    )?;
    for (key, expected) in [("from", -ROUNDS), ("to", 101 * ROUNDS)] {
        let found = cluster.atoll(Build::Old, &format!("get {key} -k accounts -o raw")).await?;
        if found.trim() != expected.to_string() {
            return Err(format!("expected {expected} in `{key}`, not `{found}`").into());
        }
    }
    Ok(())
}

/// Whether the old build has `atoll upgrade`, and lacks transactions.
fn is_tested(cluster: &Cluster) -> bool {
    (ClusterVersion::V2..ClusterVersion::V7).contains(&cluster.old_version)
}
