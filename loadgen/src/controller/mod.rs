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

use atoll_client::Client;
use tokio_util::task::TaskTracker;

use crate::clock;
use crate::error::Error;
use crate::interrupt;
use crate::measure::{Interval, Phase, Sample};
use crate::plan::{Extent, Plan};
use crate::report::{Event, Report, SCHEMA, Verdict};
use crate::system;
use merge::Merge;
use workers::{AgentEvent, Workers};

mod cluster;
mod workers;
mod events;
mod merge;
mod nodes;
mod progress;

pub(crate) use events::ScheduledEvent;
pub(crate) use nodes::{NodeSource, check as check_nodes};
pub(crate) use workers::serve_as_agent;

/// The delay between sending the start message and starting, so that all processes receive it in time.
const START_DELAY: Duration = Duration::from_millis(200);

/// The inputs of a run.
pub(crate) struct RunInputs {
    pub(crate) plan: Arc<Plan>,
    /// The client for the status queries before and after the run; `None` without a cluster.
    pub(crate) control: Option<Client>,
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
    let RunInputs { plan, control, events, nodes, title } = inputs;
    let tasks = TaskTracker::new();
    let mut workers = Workers::start(&plan, &tasks).await?;
    let before = cluster::fetch_status(control.as_ref()).await;
    let start = clock::wall() + START_DELAY;
    let measured = start + Duration::from_secs_f64(plan.warmup_seconds);
    workers.begin(start).await?;
    let zero = clock::instant_of(measured);
    let watch = nodes::Watch::start(nodes, clock::instant_of(start), zero, &tasks);
    let events = events::start(events, zero);
    let mut progress = progress::RunProgress::new(&plan, title);
    let mut merge = Merge::new(plan.processes);
    let mut is_stopped = false;
    loop {
        let agent_event = tokio::select! {
            agent_event = workers.next() => agent_event,
            () = interrupt::asked(), if !is_stopped => {
                is_stopped = true;
                workers.stop().await;
                continue;
            }
        };
        let Some(agent_event) = agent_event else { break };
        match agent_event {
            AgentEvent::Interval(interval) => {
                if let Some(whole) = merge.add(*interval) {
                    progress.show(whole);
                }
            }
            AgentEvent::Failed { agent, failure } => return Err(Error::Agent { agent, failure }),
        }
    }
    progress.finish();
    workers.end().await?;
    let traces = watch.stop();
    let events = events.finish().await;
    let after = cluster::fetch_status(control.as_ref()).await;
    tasks.close();
    tasks.wait().await;
    let cluster = cluster::compare(before, after);
    let report = assemble(&plan, merge.finish(), measured, events);
    Ok(Report { nodes: traces, cluster, ..report })
}

fn assemble(
    plan: &Plan,
    intervals: Vec<Interval>,
    measured: Duration,
    events: Vec<Event>,
) -> Report {
    let mut total = Sample::default();
    let mut last = 0.0_f64;
    for interval in intervals.iter().filter(|interval| interval.phase == Phase::Measured) {
        total.add(&interval.sample);
        last = last.max(interval.begin + interval.seconds);
    }
    let seconds = match plan.extent {
        Extent::Seconds(seconds) if !interrupt::is_requested() => seconds,
        Extent::Seconds(_) | Extent::Ops(_) => last,
    };
    let mut verdict = Verdict::of(plan, &total);
    if interrupt::is_requested() {
        verdict
            .warnings
            .push(format!("INTERRUPTED after {seconds:.0} s: this is a part of the run"));
    }
    let began = humantime::format_rfc3339_millis(std::time::UNIX_EPOCH + measured).to_string();
    Report {
        schema: SCHEMA.to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: option_env!("ATOLL_COMMIT").map(str::to_owned),
        began,
        began_unix: measured.as_secs_f64(),
        machine: system::machine(),
        plan: plan.clone(),
        seconds,
        verdict,
        total,
        intervals,
        events,
        nodes: Vec::new(),
        cluster: None,
    }
}
