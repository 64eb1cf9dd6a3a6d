//! `cargo xtask ci`: everything that CI checks. It needs a C compiler, and a registry for cargo.
//!
//! 1. The quick checks run first, and then the tests are built. Checks that start real clusters follow, at normal priority.
//! 2. `cargo test --workspace` runs in one lane. Its black-box tests mostly wait for timers.
//! 3. All other checks run in a second lane at the lowest CPU priority, and stop at their first failure.
//!
//! The output of the tests is printed last.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Instant;

use crate::process::{cargo, exit_code, is_installed};
use crate::{compat, say, scripts, target_dir, tidy};

/// How much of the plan to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Everything.
    Full,
    /// Everything, and the slow checks: packages, deployments, the upgrade test, seeded bugs and Porcupine.
    All,
    /// Everything but the tests: a minute between two edits.
    WithoutTests,
}

/// One step of the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// `cargo` with these arguments.
    Cargo(&'static [&'static str]),
    /// `cargo doc` with every warning denied.
    Docs(&'static [&'static str]),
    /// The rules in `tidy`, in this process.
    Tidy,
    /// Checks that the node is compiled with the same features for tests, the program and the simulator.
    Features,
    /// The linters of Python and shell scripts.
    LintScripts,
    /// `cargo` in another workspace: its folder, and the arguments. Its default features need a C++ compiler, and are off.
    Beside(&'static str, &'static [&'static str]),
    /// The simulator that was built with the tests, with these arguments.
    Simulator(&'static [&'static str]),
    /// The compatibility checker, with these arguments.
    Compat(&'static [&'static str]),
    /// A script of the repository, and its arguments. It says itself what it lacks, and succeeds then.
    Script(&'static str),
    /// Porcupine on a cluster of the `atoll` that was built with the tests.
    Porcupine,
    /// cargo-deny with these arguments; it is installed first where it is missing.
    Deny(&'static [&'static str]),
}

/// Links that lead nowhere, and whatever else rustdoc warns of. But links to private items help readers of the sources, and
/// comments of arguments are help texts, which may say `<TIME>`.
const RUSTDOCFLAGS: &str =
    "-D warnings -A rustdoc::private_intra_doc_links -A rustdoc::invalid_html_tags";

/// The command of the first lane.
const TESTS: [&str; 3] = ["test", "--workspace", "--no-fail-fast"];

const PORCUPINE: &str = "tests/linearizability/run";

/// The niceness of the second lane.
const LOWEST_PRIORITY: i32 = 19;

/// Runs the checks of `scope`.
pub(crate) fn run(root: &Path, scope: Scope) -> ExitCode {
    let result = run_steps(root, &first_steps(scope)).and_then(|()| match scope {
        Scope::WithoutTests => run_steps(root, &second_lane(scope)),
        Scope::Full | Scope::All => run_lanes(root, scope).unwrap_or_else(|error| {
            eprintln!("ci: cannot run the tests: {error}");
            Err(1)
        }),
    });
    result.map_or_else(ExitCode::from, |()| ExitCode::SUCCESS)
}

/// Runs `steps` in order. The error is the exit code of the first one that fails.
fn run_steps(root: &Path, steps: &[Step]) -> Result<(), u8> {
    for step in steps {
        say(&format!("==> {}", step.describe()));
        let started = now();
        let code = step.perform(root);
        if code != 0 {
            say(&format!("ci: `{}` failed with exit code {code}", step.describe()));
            return Err(code);
        }
        say(&format!("    {:.1} s", started.elapsed().as_secs_f64()));
    }
    Ok(())
}

fn run_lanes(root: &Path, scope: Scope) -> io::Result<Result<(), u8>> {
    let path = target_dir(root).join("ci-tests.log");
    let log = File::create(&path)?;
    let mut tests = cargo(root).args(TESTS).stdout(log.try_clone()?).stderr(log).spawn()?;
    say(&format!("==> cargo {}: in the background, into {}", TESTS.join(" "), path.display()));
    if let Err(error) = rustix::process::nice(LOWEST_PRIORITY) {
        say(&format!("ci: the other checks run at normal priority: {error}"));
    }
    let checked = run_steps(root, &second_lane(scope));
    let passed = tests.wait()?.success();
    // The output of passed tests would bury the failure of a check.
    if checked.is_ok() || !passed {
        io::copy(&mut File::open(path)?, &mut io::stdout())?;
    }
    Ok(if passed { checked } else { Err(1) })
}

/// The steps that run alone.
fn first_steps(scope: Scope) -> Vec<Step> {
    let mut steps = vec![
        Step::Cargo(&["fmt", "--all", "--check"]),
        Step::Tidy,
        Step::Features,
        Step::LintScripts,
    ];
    if scope == Scope::All {
        steps.extend([
            Step::Cargo(&["xtask", "dist"]),
            Step::Script("tests/packages/ten-steps.sh"),
            Step::Script("packaging/tests/run"),
            Step::Script("terraform/tests/run full"),
            Step::Script("monitoring/tests/run full"),
        ]);
    }
    if scope != Scope::WithoutTests {
        steps.push(Step::Cargo(&["test", "--workspace", "--no-run"]));
        steps.push(Step::Script("bindings/python/tests/install"));
        steps.push(Step::Compat(&["compat"]));
    }
    if scope == Scope::All {
        steps.extend([
            Step::Compat(&["upgrade-test"]),
            Step::Porcupine,
            Step::Simulator(&["mutants"]),
        ]);
    }
    steps
}

/// The steps that run beside the tests. The simulator is first: it does not take cargo's build lock, which the tests need to start.
fn second_lane(scope: Scope) -> Vec<Step> {
    let mut steps = Vec::new();
    if scope != Scope::WithoutTests {
        steps.extend([
            Step::Simulator(&["run", "--seeds", "1000"]),
            Step::Simulator(&["run", "--tier", "quic", "--seeds", "100"]),
            Step::Simulator(&["run", "--with", "serial", "--seeds", "200"]),
            Step::Simulator(&["run", "--with", "redis,serial", "--seeds", "100"]),
            Step::Simulator(&["run", "--with", "mixed", "--seeds", "200"]),
            Step::Simulator(&["run", "--with", "sick", "--seeds", "100"]),
            Step::Simulator(&["run", "--with", "feeds", "--seeds", "100"]),
            Step::Simulator(&["enumerate", "--images", "30000"]),
            Step::Script("terraform/tests/run quick"),
            Step::Beside("benches/rivals", &["test", "-p", "engines"]),
        ]);
    }
    steps.extend([
        Step::Cargo(&["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]),
        Step::Docs(&["doc", "--workspace", "--no-deps", "--keep-going"]),
        Step::Beside("benches/rivals", &["clippy", "--all-targets"]),
        Step::Beside("fuzz", &["clippy", "--all-targets"]),
        Step::Beside("bindings/python", &["clippy"]),
        Step::Script("monitoring/tests/run quick"),
        Step::Script("tests/linearizability/run quick"),
        Step::Deny(&["deny", "check", "--hide-inclusion-graph", "bans", "licenses", "sources"]),
    ]);
    steps
}

impl Step {
    fn describe(self) -> String {
        match self {
            Self::Cargo(arguments) | Self::Deny(arguments) => {
                format!("cargo {}", arguments.join(" "))
            }
            Self::Docs(arguments) => {
                format!("RUSTDOCFLAGS='{RUSTDOCFLAGS}' cargo {}", arguments.join(" "))
            }
            Self::Tidy => "cargo xtask tidy".to_owned(),
            Self::Features => "cargo tree: one set of features".to_owned(),
            Self::Simulator(arguments) => format!("cargo xtask sim {}", arguments.join(" ")),
            Self::Compat(arguments) => format!("cargo xtask {}", arguments.join(" ")),
            Self::Porcupine => format!("{PORCUPINE} target/debug/atoll"),
            Self::Script(line) => line.to_owned(),
            Self::LintScripts => "cargo xtask lint-scripts".to_owned(),
            Self::Beside(folder, arguments) => {
                format!("cd {folder} && cargo {} --no-default-features", arguments.join(" "))
            }
        }
    }

    /// Performs the step and returns its exit code; 0 is success.
    fn perform(self, root: &Path) -> u8 {
        match self {
            Self::Cargo(arguments) => exit_code(cargo(root).args(arguments)),
            Self::Docs(arguments) => {
                exit_code(cargo(root).args(arguments).env("RUSTDOCFLAGS", RUSTDOCFLAGS))
            }
            Self::Tidy => u8::from(tidy::report(root) != 0),
            Self::Features => check_features(root),
            Self::Simulator(arguments) => {
                let mut simulator = Command::new(target_dir(root).join("debug/atoll-sim"));
                exit_code(simulator.args(arguments).current_dir(root))
            }
            Self::Compat(arguments) => compat::run(root, arguments),
            Self::Porcupine => {
                let mut script = Command::new(root.join(PORCUPINE));
                exit_code(script.arg(target_dir(root).join("debug/atoll")))
            }
            Self::Script(line) => {
                let (path, arguments) = line.split_once(' ').unwrap_or((line, ""));
                let mut script = Command::new(root.join(path));
                exit_code(script.args(arguments.split_whitespace()).current_dir(root))
            }
            Self::LintScripts => scripts::lint(root),
            Self::Beside(folder, arguments) => exit_code(&mut beside(root, folder, arguments)),
            Self::Deny(arguments) => match install_deny(root) {
                0 => exit_code(cargo(root).args(arguments)),
                // The registry may be a mirror that lacks it. Nothing of the product needs it.
                code => {
                    say(&format!(
                        "ci: cargo-deny cannot be installed (exit code {code}): its checks are skipped"
                    ));
                    0
                }
            },
        }
    }
}

/// Fails if a dependency of the program or the simulator has other features than in `cargo test --workspace`: each set of features
/// compiles the node again.
fn check_features(root: &Path) -> u8 {
    let tree = |selection: &[&str]| -> Option<BTreeSet<String>> {
        let mut tree = cargo(root);
        tree.args(["tree", "--prefix", "none", "--format", "{p} {f}"]).args(selection);
        let text = String::from_utf8(tree.output().ok()?.stdout).ok()?;
        Some(text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
    };
    let programs = ["atolldb", "atoll-sim"].map(|name| tree(&["--edges", "no-dev", "-p", name]));
    let (Some(tests), [Some(node), Some(simulator)]) = (tree(&["--workspace"]), programs) else {
        return 1;
    };
    let differing: BTreeSet<_> =
        node.difference(&tests).chain(simulator.difference(&tests)).collect();
    for line in &differing {
        say(&format!("{line}: tests enable more features; add them in [workspace.dependencies]"));
    }
    u8::from(!differing.is_empty())
}

/// Cargo for the workspace in `folder`, with the target directory of this one.
fn beside(root: &Path, folder: &str, arguments: &[&str]) -> Command {
    let mut command = cargo(&root.join(folder));
    command.env("CARGO_TARGET_DIR", target_dir(root));
    command.args(arguments).arg("--no-default-features");
    command
}

/// Installs cargo-deny unless it is there. Without optimisation that takes a minute, with it several.
fn install_deny(root: &Path) -> u8 {
    if is_installed(cargo(root).arg("deny")) {
        return 0;
    }
    let mut install = cargo(root);
    install.args(["install", "cargo-deny", "--version", "0.22.2", "--locked", "--quiet"]);
    exit_code(install.args(["--debug", "--config", "profile.dev.debug=false"]))
}

#[expect(clippy::disallowed_methods, reason = "a developer's tool may time itself")]
fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests;
