//! What grows with the data of one node: memory, the debt of compaction, latencies, and the time to open.
//!
//! At a hundredth, a tenth and all of the records:
//! 1. Load what is missing, as fast as the node takes it.
//! 2. Look at its storage and memory, and measure gets and puts at a steady rate.
//! 3. Kill it, and measure the time until it answers a get. Then measure gets again, with an empty cache.

use std::time::{Duration, Instant};

use atoll_client::{Client, Keyspace, Level};
use rig::{Asked, Asker, DevCluster, Failure, Loop, Run, key, pause};

use crate::arguments::{NODE, RunArguments};
use crate::resident::Resident;

const NAME: &str = "growth";

/// Requests under way while records are loaded.
const LOADERS: u64 = 1_024;

/// Requests under way, at most, while latencies are measured.
const ASKERS: u64 = 64;

/// Requests per second while latencies are measured.
const RATE: f64 = 4_000.0;

/// Longest wait for a node that opens its store.
const OPEN_MAX: Duration = Duration::from_secs(600);

/// Gets any record, and puts records that are new: it keeps no contexts.
#[derive(Clone)]
struct NewKeys {
    keyspace: Keyspace,
    /// The number of the first key that it puts.
    first: u64,
}

pub(crate) async fn measure(arguments: &RunArguments) -> Result<(), Failure> {
    arguments.on_one_node(NAME, grow).await
}

async fn grow(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    println!("growth: one node, values of {} bytes, {RATE} requests/s", arguments.value_bytes);
    println!(
        "  records    GiB  load/s  level 0  stalls  write amp  peak MiB  get p50 us  p99 us  put p99 us  open s  then get p99 us"
    );
    let mut loaded = 0;
    for records in [100, 10, 1].map(|part| arguments.records / part) {
        let client = cluster.client().await?;
        let lap = |asked, askers, keys| Loop {
            asked,
            level: Level::One,
            askers,
            keys,
            value_bytes: arguments.value_bytes,
            span: Duration::from_secs(arguments.seconds),
        };
        let (load, began) = (lap(Asked::Put, LOADERS, records - loaded), Instant::now());
        load.fill(&mut askers(&client, &load, loaded)?).await?;
        let rate = load.keys as f64 / began.elapsed().as_secs_f64();
        loaded = records;
        print!("{records:>9} {}", storage(&client, rate).await?);

        let gets = lap(Asked::Get, ASKERS, records);
        let got = steady(&client, &gets, 0).await?;
        // Far behind those that are loaded, and so many that none comes twice.
        let put = steady(&client, &lap(Asked::Put, ASKERS, 1 << 40), records << 20).await?;
        let peak = Resident::of(cluster.pid(NODE)?)?.peak_kib / 1_024.0;
        let (client, opening) = restart(cluster).await?;
        let reopened = steady(&client, &gets, 0).await?;
        let at = |run: &Run, quantile| run.micros.value_at_quantile(quantile);
        println!(
            " {peak:>9.0} {:>11} {:>7} {:>11} {:>7.1} {:>16}",
            at(&got, 0.5),
            at(&got, 0.99),
            at(&put, 0.99),
            opening.as_secs_f64(),
            at(&reopened, 0.99),
        );
    }
    Ok(())
}

fn askers(client: &Client, lap: &Loop, first: u64) -> Result<Vec<NewKeys>, Failure> {
    Ok(vec![NewKeys { keyspace: client.keyspace("default"), first }; lap.askers.try_into()?])
}

/// Runs `lap` at [`RATE`].
async fn steady(client: &Client, lap: &Loop, first: u64) -> Result<Run, Failure> {
    let run = lap.run_at(RATE, &mut askers(client, lap, first)?).await?;
    match run.error {
        Some(error) => Err(format!("{} requests failed: {error}", run.errors).into()),
        None => Ok(run),
    }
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

/// Kills and starts the node. A client that it has answered, and how long that took from the start.
async fn restart(cluster: &DevCluster) -> Result<(Client, Duration), Failure> {
    cluster.steer("kill", NODE).await?;
    let began = Instant::now();
    cluster.steer("start", NODE).await?;
    let answered = async || -> Result<Client, Failure> {
        let client = cluster.client().await?;
        client.keyspace("default").get(key(0)).level(Level::One).await?;
        Ok(client)
    };
    loop {
        match answered().await {
            Ok(client) => return Ok((client, began.elapsed())),
            Err(error) if began.elapsed() > OPEN_MAX => return Err(error),
            Err(_) => pause(Duration::from_millis(50)).await,
        }
    }
}

impl Asker for NewKeys {
    async fn ask(&mut self, lap: &Loop, number: u64) -> Result<(), Failure> {
        if lap.asked == Asked::Get {
            let found = self.keyspace.get(key(number)).level(lap.level).await?;
            return if found.is_none() { Err("a key is missing".into()) } else { Ok(()) };
        }
        let number = self.first + number;
        let put = self.keyspace.put(key(number), lap.value(number)).level(lap.level);
        Ok(put.await.map(drop)?)
    }
}
