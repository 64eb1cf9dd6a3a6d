//! The messages between a batch and its worker processes: jobs and their results.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use atoll_protocol::units::format_span;
use serde::{Deserialize, Serialize};

use crate::check;
use crate::history::Violation;
use crate::plan::{Plan, Tier};
use crate::run::{Report, Trace, run};

use super::candidates;

/// A run for a worker to execute.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Job {
    /// Runs the random plan that is generated from a seed.
    Seed {
        /// The seed.
        seed: u64,
        /// The layer at which the network is simulated.
        tier: Tier,
    },
    /// An explicit plan.
    Plan(Box<Plan>),
}

impl Job {
    /// The plan to run.
    pub fn plan(&self) -> Plan {
        match self {
            Self::Seed { seed, tier } => Plan::draw(*seed, *tier),
            Self::Plan(plan) => plan.as_ref().clone(),
        }
    }
}

/// The result of a completed run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// A hash of all events, used to check that a rerun is identical.
    pub trace_hash: u64,
    /// Virtual time that passed.
    pub simulated: Duration,
    /// Operations by outcome.
    pub operations: BTreeMap<String, u64>,
    /// Faults by kind.
    pub faults: BTreeMap<String, u64>,
    /// Coverage counters of rare branches, by name.
    pub situations: BTreeMap<String, u64>,
    /// Measurements, one line each.
    #[serde(default)]
    pub figures: Vec<String>,
    /// Invariant violations.
    pub violations: Vec<ViolationText>,
    /// How often the enabled mutant's code was reached.
    pub mutant_reached: u64,
}

/// A violation as text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViolationText {
    /// The invariant's name.
    pub invariant: String,
    /// What happened.
    pub detail: String,
    /// The timeline of events that led to the violation.
    pub account: String,
}

impl Display for ViolationText {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

/// A run that did not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunFailure {
    /// The worker process died.
    Died {
        /// Its exit code or signal.
        how: String,
        /// The tail of its standard error.
        said: String,
    },
    /// The run exceeded the time limit and was killed.
    Hung {
        /// The time limit.
        limit: Duration,
        /// The tail of its standard error.
        said: String,
    },
}

impl Display for RunFailure {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Died { how, .. } => write!(f, "the run died: {how}"),
            Self::Hung { limit, .. } => {
                write!(f, "the run did not end within {}", format_span(*limit))
            }
        }
    }
}

/// The result of a job.
pub type Verdict = Result<Outcome, RunFailure>;

/// Carries out `job` in this process.
pub fn execute(job: &Job, trace: Trace) -> Outcome {
    let before = candidates::reached();
    let report = run(&job.plan(), trace);
    let mutant_reached = candidates::reached().saturating_sub(before);
    Outcome { mutant_reached, ..Outcome::from(report) }
}

impl From<Report> for Outcome {
    fn from(report: Report) -> Self {
        let to_text = |violation: &Violation| ViolationText {
            invariant: violation.invariant.to_owned(),
            detail: violation.detail.clone(),
            account: check::account(&report.history, violation),
        };
        let violations = report.violations.iter().map(to_text).collect();
        Self {
            trace_hash: report.trace_hash,
            simulated: report.simulated,
            operations: report.operations,
            faults: report.faults,
            situations: report.situations,
            figures: report.history.figures,
            violations,
            mutant_reached: 0,
        }
    }
}
