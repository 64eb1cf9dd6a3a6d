//! Controls a run: launches its processes, gives them a common start time, sums their measurements, and builds the report.
//!
//! ```text
//!             ┌─ process 0 ─┐  every second
//! plan ─▶ workers├─ process 1 ─┼──intervals──▶ merge ─▶ progress
//!             └─ …          ┘                 │
//! events (sh -c) ── nodes (/proc) ── cluster (status) ─▶ Report
//! ```
//!
//! A single agent runs in this process. Multiple agents run as child processes (`loadgen agent`).

use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::TaskTracker;

use crate::clock;
use crate::console::print_message;
use crate::error::Error;
use crate::interrupt;
use crate::judge::judge;
use crate::plan::Plan;
use crate::report::{Cluster, Report};
use crate::slo::Objective;
use crate::system;
use local_reads::Counters;
use workers::Workers;

mod local_reads;
mod cluster;
mod workers;
mod events;
mod merge;
mod nodes;
mod progress;

pub(crate) use cluster::Control;
pub(crate) use events::ScheduledEvent;
pub(crate) use merge::Merge;
pub(crate) use nodes::{NodeSource, check as check_nodes};
pub(crate) use workers::serve_as_agent;

/// The delay between sending the start message and starting, so that all processes receive it in time.
const START_DELAY: Duration = Duration::from_millis(200);

/// How long before `--start-at` the processes connect.
const CONNECT_AHEAD: Duration = Duration::from_secs(20);

/// The inputs of a run.
pub(crate) struct RunInputs {
    pub(crate) plan: Arc<Plan>,
    pub(crate) control: Control,
    pub(crate) objectives: Vec<Objective>,
    pub(crate) events: Vec<ScheduledEvent>,
    pub(crate) nodes: Vec<NodeSource>,
    /// The prefix of the progress line.
    pub(crate) title: String,
}

/// Executes a run.
///
/// # Errors
/// [`Error::Client`] if a process cannot connect, [`Error::Agent`] if one fails later.
pub(crate) async fn run_plan(inputs: RunInputs) -> Result<Report, Error> {
    let RunInputs { plan, control, objectives, events, nodes, title } = inputs;
    wait_to_connect(&plan).await?;
    let tasks = TaskTracker::new();
    let mut workers = interrupt::before_start(Workers::start(&plan, &tasks)).await?;
    let (before, counters) = tokio::join!(control.status(), Counters::read(&control));
    let start = start_time(&plan)?;
    let measured = start + Duration::from_secs_f64(plan.warmup_seconds);
    workers.begin(start).await?;
    let zero = clock::instant_of(measured);
    let watch = nodes::Watch::start(nodes, clock::instant_of(start), zero, &tasks);
    let census = control.count_nodes(&plan, clock::instant_of(start), &tasks);
    let warmup_end = (plan.warmup_seconds > 0.0).then_some(zero);
    let baseline = counters.map(|counters| counters.into_baseline(&control, warmup_end, &tasks));
    let events = events::start(events, zero);
    let mut progress = progress::RunProgress::new(&plan, title);
    let mut merge = Merge::new(plan.processes);
    while let Some(interval) = workers.next().await? {
        if let Some(whole) = merge.add(interval) {
            progress.show(whole);
        }
    }
    progress.finish();
    let traces = watch.stop();
    let nodes_up = census.stop().await;
    let local_reads = match baseline {
        Some(baseline) => baseline.finish(&control).await,
        None => None,
    };
    let events = events.finish(&plan.target.endpoints).await;
    let cluster = cluster::compare(before, control.status().await);
    let cluster = cluster.map(|cluster| Cluster { local_reads, ..cluster });
    let verification = workers.finish().await?;
    tasks.close();
    tasks.wait().await;
    let report = Report::new((*plan).clone(), merge.finish(), measured, system::machine());
    let interrupted = interrupt::is_requested();
    let report = Report {
        events,
        nodes: traces,
        cluster,
        objectives,
        interrupted,
        verification,
        nodes_up,
        ..report
    };
    Ok(Report { verdict: judge(&report), ..report })
}

/// Waits until it is time to connect for `--start-at`. Connections that were opened earlier could be closed as idle.
async fn wait_to_connect(plan: &Plan) -> Result<(), Error> {
    let Some(start) = plan.start_at.map(Duration::from_secs) else { return Ok(()) };
    let left = start.saturating_sub(clock::wall());
    print_message(&format!("starting in {} s", left.as_secs()));
    match tokio::time::timeout(left.saturating_sub(CONNECT_AHEAD), interrupt::asked()).await {
        Ok(()) => Err(Error::NotStarted),
        Err(_) => Ok(()),
    }
}

/// When the warm-up begins, as Unix time.
fn start_time(plan: &Plan) -> Result<Duration, Error> {
    let earliest = clock::wall() + START_DELAY;
    match plan.start_at.map(Duration::from_secs) {
        Some(start) if start < earliest => Err(Error::usage(
            "--start-at passed while the run was connecting; start all shards again with a later time",
        )),
        start => Ok(start.unwrap_or(earliest)),
    }
}
