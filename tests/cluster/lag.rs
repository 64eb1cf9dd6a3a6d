//! Replication lag: how far one datacenter is behind another, whatever the link between them does.
//!
//! Nothing here depends on how fast the machine is: a cut link makes the lag grow without end, and a healed one makes it small.

use std::time::Duration;

use atoll_client::{Keyspace, Level};
use tokio::time::Instant;

use crate::harness::{DevCluster, Seats, admin_port, http, until};

const TOPOLOGY: &str = r#"
cluster = "reef"
partitions = 16
dc = [{ name = "eu" }, { name = "us" }]
node = [
    { id = "eu-1", dc = "eu", rack = "a" },
    { id = "us-1", dc = "us", rack = "a" }, { id = "us-2", dc = "us", rack = "b" },
]
"#;

/// Time that a put may take: longer than it takes to see that another datacenter is silent.
const DEADLINE: Duration = Duration::from_secs(20);

/// A lag that no sound link has, even on a busy machine.
const LARGE: f64 = 5.0;

/// A figure that eu-1 has of `us`, at `admin`.
async fn figure(admin: &str, name: &str, label: &str) -> Option<f64> {
    let (_, metrics) = http(admin, "GET /metrics").await;
    let is_meant = |line: &&str| line.starts_with(name) && line.contains(label);
    let line = metrics.lines().find(is_meant)?;
    Some(line.rsplit_once(' ').unwrap().1.parse().unwrap())
}

/// How far `us` is behind `eu`. There is no figure before the first probe.
async fn lag(admin: &str) -> f64 {
    let lag = figure(admin, "atoll_replication_lag_seconds{", "peer_dc=\"us\"").await;
    lag.unwrap_or(f64::INFINITY)
}

async fn becomes_small(admin: &str) {
    until("the lag is small", async || {
        let lag = lag(admin).await;
        if lag < LARGE / 2.0 { Ok(()) } else { Err(format!("{lag} s")) }
    })
    .await;
}

/// The lag grows to `LARGE`; never beyond the time since `cut`, and what was there before.
async fn grows(admin: &str, cut: Instant) {
    until("the lag is large", async || {
        let lag = lag(admin).await;
        let possible = cut.elapsed().as_secs_f64() + LARGE / 2.0;
        assert!(lag.is_infinite() || lag <= possible, "{lag} s after {possible} s");
        if lag >= LARGE { Ok(()) } else { Err(format!("{lag} s")) }
    })
    .await;
}

async fn put(keyspace: &Keyspace, key: &str) {
    keyspace.put(key, "v").level(Level::LocalQuorum).deadline(DEADLINE).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn lag_grows_while_a_link_is_cut_and_goes_when_it_is_healed() {
    let cluster = DevCluster::start(Seats::all().await, TOPOLOGY, &[]).await;
    let (cli, client) = (cluster.cli(), cluster.client("eu").await);
    let keyspace = client.keyspace("default");
    let admin = admin_port(&cli, 0).await;
    becomes_small(&admin).await;

    // Without a single write.
    let cut = Instant::now();
    cli.ok(&["fault", "partition", "eu", "us"]).await;
    grows(&admin, cut).await;
    cli.ok(&["fault", "heal"]).await;
    becomes_small(&admin).await;

    // With writes that only hints bring to the other side.
    let cut = Instant::now();
    cli.ok(&["fault", "partition", "eu", "us"]).await;
    for number in 0..20 {
        put(&keyspace, &format!("missed-{number}")).await;
    }
    grows(&admin, cut).await;
    cli.ok(&["fault", "heal"]).await;
    becomes_small(&admin).await;

    // One node that is away is no lag: the other one of its datacenter stores all writes.
    cli.ok(&["fault", "partition", "us-2"]).await;
    let mut number = 0;
    until("us-2 has missed a put for long", async || {
        number += 1;
        put(&keyspace, &format!("on-one-side-{number}")).await;
        let oldest = figure(&admin, "atoll_hints_oldest_seconds{", "peer_dc=\"us\"").await.unwrap();
        if oldest >= LARGE { Ok(()) } else { Err(format!("{oldest} s")) }
    })
    .await;
    becomes_small(&admin).await;
    cluster.stop().await;
}
