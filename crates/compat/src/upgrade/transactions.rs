//! Two workloads, one of each build, transfer from the same account. No transfer may be applied in part.

use std::fs;

use atoll_launcher::until;
use serde_json::{Value, json};

use super::cluster::{Build, Cluster};
use crate::Result;

const SOURCE: &str = "from";
const TARGETS: [&str; 2] = ["to-old", "to-new"];

/// Writes the file of each transfer, and that of a read of all accounts.
pub(super) fn create(cluster: &Cluster) -> Result<()> {
    let add = |key, by| format!("{}\n", json!({"op": "add", "key": key, "by": by}));
    let get = |key| format!("{}\n", json!({"op": "get", "key": key}));
    for target in TARGETS {
        fs::write(cluster.home.join(format!("{target}.jsonl")), add(SOURCE, -1) + &add(target, 1))?;
    }
    Ok(fs::write(cluster.home.join("balances.jsonl"), get(SOURCE) + &TARGETS.map(get).concat())?)
}

pub(super) async fn verify(cluster: &Cluster) -> Result<()> {
    let read = until("the accounts are read", async || {
        let read = cluster.atoll(Build::Old, "batch balances.jsonl --atomic -k serial").await;
        read.map_err(|error| error.to_string())
    })
    .await;
    let balance = |line| -> Option<i64> {
        let result: Value = serde_json::from_str(line).ok()?;
        result.pointer("/values/0/value")?.as_str()?.parse().ok()
    };
    let total: Option<i64> = read.lines().map(balance).sum();
    if total != Some(0) || read.lines().count() != 1 + TARGETS.len() {
        return Err(format!("the balances do not add up to 0:\n{read}").into());
    }
    Ok(())
}
