//! The Redis and memcached gateways.

mod against_memcached;
mod against_redis;
mod busy_keys;
mod data_types;
mod data_types_setting;
mod databases;
mod development;
mod expiry;
mod full;
mod import;
mod limits;
mod logins;
mod moving;
mod nodes;
mod pipelines;
mod pubsub;
mod round_trips;
mod selection;
mod tools;
mod transactions;

mod grammar;
pub(crate) mod connection;

use std::process::Command;

use self::connection::Connection;
pub(crate) use self::development::connect_dev;
pub(crate) use self::moving::restore_backup_2;
use crate::grants::run;
use crate::harness::{
    Cli, Cluster, Folder, Outcome, Process, Start, free_address, is_available, until,
};

/// The settings that admit connections without a password.
const OPEN: &str = "redis_client = 'app'\nmemcached_client = 'app'\n";

/// The addresses of one node's gateways.
struct Gateways {
    redis: String,
    memcached: String,
}

/// A running `redis-server`.
struct RealRedis {
    address: String,
    _process: Process,
}

async fn atoll(cli: &Cli, line: &str) -> Outcome {
    run(cli, line).await.expect_code(0)
}

/// One node with these gateway `settings`, and the serial database 0 in the keyspace `app`.
async fn single(settings: &str) -> (Cluster, Gateways) {
    single_with(settings, "redis create 0 app").await
}

/// One node with open gateways, whose database 0 accepts every command that a siblings database can.
async fn single_with_data_types() -> (Cluster, Gateways) {
    let create = "redis create 0 app --available --data-types --if-absent local --across-keys each";
    single_with(OPEN, create).await
}

async fn single_with(settings: &str, create: &str) -> (Cluster, Gateways) {
    let mut cluster = Cluster::single().await;
    let gateways = Gateways::enable(&mut cluster, 0, settings).await;
    atoll(&cluster.cli(), create).await;
    (cluster, gateways)
}

impl Gateways {
    /// Restarts `node` with both gateways and these `settings`.
    async fn enable(cluster: &mut Cluster, node: usize, settings: &str) -> Self {
        let id = cluster.members[node].id.clone();
        let config = std::fs::read_to_string(cluster.config(&id)).unwrap();
        let section = "[gateway]\nredis = '127.0.0.1:0'\nmemcached = '127.0.0.1:0'";
        cluster.write(&format!("{id}.toml"), format!("{config}\n{section}\n{settings}"));
        assert!(cluster.stop(node).await.success());
        cluster.restart(node).await;
        cluster.connected().await;
        let client = cluster.client().await;
        until("the gateways are open", async || {
            let reports = client.listeners().await.map_err(|error| error.to_string())?;
            let listeners =
                reports.into_iter().find(|report| report.node.as_str() == id).unwrap().told?;
            let address = |name| {
                let found = listeners.iter().find(|listener| listener.name.starts_with(name));
                found.map(|listener| listener.address.clone()).ok_or(format!("no {name} listener"))
            };
            Ok(Self { redis: address("redis")?, memcached: address("memcached")? })
        })
        .await
    }

    /// A Redis connection, once the node serves the database `number`.
    async fn database(&self, number: u16) -> Connection {
        let mut redis = Connection::to(&self.redis).await;
        redis.becomes(&format!("SELECT {number}"), "+OK").await;
        redis.becomes("EXISTS unused", ":0").await;
        redis
    }
}

impl RealRedis {
    /// `None` if it is not installed.
    async fn start(folder: &Folder) -> Option<Self> {
        Self::start_with(folder, "redis", Vec::new).await
    }

    /// The same with a log name and more `options`, which are computed again for each attempt.
    async fn start_with(
        folder: &Folder,
        name: &str,
        options: impl Fn() -> Vec<String>,
    ) -> Option<Self> {
        // Other versions have other error texts and number formats.
        if !is_available("redis-server --version | grep -F v=7.0.", "a test against Redis 7.0") {
            return None;
        }
        let started = until("Redis has a free port", async || {
            let address = free_address();
            let mut command = Command::new("redis-server");
            command.args([
                "--bind",
                "127.0.0.1",
                "--save",
                "",
                "--port",
                &address.port().to_string(),
            ]);
            command.args(options());
            let mut process =
                Process::spawn(command.current_dir(folder.path("")), &folder.log(name)).unwrap();
            match process.started("Ready to accept connections").await {
                Start::Serving => Ok(Self { address: address.to_string(), _process: process }),
                Start::Ended { output, .. } => Err(output),
            }
        });
        Some(started.await)
    }
}
