//! The conditions that invalidate a run, fail it or cause a warning.

use super::{judge, outcome};
use crate::measure::{Facts, Interval, Phase, Sample, Tally, Verification};
use crate::plan::{Kind, Pace, Plan, tests::plan};
use crate::report::{Event, Report, Verdict};

fn report(plan: &Plan, total: &Sample) -> Report {
    Report {
        total: total.clone(),
        ..Report::new(plan.clone(), Vec::new(), Default::default(), Default::default())
    }
}

fn verdict(plan: &Plan, total: &Sample) -> Verdict {
    judge(&report(plan, total))
}

fn sample(late: u64, dropped: u64) -> Sample {
    let mut tally = Tally::default();
    tally.latency.record(1_000_000);
    let series = [("get/ONE/eu".to_owned(), tally)].into();
    Sample { series, arrivals: 1_000, late, dropped, ..Sample::default() }
}

#[test]
fn more_than_a_hundredth_late_is_invalid() {
    for (late, dropped, is_valid) in [(0, 0, true), (5, 5, true), (5, 6, false), (0, 11, false)] {
        let found = verdict(&plan(), &sample(late, dropped));
        assert_eq!(found.invalid.is_empty(), is_valid, "{late} {dropped}: {found:?}");
    }
    let words = verdict(&plan(), &sample(20, 0)).invalid.join("\n");
    assert!(words.contains("2.00%") && words.contains("--max-inflight"), "{words}");
}

#[test]
fn a_run_without_a_success_is_invalid() {
    let mut sample = sample(0, 0);
    let mut tally = Tally::default();
    tally.errors.insert("Unreachable".to_owned(), 3);
    tally.first_error = Some("connection refused".to_owned());
    sample.series = [("get/ONE/eu".to_owned(), tally)].into();
    let words = verdict(&plan(), &sample).invalid.join("\n");
    assert!(words.contains("connection refused"), "{words}");
}

#[test]
fn warnings_name_closed_loops_and_broken_promises() {
    let mut closed = plan();
    closed.pace = Pace::Closed { callers: 8 };
    let found = verdict(&closed, &sample(900, 0));
    assert!(found.invalid.is_empty() && found.warnings.join("\n").contains("CLOSED LOOP"));
    let mut broken = sample(0, 0);
    let facts = Facts { stale: 1, corrupt: 2, siblings: 3, ..Facts::default() };
    broken.series.values_mut().for_each(|tally| tally.facts = facts);
    broken.series = [("insert/ONE/eu".to_owned(), broken.sum(None))].into();
    let mut load = plan();
    load.kind = Kind::Load;
    let words = verdict(&load, &broken).warnings.join("\n");
    for word in ["1 STALE", "2 CORRUPT", "3 keys were there already"] {
        assert!(words.contains(word), "{words}");
    }
}

#[test]
fn many_gets_do_not_hide_failing_puts() {
    let (mut gets, mut puts) = (Tally::default(), Tally::default());
    (0..1_000).for_each(|_| gets.latency.record(1_000));
    puts.errors.insert("Overloaded".to_owned(), 5);
    let series = [("get/ONE/eu".to_owned(), gets), ("put/ONE/eu".to_owned(), puts)].into();
    let mut report = report(&plan(), &Sample { series, ..sample(0, 0) });
    for (objective, expected) in [
        ("p99<1s", "put: 5 of 5 requests failed"),
        ("get.errors<1%", "put: 5 of 5 requests failed"),
        ("errors<1%", "errors<1%: 100.00% of put"),
        ("put.errors<=100%", ""),
    ] {
        report.objectives = vec![objective.parse().unwrap()];
        assert_eq!(judge(&report).missed.concat(), expected);
    }
}

#[test]
fn a_failed_event_or_read_back_gives_exit_code_8() {
    let event = |exit_code, output: &str| Event {
        command: "cut".to_owned(),
        due: 0.0,
        began: 0.0,
        ended: 0.0,
        exit_code,
        output: output.to_owned(),
    };
    for (event, (wrong, unreadable), expected) in [
        (event(Some(0), ""), (0, 0), Ok(())),
        (event(None, Event::KILLED), (0, 0), Ok(())),
        (event(Some(2), ""), (0, 0), Err(8)),
        (event(None, "not started"), (0, 0), Err(8)),
        (event(Some(0), ""), (1, 0), Err(8)),
        (event(Some(0), ""), (0, 1), Err(8)),
    ] {
        let verification =
            Some(Verification { keys: 9, wrong, unreadable, ..Verification::default() });
        let mut report =
            Report { events: vec![event], verification, ..report(&plan(), &sample(0, 0)) };
        report.verdict = judge(&report);
        assert_eq!(outcome(&report).map_err(|error| error.code()), expected);
    }
}

#[test]
fn a_stale_read_in_the_warm_up_fails_the_run() {
    let mut report = report(&plan(), &sample(0, 0));
    let mut sample = sample(0, 0);
    sample.series.values_mut().for_each(|tally| tally.facts.stale = 3);
    let (phase, usage) = (Phase::Warmup, Default::default());
    report.intervals.push(Interval {
        index: 0,
        phase,
        begin: -1.0,
        seconds: 1.0,
        sample,
        usage,
        pacer: None,
    });
    assert_eq!(judge(&report).missed, ["3 stale reads at levels that exclude them"]);
}

#[test]
fn a_read_back_that_judges_no_key_is_invalid() {
    for (inconclusive, reasons) in [(8, 0), (9, 1)] {
        let verification = Some(Verification { keys: 9, inconclusive, ..Verification::default() });
        assert_eq!(
            judge(&Report { verification, ..report(&plan(), &sample(0, 0)) }).invalid.len(),
            reasons
        );
    }
}
