//! The upgrade test (`docs/internals/compatibility.md`). `cargo xtask` builds the programs and runs this one in the repository's root.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]

mod upgrade;
mod release;
mod clients;
mod programs;

use std::process::ExitCode;

use clap::Parser;

/// Errors are only printed.
type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

/// Upgrade a cluster of the last release under load, roll it back, upgrade it again and finalize it
#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask upgrade-test")]
struct Command {
    #[command(flatten)]
    args: upgrade::Args,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    if let Err(error) = Box::pin(upgrade::run(Command::parse().args)).await {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
