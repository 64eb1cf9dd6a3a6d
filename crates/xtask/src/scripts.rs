//! `cargo xtask lint-scripts`: ruff on Python files, `mypy --strict` on those that are not tests, shellcheck on shell scripts,
//! and actionlint on workflows.
//!
//! Scripts are recognized by their extension or their `#!` line.

use std::path::Path;
use std::process::Command;

use crate::process::{exit_code, is_installed, skip};
use crate::repository::{File, Repository};

/// Lists the scripts that are exempt.
const EXEMPT: &str = ".ci/unlinted-scripts.txt";

/// Runs all linters, and returns the highest exit code.
pub(crate) fn lint(root: &Path) -> u8 {
    let repository = match Repository::read(root) {
        Ok(repository) => repository,
        Err(error) => {
            eprintln!("lint-scripts: cannot read the repository: {error}");
            return 1;
        }
    };
    let run = |(linter, arguments): (&str, Vec<&str>)| {
        if !is_installed(&mut Command::new(linter)) {
            return skip(root, linter, "it is not installed");
        }
        exit_code(Command::new(linter).args(arguments).current_dir(root))
    };
    commands(&repository).into_iter().map(run).max().unwrap_or(0)
}

/// Each linter that has something to check, with its arguments.
fn commands(repository: &Repository) -> Vec<(&str, Vec<&str>)> {
    let exempt: Vec<&str> = repository.text(EXEMPT).unwrap_or_default().lines().collect();
    let scripts = |extensions: &[&str], interpreters: &[&str]| -> Vec<&str> {
        let files = repository.files().iter().filter(|file| {
            extensions.iter().any(|extension| file.path.ends_with(extension))
                || runs_with(file, interpreters)
        });
        files.map(|file| file.path.as_str()).filter(|path| !exempt.contains(path)).collect()
    };
    let python = scripts(&[".py", ".pyi"], &["python", "python3"]);
    let source = python.iter().copied().filter(|path| !is_test(path)).collect();
    let mut workflows = scripts(&[".yml", ".yaml"], &[]);
    workflows.retain(|path| path.starts_with(".github/workflows/"));
    let linters: [(&str, &[&str], Vec<&str>); 5] = [
        ("ruff", &["check"], python.clone()),
        ("ruff", &["format", "--check"], python),
        ("mypy", &["--strict", "--scripts-are-modules"], source),
        ("shellcheck", &[], scripts(&[".sh"], &["sh", "bash"])),
        ("actionlint", &[], workflows),
    ];
    let needed = linters.into_iter().filter(|(.., files)| !files.is_empty());
    needed.map(|(linter, options, files)| (linter, [options, &files].concat())).collect()
}

/// Whether the `#!` line of `file` names one of `interpreters`.
fn runs_with(file: &File, interpreters: &[&str]) -> bool {
    let line = file.text.lines().next().and_then(|line| line.strip_prefix("#!"));
    line.is_some_and(|line| line.split(['/', ' ']).any(|word| interpreters.contains(&word)))
}

fn is_test(path: &str) -> bool {
    path.split('/').any(|part| matches!(part, "tests" | "conftest.py") || part.starts_with("test_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_scripts_are_linted_and_only_source_is_type_checked() {
        let files = [
            (EXEMPT, "old.py\nold"),
            ("old.py", ""),
            ("old", "#!/bin/sh"),
            (".github/workflows/ci.yml", ""),
            ("alerts.yml", ""),
            ("a.py", ""),
            ("b", "#!/usr/bin/env python3"),
            ("c", "#!/bin/bash -e"),
            ("d.sh", ""),
            ("lib.rs", "#![forbid(unsafe_code)]"),
            ("tests/e.py", ""),
        ];
        let files = files.map(|(path, text)| File { path: path.into(), text: text.into() });
        let repository = Repository::new(files.into());
        let line =
            |(linter, arguments): (&str, Vec<&str>)| format!("{linter} {}", arguments.join(" "));
        let expected = [
            "ruff check a.py b tests/e.py",
            "ruff format --check a.py b tests/e.py",
            "mypy --strict --scripts-are-modules a.py b",
            "shellcheck c d.sh",
            "actionlint .github/workflows/ci.yml",
        ];
        assert_eq!(commands(&repository).into_iter().map(line).collect::<Vec<_>>(), expected);
        assert_eq!(commands(&Repository::default()), []);
    }
}
