//! Executes one plan, and reports the result.
//!
//! 1. Warm-up: every node starts, all connect, the keys are known. No faults yet.
//! 2. Safety: clients run while the fault injector (`world/nemesis.rs`) applies the plan's faults.
//! 3. Liveness: everything heals; every node must come back, every operation must end, replicas must become equal
//!    without being read, every key is read at `ALL`, and the cluster must come to rest (`rest.rs`).
//! 4. In half of the runs all nodes lose power once more, and everything is read again.
//! 5. What every owner stores is written down, and the checkers look at the history.
//!
//! Invariant: equal plans give equal reports, in every process.

mod large;
mod overload;

mod phases;

mod churn;
mod new_features;
mod finalization;
mod drills;
mod flood;
mod steady;
mod load;
mod quotas;
mod wan;
mod pubsub;
mod feeds;
mod documents;
mod barrier;
mod serial;
mod merged;
mod keyspaces;
mod epochs;
mod factors;
mod incidents;
mod losses;
mod manual;
mod status;
mod recovery;
mod salvages;
mod scaling;
mod scans;
mod admin;
mod alterations;
mod backups;
mod passwords;
mod recreation;
mod residency;
pub(crate) mod rest;
mod steering;
mod visitor;

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::{DcIndex, NodeIndex};

use crate::check;
use crate::check::available::RunParams;
use crate::history::{History, Violation};
use crate::plan::{Incident, Knobs, Plan};
use crate::world::World;

pub use crate::exec::Trace;
pub use drills::{CompoundFailure, Drill, FailureKind, Layout, Outage, Side, Stage};
pub use large::{Growth, Measurement, run_large, run_scripted};

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// Digest of every event in order: equal plans give equal digests, in every process.
    pub trace_hash: u64,
    /// Virtual time that passed.
    pub simulated: Duration,
    /// Operations by outcome (`put acked`, `get answered`, `put unknown` …).
    pub operations: BTreeMap<String, u64>,
    /// Faults that took effect, by kind.
    pub faults: BTreeMap<String, u64>,
    /// Coverage counters of rare branches, by name.
    pub situations: BTreeMap<String, u64>,
    /// The invariant violations; empty for a clean run.
    pub violations: Vec<Violation>,
    /// The run's history, used to explain a violation.
    pub history: History,
}

/// Runs `plan` to completion.
pub fn run(plan: &Plan, trace: Trace) -> Report {
    match plan.knobs.overload {
        Some(load) => run_with(plan, trace, |world| overload::execute(world, load)),
        None => run_with(plan, trace, phases::execute),
    }
}

/// Runs `drill` on the cluster of `plan`, instead of its workload and faults.
pub fn run_drill(plan: &Plan, drill: Drill, trace: Trace) -> Report {
    run_with(plan, trace, |world| drill.execute(world))
}

/// Runs `failure`, and the operator's recovery from it.
pub fn run_recovery(failure: &CompoundFailure, trace: Trace) -> Report {
    run_with(&failure.plan(), trace, |world| failure.execute(world))
}

fn run_with(plan: &Plan, trace: Trace, execute: impl FnOnce(&mut World)) -> Report {
    let mut world = match World::new(plan, trace) {
        Ok(world) => world,
        Err(error) => return refused(error),
    };
    let founders = world.members();
    execute(&mut world);
    world.note_incarnations();
    let (history, situations, operations) = {
        let state = world.recorder.state();
        (state.history.clone(), state.situations.clone(), state.tally())
    };
    let mut violations = check::check(&history);
    // Skip the availability check in runs with unrecorded outages: a small disk can fill up and refuse writes between two
    // samples, and `Regrouping` puts a joining node behind a slow link. Also skip overloads, which have their own invariant.
    if plan.knobs.disk_bytes >= Knobs::plain(0).disk_bytes
        && plan.workload.incident != Some(Incident::Regrouping)
        && plan.knobs.overload.is_none()
    {
        violations.extend(check::available::unavailable(&history, &terms(plan, founders)));
    }
    let report = Report {
        trace_hash: world.trace_hash(),
        simulated: Duration::from_nanos(world.exec.now().as_nanos()),
        operations,
        faults: world.injected(),
        situations,
        violations,
        history,
    };
    world.tear_down();
    report
}

fn terms(plan: &Plan, founders: Vec<(NodeIndex, DcIndex)>) -> RunParams {
    let rtt_ms = if plan.shape.dcs.len() > 1 { plan.shape.rtt_ms } else { 0 };
    let deadline = Duration::from_millis(plan.workload.deadline_ms).min(visitor::READ_DEADLINE);
    RunParams { deadline, round_trip: Duration::from_millis(rtt_ms), founders }
}

/// The report for a plan from which no world can be built.
fn refused(error: String) -> Report {
    let violation = Violation { invariant: "plan", key: None, detail: error, ops: Vec::new() };
    Report {
        trace_hash: 0,
        simulated: Duration::ZERO,
        operations: BTreeMap::new(),
        faults: BTreeMap::new(),
        situations: BTreeMap::new(),
        violations: vec![violation],
        history: History::default(),
    }
}

#[cfg(test)]
pub(crate) mod tests;
