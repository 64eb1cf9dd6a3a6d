//! Checks the order and the scope of the plan, and runs lanes of stub commands.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use super::lanes::{Lane, Outcome, Priority, Runner, Step};
use super::tiers::not_run;
use super::{Part, Scope, conclude, plan, report, tenth};
use crate::timing::{self, Times};

/// For each step, all steps that have ended when it starts. Panics if the plan cannot finish.
fn predecessors(scope: Scope) -> BTreeMap<&'static str, BTreeSet<&'static str>> {
    let mut pending = Vec::new();
    for lane in plan::lanes(scope, 0) {
        let mut previous = None;
        for mut step in lane.steps {
            step.after.extend(previous.replace(step.name));
            pending.push(step);
        }
    }
    let mut ended = BTreeMap::<_, BTreeSet<_>>::new();
    while !pending.is_empty() {
        let is_ready = |step: &Step| step.after.iter().all(|name| ended.contains_key(name));
        let step = pending.remove(pending.iter().position(is_ready).expect("no step can start"));
        let earlier = step.after.iter().flat_map(|name| &ended[name]).chain(&step.after);
        assert_eq!(ended.insert(step.name, earlier.copied().collect()), None, "{}", step.name);
    }
    ended
}

/// The names of the steps that `scope` has and `other` lacks.
fn added(scope: Scope, other: Scope) -> String {
    let other = predecessors(other);
    predecessors(scope)
        .into_keys()
        .filter(|name| !other.contains_key(name))
        .collect::<Vec<_>>()
        .join(" ")
}

fn run(test: &str, lanes: Vec<Vec<Step>>) -> Vec<Outcome> {
    let folder = std::env::temp_dir().join(format!("atoll-ci-{test}-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let lanes = lanes.into_iter().map(|steps| Lane { priority: Priority::Normal, steps });
    let runner = Runner { root: &folder, logs: &folder, variables: &[], started: timing::now() };
    let outcomes = runner.run(&lanes.collect::<Vec<_>>());
    std::fs::remove_dir_all(&folder).unwrap();
    outcomes
}

#[test]
fn a_test_that_ran_in_neither_tier_is_found() {
    let quick = "test a ... ok\ntest b ... ignored, slow\ntest c ... ignored, slow\n\
                 test c ... ignored, slow\ntest src/lib.rs - d (line 1) ... ignored";
    let slow = "test a ... ok\ntest b - should panic ... ok\ntest c ... ok\ntest c ... ignored";
    assert_eq!(not_run(quick, slow), ["c", "src/lib.rs - d (line 1)"]);
}

#[test]
fn ci_permits_only_the_listed_skips() {
    let is_permitted = |check: &str, required: &str| {
        let mut skip = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.ci/skip"));
        skip.args([check, "a reason"]).env("ATOLL_TOOLS_REQUIRED", required);
        skip.output().unwrap().status.success()
    };
    assert!(is_permitted("the test", ""));
    assert!(!is_permitted("the test", "1"));
    assert!(is_permitted("the test of 10,000 connections", "1"));
}

#[test]
fn fast_leaves_out_the_tests_and_nothing_else() {
    assert_eq!(added(Scope::WithoutTests, Scope::Full), "");
    assert_eq!(
        added(Scope::Full, Scope::WithoutTests),
        "black-box build client-tests components crash-images exclusive models mutants optimized-build \
         python-package queries quic-seeds quick-tier redis-clients scenarios seeds terraform tools"
    );
}

#[test]
fn slow_checks_run_only_if_asked_for() {
    assert_eq!(added(Scope::Full, Scope::All), "");
    assert_eq!(
        added(Scope::All, Scope::Full),
        "arm bench-engines bench-programs benchmarks data-type-seeds deployments dist feed-seeds \
         git-dependency index-faults live-monitoring mixed-seeds more-queries more-quic-seeds more-seeds \
         overload-seeds packaging porcupine porcupine-local porcupine-local-mutant porcupine-local-nine \
         porcupine-upgrade redis-seeds redis-suite release serial-seeds sick-seeds ten-steps upgrade-test"
    );
}

#[test]
fn every_step_says_what_it_runs() {
    let steps: Vec<_> =
        plan::lanes(Scope::Full, 7).into_iter().flat_map(|lane| lane.steps).collect();
    let runs = |command: &str| steps.iter().any(|step| step.line.contains(command));
    for command in [
        "cargo fmt --all --check",
        "\" tidy",
        "\" features",
        "\" lint-scripts",
        "bindings/python/tests/install",
        "bindings/check lint",
        "bindings/check test",
        "cargo test --workspace --no-fail-fast",
        "monitoring/tests/run quick",
        "tests/linearizability/run quick",
        "tests/redis-clients/run",
        "tests/indexes/against_postgres.py",
        "terraform/tests/run quick",
        "run --from 2100 --seeds 300",
        "run --tier quic --seeds 40",
        "enumerate --images 30000",
        "mutants --time-per 3m --tenth 7",
        "cargo clippy --workspace --all-targets --keep-going -- -D warnings",
        "RUSTDOCFLAGS='-D warnings",
        "cargo deny check --hide-inclusion-graph bans licenses sources",
    ] {
        assert!(runs(command), "{command}");
    }
    for folder in ["benches/rivals", "tests/fuzz", "bindings/python"] {
        assert!(runs(&format!("cd {folder} && CARGO_TARGET_DIR=\"$TARGET_DIR\" cargo clippy")));
    }
    assert!(Part::ALL.iter().all(|part| runs(&format!("test --slow --part {}", part.name()))));
}

#[test]
fn the_benchmarks_have_no_unit_tests_since_no_step_would_run_them() {
    let benches = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../benches"));
    let mut pending = vec![benches.join("cluster/src"), benches.join("rivals/src")];
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else {
            let text = std::fs::read_to_string(&path).unwrap();
            assert!(!text.contains("test]"), "no step runs the tests in {}", path.display());
        }
    }
}

#[test]
fn no_build_or_other_normal_step_runs_beside_tests_with_timeouts() {
    for scope in [Scope::Full, Scope::All] {
        let before = predecessors(scope);
        let lanes =
            plan::lanes(scope, 0).into_iter().filter(|lane| lane.priority == Priority::Normal);
        let normal: Vec<_> = lanes.flat_map(|lane| lane.steps).map(|step| step.name).collect();
        for test in [plan::QUICK, "client-tests", "black-box", "exclusive", "components", "mutants"]
        {
            assert!(normal.contains(&test) && before[test].contains("tools"), "{test}");
            for other in normal.iter().filter(|other| **other != test) {
                assert!(
                    before[test].contains(other) || before[other].contains(test),
                    "{test}, {other}"
                );
            }
        }
        assert!(before["optimized-build"].contains(plan::QUICK));
    }
    assert!(predecessors(Scope::All)["optimized-build"].contains("upgrade-test"));
}

#[test]
fn a_failure_skips_only_the_steps_that_need_it() {
    let first =
        vec![Step::new("a", "echo out; echo err >&2; touch a; exit 3"), Step::new("b", "true")];
    let second = vec![
        Step::new("c", "test -f a").after("a"),
        Step::new("d", "true").needs("a"),
        Step::new("e", "true").needs("d"),
        Step::new("f", "true").needs("b"),
    ];
    let mut outcomes = run("failure", vec![second, first]);
    outcomes.sort_by_key(|step| step.name);
    let statuses: Vec<_> = outcomes.iter().map(Outcome::status).collect();
    assert_eq!(statuses, ["FAILED", "ok", "ok", "skipped", "skipped", "ok"]);
    assert_eq!(report::failures(&outcomes), ["ci: a failed:", "  | out", "  | err"]);
    assert!(!conclude(&outcomes, Scope::WithoutTests));
}

#[test]
fn a_run_passes_only_if_all_tests_ran() {
    let passes = |quick: &str, slow: &str| {
        let echo = |name, text| Step::new(name, format!("echo {text}"));
        let steps = vec![echo(plan::QUICK, quick), echo("exclusive", slow)];
        conclude(&run("tiers", vec![steps]), Scope::Full)
    };
    assert!(passes("test a ... ignored", "test a ... ok"));
    assert!(!passes("test a ... ignored", "test b ... ok"));
    assert!(!passes("", ""));
}

#[test]
fn cpu_time_includes_children() {
    let busy = Step::new("busy", "sh -c 'i=0; while [ $i -lt 50000 ]; do i=$((i + 1)); done'");
    assert!(run("cpu", vec![vec![busy]])[0].finished.as_ref().unwrap().times.cpu > 0.0);
}

#[test]
fn the_total_includes_the_setup() {
    let setup = report::setup("30 0m1.000s 0m0.500s\n1m20.000s 0m8,500s");
    assert_eq!(report::steps(&[], setup, 90.0)[2], "ci: 2.0 minutes, 1.5 CPU-minutes");
}

#[test]
fn the_twenty_slowest_tests_are_listed() {
    let line = |n: i32| format!("{}  target t{n}", Times { wall: 1.0, cpu: n.into() });
    let output = (0..30).map(line).collect::<Vec<_>>().join("\nother output\n");
    let listed = report::slowest("heading", &output, |times| times.cpu);
    assert_eq!(listed[1..], (10..30).rev().map(line).collect::<Vec<_>>());
}

#[test]
fn the_mutants_rotate_with_the_commit_or_else_the_day() {
    assert_eq!([tenth("0000000cff\n", 7), tenth("", 17), tenth("HEAD\n", 18)], [2, 7, 8]);
}
