//! The audit log, and the wording of the ordinary log.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_client::admin::{Change, KeyspaceEdit, Right};
use atoll_client::{Client, Level, Role};
use atoll_protocol::wire::Request;
use bytes::Bytes;
use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::grants::{run, shop};
use crate::harness::{Cli, Cluster, Outcome, ROOT, Seats, connect, name, until};

async fn records(cli: &Cli, options: &str) -> Vec<Value> {
    let printed: Outcome = run(cli, format!("audit -o json {options}").trim()).await.expect_code(0);
    printed.json()["records"].as_array().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_thousand_parallel_changes_succeed_and_survive_a_kill() {
    let mut cluster = Cluster::single().await;
    // Revoking each grant keeps the topology small.
    let grant = async |worker: usize| {
        let client: Client = connect(&cluster.profile(), Role::Admin).await;
        for number in 0..50 {
            let grantee = name(&format!("c{worker}-{number}"));
            for edit in
                [KeyspaceEdit::Grant(grantee.clone(), Right::Read), KeyspaceEdit::Revoke(grantee)]
            {
                let change = Change::Keyspace {
                    keyspace: name("default"),
                    edits: vec![edit],
                    factors: Vec::new(),
                };
                client.change(change).await.unwrap();
            }
        }
    };
    join_all((0..10).map(grant)).await;
    cluster.kill(0);
    cluster.restart(0).await;
    let found: Vec<Value> = records(&cluster.cli(), "--outcome ok").await;
    let distinct: BTreeSet<String> =
        found.iter().map(|record| format!("{}{}", record["action"], record["details"])).collect();
    assert_eq!((found.len(), distinct.len()), (1_000, 1_000));
}

#[tokio::test(flavor = "multi_thread")]
async fn actions_and_refusals_name_their_caller_and_no_secret() {
    let mut cluster = Cluster::single().await;
    let admin: Cli = cluster.cli();
    let shop: Cli = shop(&cluster);
    for (command, action, object, outcome) in [
        ("keyspace create carts", "keyspace.create", Some("carts"), "ok"),
        ("keyspace create carts", "keyspace.create", Some("carts"), "failed"),
        ("keyspace alter carts --comment new", "keyspace.alter", Some("carts"), "ok"),
        ("keyspace grant carts shop read", "keyspace.grant", Some("carts"), "ok"),
        ("client limit shop 5000", "client.limit", Some("shop"), "ok"),
        ("repair pause", "repair.pause", None, "ok"),
        ("repair accept-loss eu-0", "repair.accept_loss", Some("eu-0"), "ok"),
        ("password create shop", "password.create", Some("shop"), "ok"),
    ] {
        run(&admin, command).await;
        let last: Value = records(&admin, "-n 1").await.remove(0);
        let seen = ["action", "object", "outcome", "role"].map(|member| last[member].as_str());
        assert_eq!(seen, [Some(action), object, Some(outcome), Some("admin")], "{last}");
        assert!(last["address"].as_str().unwrap().starts_with("127."), "{last}");
    }
    let password: Value = records(&admin, "--action password --since 1h").await.remove(0);
    assert_eq!(password["details"].as_object().unwrap().keys().collect::<Vec<_>>(), ["id"]);
    for (command, member, expected) in [
        ("keyspace create locks --conflict serial", "conflict", "serial"),
        ("keyspace create mail --rf eu=1", "replication_factor", "eu=1"),
        ("topology weigh eu-0 1.5", "edits", "weigh eu-0 1.5"),
    ] {
        run(&admin, command).await.expect_code(0);
        assert_eq!(records(&admin, "-n 1").await[0]["details"][member], expected);
    }
    for command in ["put k v -k carts", "put k v -k carts", "keyspace open carts", "audit"] {
        run(&shop, command).await.expect_code(7);
    }
    cluster.stop(0).await;
    cluster.restart(0).await;
    for (action, count) in [("data.write", 2), ("keyspace.open", 1)] {
        let denied: Vec<Value> =
            records(&admin, &format!("--caller shop --outcome denied --action {action}")).await;
        assert_eq!(denied.iter().filter_map(|record| record["count"].as_u64()).sum::<u64>(), count);
    }
    assert!(records(&admin, "--until 2020-01-01").await.is_empty());
    run(&admin, "audit --since soon").await.expect_code(2).expect_words(&["such as 2h"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn polls_of_the_catalog_are_recorded_once_and_every_backup_is() {
    let cluster = Cluster::single().await;
    let cli: Cli = cluster.cli();
    let follower: Client = connect(&cluster.profile(), Role::Admin).await;
    let records_after_polls = async || {
        for _ in 0..3 {
            let request = Request::Catalog { keyspace: None, level: Level::Quorum };
            follower.send_raw(request, Bytes::new(), Duration::from_secs(30)).await.unwrap();
        }
        records(&cli, "--action backup.catalog --outcome ok").await.len()
    };
    assert_eq!(records_after_polls().await, 1);
    run(&cli, "password create shop").await.expect_code(0);
    assert_eq!(records_after_polls().await, 2, "a new hash was revealed");
    let backups: PathBuf = cluster.path("backups");
    for expected in [3, 4] {
        cli.ok(&["backup", "create", backups.to_str().unwrap(), "--no-encryption"]).await;
        assert_eq!(records_after_polls().await, expected);
    }
    follower.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_records_of_all_nodes_are_merged_and_a_missing_node_is_named() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let cli: Cli = cluster.cli();
    for (keyspace, dc) in [("a", "eu"), ("b", "us"), ("c", "eu")] {
        run(&cli, &format!("keyspace create {keyspace} --dc {dc}")).await.expect_code(0);
    }
    until("both nodes report", async || {
        let found: Vec<Value> = records(&cli, "--outcome ok").await;
        let nodes: Vec<&Value> = found.iter().map(|record| &record["node"]).collect();
        (nodes == ["eu-0", "us-0", "eu-0"]).then_some(()).ok_or(format!("{found:?}"))
    })
    .await;
    cluster.stop(1).await;
    run(&cli, "audit").await.expect_code(8).expect_words(&["records of us-0 may be missing"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn records_lost_with_a_disk_or_a_node_are_reported_for_their_period() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let cli: Cli = cluster.cli();
    let problems = async |since: &str| {
        run(&cli, &format!("audit -o json --since {since}")).await.expect_code(0).json()["problems"]
            .take()
    };
    // Waits for the only problem, and returns the end of its period.
    let loss = async |cause: &str| {
        until(cause, async || {
            let printed: Outcome = run(&cli, "audit -o json --since 1h").await;
            if printed.code == Some(8) {
                return Err(printed.to_string());
            }
            let found: Value = printed.expect_code(0).json()["problems"].take();
            let rest = found[0]["detail"].as_str().and_then(|detail| detail.strip_prefix(cause));
            let rest = rest.filter(|_| found[0]["node"] == "us-0" && found[1].is_null());
            rest.and_then(|rest| rest.split(',').next()).map(str::to_owned).ok_or(found.to_string())
        })
        .await
    };
    run(&cli, "keyspace grant default shop read --dc us").await.expect_code(0);
    assert_eq!(problems("1h").await, json!([]));

    cluster.stop(1).await;
    std::fs::remove_dir_all(cluster.path("us-0")).unwrap();
    cluster.restart(1).await;
    let replaced = loss("its data directory was replaced or restored before ").await;
    assert_eq!(problems(&replaced).await, json!([]));

    // The second command is what the first one sends when it polls after the removal.
    for _ in 0..2 {
        run(&cli, "topology remove-dc us").await.expect_code(0);
    }
    assert_eq!(records(&cli, "--action topology.remove_dc --outcome ok").await.len(), 1);
    let removed = loss("it was removed from the cluster before ").await;
    cluster.stop(0).await;
    cluster.restart(0).await;
    assert_eq!(problems(&removed).await, json!([]));
    assert_eq!(problems(&replaced).await[0]["node"], "us-0");
}

#[test]
fn no_log_statement_uses_debug_formatting() {
    let mut paths: Vec<PathBuf> = ["crates", "src"].map(|top| Path::new(ROOT).join(top)).into();
    let mut statements: usize = 0;
    while let Some(path) = paths.pop() {
        if path.is_dir() && !path.ends_with("node_modules") {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = std::fs::read_to_string(&path).unwrap();
            let macros: [&str; 5] = ["error!(", "warn!(", "info!(", "debug!(", "trace!("];
            for call in macros.iter().flat_map(|name| source.split(name).skip(1)).map(arguments) {
                let is_debug = call.starts_with('?')
                    || [" ?", "?}", "field::debug"].iter().any(|sign| call.contains(sign));
                assert!(!is_debug, "{}: use Display in `{call}`", path.display());
                statements += 1;
            }
        }
    }
    assert!(statements > 100, "only {statements} log statements were found");
}

/// The text before the unmatched closing parenthesis.
fn arguments(rest: &str) -> &str {
    let mut depth: i32 = 1;
    let closes = |character: char| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        depth == 0
    };
    rest.split(closes).next().unwrap()
}
