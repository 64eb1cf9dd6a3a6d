//! A storage quota through the command line, HTTP, Redis, memcached and the metrics.

use serde_json::Value;
use tokio::net::TcpStream;

use super::{Gateway, atoll, command, listener};
use crate::grants::run;
use crate::harness::{Cli, Cluster, admin_port, http, until};

const LISTENERS: &str = "redis = '127.0.0.1:0'\nredis_client = 'app'\nmemcached = '127.0.0.1:0'\nmemcached_client = 'app'\n";

async fn wait_for_state(cli: &Cli, is_full: Value) {
    until("the quota has taken effect", async || {
        let listed = atoll(cli, "keyspace list -o json").await.json();
        if listed[0]["size"]["is_full"] == is_full { Ok(()) } else { Err(listed.to_string()) }
    })
    .await;
}

/// Waits until status and the console's overview report `quotas`, which is `full` or `ok`. `--check` must pass throughout.
async fn wait_for_reports(cli: &Cli, gateway: &Gateway, quotas: &str) {
    let is_full = quotas == "full";
    until("status and the overview show the state of the quota", async || {
        let status = atoll(cli, "status --check").await;
        let overview = gateway.get("/v1/admin/overview").await.json();
        let summary = overview["summary"].as_str().unwrap_or_default();
        let agree = ["quota-full", "quota-nearly-full", "OK (a full keyspace refuses writes)"]
            .into_iter()
            .all(|words| status.text().contains(words) == is_full)
            && overview["health"] == "ok"
            && overview["quotas"] == quotas
            && summary.contains("A keyspace is full") == is_full
            && summary.contains("every key can be read and written") != is_full;
        if agree { Ok(()) } else { Err(format!("{status}\n{overview}")) }
    })
    .await;
}

/// The value of the metric `name` for the keyspace `carts`.
async fn gauge(cli: &Cli, name: &str) -> Option<u64> {
    let (_, metrics) = http(&admin_port(cli, 0).await, "GET /metrics").await;
    let line = metrics.lines().find(|line| line.starts_with(name) && line.contains("\"carts\""))?;
    line.rsplit(' ').next()?.parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_full_keyspace_refuses_growth_in_each_protocol_until_data_is_deleted() {
    let mut cluster = Cluster::single().await;
    atoll(&cluster.cli(), "redis create 0 carts").await;
    atoll(&cluster.cli(), &format!("set large {} -k carts", "v".repeat(5_000))).await;
    atoll(&cluster.cli(), "set lock mine -k carts").await;
    let gateway = Gateway::enable(&mut cluster, LISTENERS).await;
    let cli = cluster.cli();
    run(&cli, "keyspace alter carts --quota 0").await.expect_code(2).expect_words(&["none"]);
    atoll(&cli, "keyspace alter carts --quota 4KiB").await;
    wait_for_state(&cli, Value::Bool(true)).await;

    for line in ["set k v -k carts", "add k 1 -k carts"] {
        run(&cli, line).await.expect_code(2).expect_words(&["quota exceeded", "--quota"]);
    }
    gateway.send("PUT /v1/keyspaces/carts/keys/k", "v").await.refused(507, "quota-exceeded");
    let mut memcached = TcpStream::connect(listener(&cluster, "memcached").await).await.unwrap();
    let refused = command(&mut memcached, "set k 0 0 1\r\nv").await;
    assert!(refused.starts_with("SERVER_ERROR OOM storage quota exceeded"), "{refused}");
    let mut redis = TcpStream::connect(listener(&cluster, "redis").await).await.unwrap();
    let refused = command(&mut redis, "SET k v").await;
    assert!(refused.starts_with("-OOM storage quota exceeded"), "{refused}");
    atoll(&cli, "set k v -k default").await;

    let shown = gateway.get("/v1/keyspaces/carts").await.json();
    assert!(shown["quota_bytes"] == 4_096 && shown["size"]["keys"] == 2, "{shown}");
    let (_, metrics) = http(&admin_port(&cli, 0).await, "GET /metrics").await;
    assert!(metrics.contains("atoll_keyspace_size_bytes{"), "{metrics}");

    for value in ["v", ""] {
        let line = format!("EVAL \"return redis.call('set', KEYS[1], '{value}')\" 1 k");
        let refused = command(&mut redis, &line).await;
        assert!(refused.starts_with("-OOM storage quota exceeded"), "{refused}");
    }
    let release =
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end";
    assert_eq!(command(&mut redis, &format!("EVAL \"{release}\" 1 lock mine")).await, ":1");

    assert_eq!(command(&mut redis, "DEL large").await, ":1");
    wait_for_state(&cli, Value::Bool(false)).await;
    assert_eq!(command(&mut redis, "SET k v").await, "+OK");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_full_keyspace_is_reported_and_reopens_without_a_purge() {
    let mut cluster = Cluster::single().await;
    atoll(&cluster.cli(), "keyspace create carts --keep-deletions 1h").await;
    // The keys alone exceed the quota, and so do their tombstones.
    let keys: Vec<_> = (0..30).map(|number| format!("{number:0200}")).collect();
    for key in &keys {
        atoll(&cluster.cli(), &format!("set {key} v -k carts")).await;
    }
    let gateway = Gateway::enable(&mut cluster, "console_hosts = ['atoll']").await;
    let cli = cluster.cli();
    atoll(&cli, "keyspace alter carts --quota 4KiB").await;
    wait_for_reports(&cli, &gateway, "full").await;
    assert_eq!(gauge(&cli, "atoll_keyspace_full").await, Some(1));

    for key in &keys {
        atoll(&cli, &format!("delete {key} -k carts")).await;
    }
    until("only dead records are left", async || {
        let status = atoll(&cli, "status --check").await;
        let shown = atoll(&cli, "keyspace show carts -o json").await.json();
        let is_done =
            shown["size"]["keys"] == 0 && status.text().contains("dead-records-exceed-quota");
        if is_done { Ok(()) } else { Err(format!("{status}\n{shown}")) }
    })
    .await;
    wait_for_reports(&cli, &gateway, "ok").await;
    let shown = gateway.get("/v1/keyspaces/carts").await.json();
    assert!(
        shown["size"]["bytes"] == 0 && shown["size"]["dead_keys"].as_u64() > Some(0),
        "{shown}"
    );
    assert_eq!(atoll(&cli, "keyspace list -o json").await.json()[0]["size"], shown["size"]);
    assert!(atoll(&cli, "keyspace list").await.text().contains("DEAD KEYS"));
    assert_eq!(gauge(&cli, "atoll_keyspace_full").await, Some(0));
    assert!(gauge(&cli, "atoll_keyspace_dead_bytes").await > Some(4_096));
    atoll(&cli, "set k v -k carts").await;
}
