//! Shards are joined exactly, and only if they make one whole run.

use super::{join, ordered};
use crate::cli::compare::tests::report;
use crate::report::Report;

fn shard(text: &str, micros: u64) -> Report {
    let mut report = report(micros, 0);
    (report.plan.shard, report.plan.start_at) = (text.parse().ok(), Some(1));
    report
}

fn merged(parts: Vec<Report>) -> Result<Report, String> {
    let parts = parts.into_iter().map(|report| (report, "part".into())).collect();
    ordered(parts).map(join).map_err(|error| error.to_string())
}

#[test]
fn percentiles_come_from_the_sum() {
    let mut slow = shard("2/2", 90_000);
    slow.objectives = vec!["p50<5ms".parse().unwrap(), "p51<5ms".parse().unwrap()];
    slow.plan.target.dcs = vec!["ap".to_owned()];
    let whole = merged(vec![slow, shard("1/2", 1_000)]).unwrap();
    assert_eq!(
        (whole.total.sum(None).total(), whole.intervals.len(), whole.seconds),
        (1_600, 20, 20.0)
    );
    assert_eq!(whole.plan.target.dcs, ["eu", "us", "ap"]);
    assert!(
        matches!(&whole.verdict.missed[..], [only] if only.starts_with("p51<5ms: 90.")),
        "{:?}",
        whole.verdict
    );
}

#[test]
fn an_interrupted_shard_makes_the_whole_invalid() {
    let cut = Report { interrupted: true, ..shard("2/2", 1) };
    assert_eq!(
        merged(vec![shard("1/2", 1), cut]).unwrap().verdict.invalid,
        ["shard 2: it was interrupted"]
    );
}

#[test]
fn other_runs_are_refused() {
    let (mut later, mut larger) = (shard("2/3", 1), shard("2/3", 1));
    (later.plan.start_at, larger.plan.workload.keys) = (Some(2), 5_000);
    for (other, problem) in [
        (shard("3/3", 1), "shard 2/3 is missing"),
        (shard("1/3", 1), "name each shard once"),
        (shard("2/2", 1), "the number of shards differs"),
        (shard("", 1), "not a shard"),
        (later, "--start-at differs"),
        (larger, "keys is 5 000 here, and 1 000 there"),
    ] {
        let error = merged(vec![shard("1/3", 1), other]).unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
}
