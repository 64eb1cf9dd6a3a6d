//! Indexes and patches are refused until the finalization, and then cover the values that the old build has written.

use serde_json::{Value, json};

use super::cluster::{Build, Cluster};
use crate::Result;

const KEYSPACES: [&str; 2] = ["serial", "default"];

const ORDER: &str = r#"{"status":"open"}"#;

const CREATE: &str = "index create by_status --key-prefix order: --field status:string";

const PATCH: &str = r#"patch order:1 {"status":"paid"}"#;

const EXIT_USAGE: i32 = 2;

pub(super) async fn create_values(cluster: &Cluster) -> Result<()> {
    for keyspace in KEYSPACES {
        for key in ["order:1", "order:2"] {
            cluster.atoll(Build::Old, &format!("set {key} {ORDER} -k {keyspace}")).await?;
        }
    }
    Ok(())
}

/// Old and new nodes must refuse both, and store nothing.
pub(super) async fn check_refused(cluster: &Cluster) -> Result<()> {
    for keyspace in KEYSPACES {
        for command in [CREATE, PATCH] {
            let line = format!("atoll {command} -k {keyspace}");
            let refused = cluster.programs(Build::New).run(&cluster.home, &line).await?;
            if refused.code != EXIT_USAGE || !refused.stderr.contains("upgrade") {
                return Err(format!("`{line}` does not ask for the upgrade: {refused:?}").into());
            }
        }
        let value = cluster.atoll(Build::Old, &format!("get order:1 -k {keyspace} -o raw")).await?;
        if value.trim_end() != ORDER {
            return Err(format!("a refused patch has left `{value}` in `{keyspace}`").into());
        }
    }
    let listed = cluster.atoll(Build::New, "index list -o json").await?;
    if serde_json::from_str::<Value>(&listed)? != json!([]) {
        return Err(format!("a refused index is listed: {listed}").into());
    }
    Ok(())
}

/// Creates the indexes and patches one order. It can be repeated, and then waits for nodes that rebuild theirs.
pub(super) async fn check_working(cluster: &Cluster) -> Result<()> {
    for keyspace in KEYSPACES {
        for command in [CREATE, PATCH] {
            cluster.atoll(Build::New, &format!("{command} -k {keyspace}")).await?;
        }
        for (status, key) in [("paid", "order:1"), ("open", "order:2")] {
            let query = format!("query by_status --eq {status} --keys-only -k {keyspace}");
            let found = cluster.atoll(Build::New, &query).await?;
            if found.trim_end() != key {
                return Err(format!("`{query}` finds `{found}` instead of `{key}`").into());
            }
        }
    }
    Ok(())
}
