//! Runs lanes of steps: all lanes at the same time, and the steps of each in order.
//!
//! A failure skips only the steps that need the failed one. The output of a step is printed when it ends.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Instant;

use crate::say;
use crate::timing::{self, Finished};

/// The lowest priority. The background threads of a node have niceness 10, and must not compete with an idle lane.
const IDLE_NICENESS: i32 = 19;

/// The arguments of `chrt` for Linux's idle scheduling policy, under which any other thread preempts a step immediately.
const IDLE_POLICY: [&str; 2] = ["--idle", "0"];

/// A shell command.
#[derive(Clone, Debug)]
pub(super) struct Step {
    /// Unique in a plan, and the name of the log file.
    pub(super) name: &'static str,
    pub(super) line: String,
    /// The steps that must have ended first.
    pub(super) after: Vec<&'static str>,
    /// The steps that must have passed.
    pub(super) needs: Vec<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    Normal,
    /// Gets only the CPU time that nothing else uses, and may get none for minutes.
    Idle,
}

#[derive(Debug)]
pub(super) struct Lane {
    pub(super) priority: Priority,
    pub(super) steps: Vec<Step>,
}

/// Where steps run.
#[derive(Debug)]
pub(super) struct Runner<'a> {
    pub(super) root: &'a Path,
    pub(super) logs: &'a Path,
    pub(super) variables: &'a [(&'a str, PathBuf)],
    pub(super) started: Instant,
}

/// The result of a step.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) name: &'static str,
    /// Seconds from the start of the run to that of the step.
    pub(super) start: f64,
    /// `None` if the step was skipped.
    pub(super) finished: Option<Finished>,
}

impl Step {
    pub(super) fn new(name: &'static str, line: impl Into<String>) -> Self {
        Self { name, line: line.into(), after: Vec::new(), needs: Vec::new() }
    }

    pub(super) fn after(mut self, name: &'static str) -> Self {
        self.after.push(name);
        self
    }

    pub(super) fn needs(mut self, name: &'static str) -> Self {
        self.needs.push(name);
        self.after(name)
    }
}

impl Outcome {
    pub(super) fn passed(&self) -> bool {
        self.finished.as_ref().is_some_and(|finished| finished.passed)
    }

    pub(super) fn output(&self) -> &str {
        self.finished.as_ref().map_or("", |finished| finished.output.trim_end())
    }

    pub(super) fn status(&self) -> &'static str {
        match self.finished {
            None => "skipped",
            Some(_) if self.passed() => "ok",
            Some(_) => "FAILED",
        }
    }
}

impl Runner<'_> {
    /// Returns the outcome of every step, by start time.
    pub(super) fn run(&self, lanes: &[Lane]) -> Vec<Outcome> {
        let steps = lanes.iter().flat_map(|lane| &lane.steps);
        let slots = BTreeMap::from_iter(steps.map(|step| (step.name, OnceLock::new())));
        std::thread::scope(|scope| {
            for lane in lanes {
                scope.spawn(|| self.run_lane(lane, &slots));
            }
        });
        let mut outcomes: Vec<_> = slots.into_values().filter_map(OnceLock::into_inner).collect();
        outcomes.sort_by(|a, b| a.start.total_cmp(&b.start));
        outcomes
    }

    fn run_lane(&self, lane: &Lane, slots: &BTreeMap<&str, OnceLock<Outcome>>) {
        let slot = |name: &str| slots.get(name).expect("a plan names only its own steps");
        if lane.priority == Priority::Idle {
            atoll_platform::lower_thread_priority(IDLE_NICENESS);
        }
        for step in &lane.steps {
            for name in &step.after {
                slot(name).wait();
            }
            let start = self.started.elapsed().as_secs_f64();
            let can_run = step.needs.iter().all(|name| slot(name).wait().passed());
            let finished = can_run.then(|| self.perform(step, lane.priority));
            let outcome =
                slot(step.name).get_or_init(|| Outcome { name: step.name, start, finished });
            let times = outcome.finished.as_ref().map(|ended| ended.times).unwrap_or_default();
            say(format!("<== {}: {} {times}\n{}", step.name, outcome.status(), outcome.output())
                .trim_end());
        }
    }

    fn perform(&self, step: &Step, priority: Priority) -> Finished {
        say(&format!("==> {}: {}", step.name, step.line));
        let mut shell = timing::shell(&step.line);
        if priority == Priority::Idle && has_idle_policy() {
            let mut idle = Command::new("chrt");
            idle.args(IDLE_POLICY).arg(shell.get_program()).args(shell.get_args());
            shell = idle;
        }
        shell.current_dir(self.root).envs(self.variables.iter().cloned());
        timing::run(&mut shell, &self.logs.join(format!("{}.log", step.name)))
    }
}

fn has_idle_policy() -> bool {
    let probe = Command::new("chrt").args(IDLE_POLICY).arg("true").output();
    probe.is_ok_and(|probe| probe.status.success())
}
