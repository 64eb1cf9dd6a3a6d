//! A command with all its descendants: finds, signals and reaps them. The holder's command is the supervisor.
//!
//! With a controlling terminal, the command shares the process group of `lease run`, as under `flock`, so prompts, pipelines and
//! job control work. Otherwise it gets its own group, and a signal to the group of `lease run` reaches it only once.
//!
//! On Linux, the job's parent adopts orphans. While any descendant lives, it therefore has a child that it has not reaped, which no scan
//! of the process table can miss. Other systems rely on the process group, and on the descendants that earlier scans have found.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use atoll_platform::process::{self, Process};
use rustix::process::{
    Pid, Signal, WaitOptions, getpgrp, getpid, kill_process, kill_process_group, wait,
};
use tokio::time::sleep;

use super::signals::Sender;

/// How often a running job is polled. It also has this long to restore the terminal after Ctrl-Z.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How often a job is polled while it is being stopped.
pub(super) const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Job {
    command: Pid,
    /// The command's process group, if it has its own and that still has members.
    group: Option<Pid>,
    status: Option<ExitStatus>,
    adopts_orphans: bool,
    /// Descendants from before the command, such as the `tee` in `atoll lease run … > >(tee log)`.
    unrelated: BTreeSet<i32>,
    /// The result of the last scan.
    members: Vec<Process>,
}

impl Job {
    pub(super) fn spawn(command: &mut Command) -> io::Result<Self> {
        let adopts_orphans = process::become_subreaper();
        let table = process::list().unwrap_or_default();
        let own = getpid().as_raw_pid();
        let unrelated =
            with_descendants(table, |row| row.parent == own).iter().map(|row| row.id).collect();
        let has_terminal = File::open("/dev/tty").is_ok();
        if !has_terminal {
            command.process_group(0);
        }
        let command = Pid::from_child(&command.spawn()?);
        let group = (!has_terminal).then_some(command);
        Ok(Self { command, group, status: None, adopts_orphans, unrelated, members: Vec::new() })
    }

    /// The command's exit status, once all processes have ended.
    pub(super) fn outcome(&self) -> Option<ExitStatus> {
        self.status.filter(|_| self.members.is_empty())
    }

    /// The command's exit status, once it has ended.
    pub(super) fn command_status(&self) -> Option<ExitStatus> {
        self.status
    }

    /// The processes that have outlived the command.
    pub(super) fn survivors(&self) -> &[Process] {
        if self.status.is_some() { &self.members } else { &[] }
    }

    /// Collects the children that have exited.
    pub(super) fn reap(&mut self) {
        let mut has_reaped = false;
        while let Ok(Some((child, status))) = wait(WaitOptions::NOHANG) {
            has_reaped = true;
            self.unrelated.remove(&child.as_raw_pid());
            if child == self.command {
                self.status.get_or_insert(ExitStatus::from_raw(status.as_raw()));
            }
        }
        if has_reaped && self.status.is_some() {
            self.scan();
        }
    }

    /// Looks for changes that no SIGCHLD announces.
    pub(super) fn poll(&mut self) {
        self.reap();
        if !self.adopts_orphans || self.status.is_some() {
            self.scan();
        }
    }

    pub(super) fn has_stopped_process(&mut self) -> bool {
        self.scan();
        self.members.iter().any(|member| member.state == 'T')
    }

    pub(super) fn is_command_stopped(&mut self) -> bool {
        self.scan();
        self.members
            .iter()
            .any(|member| member.id == self.command.as_raw_pid() && member.state == 'T')
    }

    /// Sends `signal` to the command alone, unless it has already received it from `sender`.
    pub(super) fn signal_command(&self, signal: Signal, sender: Sender) {
        if self.status.is_none() && (self.group.is_some() || sender == Sender::Other) {
            _ = kill_process(self.command, signal);
        }
    }

    /// Waits until all processes have ended.
    pub(super) async fn ended(&mut self) {
        while self.outcome().is_none() {
            sleep(STOP_POLL_INTERVAL).await;
            self.poll();
        }
    }

    /// Kills all processes. Repeats the signal, because a process can fork between a scan and the signal.
    pub(super) async fn kill(&mut self) {
        while self.outcome().is_none() {
            self.signal(Signal::KILL, Sender::Other);
            sleep(STOP_POLL_INTERVAL).await;
            self.poll();
        }
    }

    /// Sends `signal` to every process that has not already received it from `sender`.
    pub(super) fn signal(&mut self, signal: Signal, sender: Sender) {
        self.scan();
        let reached = self.group.or((sender == Sender::Keyboard).then(getpgrp));
        if let Some(group) = self.group {
            _ = kill_process_group(group, signal);
        } else if reached.is_none() && self.members.is_empty() && self.status.is_none() {
            // The process table is unavailable.
            _ = kill_process(self.command, signal);
        }
        let others =
            self.members.iter().filter(|member| Some(member.group) != reached.map(Pid::as_raw_pid));
        for id in others.filter_map(|member| Pid::from_raw(member.id)) {
            _ = kill_process(id, signal);
        }
    }

    fn scan(&mut self) {
        let Ok(mut table) = process::list() else { return };
        let own = getpid().as_raw_pid();
        let group = self.group.map(Pid::as_raw_pid);
        // The first process of a container may never reap the orphans that it gets.
        table.retain(|row| self.adopts_orphans || row.state != 'Z');
        self.members = with_descendants(table, |row| {
            (row.parent == own && !self.unrelated.contains(&row.id))
                || Some(row.group) == group
                || (!self.adopts_orphans && self.members.iter().any(|known| known.id == row.id))
        });
        // The ID of an empty group can be reused.
        if self.status.is_some() && self.members.iter().all(|member| Some(member.group) != group) {
            self.group = None;
        }
    }
}

/// The roots and their descendants, parents first.
fn with_descendants(mut table: Vec<Process>, is_root: impl Fn(&Process) -> bool) -> Vec<Process> {
    let mut found: Vec<_> = table.extract_if(.., |row| is_root(row)).collect();
    let mut next = 0;
    while let Some(&Process { id, .. }) = found.get(next) {
        found.extend(table.extract_if(.., |row| row.parent == id));
        next += 1;
    }
    found
}
