//! Higher latencies and error rates count as regressions, and an identical run does not.

use super::{more_failures, rows};
use crate::measure::{Interval, Phase, Sample, Tally, Usage};
use crate::report::Report;

/// Builds a 20-second report. Each second has 40 successful gets with latencies around `micros`, plus `failed` failures.
pub(in crate::cli) fn report(micros: u64, failed: u64) -> Report {
    let mut intervals = Vec::new();
    for index in 0..20u64 {
        let mut tally = Tally::default();
        for request in 0..40 {
            tally.latency.record((micros + (request * 7 + index * 3) % 40) * 1_000);
        }
        if failed > 0 {
            tally.errors.insert("Deadline".to_owned(), failed);
        }
        let sample =
            Sample { series: [("get/ONE/eu".to_owned(), tally)].into(), ..Sample::default() };
        let (begin, usage) = (index as f64, Usage::default());
        intervals.push(Interval {
            index,
            phase: Phase::Measured,
            begin,
            seconds: 1.0,
            sample,
            usage,
            pacer: None,
        });
    }
    Report::new(crate::plan::tests::plan(), intervals, Default::default(), Default::default())
}

#[test]
fn a_run_is_not_worse_than_itself() {
    let run = report(1_000, 0);
    let rows = rows(&run, &run, 0.0);
    assert_eq!(rows.len(), 5);
    assert!(rows.iter().all(|row| row.verdict.is_empty() && row.difference.change == 0.0));
    assert!(more_failures(&run, &run).is_empty());
}

#[test]
fn a_slower_run_is_worse_beyond_the_tolerance() {
    let (before, after) = (report(1_000, 0), report(1_100, 2));
    let worse = |tolerance| {
        rows(&before, &after, tolerance).iter().filter(|row| row.verdict == "WORSE").count()
    };
    assert_eq!(worse(0.05), 4, "every percentile, and not the rate");
    assert_eq!(worse(0.5), 0);
    assert!(rows(&after, &before, 0.05).iter().all(|row| row.verdict != "WORSE"));
    let failures = more_failures(&before, &after).join("\n");
    assert!(failures.contains("get errors: 0.00% before, 4.76% after"), "{failures}");
}
