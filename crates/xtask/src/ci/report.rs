//! The tables at the end of a run.

use super::lanes::Outcome;
use crate::timing::{Times, cpu_seconds};

/// The length of each list of tests.
const SLOWEST: usize = 20;

/// The lines that are repeated from the end of a failed step's output.
const FAILURE_LINES: usize = 40;

/// Parses what `.ci/run` took before it started this program: the wall time in seconds, and the output of `times`.
pub(super) fn setup(text: &str) -> Option<Times> {
    let (wall, cpu) = text.split_once(' ')?;
    Some(Times { wall: wall.parse().ok()?, cpu: cpu_seconds(cpu) })
}

/// The start, the times and the result of each step. All lanes together took `wall` seconds.
pub(super) fn steps(outcomes: &[Outcome], setup: Option<Times>, wall: f64) -> Vec<String> {
    let row = |start: f64, times: Times, status: &str, name: &str| {
        format!("at {start:5.0} s {times}  {status:7}  {name}")
    };
    let mut lines = vec!["ci: steps".to_owned()];
    lines.extend(setup.map(|times| row(0.0, times, "ok", "setup")));
    let Times { wall: offset, mut cpu } = setup.unwrap_or_default();
    for outcome in outcomes {
        let times = outcome.finished.as_ref().map(|ended| ended.times).unwrap_or_default();
        cpu += times.cpu;
        lines.push(row(offset + outcome.start, times, outcome.status(), outcome.name));
    }
    lines.push(format!("ci: {:.1} minutes, {:.1} CPU-minutes", (offset + wall) / 60.0, cpu / 60.0));
    lines
}

/// The timed tests in `output` with the highest `cost`, below a heading. Empty if there are none.
pub(super) fn slowest(heading: &str, output: &str, cost: fn(&Times) -> f64) -> Vec<String> {
    let mut tests: Vec<_> = output.lines().filter_map(Times::parse).collect();
    tests.sort_by(|a, b| cost(&b.0).total_cmp(&cost(&a.0)));
    let rows = tests.iter().take(SLOWEST).map(|(times, name)| format!("{times}  {name}"));
    tests.first().map(|_| format!("ci: {heading}")).into_iter().chain(rows).collect()
}

/// The failed tests and the last lines of each failed step, which later output has buried.
pub(super) fn failures(outcomes: &[Outcome]) -> Vec<String> {
    let mut lines = Vec::new();
    for failed in outcomes.iter().filter(|step| step.finished.is_some() && !step.passed()) {
        lines.push(format!("ci: {} failed:", failed.name));
        let tail = failed.output().lines().count().saturating_sub(FAILURE_LINES);
        let numbered = failed.output().lines().enumerate();
        let kept = numbered.filter(|(index, line)| *index >= tail || line.ends_with("... FAILED"));
        lines.extend(kept.map(|(_, line)| format!("  | {line}")));
    }
    lines
}
