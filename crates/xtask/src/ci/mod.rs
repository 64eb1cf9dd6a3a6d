//! `cargo xtask ci`: everything that CI checks. It needs a C compiler, and a registry for cargo.
//!
//! 1. Formatting and the project's rules are checked while the tests are built.
//! 2. The quick tier runs: `cargo test --workspace`.
//! 3. The simulator runs its seeds, and then the slow tier: `cargo xtask test --slow`. A test that ran in neither tier is a failure.
//!
//! Black-box tests mostly wait, so lints and other checks run beside each tier at low CPU priority. The output of a tier is
//! printed when it ends.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Instant;

use crate::process::{cargo, exit_code, is_installed, skip};
use crate::{compat, say, scripts, slow, target_dir, tidy};

mod tiers;

/// How much of the plan to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Everything.
    Full,
    /// Everything, and the slow checks: packages, deployments, the upgrade test, seeded bugs, Porcupine and ARM.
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
    /// Builds the slow tier, including the optimized `atoll` and simulator.
    BuildSlowTier,
    /// The optimized simulator, with these arguments.
    Simulator(&'static [&'static str]),
    /// The compatibility checker, with these arguments.
    Compat(&'static [&'static str]),
    /// A script of the repository, and its arguments.
    Script(&'static str),
    /// Porcupine on a cluster of the `atoll` that was built with the tests.
    Porcupine,
    /// cargo-deny with these arguments.
    Deny(&'static [&'static str]),
}

/// Links that lead nowhere, and whatever else rustdoc warns of. But links to private items help readers of the sources, and
/// comments of arguments are help texts, which may say `<TIME>`.
const RUSTDOCFLAGS: &str =
    "-D warnings -A rustdoc::private_intra_doc_links -A rustdoc::invalid_html_tags";

/// One tier of tests, and the checks around it.
#[derive(Debug)]
struct Stage {
    /// Steps that run first.
    before: Vec<Step>,
    /// Steps that run beside those. They must not need cargo's lock.
    beside_build: Vec<Step>,
    /// The arguments of cargo that run the tier.
    tests: &'static [&'static str],
    /// Steps that run beside the tests.
    beside: Vec<Step>,
}

/// Checks that compile nothing.
const SOURCE_CHECKS: [Step; 4] =
    [Step::Cargo(&["fmt", "--all", "--check"]), Step::Tidy, Step::Features, Step::LintScripts];

/// The lints beside the quick tier.
const FIRST_LINTS: [Step; 2] =
    [Step::Script("monitoring/tests/run quick"), Step::Script("tests/linearizability/run quick")];

/// The lints beside the slow tier.
const LINTS: [Step; 6] = [
    Step::Cargo(&["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]),
    Step::Docs(&["doc", "--workspace", "--no-deps", "--keep-going"]),
    Step::Beside("benches/rivals", &["clippy", "--all-targets"]),
    Step::Beside("fuzz", &["clippy", "--all-targets"]),
    Step::Beside("bindings/python", &["clippy"]),
    Step::Deny(&["deny", "check", "--hide-inclusion-graph", "bans", "licenses", "sources"]),
];

const PORCUPINE: &str = "tests/linearizability/run";

/// The niceness of the steps beside the tests.
const LOW_PRIORITY: i32 = 10;

/// Runs the checks of `scope`.
pub(crate) fn run(root: &Path, scope: Scope) -> ExitCode {
    let result = match scope {
        Scope::WithoutTests => {
            run_steps(root, &[SOURCE_CHECKS.as_slice(), &FIRST_LINTS, &LINTS].concat())
        }
        Scope::Full | Scope::All => run_tiers(root, scope),
    };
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

fn run_tiers(root: &Path, scope: Scope) -> Result<(), u8> {
    let quick = quick_stage(scope).run(root)?;
    let slow = slow_stage(scope).run(root)?;
    let not_run = tiers::not_run(&quick, &slow);
    for test in &not_run {
        say(&format!("ci: {test} ran in neither tier"));
    }
    let count = tiers::results(&quick).count();
    say(&format!("ci: {} passed, {} failed", count - not_run.len(), not_run.len()));
    if count > 0 && not_run.is_empty() { Ok(()) } else { Err(1) }
}

fn quick_stage(scope: Scope) -> Stage {
    let mut before = Vec::new();
    if scope == Scope::All {
        before.extend([
            Step::Cargo(&["xtask", "dist"]),
            Step::Script("tests/packages/ten-steps.sh"),
            Step::Script("packaging/tests/run"),
            Step::Script("terraform/tests/run full"),
            Step::Script("monitoring/tests/run full"),
        ]);
    }
    before.extend([
        Step::Cargo(&["test", "--workspace", "--no-run"]),
        Step::Script("bindings/python/tests/install"),
        Step::Compat(&["compat"]),
    ]);
    if scope == Scope::All {
        before.push(Step::Compat(&["upgrade-test"]));
    }
    let tests = &["test", "--workspace", "--no-fail-fast"];
    let mut beside = FIRST_LINTS.to_vec();
    beside.push(Step::Beside("benches/rivals", &["test", "-p", "engines"]));
    beside.push(Step::Script("terraform/tests/run quick"));
    Stage { before, beside_build: SOURCE_CHECKS.to_vec(), tests, beside }
}

fn slow_stage(scope: Scope) -> Stage {
    let mut before = vec![Step::BuildSlowTier];
    if scope == Scope::All {
        before.extend([Step::Porcupine, Step::Simulator(&["mutants"])]);
        before.push(Step::Script("tests/arm/run"));
    }
    // A seed has a wall-clock limit, which it could exceed at low priority.
    before.extend([
        Step::Simulator(&["run", "--seeds", "1000"]),
        Step::Simulator(&["run", "--tier", "quic", "--seeds", "100"]),
        Step::Simulator(&["run", "--with", "serial", "--seeds", "200"]),
        Step::Simulator(&["run", "--with", "redis,serial", "--seeds", "100"]),
        Step::Simulator(&["run", "--with", "mixed", "--seeds", "200"]),
        Step::Simulator(&["run", "--with", "sick", "--seeds", "100"]),
        Step::Simulator(&["run", "--with", "feeds", "--seeds", "100"]),
        Step::Simulator(&["run", "--with", "data_types", "--seeds", "100"]),
        // These have full links. Saturated disks take longer to simulate, and have a scenario.
        Step::Simulator(&["run", "--with", "overload", "--from", "1", "--seeds", "2"]),
    ]);
    // This comes first, so that the tests get cargo's lock before clippy.
    let mut beside = vec![Step::Simulator(&["enumerate", "--images", "30000"])];
    beside.extend(LINTS);
    Stage { before, beside_build: Vec::new(), tests: &["xtask", "test", "--slow"], beside }
}

/// Runs `steps` beside `work`, with the given niceness.
fn run_beside<T>(
    root: &Path,
    steps: &[Step],
    niceness: i32,
    work: impl FnOnce() -> T,
) -> (T, Result<(), u8>) {
    std::thread::scope(|scope| {
        let checks = scope.spawn(|| {
            atoll_platform::lower_thread_priority(niceness);
            run_steps(root, steps)
        });
        (work(), checks.join().unwrap_or(Err(1)))
    })
}

impl Stage {
    /// Returns the output of the tests, or the exit code of a failure.
    fn run(&self, root: &Path) -> Result<String, u8> {
        let (built, checked) =
            run_beside(root, &self.beside_build, 0, || run_steps(root, &self.before));
        built.and(checked)?;
        let (tested, checked) =
            run_beside(root, &self.beside, LOW_PRIORITY, || self.run_tests(root));
        let (passed, output) =
            tested.unwrap_or_else(|error| (false, format!("ci: cannot run the tests: {error}")));
        // The output of passed tests would bury the failure of a check.
        if checked.is_ok() || !passed {
            say(&output);
        }
        if passed { checked.map(|()| output) } else { Err(1) }
    }

    /// Returns whether the tests passed, and their output.
    fn run_tests(&self, root: &Path) -> io::Result<(bool, String)> {
        let (path, name) = (target_dir(root).join("ci-tests.log"), self.tests.join(" "));
        say(&format!("==> cargo {name}: into {}", path.display()));
        let (log, started) = (File::create(&path)?, now());
        let status = cargo(root).args(self.tests).stdout(log.try_clone()?).stderr(log).status()?;
        say(&format!("    cargo {name}: {status}, {:.1} s", started.elapsed().as_secs_f64()));
        Ok((status.success(), String::from_utf8_lossy(&std::fs::read(path)?).into_owned()))
    }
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
            Self::BuildSlowTier => "build the slow tier".to_owned(),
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
            Self::BuildSlowTier => u8::from(slow::build(root).is_none()),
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
            Self::Deny(arguments) if is_installed(cargo(root).arg("deny")) => {
                exit_code(cargo(root).args(arguments))
            }
            Self::Deny(_) => skip(root, "cargo deny", "it needs `cargo install cargo-deny`"),
        }
    }
}

/// Fails if a dependency of the program, the simulator or the node's tests has other features than in `cargo test --workspace`:
/// each set of features compiles the node again.
fn check_features(root: &Path) -> u8 {
    let tree = |selection: &[&str]| -> Option<BTreeSet<String>> {
        let mut tree = cargo(root);
        tree.args(["tree", "--prefix", "none", "--format", "{p} {f}"]).args(selection);
        let text = String::from_utf8(tree.output().ok()?.stdout).ok()?;
        Some(text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
    };
    let Some(tests) = tree(&["--workspace"]) else { return 1 };
    let mut differing = BTreeSet::new();
    for (package, edges) in
        [("atolldb", "no-dev"), ("atoll-sim", "no-dev"), ("atoll-node", "normal,build,dev")]
    {
        let Some(alone) = tree(&["--edges", edges, "-p", package]) else { return 1 };
        differing.extend(alone.difference(&tests).cloned());
    }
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

#[expect(clippy::disallowed_methods, reason = "a developer's tool may time itself")]
fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests;
