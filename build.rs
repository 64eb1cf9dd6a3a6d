//! Finds the commit for `--version`. `loadgen/build.rs` links to this file.
//!
//! The sources are, in order: the variable `ATOLL_COMMIT`, `git archive`, and the checkout. Only the programs' packages have this
//! script, so a new commit recompiles no other crate.

use std::env;
use std::path::Path;
use std::process::{Command, ExitCode};

/// `git archive` replaces this with the hash (see `.gitattributes`).
const ARCHIVED: &str = "$Format:%H$";

fn main() -> ExitCode {
    println!("cargo::rerun-if-env-changed=ATOLL_COMMIT");
    let commit = match env::var("ATOLL_COMMIT") {
        Ok(commit) if commit.is_empty() => None,
        Ok(commit) if is_hash(&commit) => Some(commit),
        Ok(other) => {
            eprintln!("ATOLL_COMMIT is {other:?}: set it to a commit hash, or to nothing");
            return ExitCode::FAILURE;
        }
        Err(_) if is_hash(ARCHIVED) => Some(ARCHIVED.to_owned()),
        Err(_) => checked_out(),
    };
    let mut version = env!("CARGO_PKG_VERSION").to_owned();
    if let Some(commit) = commit {
        println!("cargo::rustc-env=ATOLL_BUILD_COMMIT={commit:.8}");
        version += &format!(" ({commit:.8})");
    }
    println!("cargo::rustc-env=ATOLL_BUILD_VERSION={version}");
    ExitCode::SUCCESS
}

fn is_hash(text: &str) -> bool {
    text.len() >= 7 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn checked_out() -> Option<String> {
    // Sources that were unpacked inside another repository must not report its commit.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let branch = git(&["rev-parse", "--symbolic-full-name", "HEAD"])?;
    for name in ["HEAD", "logs/HEAD", "reftable", &branch] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Cargo treats a missing file as changed in every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
