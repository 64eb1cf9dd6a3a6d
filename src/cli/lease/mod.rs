//! `atoll lease run`: runs a command while holding a lease.
//!
//! ```text
//! holder (hold.rs) ── deadlines, signals ─▶ supervisor (supervise.rs) ─▶ the command and its descendants
//! renews the lease                          a child process
//! ```
//!
//! Invariants
//! - The lease is released only after all processes of the command have ended.
//! - They are killed before the lease expires, even if either the holder or the supervisor gets SIGKILL or SIGSTOP. The exception is a
//!   suspended machine.

mod hold;
mod supervise;
mod deadline;
mod job;
mod signals;

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use atoll_client::{Keyspace, Lease};
use atoll_protocol::units::{parse_positive_span, parse_span};
use clap::{Args, Subcommand};

use super::common::{ConnectArgs, KeyspaceArg, key_bytes};
use super::context::connect_for;
use super::exit::Error;
use super::output::Console;
use hold::hold;
use signals::{Signals, take_default_action};
use supervise::{SuperviseArgs, supervise};

#[derive(Debug, Args)]
pub(super) struct LeaseArgs {
    #[command(subcommand)]
    command: LeaseCommand,
}

#[derive(Debug, Subcommand)]
enum LeaseCommand {
    /// Run a command while holding a lease, and exit with its exit code
    ///
    /// The command finds the fencing number in ATOLL_LEASE_FENCE. The lease is held until all its processes have ended, and signals
    /// are forwarded to them. If the lease cannot be renewed, they get SIGTERM and then SIGKILL before it ends, and the exit code is 9.
    Run(Box<RunArgs>),
    /// Run the command of `lease run`, and stop it when the lease is no longer renewed
    #[command(hide = true)]
    Supervise(SuperviseArgs),
}

#[derive(Debug, Args)]
struct RunArgs {
    /// Name of the lease, a key in a serial keyspace
    name: OsString,
    /// How long the lease lasts without a renewal
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span, default_value = "30s")]
    ttl: Duration,
    /// How long to wait for another holder before exiting with code 9; 0s tries once [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse_span)]
    wait: Option<Duration>,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    keyspace: KeyspaceArg,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// `atoll lease …`.
pub(super) async fn lease(args: LeaseArgs, console: &mut Console) -> Result<(), Error> {
    match args.command {
        LeaseCommand::Run(args) => run(&args, console).await,
        LeaseCommand::Supervise(args) => exit_like(supervise(args, console).await?),
    }
}

async fn run(args: &RunArgs, console: &mut Console) -> Result<(), Error> {
    let client = connect_for(&args.connect, &args.keyspace.keyspace).await?;
    let keyspace = client.keyspace(args.keyspace.keyspace.as_str());
    let mut signals = Signals::listen().map_err(Error::io("listen for signals"))?;
    let acquired = tokio::select! {
        biased;
        signal = signals.next_fatal() => Err(signal),
        acquired = acquire(&keyspace, args, console) => Ok(acquired),
    };
    if !matches!(acquired, Ok(Ok(_))) {
        // Waits until a write that may have taken the lease is undone.
        client.close().await;
    }
    let lease = match acquired {
        Ok(acquired) => acquired.map_err(Error::read)?,
        Err(signal) => {
            take_default_action(signal);
            return Err(Error::Command { code: (128 + signal.as_raw()).try_into().unwrap_or(1) });
        }
    };
    let status = hold(&args.command, &lease, args.ttl, &mut signals).await;
    if let Err(error) = lease.release().await {
        console.talk(format!("warning: the lease is not released, and ends with its TTL: {error}"));
    }
    client.close().await;
    let status = status?;
    match exit_like(status) {
        Err(Error::Command { code }) if status.signal().is_none() => Err(Error::Reported { code }),
        result => result,
    }
}

fn exit_like(status: ExitStatus) -> Result<(), Error> {
    if status.success() {
        return Ok(());
    }
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Err(Error::Command { code: code.and_then(|code| code.try_into().ok()).unwrap_or(1) })
}

/// Tries once, and says what it waits for before it waits.
async fn acquire(
    keyspace: &Keyspace,
    args: &RunArgs,
    console: &mut Console,
) -> Result<Lease, atoll_client::Error> {
    let label = format!(
        "process {} on {}",
        std::process::id(),
        rustix::system::uname().nodename().to_string_lossy()
    );
    let acquire = keyspace.lease(key_bytes(args.name.clone()), args.ttl).label(label);
    match acquire.clone().wait(Duration::ZERO).await {
        Err(error)
            if args.wait != Some(Duration::ZERO)
                && (error.is_retryable()
                    || matches!(error, atoll_client::Error::LeaseHeld { .. })) =>
        {
            console.talk(format!("waiting: {error}"));
            acquire.wait(args.wait.unwrap_or(Duration::MAX)).await
        }
        first => first,
    }
}
