//! `cargo xtask test [FILTER]`: the tests to run after an edit.
//!
//! Runs the quick unit tests of the crates that differ from the last commit, or of all crates if none does. With a filter it runs
//! the matching unit and black-box tests of both tiers. Nothing is optimized, and the largest crates are incremental.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, ExitCode};

use crate::process::{cargo, exit_code};
use crate::say;

const INCREMENTAL: &str = "--config=.cargo/incremental.toml";

/// Folders with their packages.
const PACKAGES: [(&str, &str); 22] = [
    ("src/", "atolldb"),
    ("crates/node/", "atoll-node"),
    ("crates/admin/", "atoll-admin"),
    ("crates/compat/", "atoll-compat"),
    ("crates/lua/", "atoll-lua"),
    ("crates/gateway/", "atoll-gateway"),
    ("crates/gateway-core/", "atoll-gateway-core"),
    ("crates/console/", "atoll-console"),
    ("crates/backup/", "atoll-backup"),
    ("crates/format/", "atoll-format"),
    ("crates/protocol/", "atoll-protocol"),
    ("crates/storage/", "atoll-storage"),
    ("crates/sim/", "atoll-sim"),
    ("crates/quic/", "atoll-quic"),
    ("crates/client/", "atoll-client"),
    ("crates/launcher/", "atoll-launcher"),
    ("crates/platform/", "atoll-platform"),
    ("crates/prng/", "atoll-prng"),
    ("crates/rows/", "atoll-rows"),
    ("crates/seeded-bug/", "atoll-seeded-bug"),
    ("crates/xtask/", "xtask"),
    ("loadgen/", "atoll-loadgen"),
];

/// Runs the tests, and stops at the first failure.
pub(crate) fn run(root: &Path, filter: Option<&str>) -> ExitCode {
    let mut git = Command::new("git");
    let status = git.args(["status", "--porcelain", "--no-renames"]).current_dir(root).output();
    let status = status.map(|status| String::from_utf8_lossy(&status.stdout).into_owned());
    let status = status.unwrap_or_default();
    let changed: Vec<&str> = status.lines().filter_map(|line| line.get(3..)).collect();
    for arguments in commands(&changed, filter) {
        say(&format!("==> cargo {}", arguments.join(" ")));
        let code = exit_code(cargo(root).arg(INCREMENTAL).args(arguments));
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
    let mut commands: Vec<Vec<&str>> = packages
        .iter()
        .map(|package| match *package {
            "xtask" | "atoll-compat" => {
                vec!["test", "-p", package, "--bins"]
            }
            _ => vec!["test", "-p", package, "--lib"],
        })
        .collect();
    if packages.is_empty() {
        commands.push(vec!["test", "--workspace", "--lib"]);
    }
    if let Some(filter) = filter {
        commands.push(vec!["test", "-p", "atolldb", "--test", "cluster"]);
        commands.iter_mut().for_each(|command| command.extend([filter, "--", "--include-ignored"]));
    }
    commands
}

#[cfg(test)]
mod tests {
    fn lines(changed: &[&str], filter: Option<&str>) -> Vec<String> {
        super::commands(changed, filter).iter().map(|command| command.join(" ")).collect()
    }

    #[test]
    fn only_the_changed_crates_are_tested() {
        assert_eq!(lines(&["src/cli/ring.rs", "README.md"], None), ["test -p atolldb --lib"]);
        assert_eq!(lines(&["crates/storage/src/wal.rs"], None), ["test -p atoll-storage --lib"]);
    }

    #[test]
    fn black_box_tests_run_only_by_name() {
        assert!(lines(&[], None).iter().all(|line| !line.contains("cluster")));
        assert_eq!(
            lines(&["crates/client/src/lib.rs"], Some("grants")),
            [
                "test -p atoll-client --lib grants -- --include-ignored",
                "test -p atolldb --test cluster grants -- --include-ignored"
            ]
        );
    }
}
