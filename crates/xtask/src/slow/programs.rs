//! Builds and finds the test programs of the slow tier.
//!
//! Integration tests (black-box tests, scenarios and the engine's tests) link the optimized libraries. Unit tests use the programs
//! of the quick tier, because optimizing a crate a second time takes longer than its tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::process::{cargo, optimized};

/// Names a file of cargo's JSON messages. Its programs are used, and cargo is not called. `atoll-sim mutants` reads it too.
const PROGRAMS_VARIABLE: &str = "ATOLL_TEST_PROGRAMS";

/// The arguments of cargo that build tests and list them.
pub(crate) const BUILD: [&str; 4] =
    ["test", "--workspace", "--no-run", "--message-format=json-render-diagnostics"];

/// The quick tier runs the tests of this target with one seed, so they are repeated here.
pub(super) const SCENARIOS: &str = "scenarios";

/// A compiled test target.
#[derive(Debug)]
pub(super) struct Program {
    pub(super) target: String,
    pub(super) executable: PathBuf,
    package_dir: PathBuf,
}

/// Builds the programs, unless a list of them is given.
pub(super) fn find(root: &Path) -> Result<Vec<Program>, String> {
    let compile = |selection: [&str; 2]| match cargo(root)
        .args(BUILD)
        .args(selection)
        .stderr(Stdio::inherit())
        .output()
    {
        Ok(built) if built.status.success() => Ok(built.stdout),
        Ok(_) => Err("the tests do not build".to_owned()),
        Err(error) => Err(format!("cannot start cargo: {error}")),
    };
    let messages = match std::env::var_os(PROGRAMS_VARIABLE) {
        Some(path) => std::fs::read(&path).map_err(|error| {
            format!("cannot read {} ({PROGRAMS_VARIABLE}): {error}", path.display())
        })?,
        None => [compile(["--lib", "--bins"])?, compile([&optimized(root), "--test=*"])?].concat(),
    };
    Ok(parse(&String::from_utf8_lossy(&messages)))
}

/// The last program of each target in cargo's JSON messages.
pub(super) fn parse(messages: &str) -> Vec<Program> {
    let by_source = messages.lines().filter_map(|message| {
        let message: Value = serde_json::from_str(message).ok()?;
        let text = |pointer: &str| message.pointer(pointer)?.as_str();
        let program = message.pointer("/profile/test")?.as_bool()?.then_some(Program {
            target: text("/target/name")?.to_owned(),
            executable: text("/executable")?.into(),
            package_dir: Path::new(text("/manifest_path")?).parent()?.into(),
        })?;
        Some((text("/target/src_path")?.to_owned(), program))
    });
    BTreeMap::from_iter(by_source).into_values().collect()
}

impl Program {
    /// The names of the slow tests that `filters` select.
    pub(super) fn list(&self, filters: &[&str]) -> Result<Vec<String>, String> {
        let failed = |why: &str| format!("cannot list the tests of {}: {why}", self.target);
        let mut list = Command::new(&self.executable);
        let list = self.select(&mut list).args(filters).arg("--list").output();
        let list = list.map_err(|error| failed(&error.to_string()))?;
        if !list.status.success() {
            return Err(failed(&String::from_utf8_lossy(&list.stderr)));
        }
        let text = String::from_utf8_lossy(&list.stdout);
        Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(String::from).collect())
    }

    /// Makes `command`, which starts this program, select the slow tests.
    pub(super) fn select<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.current_dir(&self.package_dir).env("CARGO_MANIFEST_DIR", &self.package_dir);
        command.arg(if self.target == SCENARIOS { "--include-ignored" } else { "--ignored" });
        command.env("ATOLL_SLOW_TESTS", "1")
    }
}
