//! `cargo xtask ci`: what CI runs, in order, stopping at the first failure with that step's exit code.
//!
//! The steps are data (`plan`), running them is a loop (`run`). Each step prints its command before it starts and its
//! duration when it ends. Needed are a C compiler, and a registry for cargo.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

use crate::{say, target_dir, tidy};

/// How much of the plan to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Everything.
    Full,
    /// Everything, and the packages: a release build, and machines to install it on.
    WithPackages,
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
    /// `cargo clippy` in a workspace beside this one: its folder, and its features. Only what its lints deny is an error.
    Beside(&'static str, &'static [&'static str]),
    /// The simulator that was built with the tests, with these arguments.
    Simulator(&'static [&'static str]),
    /// A script of the repository, and its arguments. It says itself what it lacks, and succeeds then.
    Script(&'static str),
    /// cargo-deny with these arguments; it is installed first where it is missing.
    Deny(&'static [&'static str]),
}

/// Links that lead nowhere, and whatever else rustdoc warns of. But links to private items help readers of the sources, and
/// comments of arguments are help texts, which may say `<TIME>`.
const RUSTDOCFLAGS: &str =
    "-D warnings -A rustdoc::private_intra_doc_links -A rustdoc::invalid_html_tags";

/// The profile of dependencies in `Cargo.toml`, so that workspaces beside this one find them built.
const PROFILE: [&str; 4] = [
    "--config",
    "profile.dev.debug='line-tables-only'",
    "--config",
    "profile.dev.package.'*'.opt-level=2",
];

/// Runs the steps of `scope`.
///
/// Nothing is printed after the last step: what it says last is what the whole says last.
pub(crate) fn run(root: &Path, scope: Scope) -> ExitCode {
    let steps = plan(scope);
    let count = steps.len();
    for (step, number) in steps.into_iter().zip(1..) {
        say(&format!("==> {number} of {count}: {}", step.describe()));
        let started = now();
        let code = step.perform(root);
        if number == count {
            return ExitCode::from(code);
        }
        if code != 0 {
            say(&format!("ci: `{}` failed with exit code {code}", step.describe()));
            return ExitCode::from(code);
        }
        say(&format!("    {:.1} s", started.elapsed().as_secs_f64()));
    }
    ExitCode::SUCCESS
}

/// The steps in order: cheap and telling ones first, the tests last.
fn plan(scope: Scope) -> Vec<Step> {
    let mut steps = vec![
        Step::Cargo(&["fmt", "--all", "--check"]),
        Step::Tidy,
        Step::Features,
        Step::Cargo(&["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]),
        Step::Docs(&["doc", "--workspace", "--no-deps", "--keep-going"]),
        Step::Beside("benches/costs", &[]),
        Step::Beside("benches/engines", &["--no-default-features"]),
        Step::Beside("benches/healing", &[]),
        Step::Beside("benches/services", &[]),
        Step::Beside("benches/wire", &[]),
        Step::Beside("fuzz", &["--no-default-features"]),
        Step::Script("monitoring/tests/run quick"),
        Step::Deny(&["deny", "check", "--hide-inclusion-graph", "bans", "licenses", "sources"]),
    ];
    if scope == Scope::WithPackages {
        steps.push(Step::Cargo(&["xtask", "dist"]));
        steps.push(Step::Script("tests/packages/ten-steps.sh"));
        steps.push(Step::Script("terraform/tests/run full"));
        steps.push(Step::Script("monitoring/tests/run full"));
    }
    if scope != Scope::WithoutTests {
        steps.extend([
            Step::Script("terraform/tests/run quick"),
            Step::Cargo(&["test", "--workspace", "--no-run"]),
            Step::Simulator(&["run", "--seeds", "1000", "--time", "3m"]),
            Step::Simulator(&["run", "--tier", "quic", "--seeds", "100", "--time", "1m"]),
            Step::Simulator(&["enumerate", "--images", "30000"]),
            Step::Cargo(&["test", "--workspace"]),
        ]);
    }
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
            Self::Script(line) => line.to_owned(),
            Self::Beside(folder, features) => {
                let words = [&["cd", folder, "&& cargo clippy --all-targets"], features].concat();
                words.join(" ")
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
            Self::Script(line) => {
                let (path, arguments) = line.split_once(' ').unwrap_or((line, ""));
                let mut script = Command::new(root.join(path));
                exit_code(script.args(arguments.split_whitespace()).current_dir(root))
            }
            Self::Beside(folder, features) => exit_code(&mut beside(root, folder, features)),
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

/// Cargo, in the folder `root`.
pub(crate) fn cargo(root: &Path) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root);
    command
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

/// Checks the workspace in `folder`, with the target directory of this one.
fn beside(root: &Path, folder: &str, features: &[&str]) -> Command {
    let mut command = cargo(&root.join(folder));
    command.env("CARGO_TARGET_DIR", target_dir(root));
    command.args(["clippy", "--all-targets"]).args(PROFILE).args(features);
    command
}

/// Installs cargo-deny unless it is there. Without optimisation that takes a minute, with it several.
fn install_deny(root: &Path) -> u8 {
    let mut version = cargo(root);
    version.args(["deny", "--version"]).stdout(Stdio::null()).stderr(Stdio::null());
    if version.status().is_ok_and(|status| status.success()) {
        return 0;
    }
    let mut install = cargo(root);
    install.args(["install", "cargo-deny", "--version", "0.22.2", "--locked", "--quiet"]);
    exit_code(install.args(["--debug", "--config", "profile.dev.debug=false"]))
}

/// Runs `command` to its end. A command that cannot start or dies from a signal counts as 1.
pub(crate) fn exit_code(command: &mut Command) -> u8 {
    match command.status() {
        Ok(status) => status.code().map_or(1, |code| u8::try_from(code).unwrap_or(1)),
        Err(error) => {
            eprintln!("ci: cannot start {:?}: {error}", command.get_program());
            1
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "a developer's tool may time itself")]
fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests;
