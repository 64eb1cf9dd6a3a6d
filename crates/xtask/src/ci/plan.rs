//! The steps of CI and their lanes (decision 0039).
//!
//! Invariants:
//! - Both builds write `target/debug/atoll` and `atoll-sim`. Nothing uses these during the optimized build, or builds them after it.
//! - Tests with real timeouts run in the main lane, with only idle lanes beside them.
//! - After the optimized build, tests outside the lane of the lints do not call cargo, because that lane holds its lock.
//!
//! In a command, `$XTASK` is this program, and `$TARGET_DIR` is cargo's target directory.

use super::Scope;
use super::lanes::{Lane, Priority, Step};
use crate::slow::{self, Part};

pub(super) const QUICK: &str = "quick-tier";
const TOOLS: &str = "tools";
const BUILD: &str = "build";
const OPTIMIZED: &str = "optimized-build";

/// Links that lead nowhere, and whatever else rustdoc warns of. But links to private items help readers of the sources, and
/// comments of arguments are help texts, which may say `<TIME>`.
const RUSTDOC_LINTS: &str =
    "-D warnings -A rustdoc::private_intra_doc_links -A rustdoc::invalid_html_tags";

/// Cargo's messages about the first build.
const QUICK_PROGRAMS: &str = r#""$TARGET_DIR/ci/quick.json""#;

/// The same, followed by those about the optimized build.
const SLOW_PROGRAMS: &str = r#""$TARGET_DIR/ci/slow.json""#;

/// Completes and checks the release that the step `dist` has begun.
const RELEASE: &str = r#"if command -v helm >/dev/null && [ -n "$ATOLL_SYSROOT" ]
    then "$XTASK" release --no-check chart npm python crates && "$XTASK" release --no-build
    else .ci/skip release 'it needs Helm and ATOLL_SYSROOT'; fi"#;

/// The additional simulations of `--all`.
const BATCHES: [(&str, &str); 9] = [
    ("more-seeds", "run --seeds 1000"),
    ("more-quic-seeds", "run --tier quic --seeds 100"),
    ("serial-seeds", "run --with serial --seeds 200"),
    ("redis-seeds", "run --with redis,serial --seeds 100"),
    ("mixed-seeds", "run --with mixed --seeds 200"),
    ("sick-seeds", "run --with sick --seeds 100"),
    ("feed-seeds", "run --with feeds --seeds 100"),
    ("data-type-seeds", "run --with data_types --seeds 100"),
    ("overload-seeds", "run --with overload --from 1 --seeds 2"),
];

/// The lanes of `scope`. `tenth` selects the mutants, the seeds and the random queries.
pub(super) fn lanes(scope: Scope, tenth: u64) -> Vec<Lane> {
    let normal = |steps| Lane { priority: Priority::Normal, steps };
    let idle = |steps| Lane { priority: Priority::Idle, steps };
    if scope == Scope::WithoutTests {
        return vec![normal([source_checks(), first_lints(), lints()].concat())];
    }
    // Only `.ci/run` sets the variable.
    let tools = Step::new(TOOLS, r#"[ -z "$ATOLL_CI_CACHE" ] || .ci/install "$ATOLL_CI_CACHE""#);
    // Its providers have a start timeout, so it cannot be idle. It uses the core that is free while the node is optimized.
    let terraform = Step::new("terraform", "terraform/tests/run quick").after("client-tests");
    let first_lints = first_lints().into_iter().map(|step| step.after("python-package"));
    let lints = lints().into_iter().map(|step| step.after(OPTIMIZED));
    vec![
        normal([unoptimized(scope), optimized(scope, tenth)].concat()),
        normal([vec![tools], source_checks(), vec![terraform]].concat()),
        idle(first_lints.chain(lints).collect()),
        idle(vec![
            models(scope, tenth).needs(BUILD).after("rustdoc"),
            slow_tests(Part::Scenarios, SLOW_PROGRAMS).needs(OPTIMIZED),
        ]),
        // Plain seeds come last, because they are short and keep two cores busy until the end.
        idle(vec![
            simulator("crash-images", "enumerate --images 30000"),
            simulator("quic-seeds", "run --tier quic --seeds 40"),
            simulator("seeds", &seeds(tenth)),
        ]),
    ]
}

/// The simulator's arguments for one tenth of the 3,000 plans that a release must pass.
pub(super) fn seeds(tenth: u64) -> String {
    format!("run --from {} --seeds 300", 300 * tenth)
}

/// The first half of the main lane.
fn unoptimized(scope: Scope) -> Vec<Step> {
    let mut steps = Vec::new();
    if scope == Scope::All {
        steps.extend([
            Step::new("dist", r#""$XTASK" dist"#).after(TOOLS),
            Step::new("ten-steps", "tests/packages/ten-steps.sh").needs("dist"),
            Step::new("packaging", "packaging/tests/run").needs("dist"),
            Step::new("release", RELEASE).needs("dist"),
            Step::new("deployments", "terraform/tests/run full"),
            Step::new("live-monitoring", "monitoring/tests/run full"),
        ]);
    }
    steps.extend([
        Step::new(BUILD, format!("cargo {} >{QUICK_PROGRAMS}", slow::BUILD.join(" "))),
        Step::new("python-package", "bindings/python/tests/install").after("scripts"),
        Step::new(QUICK, "cargo test --workspace --no-fail-fast").needs(BUILD),
        Step::new("client-tests", "bindings/check test"),
    ]);
    if scope == Scope::All {
        steps.push(Step::new("upgrade-test", r#""$XTASK" upgrade-test"#).needs(BUILD));
        let benches = "--bin=costs --bin=healing --bin=failover";
        steps.push(Step::new("bench-programs", format!("cargo build --workspace {benches}")));
        steps.push(Step::new("bench-engines", r#"benches/rivals/install "$TARGET_DIR/rivals""#));
    }
    steps
}

/// The second half of the main lane. The tests that mostly wait come first, while the idle lanes have work.
fn optimized(scope: Scope, tenth: u64) -> Vec<Step> {
    let build =
        format!("cargo {} --config=.cargo/optimized.toml '--test=*'", slow::BUILD.join(" "));
    let build = format!("cp {QUICK_PROGRAMS} {SLOW_PROGRAMS} && {build} >>{SLOW_PROGRAMS}");
    let mut steps = vec![Step::new(OPTIMIZED, build).needs(BUILD)];
    for part in [Part::BlackBox, Part::Exclusive, Part::Components] {
        steps.push(slow_tests(part, SLOW_PROGRAMS).needs(OPTIMIZED).after("terraform"));
    }
    let libraries = r#"tests/redis-clients/run "$TARGET_DIR/debug/atoll""#;
    steps.push(Step::new("redis-clients", libraries).needs(OPTIMIZED));
    let queries = r#"tests/indexes/against_postgres.py "$TARGET_DIR/debug/atoll""#;
    let sample = format!("{queries} --queries 500 --values 300 --seed {tenth}");
    steps.push(Step::new("queries", sample).needs(OPTIMIZED));
    if scope == Scope::All {
        steps.push(Step::new("more-queries", queries).needs(OPTIMIZED));
        let faults = r#"tests/indexes/under_faults.py "$TARGET_DIR/debug/atoll""#;
        steps.push(Step::new("index-faults", faults).needs(OPTIMIZED));
        let porcupine = r#"tests/linearizability/run "$TARGET_DIR/debug/atoll""#;
        steps.push(Step::new("porcupine", porcupine).needs(OPTIMIZED));
        for (name, options) in [
            ("porcupine-local", "-wan"),
            ("porcupine-local-mutant", "-wan -seconds 1 -mutant write-skips-holder"),
            ("porcupine-local-nine", "-replicas 3"),
        ] {
            steps.push(Step::new(name, format!("{porcupine} -local {options}")).needs(OPTIMIZED));
        }
        // The upgrade test has built the last release.
        let upgrade =
            format!(r#"{porcupine} -wan -upgrade-from "$TARGET_DIR"/released/f64c48b9*/atoll"#);
        steps.push(Step::new("porcupine-upgrade", upgrade).needs(OPTIMIZED));
        // This could starve the idle seeds for longer than their deadlock timeout.
        steps.push(simulator("mutants", "mutants").after("seeds").after("cargo-deny"));
        steps.extend(BATCHES.map(|(name, arguments)| simulator(name, arguments)));
        let suite = r#"tests/redis-suite/with-cluster "$TARGET_DIR/debug/atoll""#;
        steps.push(Step::new("redis-suite", suite).needs(OPTIMIZED));
        steps
            .push(Step::new("benchmarks", r#"benches/smoke "$TARGET_DIR/debug""#).needs(OPTIMIZED));
        let git = r#"tests/conformance/git-dependency "$TARGET_DIR/debug/atoll" "$TARGET_DIR/git""#;
        steps.push(Step::new("git-dependency", git).needs(OPTIMIZED));
        steps.push(Step::new("arm", "tests/arm/run").needs(OPTIMIZED));
    } else {
        steps.push(simulator("mutants", &format!("mutants --time-per 3m --tenth {tenth}")));
    }
    steps
}

/// Checks that compile nothing.
fn source_checks() -> Vec<Step> {
    vec![
        Step::new("format", "cargo fmt --all --check"),
        Step::new("tidy", r#""$XTASK" tidy"#),
        Step::new("features", r#""$XTASK" features"#),
        Step::new("scripts", r#""$XTASK" lint-scripts"#),
    ]
}

/// The lints beside the quick tier. Rustdoc comes last, so that the tests get cargo's lock first.
fn first_lints() -> Vec<Step> {
    let doc = "cargo doc --workspace --no-deps --keep-going";
    vec![
        Step::new("monitoring", "monitoring/tests/run quick"),
        Step::new("linearizability", "tests/linearizability/run quick"),
        Step::new("rustdoc", format!("RUSTDOCFLAGS='{RUSTDOC_LINTS}' {doc}")),
    ]
}

/// The lints beside the slow tier.
fn lints() -> Vec<Step> {
    let deny = "if cargo deny --version >/dev/null 2>&1; \
                then cargo deny check --hide-inclusion-graph bans licenses sources; \
                else .ci/skip 'cargo deny' 'it needs `cargo install cargo-deny`'; fi";
    vec![
        Step::new("client-lints", "bindings/check lint"),
        Step::new("clippy", "cargo clippy --workspace --all-targets --keep-going -- -D warnings"),
        other_workspace("clippy-rivals", "benches/rivals", "clippy --all-targets"),
        other_workspace("clippy-fuzz", "tests/fuzz", "clippy --all-targets"),
        other_workspace("clippy-python", "bindings/python", "clippy"),
        Step::new("cargo-deny", deny),
    ]
}

/// Without `--all`, the model of transactions runs a tenth of its 4,000 seeds. All of them take 11 minutes of CPU time.
fn models(scope: Scope, tenth: u64) -> Step {
    let mut step = slow_tests(Part::Models, QUICK_PROGRAMS);
    if scope != Scope::All {
        let (first, end) = (400 * tenth, 400 * (tenth + 1));
        step.line = format!("ATOLL_TRANSACTION_SEEDS={first}..{end} {}", step.line);
    }
    step
}

fn slow_tests(part: Part, programs: &str) -> Step {
    let name = part.name();
    Step::new(name, format!(r#"ATOLL_TEST_PROGRAMS={programs} "$XTASK" test --slow --part {name}"#))
}

fn simulator(name: &'static str, arguments: &str) -> Step {
    let line =
        format!(r#"ATOLL_TEST_PROGRAMS={SLOW_PROGRAMS} "$TARGET_DIR/debug/atoll-sim" {arguments}"#);
    Step::new(name, line).needs(OPTIMIZED)
}

/// Cargo in another workspace, with the target directory of this one. Default features need a C++ compiler, and are off.
fn other_workspace(name: &'static str, folder: &str, arguments: &str) -> Step {
    let cargo = r#"CARGO_TARGET_DIR="$TARGET_DIR" cargo"#;
    Step::new(name, format!("cd {folder} && {cargo} {arguments} --no-default-features"))
}
