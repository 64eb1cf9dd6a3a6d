//! Measures what things cost that should cost little: a million
//! records and a thousand idle clients in memory. Each scene prints its figures, their ratio and its target.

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

use arguments::{RunArguments, Scene};

/// Measures costs
#[derive(Debug, Parser)]
enum Arguments {
    /// Run the scenes
    Run(RunArguments),
    /// A process with idle clients
    #[command(hide = true)]
    Clients {
        /// Profile of the cluster
        profile: PathBuf,
        /// How many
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
    let all = [Scene::Memory, Scene::Idle];
    for scene in if arguments.scenes.is_empty() { &all[..] } else { &arguments.scenes } {
        match scene {
            Scene::Memory => memory::measure(arguments).await?,
            Scene::Growth => growth::measure(arguments).await?,
            Scene::Cores => cores::measure(arguments).await?,
            Scene::Cold => cold::measure(arguments).await?,
            Scene::Idle => idle::measure(arguments).await?,
        }
    }
    std::fs::remove_dir_all(&arguments.dir)?;
    Ok(())
}
