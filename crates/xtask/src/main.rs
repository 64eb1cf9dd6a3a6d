//! Developer commands, run as `cargo xtask COMMAND`; nothing here ships.
//!
//! - `ci [--fast | --all]` runs what CI runs.
//! - `dist` makes packages.
//! - `features` checks that all builds share their dependencies.
//! - `lint-scripts` lints Python and shell scripts, and the workflows.
//! - `monitoring` makes the alerts and the dashboard.
//! - `release` builds and checks all files of a release.
//! - `sim …` runs the deterministic simulator.
//! - `sim-reference` generates the page of the simulator's invariants, faults and features.
//! - `test [FILTER]` runs the quick tests of what has changed, and `test --slow` the slow tier.
//! - `tidy` checks the rules of the project that compilers and linters do not know.
//! - `upgrade-test` upgrades a cluster of the last release.
//! - `wheel-notices` collects the third-party licences of the Python wheel.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

mod test;

mod release;

mod ci;
mod dist;
mod features;
mod scripts;
mod sim;
mod slow;
mod upgrade;

mod tidy;

mod monitoring;
mod sim_reference;

mod process;
mod repository;
mod source;
mod timing;

const USAGE: &str = "\
usage: cargo xtask COMMAND

  ci [--fast | --all]    everything that CI checks; --fast leaves out tests and simulation, --all adds packages,
                         Terraform deployments, the upgrade test, more seeds, all seeded bugs and Porcupine on a cluster
  dist [--out DIR]       build the Debian package, the archive and the container file, in target/dist
  dist --pgo             the same with profile-guided optimization; needs llvm-profdata and builds twice
  dist --binary PATH     the same from a program that is built, and those beside it
  features               check that tests enable no additional features of dependencies
  lint-scripts           ruff, mypy, shellcheck and actionlint
  monitoring             rebuild monitoring/ from the figures
  monitoring --short DIR the same below DIR, with alerts that take seconds, for tests
  release [PART...]      build a release in target/dist, and check it by installing its files; takes the options of dist,
                         and --no-check or --no-build. The parts are server, chart, npm, python and crates
  sim --seeds N [--from S] [--time SPAN]     simulate seeds; `sim run --help` has the rest
  sim --seed S [--trace]                     simulate one seed
  sim replay FILE | sim shrink FILE          run a failure again, or make it small
  sim enumerate | sim mutants                crash images; seeded bugs that must be found
  sim list-mutants                           the table of all seeded bugs
  sim-reference          rebuild the page of the simulator's invariants, faults and features from its sources
  test [FILTER]          quick unit tests of the changed crates; with FILTER also slow ones, and black-box tests
  test --slow [FILTER]   the tests that `cargo test --workspace` leaves out, with an optimized node
  test --slow --part P   one part of them: models, scenarios, components, black-box or exclusive
  tidy                   check the project's own rules
  upgrade-test           upgrade a cluster of the last release under load; see --help
  wheel-notices          collect the third-party licences of the Python wheel; pip runs this
";

/// Exit code of a command line that was not understood.
const EXIT_USAGE: u8 = 2;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let Some(root) = workspace_root() else {
        eprintln!("xtask: no workspace here: run it inside the repository");
        return ExitCode::FAILURE;
    };
    match arguments.as_slice() {
        ["ci"] => ci::run(&root, ci::Scope::Full),
        ["ci", "--all"] => ci::run(&root, ci::Scope::All),
        ["ci", "--fast"] => ci::run(&root, ci::Scope::WithoutTests),
        ["dist", arguments @ ..] => dist::run(&root, arguments).unwrap_or_else(refuse),
        ["monitoring", arguments @ ..] => monitoring::run(&root, arguments).unwrap_or_else(refuse),
        ["release", arguments @ ..] => release::run(&root, arguments).unwrap_or_else(refuse),
        ["sim", arguments @ ..] => sim::run(&root, arguments).unwrap_or_else(refuse),
        ["sim-reference"] => sim_reference::run(&root),
        ["test"] => test::run(&root, None),
        ["test", "--slow", arguments @ ..] => slow::run(&root, arguments).unwrap_or_else(refuse),
        ["features"] => ExitCode::from(features::check(&root)),
        ["test", filter] => test::run(&root, Some(filter)),
        ["lint-scripts"] => ExitCode::from(scripts::lint(&root)),
        ["tidy"] => tidy::run(&root),
        ["upgrade-test", arguments @ ..] => ExitCode::from(upgrade::run(&root, arguments)),
        ["wheel-notices"] => dist::notices::run_for_wheel(&root),
        ["help" | "--help" | "-h"] => {
            say(USAGE.trim_end());
            ExitCode::SUCCESS
        }
        _ => refuse(),
    }
}

fn refuse() -> ExitCode {
    eprint!("{USAGE}");
    ExitCode::from(EXIT_USAGE)
}

/// The nearest folder above this one that holds the workspace's manifest.
fn workspace_root() -> Option<PathBuf> {
    let here = std::env::current_dir().ok()?;
    let declares_workspace = |folder: &Path| {
        std::fs::read_to_string(folder.join("Cargo.toml"))
            .is_ok_and(|manifest| manifest.lines().any(|line| line.trim() == "[workspace]"))
    };
    here.ancestors().find(|folder| declares_workspace(folder)).map(PathBuf::from)
}

/// Where cargo puts what it builds.
fn target_dir(root: &Path) -> PathBuf {
    root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Prints one result line on stdout.
#[expect(clippy::print_stdout, reason = "the one place that prints results")]
fn say(line: &str) {
    println!("{line}");
}
