//! `sweep`: finds the highest rate that meets the SLOs through a series of short runs.
//!
//! The `search` module picks the rates. This module runs each step, and prints and saves its result.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::units::{Precision, format_timestamp};

use super::args::{Format, SweepArgs};
use super::setup::{PlanOptions, folder, prepare};
use super::show::FAILED;
use crate::console::{data, print_message, table};
use crate::controller::{Control, RunInputs, run_plan};
use crate::error::Error;
use crate::judge;
use crate::plan::{Pace, Plan};
use crate::report::{self, Report, SCHEMA, Sweep, SweepStep};
use crate::search::{Judgement, decided, knee};
use crate::slo::Objective;
use crate::units::{grouped, percentage, share};
use crate::workload::mix::Op;

/// Finds the highest rate.
///
/// # Errors
/// [`Error::Missed`] if even the lowest rate misses the SLOs, or any error from a run.
pub(super) async fn sweep(args: SweepArgs) -> Result<(), Error> {
    let first = args.rates.rates().first().copied().unwrap_or(1);
    let spacing = args.measured.pace.arrivals;
    let pace = Pace::Open { rate: first as f64, spacing };
    let (plan, control) = prepare(PlanOptions::measured(&args.measured, pace)?).await?;
    let folder = folder(args.output.out.clone(), None);
    let mut sweep = Sweep {
        schema: SCHEMA.to_owned(),
        kind: "sweep".to_owned(),
        began: format_timestamp(std::time::UNIX_EPOCH + crate::clock::wall(), Precision::Seconds),
        machine: crate::system::machine(),
        plan: (*plan).clone(),
        range: args.rates,
        objectives: args.objectives.clone(),
        steps: Vec::new(),
        knee: None,
    };
    report::make_folder(&folder)?;
    let (mut plan, mut reasons) = ((*plan).clone(), Vec::new());
    // Wrong data ends the sweep, because a repeated step would hide it.
    while reasons.is_empty()
        && let Some(rate) =
            args.rates.next(&judgements(&sweep.steps, args.retries), args.resolution)
    {
        plan.pace = Pace::Open { rate: rate as f64, spacing };
        plan.limit_inflight(args.measured.pace.max_inflight);
        let report = run_step(&plan, &control, &args.objectives, rate).await?;
        let name = format!("step-{:02}-{rate}", sweep.steps.len() + 1);
        report::write(&report, &folder.join(&name))?;
        if report.interrupted {
            return Err(Error::Interrupted);
        }
        let step = summarize(&report, rate, name);
        let met = if step.missed.is_empty() { "met".to_owned() } else { step.missed.join("; ") };
        print_message(&format!("{}/s: {met}", grouped(rate)));
        step.warnings.iter().for_each(|warning| print_message(&format!("  warning: {warning}")));
        sweep.steps.push(step);
        sweep.knee = knee(&judgements(&sweep.steps, args.retries));
        report::write_sweep(&sweep, &folder)?;
        reasons = judge::violations(&report);
        // The next step must neither read the keys that this one has cached, nor insert its keys again.
        plan.seed = plan.seed.wrapping_add(1);
        let samples = report.intervals.iter().map(|interval| &interval.sample);
        plan.workload.earlier_inserts += samples
            .map(|sample| sample.sum(Some(Op::Insert)).total() + sample.dropped)
            .sum::<u64>();
    }
    let printed = match args.output.output {
        Format::Table => data(&text(&sweep)),
        Format::Json => crate::console::json(&sweep),
    };
    print_message(&format!(
        "wrote {}: sweep.json sweep.html, and a folder for each step",
        folder.display()
    ));
    if sweep.knee.is_none() {
        reasons.push(format!("{}/s, the lowest rate, misses the objectives", grouped(first)));
    }
    if reasons.is_empty() { printed } else { Err(Error::Missed { reasons }) }
}

async fn run_step(
    plan: &Plan,
    control: &Control,
    objectives: &[Objective],
    rate: u64,
) -> Result<Report, Error> {
    run_plan(RunInputs {
        plan: Arc::new(plan.clone()),
        control: control.clone(),
        objectives: objectives.to_vec(),
        events: Vec::new(),
        nodes: Vec::new(),
        title: format!("{}/s", grouped(rate)),
    })
    .await
}

fn judgements(steps: &[SweepStep], retries: u8) -> Vec<(u64, Judgement)> {
    let runs: Vec<(u64, Judgement)> =
        steps.iter().map(|step| (step.rate, step.judgement)).collect();
    decided(&runs, retries)
}

/// An invalid run counts as a miss, because it does not show how the cluster handles that rate.
fn summarize(report: &Report, rate: u64, folder: String) -> SweepStep {
    let total = &report.total;
    let missed = [&report.verdict.invalid[..], &report.verdict.missed].concat();
    let sum = total.sum(None);
    let quantiles = [0.5, 0.9, 0.99, 0.999, 1.0];
    SweepStep {
        rate,
        judgement: if missed.is_empty() { Judgement::Met } else { Judgement::Missed },
        missed,
        warnings: report.verdict.warnings.clone(),
        throughput: report.throughput(),
        milliseconds: quantiles.map(|quantile| sum.latency.at(quantile) as f64 / 1e6),
        ranked_ms: quantiles.map(|quantile| total.ranked_ms(&sum, quantile)),
        errors: sum.failed(),
        late: share(total.late + total.dropped, total.arrivals),
        scheduling: total.scheduling.at(0.999) as f64 / 1e6,
        folder,
    }
}

fn text(sweep: &Sweep) -> String {
    let mut steps: Vec<&SweepStep> = sweep.steps.iter().collect();
    steps.sort_by_key(|step| step.rate);
    let row = |step: &&SweepStep| {
        let mut row = vec![grouped(step.rate), grouped(crate::units::floor(step.throughput))];
        row.extend(step.ranked_ms.map(|ms| ms.map_or(FAILED.to_owned(), |ms| format!("{ms:.3}"))));
        row.push(grouped(step.errors));
        row.push(percentage(step.late));
        row.push(format!("{:.3}", step.scheduling));
        row.push(if step.judgement == Judgement::Met { "met" } else { "MISSED" }.to_owned());
        row
    };
    let rows: Vec<Vec<String>> = steps.iter().map(row).collect();
    let header = [
        "rate",
        "ok/s",
        "p50",
        "p90",
        "p99",
        "p99.9",
        "max ms",
        "errors",
        "late",
        "p99.9 error",
        "",
    ];
    let objectives: Vec<String> = sweep.objectives.iter().map(ToString::to_string).collect();
    let found = match sweep.knee {
        Some(rate) => format!("{}/s is the highest rate measured that meets", grouped(rate)),
        None => "no rate meets".to_owned(),
    };
    let summary = format!("{}\n\n{found} {}", table(0, &header, &rows), objectives.join(" "));
    [vec![summary], warnings(&steps)].concat().join("\n")
}

/// Each warning once, with the rates of the steps that have it.
fn warnings(steps: &[&SweepStep]) -> Vec<String> {
    let mut rates = BTreeMap::<&str, Vec<String>>::new();
    for step in steps {
        for warning in &step.warnings {
            rates.entry(warning).or_default().push(format!("{}/s", grouped(step.rate)));
        }
    }
    let line = |(warning, mut rates): (&str, Vec<String>)| {
        rates.dedup();
        format!("warning at {}: {warning}", rates.join(", "))
    };
    rates.into_iter().map(line).collect()
}
