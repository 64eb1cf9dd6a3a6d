//! The command line: parse, check, dispatch, exit.
//!
//! Data goes to stdout, everything else to stderr. `args.rs` defines the options, and the commands have their own modules.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use tokio::runtime::Builder;

use crate::console::print_message;
use crate::controller::serve_as_agent;
use crate::error::Error;
use crate::interrupt;
use args::{Cli, Command};

mod args;
mod compare;
mod hdr;
mod merge;
mod run;
mod setup;
mod show;
mod sweep;
mod target;

/// The tree of commands and flags.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Parses and runs a command line. The first argument is the program name.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments: Vec<_> = arguments.into_iter().collect();
    let cli = match Cli::try_parse_from(&arguments) {
        Ok(cli) => cli,
        Err(error) => {
            // The message quotes the wrong argument, which may be a URL with a password.
            let error = Cli::try_parse_from(arguments.into_iter().map(without_login))
                .err()
                .unwrap_or(error);
            // Ignore a failure to print, such as a closed pipe.
            let _ = error.print();
            return match error.kind() {
                ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => ExitCode::SUCCESS,
                _ => ExitCode::from(2),
            };
        }
    };
    match execute(cli.command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is_broken_pipe() => ExitCode::SUCCESS,
        Err(error) => {
            print_message(&format!("error: {error}"));
            ExitCode::from(error.code())
        }
    }
}

fn without_login(argument: OsString) -> OsString {
    let parts = argument.to_str().and_then(|text| text.split_once("://"));
    let hidden = parts
        .and_then(|(scheme, rest)| Some(format!("{scheme}://***@{}", rest.rsplit_once('@')?.1)));
    hidden.map_or(argument, OsString::from)
}

fn execute(command: Command) -> Result<(), Error> {
    let runtime = Builder::new_multi_thread()
        .enable_all()
        .on_thread_start(crate::agent::raise_worker)
        .build()
        .map_err(Error::io("start the runtime"))?;
    if matches!(command, Command::Load(_) | Command::Run(_) | Command::Sweep(_) | Command::Agent) {
        runtime.spawn(interrupt::listen());
    }
    runtime.block_on(async {
        match command {
            Command::Load(args) => run::load(*args).await,
            Command::Run(args) => run::run(*args).await,
            Command::Sweep(args) => sweep::sweep(*args).await,
            Command::Show(args) => show::show(&args),
            Command::Compare(args) => compare::compare(&args),
            Command::Merge(args) => merge::merge(args),
            Command::Hdr(args) => hdr::hdr(&args),
            Command::Agent => serve_as_agent().await,
        }
    })
}
