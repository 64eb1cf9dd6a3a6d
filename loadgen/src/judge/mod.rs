//! The one judge of `load`, `run`, each step of `sweep`, and `merge`. It looks only at the report.
//!
//! A run is *invalid* if it did not test what was asked for. A valid run can still *miss* an objective or a check.

use crate::error::Error;
use crate::plan::{Answers, Kind, Pace};
use crate::report::{Event, Report, Verdict};
use crate::units::{grouped, percentage, share};
use crate::workload::mix::Op;

#[cfg(test)]
mod tests;

/// The maximum fraction of late or dropped requests. Above it the run is invalid, because it did not produce the requested load.
const LATE_SHARE: f64 = 0.01;

/// The tolerated error rate of an operation without an `errors` objective.
const FAILURES_SHARE: f64 = 0.01;

pub(crate) fn judge(report: &Report) -> Verdict {
    let objectives =
        report.objectives.iter().filter_map(|objective| objective.missed(&report.total));
    let missed = objectives.chain(failures(report)).chain(violations(report)).collect();
    Verdict { invalid: invalid(report), missed, warnings: warnings(report) }
}

/// The error that ends a command with this judged `report`.
pub(crate) fn outcome(report: &Report) -> Result<(), Error> {
    let Verdict { invalid, missed, .. } = report.verdict.clone();
    if report.interrupted {
        Err(Error::Interrupted)
    } else if !invalid.is_empty() {
        Err(Error::InvalidRun { reasons: [invalid, violations(report)].concat() })
    } else if !missed.is_empty() {
        Err(Error::Missed { reasons: missed })
    } else {
        Ok(())
    }
}

/// Wrong data, which no lower rate excuses.
pub(crate) fn violations(report: &Report) -> Vec<String> {
    let (facts, mut found) = (report.facts(), Vec::new());
    if facts.stale > 0 {
        found.push(format!("{} stale reads at levels that exclude them", facts.stale));
    }
    if facts.corrupt > 0 {
        found.push(format!(
            "{} values that were not written for their key; load and run with --validate",
            facts.corrupt
        ));
    }
    if let Some(read) = report.verification.as_ref().filter(|read| read.wrong > 0) {
        let (wrong, keys, examples) =
            (grouped(read.wrong), grouped(read.keys), read.examples.join("; "));
        found.push(format!("{wrong} of {keys} keys do not hold what was acknowledged: {examples}"));
    }
    found
}

fn invalid(report: &Report) -> Vec<String> {
    let (total, sum, mut invalid) = (&report.total, report.total.sum(None), Vec::new());
    let late = share(total.late + total.dropped, total.arrivals);
    // The rate of a load is only an upper limit.
    if late > LATE_SHARE
        && matches!(report.plan.pace, Pace::Open { .. })
        && report.plan.kind == Kind::Run
    {
        invalid.push(format!(
            "{} of the arrivals were late or dropped ({} late, {} dropped), and more than {} mean that the load was \
             not what was asked for: lower --rate, raise --max-inflight or --processes, or give the generator a \
             machine of its own",
            percentage(late), grouped(total.late), grouped(total.dropped), percentage(LATE_SHARE),
        ));
    }
    if sum.latency.is_empty() {
        invalid.push(format!(
            "no request succeeded: {}",
            sum.first_error.as_deref().unwrap_or("no request was due")
        ));
    }
    if report
        .verification
        .as_ref()
        .is_some_and(|read| read.keys > 0 && read.inconclusive == read.keys)
    {
        invalid.push(
            "--verify could not judge any key: use a longer TTL, and keys that no other run writes"
                .to_owned(),
        );
    }
    for event in report
        .events
        .iter()
        .filter(|event| event.exit_code != Some(0) && event.output != Event::KILLED)
    {
        let code =
            event.exit_code.map(|code| format!(" with exit code {code}")).unwrap_or_default();
        let cause = event.output.lines().next().unwrap_or("no output");
        invalid.push(
            atoll_format::escape(&format!("the event `{}` failed{code}: {cause}", event.command))
                .to_string(),
        );
    }
    invalid
}

fn failures(report: &Report) -> Vec<String> {
    let Report { plan, total, objectives, .. } = report;
    let mut found = Vec::new();
    if plan.kind == Kind::Load {
        let keys: u64 =
            (0..plan.processes).filter_map(|process| plan.ops_of(plan.agent(process))).sum();
        if let left @ 1.. = keys.saturating_sub(total.sum(None).latency.len()) {
            found.push(format!("{} of {} keys were not written", grouped(left), grouped(keys)));
        }
    }
    let has_default_limit = |op: &Op| {
        plan.kind == Kind::Run && !objectives.iter().any(|objective| objective.limits_errors(*op))
    };
    for op in total.ops().into_iter().filter(has_default_limit) {
        let tally = total.sum(Some(op));
        if share(tally.failed(), tally.total()) > FAILURES_SHARE {
            found.push(format!(
                "{}: {} of {} requests failed",
                op.name(),
                grouped(tally.failed()),
                grouped(tally.total())
            ));
        }
    }
    if let Some(read) = report.verification.as_ref().filter(|read| read.unreadable > 0) {
        let cause = read.first_error.as_deref().unwrap_or_default();
        found.push(format!("{} keys could not be read back: {cause}", grouped(read.unreadable)));
    }
    found
}

fn warnings(report: &Report) -> Vec<String> {
    let Report { plan, total, .. } = report;
    let (facts, existing) = (report.facts(), total.sum(Some(Op::Insert)).facts.siblings);
    let mostly_misses = |(op, keys): (Op, u64)| {
        let reads = total.sum(Some(op));
        2 * reads.facts.missing > reads.latency.len() * keys
    };
    let reads =
        [(Op::Get, 1), (Op::Scan, 1), (Op::Query, 1), (Op::Mget, plan.workload.batch as u64)];
    let candidates = [
        (plan.target.answers == Answers::Generator, "NO CLUSTER: every request was answered here, at once; these are times of the generator alone".to_owned()),
        (matches!(plan.pace, Pace::Closed { .. }), "CLOSED LOOP: latencies are service times; a client that waits sends nothing, so stalls are under-reported".to_owned()),
        (existing > 0, format!("{} keys were there already, and have siblings now: use an empty keyspace, or another --key-prefix", grouped(existing))),
        (reads.into_iter().any(mostly_misses), "most reads found no value, which is faster than reading one: run `loadgen load` with the same keys first".to_owned()),
        (share(total.connection_waits, total.arrivals) > LATE_SHARE, format!("{} requests waited for a connection, which counts as latency: unless the store stalled, raise --connections", grouped(total.connection_waits))),
        (facts.stale > 0, format!("{} STALE READS at levels that exclude them", facts.stale)),
        (facts.corrupt > 0, format!("{} CORRUPT VALUES: bytes that were not written for their key, or without --validate", facts.corrupt)),
        (report.verification.as_ref().is_some_and(|read| 2 * read.inconclusive > read.keys), "--verify could not judge most keys: use a longer TTL, and keys that no other run writes".to_owned()),
        (report.events.iter().any(|event| event.output == Event::KILLED), format!("an event was {}", Event::KILLED)),
        (report.events.iter().any(|event| event.due >= report.seconds), "an event was due after the last request, so it has had no effect on the latencies".to_owned()),
        (report.interrupted, format!("INTERRUPTED after {:.0} s: this is a part of the run", report.seconds)),
    ];
    candidates.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect()
}
