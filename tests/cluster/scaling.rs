//! Servers come with the traffic and leave after it, as processes of `atoll dev`.

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::harness::{Cli, Cluster, DevCluster, Load, Seats, until};

/// One rack, so that one server more is enough.
const TOPOLOGY: &str = r#"
cluster = "reef"
partitions = 16
[[dc]]
name = "eu"
[[node]]
id = "eu-1"
dc = "eu"
rack = "a"
[[node]]
id = "eu-2"
dc = "eu"
rack = "a"
[[node]]
id = "eu-3"
dc = "eu"
rack = "a"
"#;

/// Requests a second that a node carries out: less than eight callers send on any machine.
const REQUESTS_MAX: &str = "40";

/// How the datacenter scales, once `is_so`.
async fn scales(cli: &Cli, what: &str, is_so: impl Fn(&Value) -> bool) -> Value {
    until(what, async || {
        let status = cli.run(&["scale", "status", "-o", "json"]).await;
        let dc = if status.code == Some(0) { status.json()[0].clone() } else { Value::Null };
        if is_so(&dc) { Ok(dc) } else { Err(status.to_string()) }
    })
    .await
}

fn servers(dc: &Value) -> usize {
    dc["servers"].as_array().map_or(0, Vec::len)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn servers_come_with_the_traffic_and_leave_after_it() {
    let cluster =
        DevCluster::start(Seats::one().await, TOPOLOGY, &["--requests-max", REQUESTS_MAX]).await;
    let cli = cluster.cli();
    cli.ok(&["set", "k", "v", "--level", "ALL"]).await;
    let unknown = cli.run(&["scale", "pause"]).await.expect_code(2);
    unknown.expect_words(&["no datacenter scales by itself", "atoll scale set DC"]);
    // Two hours are seven seconds. A busy machine is no reason for more servers.
    let rules = ["--min", "3", "--max", "5", "--haste", "1000", "--objective", "60s"];
    cli.ok(&[&["scale", "set", "eu"], &rules[..]].concat()).await;

    let client = cluster.client("eu").await;
    let load = Load::start(&client);
    let is_joined = |server: &Value| server["stage"] == "joined";
    let grown = |dc: &Value| {
        let servers = dc["servers"].as_array();
        servers.is_some_and(|all| !all.is_empty() && all.iter().all(is_joined))
    };
    let dc = scales(&cli, "a server has joined", grown).await;
    assert!(dc["changes"][0]["why"].as_str().unwrap().contains("of the capacity"), "{dc}");
    cli.ok(&["topology", "show", "--wait"]).await;
    load.goes_on().await;
    let is_refusal = |failure: &String| failure.contains("overloaded");
    let failures = load.failures().await.into_iter().filter(|failure| !is_refusal(failure));
    assert_eq!(
        failures.collect::<Vec<_>>(),
        Vec::<String>::new(),
        "too many are refused, none fails"
    );
    client.close().await;

    // The node that decides dies while it has others hand their data over.
    scales(&cli, "a server leaves", |dc| dc["changes"].to_string().contains("fewer")).await;
    let pid = cluster.pid("eu-1").unwrap();
    kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), Signal::KILL).unwrap();
    scales(&cli, "all servers that came have ended", |dc| dc.is_object() && servers(dc) == 0).await;
    let runs = cluster.roster().into_iter().filter(|entry| entry.pid.is_some());
    let left: Vec<String> = runs.map(|entry| entry.id).filter(|id| id.contains("-s")).collect();
    assert_eq!(left, Vec::<String>::new());
    assert_eq!(cli.ok(&["get", "k", "--level", "QUORUM", "-o", "raw"]).await.stdout, b"v");
    cluster.stop().await;
}

/// Waits until `atoll status --check` has this result, and names `code` or no problem of scaling.
async fn reports(cli: &Cli, code: Option<&str>, exit_code: i32) {
    until("status tells how autoscaling is", async || {
        let status = cli.run(&["status", "--check", "-o", "json"]).await;
        let is_named = status.text().contains(code.unwrap_or("scaling-"));
        let is_right = is_named == code.is_some() && status.code == Some(exit_code);
        is_right.then_some(()).ok_or_else(|| status.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn status_reports_that_servers_cannot_be_added() {
    let cluster =
        Cluster::start(Seats::one().await, &[("eu", 1)], &["--requests-max", REQUESTS_MAX]).await;
    let cli = cluster.cli();
    cli.ok(&["scale", "set", "eu", "--max", "1", "--haste", "100"]).await;
    let _load = Load::start(&cluster.client().await);
    reports(&cli, Some("scaling-at-maximum"), 0).await;
    // The node has no scaling command.
    cli.ok(&["scale", "set", "eu", "--max", "2", "--haste", "100"]).await;
    reports(&cli, Some("scaling-fails"), 8).await;
    cli.ok(&["scale", "pause"]).await;
    reports(&cli, None, 0).await;
}
