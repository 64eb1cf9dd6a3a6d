//! Counters that only the old build writes until finalization. Unlike those of the workloads, they keep their old cells throughout.

use atoll_launcher::until;
use serde_json::{Value, json};

use super::cluster::{Build, Cluster};
use crate::{Result, clients};

/// The database of the keyspace `types`, which the workloads create.
const DATABASE: u16 = 2;

const WRITES: &[&str] = &[
    "add idle/sum 7 --ttl 1d",
    "add idle/sum 5 --once new",
    "add idle/reset 9",
    "set idle/reset 100",
    "add idle/reset 3",
    "edit idle/cart --add apples=5 --add pears=2",
    "edit idle/cart --remove pears",
    "edit idle/scores --type zset --add ada=1.5",
];

/// Each key's value after [`WRITES`].
const VALUES: &[(&str, &str)] = &[
    ("idle/sum", "12"),
    ("idle/reset", "103"),
    ("idle/cart", r#"["apples","5"]"#),
    ("idle/scores", r#"["ada","1.5"]"#),
];

/// Additions after finalization, with their sums.
const LATER: &[(&str, &str)] = &[
    ("add idle/sum 1", "13"),
    ("add idle/reset 1", "104"),
    ("edit idle/cart --add apples=1", "6"),
    ("edit idle/cart --add pears=1", "1"),
    ("edit idle/scores --type zset --add ada=1", "2.5"),
];

pub(super) async fn create(cluster: &Cluster) -> Result<()> {
    for write in WRITES {
        run(cluster, write).await?;
    }
    Ok(())
}

pub(super) async fn verify(cluster: &Cluster) -> Result<()> {
    for (key, expected) in VALUES {
        let get = format!("get {key} --types -o json");
        let found = until("a counter is read", async || {
            run(cluster, &get).await.map_err(|error| error.to_string())
        })
        .await;
        if serde_json::from_str::<Value>(&found)?.pointer("/values/0/value")
            != Some(&json!(expected))
        {
            return Err(format!("expected {expected} in `{key}`: {found}").into());
        }
    }
    Ok(())
}

/// The counters must continue from their values, and the old client must be able to overwrite a busy one.
pub(super) async fn finish(cluster: &Cluster) -> Result<()> {
    for (addition, expected) in LATER {
        let sum = run(cluster, addition).await?;
        if sum.trim() != *expected {
            return Err(format!("expected {expected} from `{addition}`, not `{sum}`").into());
        }
    }
    tokio::select! {
        result = keep_busy(cluster) => result,
        result = overwrite_busy(cluster) => result,
    }
}

/// Runs until it is dropped, or fails.
async fn keep_busy(cluster: &Cluster) -> Result<()> {
    loop {
        clients::redis(&cluster.address(0), DATABASE, "INCR busy").await?;
    }
}

async fn overwrite_busy(cluster: &Cluster) -> Result<()> {
    for command in ["set busy 0", "delete busy"].repeat(5) {
        run(cluster, command).await?;
    }
    Ok(())
}

async fn run(cluster: &Cluster, command: &str) -> Result<String> {
    cluster.atoll(Build::Old, &format!("{command} -k types")).await
}
