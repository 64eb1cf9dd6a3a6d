//! `atoll lease run`: runs a command while holding a lease.
//!
//! Invariant: the command is killed before the lease ends, unless this process is itself paused or killed.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use atoll_client::{Keyspace, Lease};
use atoll_protocol::units::{parse_positive_span, parse_span};
use clap::{Args, Subcommand};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

use super::common::{ConnectArgs, KeyspaceArg, key_bytes};
use super::context::connect_for;
use super::exit::Error;
use super::node::Stops;
use super::output::Console;

/// The fractions of the TTL that remain when the command gets SIGTERM, and SIGKILL.
const TERMINATE_AT: u32 = 5;
const KILL_AT: u32 = 50;

#[derive(Debug, Args)]
pub(super) struct LeaseArgs {
    #[command(subcommand)]
    command: LeaseCommand,
}

#[derive(Debug, Subcommand)]
enum LeaseCommand {
    /// Run a command while holding a lease, and exit with its exit code
    ///
    /// The command finds the fencing number in ATOLL_LEASE_FENCE. If the lease cannot be renewed, the command gets SIGTERM and then
    /// SIGKILL before the lease ends, and the exit code is 9.
    Run(RunArgs),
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
    let LeaseCommand::Run(args) = args.command;
    let client = connect_for(&args.connect, &args.keyspace.keyspace).await?;
    let keyspace = client.keyspace(args.keyspace.keyspace.as_str());
    let lease = acquire(&keyspace, &args, console).await.map_err(Error::read)?;
    let status = supervise(&lease, &args).await;
    if let Err(error) = lease.release().await {
        console.talk(format!("warning: the lease is not released, and ends with its TTL: {error}"));
    }
    client.close().await;
    match status? {
        status if status.success() => Ok(()),
        status => {
            let code = status.code().or(status.signal().map(|signal| 128 + signal));
            Err(Error::Command { code: code.and_then(|code| code.try_into().ok()).unwrap_or(1) })
        }
    }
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

async fn supervise(lease: &Lease, args: &RunArgs) -> Result<ExitStatus, Error> {
    let mut stops = Stops::listen(None)?;
    let mut hangups = signal(SignalKind::hangup()).map_err(Error::io("listen for signals"))?;
    let (program, arguments) = args.command.split_first().expect("clap requires a command");
    let mut command = Command::new(program);
    command.args(arguments).env("ATOLL_LEASE_FENCE", lease.fence().to_string());
    // In a process group of its own, signals reach its children too. But it could not read a terminal there.
    let has_group = !io::stdin().is_terminal();
    if has_group {
        command.process_group(0);
    }
    let mut child = command.spawn().map_err(|error| {
        Error::usage(
            format!("cannot run `{}`: {error}", program.display()),
            "check the command after `--`",
        )
    })?;
    let pid =
        child.id().and_then(|id| Pid::from_raw(id.cast_signed())).expect("it was not waited for");
    let send = |signal| {
        _ = if has_group { kill_process_group(pid, signal) } else { kill_process(pid, signal) }
    };
    loop {
        tokio::select! {
            biased;
            () = lease.expiring(args.ttl / TERMINATE_AT) => break,
            status = child.wait() => return status.map_err(Error::io("wait for the command")),
            name = stops.next_signal() => send(if name == "SIGINT" { Signal::INT } else { Signal::TERM }),
            _ = hangups.recv() => send(Signal::HUP),
        }
    }
    send(Signal::TERM);
    let grace = lease.remaining().saturating_sub(args.ttl / KILL_AT);
    if tokio::time::timeout(grace, child.wait()).await.is_err() || has_group {
        send(Signal::KILL);
    }
    child.wait().await.map_err(Error::io("wait for the command"))?;
    Err(Error::LeaseLost)
}
