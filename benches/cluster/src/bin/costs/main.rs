//! Measures what a node's data, idle clients, cold values and cores cost. `benches/cluster/README.md` has the method and the targets.

mod arguments;
mod cold;
mod cores;
mod growth;
mod idle;
mod memory;
mod resident;
mod verdict;

use std::path::PathBuf;

use clap::Parser;
use rig::Failure;

use arguments::{Case, RunArguments};

/// Measures costs
#[derive(Debug, Parser)]
enum Arguments {
    /// Run the benchmark
    Run(RunArguments),
    /// A process with idle clients
    #[command(hide = true)]
    Clients {
        /// Profile of the cluster
        profile: PathBuf,
        /// Number of clients
        count: usize,
    },
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    match Arguments::parse() {
        Arguments::Clients { profile, count } => idle::be_clients(&profile, count).await,
        Arguments::Run(arguments) => rig::until_signal(run(&arguments)).await,
    }
}

async fn run(arguments: &RunArguments) -> Result<(), Failure> {
    std::fs::create_dir(&arguments.dir)?;
    let all = [Case::Memory, Case::Idle];
    for case in if arguments.cases.is_empty() { &all[..] } else { &arguments.cases } {
        match case {
            Case::Memory => memory::measure(arguments).await?,
            Case::Growth => growth::measure(arguments).await?,
            Case::Cores => cores::measure(arguments).await?,
            Case::Cold => cold::measure(arguments).await?,
            Case::Idle => idle::measure(arguments).await?,
        }
    }
    std::fs::remove_dir_all(&arguments.dir)?;
    Ok(())
}
