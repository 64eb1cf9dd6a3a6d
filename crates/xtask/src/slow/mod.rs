//! `cargo xtask test --slow [--part PART] [FILTER]`: the tests that are marked slow, and the scenarios with all their seeds.
//!
//! Everything is built first and then run without cargo, so that another build cannot hold up the tests with cargo's lock.
//!
//! Each test gets its own process, whose wall and CPU time are printed. The exception is black-box tests that run at the same
//! time: their process hands out seats and ports.

use std::num::NonZeroUsize;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::process::exit_code;
use crate::{say, target_dir, timing};
pub(crate) use part::Part;
pub(crate) use programs::BUILD;
use programs::{Program, SCENARIOS};

mod part;
mod programs;

/// Runs the selected tests. A failure does not stop the others. `None` if the arguments name an unknown part.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Option<ExitCode> {
    let (parts, filters) = match arguments {
        ["--part", rest @ ..] => {
            let (name, filters) = rest.split_first()?;
            (vec![Part::ALL.into_iter().find(|part| part.name() == *name)?], filters)
        }
        filters => (Part::ALL.to_vec(), filters),
    };
    let result = run_parts(root, &parts, filters).inspect_err(|error| say(error));
    Some(ExitCode::from(u8::from(result.is_err())))
}

fn run_parts(root: &Path, parts: &[Part], filters: &[&str]) -> Result<(), String> {
    let mut programs = programs::find(root)?;
    if !programs.iter().any(|program| program.target == SCENARIOS) {
        return Err(format!("there is no test target `{SCENARIOS}`"));
    }
    // Options of the test harness, such as `--nocapture` and `--test-threads`, apply to a whole program.
    if filters.iter().any(|filter| filter.starts_with('-')) {
        if parts != Part::ALL {
            return Err("--part cannot be combined with options of the test harness".into());
        }
        programs.retain(|program| !program.list(filters).is_ok_and(|list| list.is_empty()));
        let failed =
            programs.iter().filter(|program| !run_together(program, filters.iter().copied()));
        return conclude(programs.len(), failed.map(|program| program.target.as_str()).collect());
    }
    let lists = programs.iter().map(|program| program.list(filters));
    let lists = lists.collect::<Result<Vec<_>, _>>()?;
    let (logs, mut count, mut failed) = (target_dir(root), 0, Vec::new());
    for &part in parts {
        for (program, list) in programs.iter().zip(&lists) {
            let mut tests: Vec<_> = list.iter().map(String::as_str).collect();
            tests.retain(|test| Part::of(&program.target, test) == part);
            if tests.is_empty() {
                continue;
            }
            count += tests.len();
            say(&format!("==> slow tests of {} ({})", program.target, part.name()));
            let passed = match part {
                Part::BlackBox => run_together(program, tests.into_iter().chain(["--exact"])),
                Part::Exclusive => run_separately(program, &tests, 1, &logs),
                _ => run_separately(program, &tests, test_threads(), &logs),
            };
            failed.extend((!passed).then_some(program.target.as_str()));
        }
    }
    conclude(count, failed)
}

/// An error if nothing was selected, or if some targets `failed`.
fn conclude(selected: usize, mut failed: Vec<&str>) -> Result<(), String> {
    if selected == 0 {
        return Err(
            "no slow test matches; `cargo xtask test FILTER` also runs the quick ones".into()
        );
    }
    failed.dedup();
    if failed.is_empty() {
        Ok(())
    } else {
        Err(format!("slow tests failed in: {}", failed.join(", ")))
    }
}

/// Runs tests in one process. Returns whether all passed.
fn run_together<'a>(program: &Program, arguments: impl Iterator<Item = &'a str>) -> bool {
    exit_code(program.select(&mut Command::new(&program.executable)).args(arguments)) == 0
}

/// Runs each test in its own process, `jobs` at a time. Returns whether all passed.
fn run_separately(program: &Program, tests: &[&str], jobs: usize, logs: &Path) -> bool {
    let (next, passed) = (AtomicUsize::new(0), AtomicBool::new(true));
    let work = |job: usize| {
        let log = logs.join(format!("slow-{}-{job}.log", std::process::id()));
        while let Some(test) = tests.get(next.fetch_add(1, Ordering::Relaxed)) {
            let mut shell = timing::shell(r#""$@""#);
            program.select(shell.arg(&program.executable)).args(["--exact", test]);
            let ended = timing::run(&mut shell, &log);
            _ = std::fs::remove_file(&log);
            let output = ended.output.trim().trim_start_matches("running 1 test\n");
            let output = output.replace("\n\ntest result:", "\ntest result:");
            say(&format!("{output}\n{}  {} {test}", ended.times, program.target));
            passed.fetch_and(ended.passed, Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| {
        for job in 0..jobs {
            scope.spawn(move || work(job));
        }
    });
    passed.into_inner()
}

/// The number of tests that the test harness would run at once.
fn test_threads() -> usize {
    let configured = std::env::var("RUST_TEST_THREADS").ok().and_then(|count| count.parse().ok());
    configured.or_else(|| std::thread::available_parallelism().ok()).map_or(1, NonZeroUsize::get)
}

#[cfg(test)]
mod tests;
