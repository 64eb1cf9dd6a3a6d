//! Builds the programs of the last release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::programs::{cargo, run_tool, target_directory};

/// The commit of the last release, 0.1.4.
const LAST_RELEASE: &str = "f64c48b9";

/// The directory with the programs of the commit `release`, by default the last release. The first call builds them from the git history.
pub(crate) fn build(release: Option<&str>) -> Result<PathBuf> {
    let revision = format!("{}^{{commit}}", release.unwrap_or(LAST_RELEASE));
    let commit = run_tool(Command::new("git").args(["rev-parse", "--verify", &revision])).map_err(
        |error| format!("{error}\nrun `git fetch --unshallow`, or name a build with --old DIR"),
    )?;
    let commit = commit.trim();
    let cache = target_directory(Path::new("."))?.join("released").join(commit);
    if cache.is_dir() {
        return Ok(cache);
    }
    eprintln!("building release {commit:.8}, to be cached in {}", cache.display());
    // Outside the repository, whose cargo configuration must not apply.
    let sources = tempfile::tempdir()?;
    let archive = sources.path().join("sources.tar");
    run_tool(Command::new("git").args(["archive", commit, "--output"]).arg(&archive))?;
    run_tool(Command::new("tar").arg("-xf").arg(archive).current_dir(&sources))?;
    let mut build = cargo();
    build.args(["build", "--release", "--locked", "--target-dir", "target"]);
    run_tool(build.args(["-p", "atolldb", "-p", "atoll-loadgen"]).current_dir(&sources))?;
    let partial = cache.with_extension("partial");
    fs::create_dir_all(&partial)?;
    for name in ["atoll", "loadgen"] {
        fs::copy(sources.path().join("target/release").join(name), partial.join(name))?;
    }
    fs::rename(partial, &cache)?;
    Ok(cache)
}
