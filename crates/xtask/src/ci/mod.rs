//! `cargo xtask ci`: everything that CI checks. It needs a C compiler, and a registry for cargo.
//!
//! 1. `plan` lists the steps, including both tiers of tests: `cargo test --workspace` and `cargo xtask test --slow`.
//! 2. `lanes` runs them, with their logs in `target/ci`.
//! 3. `report` shows the times and the failures. A test that ran in neither tier is a failure too.

use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::UNIX_EPOCH;
use std::{env, fs, io};

use crate::slow::Part;
use crate::{say, target_dir, timing};
use lanes::{Outcome, Runner};

mod plan;
mod report;
mod lanes;
mod tiers;

const SECONDS_PER_DAY: u64 = 24 * 60 * 60;

/// How much of the plan to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Everything.
    Full,
    /// Everything, and the slow checks: packages, deployments, the upgrade test, more seeds, all mutants, Porcupine and ARM.
    All,
    /// Everything but the tests: a minute between two edits.
    WithoutTests,
}

/// Runs the checks of `scope`.
pub(crate) fn run(root: &Path, scope: Scope) -> ExitCode {
    let started = timing::now();
    let outcomes = match run_plan(root, scope) {
        Ok(outcomes) => outcomes,
        Err(error) => {
            say(&format!("ci: cannot start in {}: {error}", target_dir(root).display()));
            return ExitCode::FAILURE;
        }
    };
    let setup = env::var("ATOLL_CI_SETUP").ok().and_then(|text| report::setup(&text));
    let slow = output(&outcomes, &Part::ALL.map(Part::name));
    // The wall time of a test in an idle lane says nothing about the test.
    let main = output(&outcomes, &[Part::Components, Part::Exclusive].map(Part::name));
    let tables = [
        report::slowest("slowest tests by CPU time", &slow, |times| times.cpu),
        report::slowest("slowest tests of the main lane by wall time", &main, |times| times.wall),
        report::failures(&outcomes),
        report::steps(&outcomes, setup, started.elapsed().as_secs_f64()),
    ];
    say(&tables.concat().join("\n"));
    ExitCode::from(u8::from(!conclude(&outcomes, scope)))
}

fn run_plan(root: &Path, scope: Scope) -> io::Result<Vec<Outcome>> {
    let logs = target_dir(root).join("ci");
    if logs.exists() {
        fs::remove_dir_all(&logs)?;
    }
    fs::create_dir_all(&logs)?;
    say(&format!("ci: the output of running steps is in {}", logs.display()));
    let head = Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root).output();
    let head = head.map(|head| head.stdout).unwrap_or_default();
    let day = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / SECONDS_PER_DAY;
    let tenth = tenth(&String::from_utf8_lossy(&head), day);
    if scope == Scope::Full {
        say(&format!("ci: this run includes `cargo xtask sim mutants --tenth {tenth}`"));
        say(&format!("ci: this run includes `cargo xtask sim {}`", plan::seeds(tenth)));
    }
    let variables = [("XTASK", env::current_exe()?), ("TARGET_DIR", target_dir(root))];
    let runner = Runner { root, logs: &logs, variables: &variables, started: timing::now() };
    Ok(runner.run(&plan::lanes(scope, tenth)))
}

/// The tenth of the mutants and seeds to run. It rotates with the commit, or daily without one.
fn tenth(commit: &str, day: u64) -> u64 {
    commit.get(..8).and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(day) % 10
}

/// Prints the last lines, and returns whether the run passed.
fn conclude(outcomes: &[Outcome], scope: Scope) -> bool {
    let quick = output(outcomes, &[plan::QUICK]);
    let not_run = tiers::not_run(&quick, &output(outcomes, &Part::ALL.map(Part::name)));
    // After a failed build, this would list every slow test.
    if outcomes.iter().all(|step| step.finished.is_some()) {
        not_run.iter().for_each(|test| say(&format!("ci: {test} ran in neither tier")));
    }
    let failed: Vec<_> =
        outcomes.iter().filter(|step| !step.passed()).map(|step| step.name).collect();
    if !failed.is_empty() {
        say(&format!("ci: these steps did not pass: {}", failed.join(", ")));
        return false;
    }
    if scope == Scope::WithoutTests {
        return true;
    }
    let count = tiers::results(&quick).count();
    say(&format!("ci: {} passed, {} failed", count - not_run.len(), not_run.len()));
    count > 0 && not_run.is_empty()
}

/// The output of the steps with these `names`.
fn output(outcomes: &[Outcome], names: &[&str]) -> String {
    let steps = outcomes.iter().filter(|step| names.contains(&step.name));
    steps.map(Outcome::output).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests;
