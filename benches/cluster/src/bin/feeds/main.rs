//! Measures change feeds on three nodes: delivery latency beside etcd's watch, and the cost of consumers. See `feeds.md`.

mod atoll;
mod etcd;
mod measure;

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use rig::{Failure, median, until_signal};
use tempfile::TempDir;

use atoll::{Atoll, IDLE_WATCHES};
use etcd::Etcd;
use measure::Bench;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measure change feeds beside etcd's watch
#[derive(Parser)]
struct Arguments {
    /// The Atoll binary
    #[arg(long, default_value = "target/release/atoll")]
    atoll: PathBuf,
    /// The etcd binary
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
    /// Parent of the temporary data directory
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Rounds, in which the stores alternate
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Duration of each load
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Duration of the idle watches; each renews its poll every 30 s
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    idle_seconds: u64,
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    until_signal(run(Arguments::parse())).await
}

async fn run(arguments: Arguments) -> Result<(), Failure> {
    let dir = TempDir::with_prefix_in("feeds-", &arguments.dir)?;
    let duration = Duration::from_secs(arguments.seconds);
    let etcd = Etcd::start(&arguments.etcd, dir.path()).await?;

    // A separate cluster, so that neither compactions nor leftover watches distort the other measurement.
    let idle = Atoll::start(&arguments.atoll, &dir.path().join("idle")).await?;
    let idle_percent = idle.idle_cost(Duration::from_secs(arguments.idle_seconds)).await?;
    idle.stop().await?;

    let atoll = Atoll::start(&arguments.atoll, &dir.path().join("loaded")).await?;
    let mut ours = Bench::prepare(&atoll, duration).await?;
    let mut theirs = Bench::prepare(&etcd, duration).await?;
    let mut latency = Vec::new();
    let mut same_rate = Vec::new();
    let mut kept = Vec::new();
    for _ in 0..arguments.rounds {
        let feed = ours.round().await?;
        let watch = theirs.round().await?;
        let matched = ours.followed(Some(watch.rate / 2.0)).await?.p99_ms;
        println!("Atoll {feed}; at etcd's half load p99 {matched:.2} ms\netcd  {watch}");
        latency.push(feed.half.p99_ms / watch.half.p99_ms);
        same_rate.push(matched / watch.half.p99_ms);
        kept.push(feed.full.rate / feed.rate);
    }
    println!(
        "p99 from write to consumer, each at half load: {:.2} x etcd (target: at most 2)",
        median(latency)
    );
    println!("the same, both at etcd's half load: {:.2} x etcd", median(same_rate));
    println!(
        "put rate with a consumer: {:.2} of the rate without (target: at least 0.75)",
        median(kept)
    );
    println!(
        "{IDLE_WATCHES} idle watches: {idle_percent:.2}% of a core, all nodes together (target: at most 2%)"
    );
    atoll.stop().await
}
