//! The last release: its commit, and a cached build of its programs.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::Result;
use crate::programs::{cargo, run_tool, target_directory};

/// Holds the full hash of the released commit.
const COMMIT_FILE: &str = "tests/compat/released/commit.txt";

/// The released commit.
pub(crate) fn commit() -> Result<String> {
    let text = fs::read_to_string(COMMIT_FILE);
    Ok(text.map_err(|error| format!("cannot read {COMMIT_FILE}: {error}"))?.trim().to_owned())
}

/// Records the checked-out commit as the release.
pub(crate) fn record() -> Result<()> {
    Ok(fs::write(COMMIT_FILE, run_tool(Command::new("git").args(["rev-parse", "HEAD"]))?)?)
}

/// The directory of the released programs. The first call builds them from the git history.
pub(crate) fn build() -> Result<PathBuf> {
    let commit = commit()?;
    let cache = target_directory()?.join("released").join(&commit);
    if cache.is_dir() {
        return Ok(cache);
    }
    eprintln!("building release {commit:.8}, to be cached in {}", cache.display());
    // Outside the repository, whose cargo configuration must not apply.
    let sources = tempfile::tempdir()?;
    let archive = sources.path().join("sources.tar");
    run_tool(Command::new("git").args(["archive", &commit, "--output"]).arg(&archive)).map_err(
        |error| format!("{error}\nrun `git fetch --unshallow`, or name a build with --old DIR"),
    )?;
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
