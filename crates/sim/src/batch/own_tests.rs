//! Runs the tests that must fail with a mutant which random plans do not find.
//!
//! The test programs are those of `cargo xtask test --slow`, so nothing is compiled after that command. A mutant counts as found
//! if one of its tests fails with it and passes without it. The remaining tests are not run. Slow tests are included, with all their seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use serde::Deserialize;

use super::evidence::expected_invariant;

/// Names a file of cargo's JSON messages. Its programs are used, and cargo is not called.
const PROGRAMS_VARIABLE: &str = "ATOLL_TEST_PROGRAMS";

/// The option of cargo that optimizes the node and the simulator.
const OPTIMIZED: &str =
    concat!("--config=", env!("CARGO_MANIFEST_DIR"), "/../../.cargo/optimized.toml");

/// The test programs of the workspace by target name, each with the folder that it runs in.
#[derive(Debug)]
pub struct TestPrograms {
    programs: BTreeMap<String, (PathBuf, PathBuf)>,
    /// The targets and names of the tests that have passed without a mutant.
    passing: BTreeSet<(String, String)>,
}

/// A line of cargo's JSON output about a built target.
#[derive(Deserialize)]
struct Artifact {
    manifest_path: PathBuf,
    target: Target,
    executable: PathBuf,
    profile: Profile,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

impl TestPrograms {
    /// Builds the unit tests and the optimized integration tests, unless `ATOLL_TEST_PROGRAMS` names a list of built ones.
    ///
    /// # Errors
    /// The list cannot be read, cargo cannot be started, or the build fails.
    pub fn build() -> Result<Self, String> {
        let messages = match std::env::var_os(PROGRAMS_VARIABLE) {
            Some(path) => std::fs::read_to_string(&path).map_err(|error| {
                format!("cannot read {} ({PROGRAMS_VARIABLE}): {error}", path.display())
            })?,
            // Unit tests alone do not replace the optimized programs in `target/debug`, such as this one.
            None => [compile(["--lib", "--bins"])?, compile([OPTIMIZED, "--test=*"])?].concat(),
        };
        Ok(Self::parse(&messages))
    }

    /// Reads cargo's JSON messages. The last program of each target is used.
    fn parse(text: &str) -> Self {
        let artifacts = text.lines().filter_map(|line| serde_json::from_str::<Artifact>(line).ok());
        let programs = artifacts.filter(|artifact| artifact.profile.test).filter_map(|artifact| {
            let folder = artifact.manifest_path.parent()?.to_owned();
            Some((artifact.target.name, (artifact.executable, folder)))
        });
        Self { programs: programs.collect(), passing: BTreeSet::new() }
    }

    /// The first test of `target` that matches `filter` and fails with `mutant`; `None` if there is none. If the mutant has an
    /// expected invariant, the test must report it.
    ///
    /// # Errors
    /// The tests cannot be run, or fail without the mutant.
    pub fn killer(
        &mut self,
        mutant: &str,
        target: &str,
        filter: &str,
    ) -> Result<Option<String>, String> {
        let list = |selection| {
            let listed = self.run(None, target, &["--list", selection, filter])?.stdout;
            let listed = String::from_utf8_lossy(&listed);
            let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
            Ok::<Vec<_>, String>(names.map(str::to_owned).collect())
        };
        let (mut tests, slow) = (list("--include-ignored")?, list("--ignored")?);
        // A slow test can search for minutes, only to pass.
        tests.sort_by_key(|test| slow.contains(test));
        if tests.is_empty() {
            return Err(format!(
                "no test of `{target}` matches `{filter}`; correct the entry of `{mutant}`"
            ));
        }
        for test in &tests {
            let output = self.run(Some(mutant), target, &["--include-ignored", "--exact", test])?;
            let is_expected = expected_invariant(mutant).is_none_or(|name| reports(&output, name));
            if output.status.success() || !is_expected {
                continue;
            }
            let key = (target.to_owned(), test.to_owned());
            if !self.passing.contains(&key)
                && !self
                    .run(None, target, &["--include-ignored", "--exact", test])?
                    .status
                    .success()
            {
                return Err(format!("{test} fails without a mutant"));
            }
            self.passing.insert(key);
            return Ok(Some(test.to_owned()));
        }
        Ok(None)
    }

    fn run(
        &self,
        mutant: Option<&str>,
        target: &str,
        arguments: &[&str],
    ) -> Result<Output, String> {
        let (program, folder) = self
            .programs
            .get(target)
            .ok_or_else(|| format!("there is no test target `{target}`"))?;
        let mut tests = Command::new(program);
        tests.args(arguments).current_dir(folder).env_remove("ATOLL_MUTANT");
        tests.env("ATOLL_SLOW_TESTS", "1");
        // A failure caused by a mutant must not be saved as a regression case.
        tests
            .env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1")
            .env("PROPTEST_MAX_SHRINK_ITERS", "0");
        tests.envs(mutant.map(|mutant| ("ATOLL_MUTANT", mutant)));
        tests.output().map_err(|error| format!("cannot run `{target}`: {error}"))
    }
}

/// Builds the tests that `selection` names, and returns cargo's JSON messages.
fn compile(selection: [&str; 2]) -> Result<String, String> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["test", "--workspace", "--no-run", "--quiet"]).args(selection);
    cargo.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
    let built = cargo.output().map_err(|error| format!("cannot start cargo: {error}"))?;
    if !built.status.success() {
        return Err("the tests do not build".to_owned());
    }
    Ok(String::from_utf8_lossy(&built.stdout).into_owned())
}

/// Whether a failed scenario lists a violation of `invariant`.
fn reports(output: &Output, invariant: &str) -> bool {
    let field = format!("invariant: {invariant:?}");
    [&output.stdout, &output.stderr]
        .iter()
        .any(|text| String::from_utf8_lossy(text).contains(&field))
}

#[cfg(test)]
mod tests {
    use super::TestPrograms;

    #[test]
    fn the_last_test_program_of_a_target_is_used() {
        let built = [("/plain", true), ("/optimized", true), ("/no-test", false)];
        let messages = built.map(|(executable, test)| {
            let message = serde_json::json!({
                "manifest_path": "/sim/Cargo.toml", "target": { "name": "scenarios" },
                "executable": executable, "profile": { "test": test },
            });
            message.to_string()
        });
        let programs = TestPrograms::parse(&messages.join("\n")).programs;
        assert_eq!(programs["scenarios"], ("/optimized".into(), "/sim".into()));
    }
}
