//! The supervisor: runs the command, forwards signals to it, and stops it if the holder dies or its lease is about to expire.

use std::ffi::OsString;
use std::os::fd::RawFd;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use clap::Args;
use rustix::process::Signal;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::deadline::Deadline;
use super::job::{Job, POLL_INTERVAL, STOP_POLL_INTERVAL};
use super::signals::{Sender, Signals, take_default_action};
use crate::cli::exit::Error;
use crate::cli::output::Console;

/// The fractions of the TTL that remain when the job gets SIGTERM, and SIGKILL.
const TERMINATE_AT: u32 = 5;
const KILL_AT: u32 = 50;

#[derive(Debug, Args)]
pub(super) struct SuperviseArgs {
    /// File descriptor of the pipe with the deadlines
    pipe: RawFd,
    /// The lease's TTL in milliseconds
    ttl_millis: u64,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Returns the command's exit status when all its processes have ended.
pub(super) async fn supervise(
    args: SuperviseArgs,
    console: &mut Console,
) -> Result<ExitStatus, Error> {
    let ttl = Duration::from_millis(args.ttl_millis);
    let mut signals = Signals::listen().map_err(Error::io("listen for signals"))?;
    let mut deadline = Deadline::open(args.pipe).map_err(Error::io("open the holder's pipe"))?;
    if !deadline.is_held(ttl / TERMINATE_AT) {
        return Err(Error::LeaseLost);
    }
    let mut job = spawn(&args.command)?;
    tokio::select! {
        biased;
        () = deadline.ending(ttl / TERMINATE_AT) => {}
        status = forward_signals(&mut job, &mut signals, console) => return Ok(status),
    }
    if !deadline.left(ttl / KILL_AT).is_zero() {
        job.signal(Signal::TERM, Sender::Other);
        job.signal(Signal::CONT, Sender::Other);
        // A late renewal does not extend the grace period.
        let grace = deadline.left(ttl / KILL_AT);
        tokio::select! {
            _ = timeout(grace, job.ended()) => {}
            // Unlike the timeout, this counts a suspension of the machine.
            () = deadline.expiring(ttl / KILL_AT) => {}
        }
    }
    job.kill().await;
    Err(Error::LeaseLost)
}

fn spawn(words: &[OsString]) -> Result<Job, Error> {
    let (program, arguments) = words.split_first().expect("clap requires a command");
    Job::spawn(Command::new(program).args(arguments)).map_err(|error| {
        Error::usage(
            format!("cannot run `{}`: {error}", program.display()),
            "check the command after `--`",
        )
    })
}

async fn forward_signals(
    job: &mut Job,
    signals: &mut Signals,
    console: &mut Console,
) -> ExitStatus {
    let mut polls = interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_suspending = false;
    let mut has_reported = false;
    loop {
        tokio::select! {
            (signal, sender) = signals.next() => if signal == Signal::CHILD {
                job.reap();
            } else {
                job.signal(signal, sender);
                is_suspending = signal == Signal::TSTP;
                polls.reset();
            },
            _ = polls.tick() => {
                job.poll();
                if is_suspending && job.has_stopped_process() {
                    is_suspending = false;
                    suspend(job).await;
                }
                has_reported = has_reported || report_survivors(job, console);
            }
        }
        if let Some(status) = job.outcome() {
            return status;
        }
    }
}

/// Stops the whole job and then this process, which the holder waits for: nothing may run while the lease is not renewed.
async fn suspend(job: &mut Job) {
    job.signal(Signal::STOP, Sender::Other);
    take_default_action(Signal::TSTP);
    // The caller must check the lease before SIGCONT is forwarded.
    sleep(STOP_POLL_INTERVAL).await;
}

/// Returns whether there were any.
fn report_survivors(job: &Job, console: &mut Console) -> bool {
    let ids: Vec<_> = job.survivors().iter().map(|process| process.id.to_string()).collect();
    if !ids.is_empty() {
        console.talk(format!(
            "waiting: the command has exited, but these of its processes still run: {}",
            ids.join(" ")
        ));
    }
    !ids.is_empty()
}
