//! Two workloads, one of each build, transfer from the same account. No transfer may be applied in part.

use std::fs;

use atoll_launcher::until;
use serde_json::{Value, json};

use super::cluster::{Build, Cluster};
use crate::Result;

const SOURCE: &str = "from";
const TARGETS: [&str; 2] = ["to-old", "to-new"];

/// A key that each transfer locks and leaves alone.
const TERMS: &str = "terms";

/// The size of its value: over twice the 4 KiB that travel with a lock.
const TERMS_BYTES: usize = 10_000;

/// Writes the file of each transfer, and that of a read of all accounts.
pub(super) async fn create(cluster: &Cluster) -> Result<()> {
    cluster.atoll(Build::Old, &format!("set {TERMS} {} -k serial", terms())).await?;
    let check = format!("{}\n", json!({"op": "check", "key": TERMS, "if_present": true}));
    let add = |key, by| format!("{}\n", json!({"op": "add", "key": key, "by": by}));
    let get = |key| format!("{}\n", json!({"op": "get", "key": key}));
    for target in TARGETS {
        fs::write(
            cluster.home.join(format!("{target}.jsonl")),
            add(SOURCE, -1) + &add(target, 1) + &check,
        )?;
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
    let kept = until("the locked value is read", async || {
        let kept = cluster.atoll(Build::New, &format!("get {TERMS} -k serial -o raw")).await;
        kept.map_err(|error| error.to_string())
    })
    .await;
    if kept.trim_end() != terms() {
        return Err(format!("locks have changed `{TERMS}` into {} bytes", kept.len()).into());
    }
    Ok(())
}

/// Sends one transaction through both builds, always with the same request ID. It must take effect once.
pub(super) async fn repeat(cluster: &Cluster, id: &str) -> Result<()> {
    let lines = [
        json!({"op": "add", "key": format!("count/{id}"), "by": 1}),
        json!({"op": "set", "key": format!("large/{id}"), "value": terms()}),
    ];
    fs::write(cluster.home.join("once.jsonl"), lines.map(|line| format!("{line}\n")).concat())?;
    for build in [Build::Old, Build::New] {
        until("the transaction has a result", async || {
            let command = format!("batch once.jsonl --atomic --once {id} -k serial");
            cluster.atoll(build, &command).await.map_err(|error| error.to_string())
        })
        .await;
    }
    for (key, expected) in [("count", "1".to_owned()), ("large", terms())] {
        let value = cluster.atoll(Build::New, &format!("get {key}/{id} -k serial -o raw")).await?;
        if value.trim_end() != expected {
            return Err(format!("the transaction {id} has left `{key}` at {value:.20}").into());
        }
    }
    Ok(())
}

/// A request ID of the present time, as a version 7 UUID.
pub(super) fn new_id() -> Result<String> {
    let millis = std::time::UNIX_EPOCH.elapsed()?.as_millis();
    Ok(format!("{:08x}-{:04x}-7000-8000-000000000001", millis >> 16, millis & 0xffff))
}

fn terms() -> String {
    "t".repeat(TERMS_BYTES)
}
