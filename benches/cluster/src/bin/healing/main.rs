//! Measures latencies before, during and after a topology change of a cluster of real processes (`atoll dev`).
//!
//! The load is an open loop: each put has its moment, and its latency counts from there, so that a stall is seen by all
//! that had to wait for it. Puts whose moment has come are not begun beyond a bound; those count as errors.
//!
//! `recreate` measures no latencies: it looks for deletions that do not last.

mod changes;
mod healed;
mod load;
mod records;
mod recreate;

use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand};

use changes::Changing;
use recreate::Recreation;
use rig::{DevCluster, Failure, Wan};

/// Measures how a cluster heals under load.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    scene: Scene,
    /// The binary
    #[arg(long, global = true, default_value = "target/release/atoll")]
    atoll: PathBuf,
    /// Folder of the cluster; must not exist
    #[arg(long, global = true, default_value = "healing-cluster")]
    dir: PathBuf,
    /// Bytes of a value
    #[arg(long, global = true, default_value_t = 1_024)]
    value_bytes: usize,
}

/// What goes wrong.
#[derive(Clone, Debug, Subcommand)]
enum Scene {
    /// Keys are deleted and recreated while nodes are killed, frozen and cut off; nothing that was deleted comes back
    Recreate(Recreation),
    /// The topology of a full cluster changes
    Change(Changing),
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    rig::until_signal(run(Arguments::parse())).await
}

async fn run(arguments: Arguments) -> Result<(), Failure> {
    match &arguments.scene {
        Scene::Recreate(asked) => recreate(&arguments, asked).await,
        Scene::Change(asked) => change(&arguments, asked).await,
    }
}

async fn recreate(arguments: &Arguments, asked: &Recreation) -> Result<(), Failure> {
    let topology = asked.write_topology(&arguments.dir)?;
    let planned = (topology.as_path(), asked.wan());
    let mut cluster = DevCluster::start(&arguments.atoll, planned, &arguments.dir).await?;
    let outcome = recreate::run(asked, &cluster).await;
    cluster.stop().await?;
    outcome
}

async fn change(arguments: &Arguments, asked: &Changing) -> Result<(), Failure> {
    let planned = (Path::new(asked.topology()), Wan::None);
    let mut cluster = DevCluster::start(&arguments.atoll, planned, &arguments.dir).await?;
    let outcome = asked.run(&cluster, arguments.value_bytes).await;
    cluster.stop().await?;
    outcome
}
