//! Measures the p99 of a light client alone and beside a noisy one, in alternating rounds on one node. `fairness.md` has the method.

mod noise;
mod client;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Parser, value_parser};
use reqwest::Url;
use rig::{DevCluster, Failure, Wan, one_datacenter, pause, until_signal};
use tokio::time::timeout;

use client::{DATABASE, KEYSPACE, Login, Protocol};
use noise::{CONNECTIONS_MAX, Counts};

const RATIO_MAX: f64 = 3.0;
const WARM_UP: Duration = Duration::from_secs(1);
const MEASURED: Duration = Duration::from_secs(3);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Compare a light client's p99 beside a noisy client with its usual one
#[derive(Parser)]
struct Arguments {
    /// The `atoll` binary
    atoll: PathBuf,
    /// The noisy client's rate limit in requests per second; 0 sets none
    #[arg(long, default_value_t = 1_000)]
    limit: u32,
    /// Rounds for each protocol, of about 8 s each
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match until_signal(run(&Arguments::parse())).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let Arguments { atoll, limit, rounds } = arguments;
    let atoll = atoll.canonicalize().map_err(|error| format!("{}: {error}", atoll.display()))?;
    let home = tempfile::tempdir()?;
    let topology = home.path().join("topology.toml");
    std::fs::write(&topology, one_datacenter(1))?;
    let mut cluster =
        DevCluster::start(&atoll, (&topology, Wan::None), &home.path().join("cluster")).await?;
    cluster.configure("gateway", &format!("connections_max = {CONNECTIONS_MAX}")).await?;
    cluster.command(&["redis", "create", DATABASE, KEYSPACE, "--available"]).await?;
    let keyspace = cluster.client().await?.keyspace(KEYSPACE);
    keyspace.set("small", vec![b'x'; 100]).await?;
    keyspace.set("large", vec![b'x'; 900_000]).await?;
    let passwords = [password(&cluster, "light").await?, password(&cluster, "noisy").await?];
    if *limit > 0 {
        cluster.command(&["client", "limit", "noisy", &limit.to_string()]).await?;
    }
    println!(
        "| protocol | p99 alone | p99 beside | ratio | flood served/s | flood refused/s |\n|---|---|---|---|---|---|"
    );
    let mut worst = 0.0_f64;
    for (protocol, variable) in [(Protocol::Http, "ATOLL_HTTP"), (Protocol::Redis, "ATOLL_REDIS")] {
        let url = Url::parse(&cluster.variable(variable).await?)?;
        let address = *url.socket_addrs(|| None)?.first().ok_or("the gateway has no address")?;
        let [light, noisy] =
            passwords.clone().map(|password| Login { protocol, address, password });
        worst = worst.max(compare(url.scheme(), &light, &noisy, *rounds).await?);
    }
    cluster.stop().await?;
    if *limit > 0 && worst > RATIO_MAX {
        return Err(format!("the ratio {worst:.2} is above the target of {RATIO_MAX}").into());
    }
    Ok(())
}

async fn password(cluster: &DevCluster, name: &str) -> Result<String, Failure> {
    let created = cluster.command(&["password", "create", name]).await?;
    Ok(created["password"].as_str().ok_or("no password was printed")?.to_owned())
}

/// Prints one row, and returns its ratio.
async fn compare(label: &str, light: &Login, noisy: &Login, rounds: u32) -> Result<f64, Failure> {
    let counts = Counts::default();
    let mut alone = Vec::new();
    let mut beside = Vec::new();
    for _ in 0..rounds {
        alone.extend(measure(light.clone()).await?);
        let held = noise::occupy(noisy).await?;
        tokio::select! {
            latencies = measure(light.clone()) => beside.extend(latencies?),
            () = noise::run(noisy, held, &counts) => return Err("the noisy client has stopped".into()),
        }
    }
    let [alone, beside] = [alone, beside].map(|mut latencies| {
        latencies.sort_unstable();
        latencies[latencies.len() * 99 / 100].as_secs_f64() * 1e3
    });
    let seconds = ((WARM_UP + MEASURED) * rounds).as_secs_f64();
    let [served, refused] =
        [counts.served, counts.refused].map(|count| f64::from(count.get()) / seconds);
    let ratio = beside / alone;
    println!(
        "| {label} | {alone:.3} ms | {beside:.3} ms | {ratio:.2} | {served:.0} | {refused:.0} |"
    );
    Ok(ratio)
}

/// Runs the light client on its own thread, so that it does not wait for the noisy one in this process.
async fn measure(login: Login) -> Result<Vec<Duration>, Failure> {
    let thread = tokio::task::spawn_blocking(move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(sample(&login))
    });
    thread.await?.map_err(|error| format!("the light client has failed: {error}").into())
}

async fn sample(login: &Login) -> Result<Vec<Duration>, Failure> {
    pause(WARM_UP).await;
    let mut connection = timeout(RESPONSE_TIMEOUT, login.connect()).await??;
    let mut latencies = Vec::new();
    let start = Instant::now();
    while start.elapsed() < MEASURED {
        let sent = Instant::now();
        connection.send("small", 1).await?;
        if !timeout(RESPONSE_TIMEOUT, connection.receive()).await?? {
            return Err("a get was refused".into());
        }
        latencies.push(sent.elapsed());
        pause(Duration::from_millis(1)).await;
    }
    Ok(latencies)
}
