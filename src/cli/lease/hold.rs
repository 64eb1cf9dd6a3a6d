//! The holder's work while the command runs: it starts the supervisor, and passes deadlines and signals to it.

use std::env::current_exe;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use atoll_client::Lease;
use atoll_platform::USES_LINUX;
use rustix::process::Signal;
use tokio::time::{MissedTickBehavior, interval};

use super::deadline::Announcer;
use super::job::{Job, POLL_INTERVAL};
use super::signals::{Signals, take_default_action};
use crate::cli::exit::Error;

/// Deadlines are announced at least this often per TTL, so a renewal reaches the supervisor little later.
const ANNOUNCEMENTS_PER_TTL: u32 = 50;

/// Runs `command` under a supervisor, and returns the supervisor's exit status when all processes have ended.
pub(super) async fn hold(
    command: &[OsString],
    lease: &Lease,
    ttl: Duration,
    signals: &mut Signals,
) -> Result<ExitStatus, Error> {
    let mut announcer = Announcer::new().map_err(Error::io("create a pipe"))?;
    announcer.announce(lease);
    let mut job = spawn_supervisor(command, lease, ttl, &announcer)
        .map_err(Error::io("start the supervisor of the command"))?;
    let result = tokio::select! {
        biased;
        () = lease.lost() => Err(Error::LeaseLost),
        status = relay(&mut job, lease, ttl, &mut announcer, signals) => Ok(status),
    };
    // A supervisor that exits by itself has seen all processes end.
    if !matches!(result, Ok(status) if status.signal().is_none()) {
        job.kill().await;
    }
    result
}

fn spawn_supervisor(
    command: &[OsString],
    lease: &Lease,
    ttl: Duration,
    announcer: &Announcer,
) -> io::Result<Job> {
    // An upgrade may have replaced the file while this process waited for the lease.
    let program = if USES_LINUX { "/proc/self/exe".into() } else { current_exe()? };
    Job::spawn(
        Command::new(program)
            .arg0("atoll")
            .args(["lease", "supervise", &announcer.descriptor().to_string()])
            .args([&ttl.as_millis().to_string(), "--"])
            .args(command)
            .env("ATOLL_LEASE_FENCE", lease.fence().to_string()),
    )
}

/// Returns when the supervisor has exited.
async fn relay(
    job: &mut Job,
    lease: &Lease,
    ttl: Duration,
    announcer: &mut Announcer,
    signals: &mut Signals,
) -> ExitStatus {
    let mut polls = interval(POLL_INTERVAL.min(ttl / ANNOUNCEMENTS_PER_TTL));
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_suspending = false;
    loop {
        tokio::select! {
            (signal, sender) = signals.next() => if signal == Signal::CHILD {
                job.reap();
            } else {
                job.signal_command(signal, sender);
                is_suspending = signal == Signal::TSTP;
            },
            _ = polls.tick() => {
                announcer.announce(lease);
                job.poll();
                // The supervisor stops itself last, so nothing runs while the lease is not renewed.
                if is_suspending && job.is_command_stopped() {
                    is_suspending = false;
                    take_default_action(Signal::TSTP);
                }
            }
        }
        if let Some(status) = job.command_status() {
            return status;
        }
    }
}
