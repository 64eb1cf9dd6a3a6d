//! `load` and `run`: execute one run, write its report, and exit with its verdict.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use super::args::{Format, LoadArgs, OutputArgs, RunArgs, WatchArgs};
use super::setup::{Choice, DURATION, PlanOptions, folder, nodes, prepare};
use super::show;
use crate::console::{data, print_message};
use crate::controller::{RunInputs, run_plan};
use crate::error::Error;
use crate::judge;
use crate::plan::{Extent, Kind, Pace, ShortRuns};
use crate::report::{self, Report};
use crate::slo::Objective;
use crate::traffic::Traffic;

/// A file that covers more probably has its times in another unit.
const RATE_FILE_SPAN_MAX: Duration = Duration::from_hours(7 * 24);

/// Populates a keyspace.
pub(super) async fn load(args: LoadArgs) -> Result<(), Error> {
    let pace = match args.rate {
        Some(rate) => Pace::Open { rate: rate as f64, spacing: args.pace.arrivals },
        None => Pace::Closed { callers: args.closed },
    };
    let options = PlanOptions {
        kind: Kind::Load,
        pace,
        extent: Extent::Ops(args.workload.keys),
        warmup: Duration::ZERO,
        short_runs: ShortRuns::Forced,
        spread: &args.pace,
        workload: &args.workload,
        target: &args.target,
        choice: Choice::load(),
        traffic: None,
        part: args.part,
    };
    execute(options, args.watch, Vec::new(), args.output).await
}

/// Runs a benchmark.
pub(super) async fn run(args: RunArgs) -> Result<(), Error> {
    let duration = args.measured.extent.duration;
    let traffic = match (&args.traffic, &args.rate_file) {
        (Some(shape), _) => Some(
            shape
                .over(duration.unwrap_or(DURATION))
                .map_err(|problem| Error::usage(format!("--traffic: {problem}")))?,
        ),
        (None, path) => path.as_deref().map(|path| read_rates(path, duration)).transpose()?,
    };
    let rate = args.rate.map(|rate| rate as f64).or(traffic.as_ref().map(Traffic::mean));
    let pace = match (rate, args.closed) {
        (Some(rate), _) => Pace::Open { rate, spacing: args.measured.pace.arrivals },
        (None, Some(callers)) => Pace::Closed { callers },
        (None, None) => return Err(Error::usage("no load: add --rate 1k, or --closed 64")),
    };
    let options = PlanOptions::measured(&args.measured, pace)?;
    let extent =
        traffic.as_ref().map_or(options.extent, |traffic| Extent::Seconds(traffic.seconds()));
    let options = PlanOptions { extent, traffic, part: args.part, ..options };
    execute(options, args.watch, args.objectives, args.output).await
}

async fn execute(
    options: PlanOptions<'_>,
    watch: WatchArgs,
    objectives: Vec<Objective>,
    output: OutputArgs,
) -> Result<(), Error> {
    let title = if options.kind == Kind::Load { "load" } else { "run" }.to_owned();
    let nodes = nodes(&watch)?;
    let (plan, control) = prepare(options).await?;
    let folder = folder(output.out, plan.shard);
    report::make_folder(&folder)?;
    let report =
        run_plan(RunInputs { plan, control, objectives, events: watch.events, nodes, title })
            .await?;
    deliver(&report, &folder, output.output)
}

fn read_rates(path: &Path, duration: Option<Duration>) -> Result<Traffic, Error> {
    let text = File::open(path).and_then(atoll_format::read_traffic_text);
    let text = text.map_err(|error| Error::file(path, error))?;
    let traffic = Traffic::parse(&text, duration).map_err(|problem| Error::file(path, problem))?;
    if duration.is_none() && traffic.seconds() > RATE_FILE_SPAN_MAX.as_secs_f64() {
        return Err(Error::file(
            path,
            "it covers more than a week; check that its times are seconds, or scale it with --duration",
        ));
    }
    Ok(traffic)
}

/// Writes the files, prints the report, and returns its verdict, also if the reader has closed the pipe.
pub(super) fn deliver(report: &Report, folder: &Path, format: Format) -> Result<(), Error> {
    let files = report::write(report, folder)?;
    let printed = match format {
        Format::Table => data(&show::text(report)),
        Format::Json => crate::console::json(&show::summary(report)),
    };
    print_message(&format!("wrote {}: {}", folder.display(), files.join(" ")));
    judge::outcome(report).and(printed)
}
