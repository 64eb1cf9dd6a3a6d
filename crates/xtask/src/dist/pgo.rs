//! Profile-guided optimization, for `cargo xtask dist --pgo` (decision 0066).
//!
//! 1. Build instrumented programs.
//! 2. Run [`TRAINING`] on them, and merge the profiles of its processes.
//! 3. Build again with the merged profile.
//!
//! Invariants
//! - Missing tools are reported before the first build.
//! - The two builds differ only in one compiler flag. A profile finds functions by their symbols, which depend on Cargo's settings
//!   and on the wrapper's path.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use super::{failed, named, stdout_of};
use crate::process::{exit_code, is_installed};
use crate::target_dir;

/// The environment variable that names `llvm-profdata`.
const PROFDATA: &str = "LLVM_PROFDATA";

/// The training load, and the programs that it needs.
const TRAINING: &str = "benches/performance/train";
const TRAINING_TOOLS: [&str; 3] = ["python3", "redis-benchmark", "redis-cli"];

/// Returns the optimized `atoll`. `compile` builds the programs with a wrapper of rustc, and returns the path of `atoll`.
pub(super) fn build(
    root: &Path,
    compile: impl Fn(&Path) -> io::Result<PathBuf>,
) -> io::Result<PathBuf> {
    let profdata = find_profdata()?;
    if let Some(tool) = TRAINING_TOOLS.iter().find(|tool| !is_installed(&mut Command::new(tool))) {
        return Err(failed(format!("--pgo needs {tool}: install python3 and redis-tools")));
    }
    let work = target_dir(root).join("pgo");
    let raw = work.join("raw");
    if work.exists() {
        fs::remove_dir_all(&work).map_err(named("remove", &work))?;
    }
    fs::create_dir_all(&raw).map_err(named("create", &raw))?;
    let instrumented = compile(&write_wrapper(&work, "-Cprofile-generate", "raw")?)?;
    let mut training = Command::new(root.join(TRAINING));
    training.current_dir(&work).args([&instrumented.with_file_name(""), &raw]);
    if exit_code(&mut training) != 0 {
        return Err(failed("the training load failed: see above".to_owned()));
    }
    let merged = work.join("merged");
    stdout_of(Command::new(profdata).args(["merge", "-o"]).args([&merged, &raw]))?;
    fs::remove_dir_all(&raw).map_err(named("remove", &raw))?;
    compile(&write_wrapper(&work, "-Cprofile-use", "merged")?)
}

/// Writes a wrapper of rustc that adds `flag` with the path of `file` in `work`.
fn write_wrapper(work: &Path, flag: &str, file: &str) -> io::Result<PathBuf> {
    let path = work.join("rustc-wrapper");
    let script = format!("#!/bin/sh\nexec \"$@\" {flag}=\"${{0%/*}}/{file}\"\n");
    fs::write(&path, script).map_err(named("write", &path))?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).map_err(named("write", &path))?;
    Ok(path)
}

/// An `llvm-profdata` of rustc's LLVM: the format of raw profiles changes between major versions.
fn find_profdata() -> io::Result<PathBuf> {
    let rustc = stdout_of(Command::new("rustc").arg("-vV"))?;
    let major = llvm_major(&rustc).ok_or_else(|| failed("rustc does not use LLVM".to_owned()))?;
    let libraries = stdout_of(Command::new("rustc").args(["--print", "target-libdir"]))?;
    let candidates = match env::var_os(PROFDATA).filter(|path| !path.is_empty()) {
        Some(path) => vec![path.into()],
        None => vec![
            Path::new(libraries.trim()).with_file_name("bin/llvm-profdata"),
            format!("llvm-profdata-{major}").into(),
            "llvm-profdata".into(),
        ],
    };
    let matches = |path: &PathBuf| {
        stdout_of(Command::new(path).arg("--version"))
            .is_ok_and(|version| llvm_major(&version) == Some(major))
    };
    candidates.into_iter().find(matches).ok_or_else(|| {
        failed(format!(
            "--pgo needs the llvm-profdata of LLVM {major}: run `rustup component add llvm-tools`, or set {PROFDATA} to its path"
        ))
    })
}

/// The major version of LLVM in the output of `rustc -vV` or `llvm-profdata --version`.
pub(super) fn llvm_major(version: &str) -> Option<u32> {
    let (_, rest) = version.split_once("LLVM version")?;
    rest.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}
