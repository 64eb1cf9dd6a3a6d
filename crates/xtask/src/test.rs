//! `cargo xtask test [FILTER]`: the tests to run after an edit.
//!
//! Runs the unit tests of the crates that differ from the last commit, and the simulator's scenarios if the node changed. With a
//! filter it runs the matching tests of those crates, and the matching black-box tests. Without a change it runs all unit tests.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, ExitCode};

use crate::process::{cargo, exit_code};
use crate::say;

/// Folders with their packages, and whether the simulator runs their code.
const PACKAGES: [(&str, &str, Simulated); 21] = [
    ("src/", "atolldb", Simulated::No),
    ("crates/node/", "atoll-node", Simulated::Yes),
    ("crates/admin/", "atoll-admin", Simulated::No),
    ("crates/compat/", "atoll-compat", Simulated::No),
    ("crates/lua/", "atoll-lua", Simulated::No),
    ("crates/gateway/", "atoll-gateway", Simulated::No),
    ("crates/console/", "atoll-console", Simulated::No),
    ("crates/backup/", "atoll-backup", Simulated::Yes),
    ("crates/format/", "atoll-format", Simulated::No),
    ("crates/protocol/", "atoll-protocol", Simulated::Yes),
    ("crates/storage/", "atoll-storage", Simulated::Yes),
    ("crates/sim/", "atoll-sim", Simulated::Yes),
    ("crates/quic/", "atoll-quic", Simulated::No),
    ("crates/client/", "atoll-client", Simulated::No),
    ("crates/launcher/", "atoll-launcher", Simulated::No),
    ("crates/platform/", "atoll-platform", Simulated::No),
    ("crates/prng/", "atoll-prng", Simulated::No),
    ("crates/rows/", "atoll-rows", Simulated::No),
    ("crates/seeded-bug/", "atoll-seeded-bug", Simulated::No),
    ("crates/xtask/", "xtask", Simulated::No),
    ("loadgen/", "atoll-loadgen", Simulated::No),
];

/// Some crates are optimized for the simulator. Unit tests do not need that, and compile faster without.
const UNOPTIMIZED: &str = "--config=.cargo/fast.toml";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Simulated {
    Yes,
    No,
}

/// Runs the tests, and stops at the first failure.
pub(crate) fn run(root: &Path, filter: Option<&str>) -> ExitCode {
    let mut git = Command::new("git");
    let status = git.args(["status", "--porcelain", "--no-renames"]).current_dir(root).output();
    let status = status.map(|status| String::from_utf8_lossy(&status.stdout).into_owned());
    let status = status.unwrap_or_default();
    let changed: Vec<&str> = status.lines().filter_map(|line| line.get(3..)).collect();
    for arguments in commands(&changed, filter) {
        say(&format!("==> cargo {}", arguments.join(" ")));
        let code = exit_code(cargo(root).args(arguments));
        if code != 0 {
            return ExitCode::from(code);
        }
    }
    ExitCode::SUCCESS
}

/// The arguments of cargo for the `changed` paths.
fn commands<'a>(changed: &[&str], filter: Option<&'a str>) -> Vec<Vec<&'a str>> {
    let package_of = |path: &str| PACKAGES.iter().find(|(folder, ..)| path.starts_with(folder));
    let packages: BTreeSet<&str> =
        changed.iter().filter_map(|path| Some(package_of(path)?.1)).collect();
    let is_simulated =
        |path: &&str| package_of(path).is_some_and(|(.., simulated)| *simulated == Simulated::Yes);
    let mut commands: Vec<Vec<&str>> = packages
        .iter()
        .map(|package| match *package {
            "xtask" | "atoll-compat" | "atoll-loadgen" => {
                vec!["test", "-p", package, "--bins", UNOPTIMIZED]
            }
            _ => vec!["test", "-p", package, "--lib", UNOPTIMIZED],
        })
        .collect();
    if packages.is_empty() {
        commands.push(vec!["test", "--workspace", "--lib", UNOPTIMIZED]);
    }
    if packages.is_empty() || changed.iter().any(is_simulated) {
        commands.push(vec!["test", "-p", "atoll-sim", "--test", "scenarios"]);
    }
    if filter.is_some() {
        commands.push(vec!["test", "-p", "atolldb", "--test", "cluster"]);
    }
    commands.iter_mut().for_each(|command| command.extend(filter));
    commands
}

#[cfg(test)]
mod tests {
    fn lines(changed: &[&str], filter: Option<&str>) -> Vec<String> {
        super::commands(changed, filter).iter().map(|command| command.join(" ")).collect()
    }

    #[test]
    fn only_the_changed_crates_are_tested() {
        assert_eq!(
            lines(&["src/cli/ring.rs", "README.md"], None),
            ["test -p atolldb --lib --config=.cargo/fast.toml"]
        );
        assert_eq!(
            lines(&["crates/storage/src/wal.rs"], None),
            [
                "test -p atoll-storage --lib --config=.cargo/fast.toml",
                "test -p atoll-sim --test scenarios"
            ]
        );
    }

    #[test]
    fn black_box_tests_run_only_by_name() {
        assert!(lines(&[], None).iter().all(|line| !line.contains("cluster")));
        assert_eq!(
            lines(&["crates/client/src/lib.rs"], Some("grants")),
            [
                "test -p atoll-client --lib --config=.cargo/fast.toml grants",
                "test -p atolldb --test cluster grants"
            ]
        );
    }
}
