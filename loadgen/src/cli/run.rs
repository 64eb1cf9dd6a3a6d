//! `load` and `run`: execute one run, write its report, and evaluate the result.

use std::path::Path;

use super::args::{Format, LoadArgs, RunArgs};
use super::setup::{Choice, PlanOptions, folder, nodes, prepare};
use super::{outcome, show};
use crate::console::{data, print_message};
use crate::controller::{RunInputs, run_plan};
use crate::error::Error;
use crate::plan::{Extent, Kind, Pace, ShortRuns};
use crate::report::{self, Report};

/// Populates a keyspace.
///
/// # Errors
/// See [`run`].
pub(super) async fn load(args: LoadArgs) -> Result<(), Error> {
    let pace = match args.rate {
        Some(rate) => Pace::Open { rate: rate as f64, spacing: args.pace.arrivals },
        None => Pace::Closed { callers: args.closed },
    };
    let nodes = nodes(&args.watch)?;
    let (plan, control) = prepare(PlanOptions {
        kind: Kind::Load,
        pace,
        extent: Extent::Ops(args.workload.keys),
        warmup: std::time::Duration::ZERO,
        short_runs: ShortRuns::Forced,
        spread: &args.pace,
        workload: &args.workload,
        target: &args.target,
        choice: Choice::load(),
    })
    .await?;
    let events = args.watch.events;
    let inputs = RunInputs { plan, control, events, nodes, title: "load".to_owned() };
    let report = run_plan(inputs).await?;
    deliver(&report, &folder(args.output.out), args.output.output)?;
    outcome::judge(&report, &[])
}

/// Runs a benchmark.
///
/// # Errors
/// [`Error::InvalidRun`] and [`Error::Missed`] are returned after the report is written. Other errors occur before that.
pub(super) async fn run(args: RunArgs) -> Result<(), Error> {
    let pace = match (args.rate, args.closed) {
        (Some(rate), _) => Pace::Open { rate: rate as f64, spacing: args.measured.pace.arrivals },
        (None, Some(callers)) => Pace::Closed { callers },
        (None, None) => return Err(Error::usage("no load: add --rate 1k, or --closed 64")),
    };
    let options = PlanOptions::measured(&args.measured, pace)?;
    let nodes = nodes(&args.watch)?;
    let (plan, control) = prepare(options).await?;
    let events = args.watch.events;
    let inputs = RunInputs { plan, control, events, nodes, title: "run".to_owned() };
    let report = run_plan(inputs).await?;
    deliver(&report, &folder(args.output.out), args.output.output)?;
    outcome::judge(&report, &args.objectives)
}

/// Writes the files, and prints the report.
fn deliver(report: &Report, folder: &Path, format: Format) -> Result<(), Error> {
    let files = report::write(report, folder)?;
    match format {
        Format::Table => data(&show::text(report))?,
        Format::Json => crate::console::json(&show::summary(report))?,
    }
    print_message(&format!("wrote {}: {}", folder.display(), files.join(" ")));
    Ok(())
}
