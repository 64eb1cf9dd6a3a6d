//! The command line of the simulator: `run`, `replay`, `shrink`, `enumerate`, `mutants`, `list-mutants`, `scale`, `large`, `scripted`,
//! `recover`.
//!
//! Results go to standard output, progress and traces to standard error. Exit codes: 0 no violation, 1 a violation or a run that
//! could not be executed, 2 an invalid command line or file.

#![forbid(unsafe_code)]

mod sizes;

mod single;
mod commands;
mod args;

use std::process::ExitCode;

use atoll_sim::batch::candidates;
use atoll_sim::plan::Plan;
use clap::Parser;
use mimalloc::MiMalloc;

use args::{Cli, Command, Error, ReplayArgs, RunArgs, TraceArgs, Verdict};

/// Uses mimalloc, because with glibc's allocator, allocation takes a tenth of a run's CPU time.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    match execute(Cli::parse()) {
        Ok(Verdict::Kept) => ExitCode::SUCCESS,
        Ok(Verdict::Violated) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            match error {
                Error::Usage(_) | Error::File(_) => ExitCode::from(2),
                Error::Internal(_) => ExitCode::FAILURE,
            }
        }
    }
}

fn execute(cli: Cli) -> Result<Verdict, Error> {
    let mutant = cli.mutant.as_deref();
    if let Some(name) = mutant {
        candidates::arm(name).map_err(Error::Usage)?;
    }
    if let Command::Run(arguments) = &cli.command {
        Plan::check_kinds(arguments.needs(mutant)).map_err(Error::Usage)?;
    }
    match cli.command {
        Command::Run(arguments @ RunArgs { seed: Some(seed), .. }) => {
            single::run_seed(seed, &arguments, mutant)
        }
        Command::Run(RunArgs { tracing: TraceArgs { trace: true }, .. }) => {
            Err(Error::Usage("`--trace` needs `--seed S`: a batch has too much to tell".to_owned()))
        }
        Command::Run(arguments) => commands::run(&arguments, mutant),
        Command::Replay(ReplayArgs { file, tracing }) => single::replay(&file, tracing.mode()),
        Command::Shrink(arguments) => single::shrink(&arguments, mutant),
        Command::Enumerate(arguments) => single::enumerate(&arguments),
        Command::ListMutants => commands::list_mutants(),
        Command::Mutants(arguments) => commands::mutants(&arguments),
        Command::Scale(arguments) => Ok(commands::scale(&arguments)),
        Command::Large(arguments) => sizes::large(&arguments),
        Command::Scripted(arguments) => Ok(sizes::scripted(&arguments)),
        Command::Recover(arguments) => Ok(single::recover(&arguments)),
        Command::Worker => commands::work(),
    }
}
