//! The plan is the validated configuration of a run. It is sent to every process and stored in the report.
//!
//! Invariants
//! - A plan is run only after passing [`Plan::check`], which reports all problems at once.
//! - The processes of a run differ only in their index.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::arrivals::Spacing;
use crate::measure::Series;
use crate::workload::keys::Distribution;
use crate::workload::levels::Levels;
use crate::workload::mix::{Mix, Op};
use crate::workload::value::{HEADER_BYTES, Lengths};

#[cfg(test)]
pub(crate) mod tests;

/// Minimum length of the measured phase in seconds: long enough to include page cache reclaim, a flush and a few gossip rounds.
const SECONDS_MIN: f64 = 10.0;

/// Maximum number of processes. Each has its own runtime, and no machine has spare cores for more.
const PROCESSES_MAX: u64 = 64;

/// The kind of run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    /// Writes every key of the key space once.
    Load,
    /// Sends random requests from the workload.
    Run,
}

/// How requests are paced.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Pace {
    /// Open loop: requests follow a schedule, whether or not earlier ones have completed.
    Open {
        /// Arrivals per second, of all processes together.
        rate: f64,
        /// The arrival process.
        spacing: Spacing,
    },
    /// Closed loop: a fixed number of callers, each of which waits for its reply.
    Closed {
        /// The total number of concurrent callers across all processes.
        callers: u64,
    },
}

/// When a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Extent {
    /// After the measured phase has lasted this many seconds.
    Seconds(f64),
    /// After this many measured requests, summed over all processes.
    Ops(u64),
}

/// Whether values are checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Check {
    /// Values are not validated.
    #[default]
    Nothing,
    /// Values carry their origin and a checksum, which gets verify.
    Values,
}

/// Whether puts carry a context.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Writes {
    /// Puts carry the last known context of their key.
    #[default]
    Informed,
    /// Puts carry no context, so values accumulate in a `siblings` keyspace.
    Blind,
}

/// The source of replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Answers {
    /// The nodes of a cluster.
    #[default]
    Cluster,
    /// Measures only the generator: every request completes immediately.
    #[serde(rename = "nobody")]
    Generator,
}

/// Whether the minimum run length is enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShortRuns {
    /// The measured phase must last at least [`SECONDS_MIN`].
    Refused,
    /// Any length is allowed (`--force`).
    Forced,
}

/// The requests to generate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Workload {
    pub(crate) mix: Mix,
    /// The number of keys that `load` writes and a run expects to exist.
    pub(crate) keys: u64,
    pub(crate) distribution: Distribution,
    pub(crate) lengths: Lengths,
    pub(crate) levels: Levels,
    pub(crate) check: Check,
    pub(crate) writes: Writes,
}

/// The cluster and keyspace under test.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Target {
    pub(crate) profile: PathBuf,
    pub(crate) keyspace: String,
    /// The datacenters that have a client in every process, by name.
    pub(crate) dcs: Vec<String>,
    /// The request timeout in seconds. Defaults to the profile's.
    pub(crate) deadline_seconds: Option<f64>,
    /// The source of replies. Absent in reports from earlier versions, which always used a cluster.
    #[serde(default)]
    pub(crate) answers: Answers,
}

/// The whole configuration of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(crate) kind: Kind,
    pub(crate) pace: Pace,
    pub(crate) extent: Extent,
    pub(crate) warmup_seconds: f64,
    /// Maximum requests in flight across all processes. The same number may be queued.
    pub(crate) inflight_max: u64,
    pub(crate) processes: u64,
    pub(crate) workload: Workload,
    pub(crate) target: Target,
    /// The seed of all random choices.
    pub(crate) seed: u64,
    /// The start time in seconds since 2020, which distinguishes this run's values from those of other runs.
    pub(crate) run: u32,
}

impl Plan {
    /// Returns all problems with the plan, each with a suggested fix.
    pub(crate) fn check(&self, short_runs: ShortRuns) -> Vec<String> {
        let mut problems = Vec::new();
        let seconds = self.expected_seconds();
        let is_short = seconds.is_some_and(|seconds| seconds < SECONDS_MIN);
        if self.kind == Kind::Run && is_short && short_runs == ShortRuns::Refused {
            problems.push(format!(
                "the measured phase would take {:.1} s, and below {SECONDS_MIN} s percentiles are chance: measure longer, or add --force",
                seconds.unwrap_or_default()
            ));
        }
        if self.inflight_max < self.processes {
            problems.push(format!(
                "--max-inflight {} is less than one for each of {} processes: raise it",
                self.inflight_max, self.processes
            ));
        }
        if !(1..=PROCESSES_MAX).contains(&self.processes) {
            problems.push(format!("--processes {}: from 1 to {PROCESSES_MAX}", self.processes));
        }
        if let Pace::Closed { callers } = self.pace
            && callers < self.processes
        {
            problems.push(format!(
                "--closed {callers} is less than one for each of {} processes: raise it",
                self.processes
            ));
        }
        let is_checked = self.workload.check == Check::Values;
        if is_checked && (self.workload.lengths.least as usize) < HEADER_BYTES {
            problems.push(format!(
                "--validate needs values of {HEADER_BYTES} bytes and more, and --value {} has shorter ones",
                self.workload.lengths
            ));
        }
        if is_checked && self.target.answers == Answers::Generator {
            problems.push(
                "--no-cluster keeps no values that --validate could check: leave one out"
                    .to_owned(),
            );
        }
        if self.target.dcs.len() > usize::from(u16::MAX) {
            problems.push("--client-dc: too many".to_owned());
        }
        problems
    }

    /// The expected duration of the measured phase in seconds, if known.
    pub(crate) fn expected_seconds(&self) -> Option<f64> {
        match (self.extent, self.pace) {
            (Extent::Seconds(seconds), _) => Some(seconds),
            (Extent::Ops(ops), Pace::Open { rate, .. }) => Some(ops as f64 / rate),
            (Extent::Ops(_), Pace::Closed { .. }) => None,
        }
    }

    /// The number of requests for process `agent`, if the run is limited by count.
    pub(crate) fn ops_of(&self, agent: u64) -> Option<u64> {
        match self.extent {
            Extent::Seconds(_) => None,
            Extent::Ops(ops) => Some(crate::workload::keys::share(ops, (agent, self.processes))),
        }
    }

    /// The share of `total` that process `agent` has, at least one.
    pub(crate) fn share(&self, total: u64, agent: u64) -> u64 {
        crate::workload::keys::share(total, (agent, self.processes)).max(1)
    }

    /// All combinations of operation, level and client datacenter in this run.
    pub(crate) fn series(&self) -> Vec<Series> {
        let mut series = Vec::new();
        for op in Op::ALL.into_iter().filter(|op| self.workload.mix.has(*op)) {
            for level in self.workload.levels.of(op) {
                for dc in &self.target.dcs {
                    series.push(Series { op, level, dc: dc.clone() });
                }
            }
        }
        series
    }

    /// Whether the mix includes deletes.
    pub(crate) fn deletes(&self) -> bool {
        self.workload.mix.has(Op::Delete)
    }
}
