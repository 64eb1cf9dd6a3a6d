//! The databases of `atoll dev`, over two distant regions.

use super::atoll;
use super::connection::Connection;
use crate::harness::{DevCluster, Seats};

/// The nodes in `eu` decide a change long before the one in `us` can hear of it.
const TOPOLOGY: &str = r#"
cluster = "reef"
partitions = 16
dc = [{ name = "eu", replication_factor = 3 }, { name = "us", replication_factor = 1 }]
node = [
    { id = "eu-1", dc = "eu", rack = "a" },
    { id = "eu-2", dc = "eu", rack = "b" },
    { id = "eu-3", dc = "eu", rack = "c" },
    { id = "us-1", dc = "us", rack = "a" },
]
link = [{ between = ["eu", "us"], rtt = "160ms" }]
"#;

/// A connection in `dc` that has logged in, and selected the database of `variable`.
pub(crate) async fn connect_dev(cluster: &DevCluster, dc: &str, variable: &str) -> Connection {
    let exports = atoll(&cluster.cli(), &format!("dev env --dir dev --dc {dc}")).await;
    let text = exports.text();
    let line = text.lines().find(|line| line.contains(&format!(" {variable}="))).unwrap();
    let url = line.split_once("://").unwrap().1.trim_end_matches('\'');
    let (login, place) = url.split_once('@').unwrap();
    let (address, number) = place.split_once('/').unwrap();
    let mut redis = Connection::to(address).await;
    redis.becomes(&format!("AUTH {}", login.replace(':', " ")), "+OK").await;
    redis.becomes(&format!("SELECT {number}"), "+OK").await;
    redis
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_databases_have_the_modes_of_production() {
    let cluster = DevCluster::start(Seats::one().await, TOPOLOGY, &[]).await;
    let cli = cluster.cli();
    let mut available = connect_dev(&cluster, "eu", "ATOLL_REDIS_AVAILABLE").await;
    available
        .check("SET a 1 NX => -ERR…--if-absent local…\nMSET a 1 b 2 => -…--across-keys each…")
        .await;
    atoll(&cli, "app create web --redis --kind lww --out web").await;
    let modes = async || {
        let listed = atoll(&cli, "redis list -o json").await.json();
        let of = |database: &serde_json::Value| {
            let names = ["across_keys", "if_absent", "pipelines"];
            names.map(|name| database[name].as_str().unwrap()).join(" ")
        };
        listed.as_array().unwrap().iter().map(of).collect::<Vec<_>>()
    };
    assert_eq!(modes().await, ["refuse refuse ordered"; 3]);

    atoll(&cli, "redis create 0 redis --across-keys each --pipelines concurrent").await;
    atoll(&cli, "dev env --dir dev").await;
    assert_eq!(modes().await[0], "each refuse concurrent");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_distant_node_knows_a_change_when_its_command_returns() {
    let cluster = DevCluster::start(Seats::all().await, TOPOLOGY, &["--wan"]).await;
    cluster.connected().await;
    let cli = cluster.cli();
    let mut redis = connect_dev(&cluster, "us", "ATOLL_REDIS").await;
    atoll(&cli, "redis create 2 near --kind siblings --dc eu").await;
    redis.check("SELECT 2 => +OK\nSET a 1 NX => -ERR…--if-absent local…").await;
    atoll(&cli, "redis create 2 near --if-absent local --dc eu").await;
    redis.check("SET a 1 NX => +OK").await;
    atoll(&cli, "redis remove 2 --dc eu").await;
    redis.check("SELECT 2 => -ERR…atoll redis create…").await;
    cluster.stop().await;
}
