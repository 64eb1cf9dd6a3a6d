//! What grows with the data of one node: memory, the compaction backlog, latencies, and the time to open.
//!
//! At a hundredth, a tenth and all of the records:
//! 1. Load what is missing, as fast as the node takes it.
//! 2. Report its storage and memory, and measure gets and puts at a steady rate.
//! 3. Kill it, and measure the time until it answers a get. Then measure gets again, with an empty cache.

use std::time::{Duration, Instant};

use atoll_client::{Client, Level};
use rig::{DevCluster, Failure, Load, fill, key, pause};

use crate::arguments::{NODE, RunArguments};
use crate::resident::Resident;

const NAME: &str = "growth";

/// Puts in flight while records are loaded.
const LOADERS: usize = 1_024;

/// Requests per second while latencies are measured.
const RATE: u32 = 4_000;

/// Longest wait for a node that opens its store.
const OPEN_MAX: Duration = Duration::from_secs(600);

pub(crate) async fn measure(arguments: &RunArguments) -> Result<(), Failure> {
    arguments.on_one_node(NAME, grow).await
}

async fn grow(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    println!("growth: one node, values of {} bytes, {RATE} requests/s", arguments.value_bytes);
    println!(
        "  records    GiB  load/s  level 0  stalls  write amp  peak MiB  get p50 us  p99 us  put p99 us  open s  then get p99 us"
    );
    let steady = async |load: &Load| load.run(arguments.duration()).await?.checked();
    let mut loaded = 0;
    for records in [100, 10, 1].map(|part| arguments.records / part) {
        let client = cluster.client().await?;
        let began = Instant::now();
        fill(&client.keyspace("default"), loaded..records, arguments.value_bytes, LOADERS).await?;
        let rate = (records - loaded) as f64 / began.elapsed().as_secs_f64();
        loaded = records;
        print!("{records:>9} {}", storage(&client, rate).await?);

        let load = arguments.load(cluster, records).with(&format!("--rate {RATE}"));
        let get_load = load.with("--mix get=1");
        let gets = steady(&get_load).await?;
        // New keys, which no later stage loads again.
        let puts =
            steady(&load.with(&format!("--mix insert=1 --key-prefix new{records}-"))).await?;
        let peak = Resident::of(cluster.pid(NODE)?)?.peak_kib / 1_024.0;
        let opening = restart(cluster).await?;
        // A warm-up would fill the cache.
        let reopened = steady(&get_load.warm_up(Duration::ZERO)).await?;
        println!(
            " {peak:>9.0} {:>11.0} {:>7.0} {:>11.0} {:>7.1} {:>16.0}",
            gets.p50_micros,
            gets.p99_micros,
            puts.p99_micros,
            opening.as_secs_f64(),
            reopened.p99_micros,
        );
    }
    Ok(())
}

/// The columns from `GiB` to `write amp`.
async fn storage(client: &Client, rate: f64) -> Result<String, Failure> {
    let reports = client.storage().await?;
    let status = reports.first().ok_or("no report")?.told.as_ref().map_err(String::as_str)?;
    let files = status.levels.iter().chain([&status.value_files]);
    let gib = files.map(|files| files.bytes).sum::<u64>() as f64 / f64::from(1 << 30);
    let level_0 = status.levels.first().map_or(0, |level| level.files);
    let amplification = status.write_amplification_per_mille as f64 / 1_000.0;
    Ok(format!("{gib:>6.1} {rate:>7.0} {level_0:>8} {:>7} {amplification:>10.2}", status.stalls))
}

/// Kills and starts the node. Returns the time from the start until it answers a get.
async fn restart(cluster: &DevCluster) -> Result<Duration, Failure> {
    cluster.control("kill", NODE).await?;
    let began = Instant::now();
    cluster.control("start", NODE).await?;
    let answered = async || -> Result<(), Failure> {
        let client = cluster.client().await?;
        client.keyspace("default").get(key(0)).level(Level::One).await?;
        Ok(())
    };
    loop {
        match answered().await {
            Ok(()) => return Ok(began.elapsed()),
            Err(error) if began.elapsed() > OPEN_MAX => return Err(error),
            Err(_) => pause(Duration::from_millis(50)).await,
        }
    }
}
