//! `cargo xtask test --slow [FILTER]`: the tests that are marked slow, and the scenarios with all their seeds.
//!
//! Integration tests (black-box tests, scenarios and the engine's tests) link the optimized libraries. Unit tests use the programs
//! of the quick tier, because optimizing a crate a second time takes longer than its tests.
//!
//! Everything is built first and then run without cargo, so that another build cannot hold up the tests with cargo's lock.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use serde_json::Value;

use crate::process::{cargo, exit_code, optimized};
use crate::say;

/// The quick tier runs the tests of this target with one seed, so they are repeated here.
const SCENARIOS: &str = "scenarios";

/// A compiled test target.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Program {
    target: String,
    is_integration: bool,
    executable: PathBuf,
    package_dir: PathBuf,
}

/// Runs the slow tests whose names contain one of `filters`, or all of them. A failure does not stop the other targets.
pub(crate) fn run(root: &Path, filters: &[&str]) -> ExitCode {
    let Some(mut programs) = build(root) else { return ExitCode::FAILURE };
    assert!(programs.iter().any(|program| program.target == SCENARIOS), "no target {SCENARIOS}");
    programs.retain(|program| !program.selects_nothing(filters));
    if programs.is_empty() {
        say("no slow test matches; `cargo xtask test FILTER` also runs the quick ones");
        return ExitCode::FAILURE;
    }
    let failed: Vec<&str> = programs
        .iter()
        .inspect(|program| say(&format!("==> slow tests of {}", program.target)))
        .filter(|program| exit_code(program.command().args(filters)) != 0)
        .map(|program| program.target.as_str())
        .collect();
    if !failed.is_empty() {
        say(&format!("slow tests failed in: {}", failed.join(", ")));
    }
    ExitCode::from(u8::from(!failed.is_empty()))
}

/// Builds the test programs. `None` if cargo fails.
pub(crate) fn build(root: &Path) -> Option<Vec<Program>> {
    let compile = |arguments: &[&str]| {
        let mut cargo = cargo(root);
        cargo.args(["test", "--workspace", "--no-run", "--message-format=json-render-diagnostics"]);
        let output = cargo.args(arguments).stderr(Stdio::inherit()).output().ok()?;
        let messages = String::from_utf8_lossy(&output.stdout);
        output.status.success().then(|| Vec::from_iter(messages.lines().filter_map(Program::parse)))
    };
    // Both builds write `target/debug/atoll`, so the optimized one comes last.
    let mut programs = compile(&["--lib", "--bins"])?;
    programs.extend(compile(&[&optimized(root), "--test=*"])?);
    programs.sort_by_key(|program| (!program.is_integration, program.target.clone()));
    Some(programs)
}

impl Program {
    /// The test program that a JSON message of cargo announces, if any.
    fn parse(message: &str) -> Option<Self> {
        let message: Value = serde_json::from_str(message).ok()?;
        let text = |pointer: &str| message.pointer(pointer)?.as_str();
        message.pointer("/profile/test")?.as_bool()?.then_some(Self {
            target: text("/target/name")?.to_owned(),
            is_integration: text("/target/kind/0")? == "test",
            executable: text("/executable")?.into(),
            package_dir: Path::new(text("/manifest_path")?).parent()?.into(),
        })
    }

    fn selects_nothing(&self, filters: &[&str]) -> bool {
        let list = self.command().args(filters).args(["--list", "--format=terse"]).output();
        list.is_ok_and(|list| list.status.success() && list.stdout.is_empty())
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        command.current_dir(&self.package_dir).env("CARGO_MANIFEST_DIR", &self.package_dir);
        command.arg(if self.target == SCENARIOS { "--include-ignored" } else { "--ignored" });
        command.env("ATOLL_SLOW_TESTS", "1");
        command
    }
}
