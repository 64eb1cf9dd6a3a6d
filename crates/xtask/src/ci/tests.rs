//! The plan is data: its order and its scope are checked here, running it is not.

use std::process::Command;

use super::tiers::not_run;
use super::{FIRST_LINTS, LINTS, SOURCE_CHECKS, Scope, Stage, Step, quick_stage, slow_stage};

fn plan(scope: Scope) -> Vec<Step> {
    let steps = |stage: Stage| {
        [stage.beside_build, stage.before, vec![Step::Cargo(stage.tests)], stage.beside]
    };
    [quick_stage(scope), slow_stage(scope)].map(steps).concat().concat()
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
    let is_test = |step: &Step| {
        let described = step.describe();
        described.contains("cargo test")
            || described.contains("slow")
            || described.starts_with("cargo xtask sim")
            || described == "cargo xtask compat"
            || described == "terraform/tests/run quick"
            || described == "bindings/python/tests/install"
    };
    let mut full = plan(Scope::Full);
    assert_eq!(full.iter().filter(|step| is_test(step)).count(), 18);
    full.retain(|step| !is_test(step));
    assert_eq!(full, [SOURCE_CHECKS.as_slice(), &FIRST_LINTS, &LINTS].concat());
}

#[test]
fn slow_checks_come_before_the_tests_and_only_if_asked_for() {
    let full = plan(Scope::Full);
    let mut all = plan(Scope::All);
    assert_eq!(all.last(), full.last());
    assert_eq!(all.len(), full.len() + 9);
    all.retain(|step| {
        !matches!(
            step.describe().as_str(),
            "cargo xtask dist"
                | "tests/packages/ten-steps.sh"
                | "packaging/tests/run"
                | "terraform/tests/run full"
                | "monitoring/tests/run full"
                | "cargo xtask upgrade-test"
                | "tests/linearizability/run target/debug/atoll"
                | "cargo xtask sim mutants"
                | "tests/arm/run"
        )
    });
    assert_eq!(all, full);
}

#[test]
fn every_step_says_what_it_runs() {
    let described: Vec<String> = plan(Scope::Full).into_iter().map(Step::describe).collect();
    let expected = [
        "cargo fmt --all --check",
        "cargo xtask tidy",
        "cargo tree: one set of features",
        "cargo xtask lint-scripts",
        "cargo test --workspace --no-run",
        "bindings/python/tests/install",
        "cargo xtask compat",
        "cargo test --workspace --no-fail-fast",
        "monitoring/tests/run quick",
        "tests/linearizability/run quick",
        "cd benches/rivals && cargo test -p engines --no-default-features",
        "terraform/tests/run quick",
        "build the slow tier",
        "cargo xtask sim run --seeds 1000",
        "cargo xtask sim run --tier quic --seeds 100",
        "cargo xtask sim run --with serial --seeds 200",
        "cargo xtask sim run --with redis,serial --seeds 100",
        "cargo xtask sim run --with mixed --seeds 200",
        "cargo xtask sim run --with sick --seeds 100",
        "cargo xtask sim run --with feeds --seeds 100",
        "cargo xtask sim run --with data_types --seeds 100",
        "cargo xtask sim run --with overload --from 1 --seeds 2",
        "cargo xtask test --slow",
        "cargo xtask sim enumerate --images 30000",
        "cargo clippy --workspace --all-targets -- -D warnings",
        "RUSTDOCFLAGS='-D warnings -A rustdoc::private_intra_doc_links -A rustdoc::invalid_html_tags' cargo doc --workspace --no-deps --keep-going",
        "cd benches/rivals && cargo clippy --all-targets --no-default-features",
        "cd fuzz && cargo clippy --all-targets --no-default-features",
        "cd bindings/python && cargo clippy --no-default-features",
        "cargo deny check --hide-inclusion-graph bans licenses sources",
    ];
    assert_eq!(described, expected);
}
