//! `cargo xtask release`: builds and checks all files of a release, and publishes nothing (`docs/internals/releasing.md`).
//!
//! 1. Check the tag and the tools, before anything is compiled.
//! 2. Build each part. `dist` writes the server's files, and every other part gets a folder beside them (`parts.rs`).
//! 3. `tests/packages/check-release` installs each part outside the checkout.
//!
//! A part that fails to build keeps its earlier files, and does not stop the other parts.

use std::io;
use std::path::Path;
use std::process::{Command, ExitCode};

use crate::dist::release::workspace_version;
use crate::dist::{self, failed, stdout_of};
use crate::process::exit_code;
use crate::say;

mod parts;

#[cfg(test)]
mod tests;

use parts::Part;

#[derive(Debug, PartialEq, Eq)]
struct Options {
    dist: dist::Options,
    parts: Vec<Part>,
    stages: Vec<Stage>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Build,
    Check,
}

/// The command; `None` if `arguments` are not understood.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Option<ExitCode> {
    if let Err(error) = release(root, &parse(arguments)?) {
        eprintln!("release: {error}");
        return Some(ExitCode::FAILURE);
    }
    Some(ExitCode::SUCCESS)
}

fn parse(arguments: &[&str]) -> Option<Options> {
    let (mut for_dist, mut named) = (Vec::new(), Vec::new());
    let mut stages = vec![Stage::Build, Stage::Check];
    let mut arguments = arguments.iter().copied();
    while let Some(argument) = arguments.next() {
        match argument {
            "--no-build" => stages.retain(|stage| *stage != Stage::Build),
            "--no-check" => stages.retain(|stage| *stage != Stage::Check),
            "--binary" | "--out" => for_dist.extend([argument, arguments.next()?]),
            "--pgo" => for_dist.push(argument),
            name => named.push(Part::ALL.into_iter().find(|part| part.name() == name)?),
        }
    }
    let parts = Part::ALL.into_iter().filter(|part| named.is_empty() || named.contains(part));
    let options = Options { dist: dist::parse(&for_dist)?, parts: parts.collect(), stages };
    (!options.stages.is_empty()).then_some(options)
}

fn release(root: &Path, options: &Options) -> io::Result<()> {
    let version = workspace_version(root)?;
    if options.stages.contains(&Stage::Build) {
        if root.join(".git").exists() {
            let git =
                |line: &str| stdout_of(Command::new("git").args(line.split(' ')).current_dir(root));
            let tags = git("tag --points-at HEAD --list v[0-9]*")?;
            check_tags(&version, &tags, &git("status --porcelain")?)?;
        }
        options.parts.iter().try_for_each(|part| part.check_tools())?;
    }
    let out = options.dist.out(root);
    let mut failures = Vec::new();
    for part in &options.parts {
        say(&format!("==> {}", part.name()));
        let result = options.stages.iter().try_for_each(|stage| match stage {
            Stage::Build => {
                let files = part.build(root, &options.dist)?;
                files.iter().for_each(|file| say(&file.display().to_string()));
                Ok(())
            }
            Stage::Check => {
                let mut check = Command::new(root.join("tests/packages/check-release"));
                execute(check.arg(&out).args([&version, part.name()]))
            }
        });
        if let Err(error) = result {
            eprintln!("release: {}: {error}", part.name());
            failures.push(part.name());
        }
    }
    if failures.is_empty() {
        return Ok(());
    }
    Err(failed(format!("fix the errors above, and repeat these parts: {}", failures.join(" "))))
}

/// The files of a tagged commit must be built from exactly that commit, and have the tag's version.
fn check_tags(version: &str, tags: &str, changes: &str) -> io::Result<()> {
    if let Some(tag) = tags.lines().find(|tag| tag.strip_prefix('v') != Some(version)) {
        return Err(failed(format!(
            "this commit is tagged {tag}, but Cargo.toml has version {version}: correct one of them"
        )));
    }
    if !tags.is_empty() && !changes.is_empty() {
        return Err(failed(format!(
            "the checkout differs from the tag v{version}: build in a clean one\n{changes}"
        )));
    }
    Ok(())
}

/// Runs `command` without capturing its output.
fn execute(command: &mut Command) -> io::Result<()> {
    match exit_code(command) {
        0 => Ok(()),
        code => Err(failed(format!("{} exited with {code}", command.get_program().display()))),
    }
}
