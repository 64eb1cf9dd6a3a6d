//! Measures Atoll beside etcd, Redis, Cassandra and another build of Atoll, on the same machine and disk, in one run.
//!
//! Atoll meets one of them at a time. Both run all the time, and are asked in turns. Medians are printed, and ratios that were taken
//! within a round.

mod serial;
mod atoll;
mod cassandra;
mod redis;
mod tuning;
mod etcd;
mod rpc;
mod compare;
mod report;
mod server;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use mimalloc::MiMalloc;
use rig::Failure;

use self::redis::Redis;
use atoll::Atoll;
use cassandra::Cassandra;
use compare::{GET_ONE, GET_QUORUM, PUT_QUORUM, SCAN_QUORUM, compare};
use etcd::EtcdCluster;

/// That of `atoll`, for all clients.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Puts, gets and scans of Atoll beside those of other stores
#[derive(Debug, Parser)]
struct Arguments {
    /// What Atoll is compared with; all that are there if none is named
    #[arg(value_enum)]
    rivals: Vec<Rival>,
    /// The binary of Atoll
    #[arg(long, default_value = "target/release/atoll")]
    atoll: PathBuf,
    /// Another binary of Atoll
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// The binary of etcd
    #[arg(long, default_value = "etcd")]
    etcd: OsString,
    /// The binary of Redis, built with TLS
    #[arg(long, default_value = "redis-server")]
    redis: OsString,
    /// The folder with the jars of Cassandra 5
    #[arg(long, default_value = "benches/rivals/target/cassandra")]
    cassandra: PathBuf,
    /// Folder of all clusters; must not exist
    #[arg(long, default_value = "services-clusters")]
    dir: PathBuf,
    /// Requests under way
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..))]
    under_way: u64,
    /// Clients of Atoll's SDK that share them
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    clients: u64,
    /// Rounds, each of Atoll and of the other service, for every request
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Seconds of each
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Seconds for which etcd is tried over each number of connections
    #[arg(long, default_value_t = 2)]
    try_seconds: u64,
    /// Bytes of a value
    #[arg(long, default_value_t = 1_024)]
    value_bytes: usize,
    /// Different keys
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,
}

/// What Atoll is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Rival {
    Baseline,
    Redis,
    Etcd,
    /// Serial keyspaces, beside plain puts and etcd's compare-and-swap
    Serial,
    Cassandra,
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    rig::until_signal(run(&Arguments::parse())).await
}

async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let dir = &arguments.dir;
    std::fs::create_dir(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    println!(
        "{} under way, {} keys, values of {} bytes, {} rounds of {} s in turns; medians",
        arguments.under_way,
        arguments.keys,
        arguments.value_bytes,
        arguments.rounds,
        arguments.seconds
    );
    let rivals =
        if arguments.rivals.is_empty() { Rival::value_variants() } else { &arguments.rivals };
    for rival in rivals {
        match rival {
            Rival::Baseline => beside_baseline(arguments).await?,
            Rival::Redis => beside_redis(arguments).await?,
            Rival::Etcd => beside_etcd(arguments).await?,
            Rival::Serial => beside_compare_and_swap(arguments).await?,
            Rival::Cassandra => beside_cassandra(arguments).await?,
        }
    }
    Ok(std::fs::remove_dir_all(dir)?)
}

fn skip(why: &str) -> Result<(), Failure> {
    println!("\nskipped: {why}");
    Ok(())
}

async fn beside_baseline(arguments: &Arguments) -> Result<(), Failure> {
    let Some(binary) = &arguments.baseline else {
        return skip("another build of Atoll; name one with --baseline");
    };
    println!("\n{}", binary.display());
    for (nodes, requests) in [(1, &[GET_ONE][..]), (3, &[PUT_QUORUM, GET_QUORUM])] {
        let mut baseline = Atoll::start(arguments, (binary, "baseline"), nodes).await?;
        compare(arguments, nodes, &mut baseline, requests).await?;
        baseline.stop().await?;
    }
    Ok(())
}

async fn beside_redis(arguments: &Arguments) -> Result<(), Failure> {
    let Some(version) = server::version(&arguments.redis).await? else {
        return skip("Redis is not installed (Debian: redis-server)");
    };
    println!("\n{version}");
    let mut redis = Redis::start(&arguments.redis, &arguments.dir.join("redis")).await?;
    compare(arguments, 1, &mut redis, &[GET_ONE.at_least(1.3)]).await?;
    compare(
        arguments,
        3,
        &mut redis,
        &[PUT_QUORUM.at_least(0.5), GET_QUORUM.at_least(0.7), SCAN_QUORUM],
    )
    .await?;
    redis.servers.stop().await
}

async fn beside_etcd(arguments: &Arguments) -> Result<(), Failure> {
    let Some(version) = server::version(&arguments.etcd).await? else {
        return skip("etcd is not installed (Debian: etcd-server)");
    };
    println!("\n{version}");
    let mut etcd = EtcdCluster::start(&arguments.etcd, &arguments.dir.join("etcd")).await?;
    let requests =
        [PUT_QUORUM.at_least(4.0).p99_at_most(0.3), GET_QUORUM.at_least(4.0), SCAN_QUORUM];
    compare(arguments, 3, &mut etcd, &requests).await?;
    etcd.servers.stop().await
}

async fn beside_compare_and_swap(arguments: &Arguments) -> Result<(), Failure> {
    serial::across_regions(arguments).await?;
    let Some(version) = server::version(&arguments.etcd).await? else {
        return skip("etcd is not installed (Debian: etcd-server)");
    };
    println!("\n{version}");
    let mut etcd = EtcdCluster::start(&arguments.etcd, &arguments.dir.join("etcd-cas")).await?;
    serial::compare(arguments, &mut etcd).await?;
    etcd.servers.stop().await
}

async fn beside_cassandra(arguments: &Arguments) -> Result<(), Failure> {
    let jar = cassandra::jar(&arguments.cassandra, "cassandra-all");
    let (Some(jar), Some(java)) = (jar, server::version("java".as_ref()).await?) else {
        return skip(
            "Cassandra needs Java 17 and its jars; benches/rivals/services/README.md says how to fetch them",
        );
    };
    println!("\n{}, {java}", jar.file_stem().unwrap_or_default().display());
    let mut cassandra =
        Cassandra::start(&arguments.cassandra, &arguments.dir.join("cassandra")).await?;
    let requests = [PUT_QUORUM.at_least(15.0).p99_at_most(0.3), GET_QUORUM, SCAN_QUORUM];
    compare(arguments, 3, &mut cassandra, &requests).await?;
    cassandra.servers.stop().await
}
