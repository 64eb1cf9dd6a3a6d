//! Forwards signals to a job until it ends, and stops it if its lease is about to expire.

use std::process::ExitStatus;
use std::time::Duration;

use atoll_client::Lease;
use rustix::process::Signal;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::job::Job;
use super::signals::{Sender, Signals, take_default_action};
use crate::cli::exit::Error;
use crate::cli::output::Console;

/// The fractions of the TTL that remain when the job gets SIGTERM, and SIGKILL.
const TERMINATE_AT: u32 = 5;
const KILL_AT: u32 = 50;

/// How often a running job is polled. It also has this long to restore the terminal after Ctrl-Z.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How often a job is polled while it is being stopped.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the command's exit status when all processes of `job` have ended.
pub(super) async fn supervise(
    mut job: Job,
    lease: &Lease,
    ttl: Duration,
    signals: &mut Signals,
    console: &mut Console,
) -> Result<ExitStatus, Error> {
    tokio::select! {
        biased;
        () = lease.expiring(ttl / TERMINATE_AT) => {}
        status = forward_signals(&mut job, signals, console) => return Ok(status),
    }
    let grace = || lease.remaining().saturating_sub(ttl / KILL_AT);
    if !grace().is_zero() {
        job.signal(Signal::TERM, Sender::Other);
        job.signal(Signal::CONT, Sender::Other);
        tokio::select! {
            _ = timeout(grace(), wait_for_exit(&mut job, None)) => {}
            // Unlike the timeout, this counts a suspension of the machine.
            () = lease.expiring(ttl / KILL_AT) => {}
        }
    }
    wait_for_exit(&mut job, Some(Signal::KILL)).await;
    Err(Error::LeaseLost)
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

/// Stops the whole job and this process: nothing may run while the lease is not renewed.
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

/// Repeats `signal`, because a process can fork between a scan and the signal.
async fn wait_for_exit(job: &mut Job, signal: Option<Signal>) {
    while job.outcome().is_none() {
        if let Some(signal) = signal {
            job.signal(signal, Sender::Other);
        }
        sleep(STOP_POLL_INTERVAL).await;
        job.poll();
    }
}
