//! Runs the tests that must fail with a mutant which simulated clusters do not find.
//!
//! The test programs are built once, with the same features as for `cargo test --workspace`. A mutant counts as found if its
//! tests pass without it and fail with it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde::Deserialize;

/// The test programs of the workspace by target name, each with the folder that it runs in.
#[derive(Debug)]
pub struct TestPrograms {
    programs: BTreeMap<String, (PathBuf, PathBuf)>,
    /// The failing test, if any, of each target and filter that has run without a mutant.
    unarmed: BTreeMap<(String, String), Option<String>>,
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
    /// Builds all tests of the workspace.
    ///
    /// # Errors
    /// Cargo cannot be started, or the build fails.
    pub fn build() -> Result<Self, String> {
        let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.args(["test", "--workspace", "--no-run", "--quiet"]);
        let built = cargo.arg("--message-format=json").stderr(Stdio::inherit()).output();
        let built = built.map_err(|error| format!("cannot start cargo: {error}"))?;
        if !built.status.success() {
            return Err("the tests do not build".to_owned());
        }
        let text = String::from_utf8_lossy(&built.stdout);
        let artifacts = text.lines().filter_map(|line| serde_json::from_str::<Artifact>(line).ok());
        let programs = artifacts.filter(|artifact| artifact.profile.test).filter_map(|artifact| {
            let folder = artifact.manifest_path.parent()?.to_owned();
            Some((artifact.target.name, (artifact.executable, folder)))
        });
        Ok(Self { programs: programs.collect(), unarmed: BTreeMap::new() })
    }

    /// The first test of `target` that matches `filter` and fails with `mutant`; `None` if all pass.
    ///
    /// # Errors
    /// The tests cannot be run, or fail without the mutant.
    pub fn killer(
        &mut self,
        mutant: &str,
        target: &str,
        filter: &str,
    ) -> Result<Option<String>, String> {
        let key = (target.to_owned(), filter.to_owned());
        if !self.unarmed.contains_key(&key) {
            let failed = self.first_failure(None, target, filter)?;
            self.unarmed.insert(key.clone(), failed);
        }
        match self.unarmed.get(&key) {
            Some(Some(test)) => Err(format!("{test} fails without a mutant")),
            _ => self.first_failure(Some(mutant), target, filter),
        }
    }

    fn first_failure(
        &self,
        mutant: Option<&str>,
        target: &str,
        filter: &str,
    ) -> Result<Option<String>, String> {
        let (program, folder) = self
            .programs
            .get(target)
            .ok_or_else(|| format!("there is no test target `{target}`"))?;
        let mut tests = Command::new(program);
        tests.arg(filter).current_dir(folder).env_remove("ATOLL_MUTANT");
        // A failure with a mutant is no regression to record.
        tests
            .env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1")
            .env("PROPTEST_MAX_SHRINK_ITERS", "0");
        tests.envs(mutant.map(|mutant| ("ATOLL_MUTANT", mutant)));
        let ran = tests.output().map_err(|error| format!("cannot run `{target}`: {error}"))?;
        if ran.status.success() {
            return Ok(None);
        }
        let text = String::from_utf8_lossy(&ran.stdout);
        let failed =
            text.lines().filter_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED"));
        Ok(Some(failed.min().unwrap_or(filter).to_owned()))
    }
}
