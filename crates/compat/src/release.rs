//! Identifies the sources and programs of a release, and builds them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::baseline::Baselines;
use crate::programs::{Programs, cargo, run_tool, target_directory};

/// The commit of `checkout`, which must have no uncommitted changes outside `tests/compat`.
pub(crate) fn checked_out(checkout: &Path) -> Result<String> {
    let git =
        |line: &str| run_tool(Command::new("git").arg("-C").arg(checkout).args(line.split(' ')));
    let changes = git("status --porcelain -- . :!tests/compat")?;
    if !changes.is_empty() {
        return Err(format!("recording needs a clean checkout, but found:\n{changes}").into());
    }
    Ok(git("rev-parse HEAD")?.trim().to_owned())
}

/// Fails unless `programs` were built from `commit`.
pub(crate) async fn check_programs(programs: &Programs, commit: &str) -> Result<()> {
    for line in ["atoll --version", "loadgen --version"] {
        let version = programs.stdout(Path::new("."), line).await?;
        if !version.contains(&format!("({commit:.8})")) {
            let fix = "name its programs with --programs DIR";
            return Err(format!("{} is not a build of {commit:.8}; {fix}", version.trim()).into());
        }
    }
    Ok(())
}

/// The directory with the programs of `release`, by default the last one. The first call builds them from the git history.
pub(crate) fn build(release: Option<&str>) -> Result<PathBuf> {
    let releases = Baselines::of_repository().releases()?;
    let releases: Vec<_> = releases.into_iter().map(|release| release.commit).collect();
    let prefix = release.unwrap_or_default();
    let Some(commit) = releases.iter().rfind(|commit| commit.starts_with(prefix)) else {
        return Err(format!("`{prefix}` is not a recorded release; use one of {releases:?}").into());
    };
    let cache = target_directory(Path::new("."))?.join("released").join(commit);
    if cache.is_dir() {
        return Ok(cache);
    }
    eprintln!("building release {commit:.8}, to be cached in {}", cache.display());
    // Outside the repository, whose cargo configuration must not apply.
    let sources = tempfile::tempdir()?;
    let archive = sources.path().join("sources.tar");
    run_tool(Command::new("git").args(["archive", commit, "--output"]).arg(&archive)).map_err(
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
