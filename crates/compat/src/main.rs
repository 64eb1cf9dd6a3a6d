//! Compatibility with earlier releases (`docs/internals/compatibility.md`). `cargo xtask` builds the programs and runs this one in the
//! repository's root.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]

mod upgrade;
mod check;
mod api;
mod flags;
mod probes;
mod languages;
mod release;
mod baseline;
mod accepted;
mod interface;
mod listing;
mod clients;
mod programs;

use std::process::ExitCode;

use clap::Parser;

/// Errors are only printed.
type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask")]
enum Command {
    /// Compare the public interfaces with the baselines of all releases
    Compat(check::Args),
    /// Upgrade a cluster of the last release under load, roll it back, upgrade it again and finalize it
    UpgradeTest(upgrade::Args),
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Compat(args) => Box::pin(check::run(args)).await,
        Command::UpgradeTest(args) => Box::pin(upgrade::run(args)).await,
    };
    if let Err(error) = result {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
