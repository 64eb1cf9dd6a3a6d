//! Measures latencies before, during and after a topology change of a cluster of real processes (`atoll dev`).
//!
//! The load is an open loop: latency counts from the scheduled start of a request, so a stall shows in every request that
//! waited for it. Requests beyond the in-flight limit are dropped, and count as errors.

mod changes;
mod healed;
mod load;
mod records;
mod recovery;

use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand};

use changes::Changing;
use recovery::Recovery;
use rig::{DevCluster, Failure};

/// Measures how a cluster heals under load.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    case: Case,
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

/// What to measure.
#[derive(Clone, Debug, Subcommand)]
enum Case {
    /// The topology of a full cluster changes
    Change(Changing),
    /// Each job that restores redundancy runs beside writers
    Recovery(Recovery),
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    rig::until_signal(run(Arguments::parse())).await
}

async fn run(arguments: Arguments) -> Result<(), Failure> {
    match &arguments.case {
        Case::Change(options) => change(&arguments, options).await,
        Case::Recovery(options) => {
            options.run(&arguments.atoll, &arguments.dir, arguments.value_bytes).await
        }
    }
}

async fn change(arguments: &Arguments, options: &Changing) -> Result<(), Failure> {
    let topology = Path::new(options.topology());
    let mut cluster = DevCluster::start(&arguments.atoll, topology, &arguments.dir).await?;
    let outcome = options.run(&cluster, arguments.value_bytes).await;
    cluster.stop().await?;
    outcome
}
