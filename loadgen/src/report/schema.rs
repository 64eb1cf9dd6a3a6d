//! The schema of `report.json` and `sweep.json`, version 1.
//!
//! Times are seconds since the measured phase began, unless their name says otherwise; histograms are base64 texts of
//! HdrHistogram's V2 encoding, deflated, in nanoseconds.
//!
//! Invariants
//! - A reader refuses a schema that it does not know.

use std::time::{Duration, UNIX_EPOCH};

use atoll_protocol::units::{Precision, format_timestamp};
use serde::{Deserialize, Serialize};

use crate::measure::{Facts, Interval, Phase, Sample, Verification};
use crate::plan::Plan;
use crate::search::{Judgement, Range};
use crate::slo::Objective;
use crate::system::Machine;
use crate::units::grouped;

/// The schema identifier that this version writes and accepts.
pub(crate) const SCHEMA: &str = "atoll-loadgen/1";

/// The revision of what latency means. Before 1, that of a put excluded the read of its context.
pub(crate) const METHOD: u32 = 1;

/// Everything about one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The identifier of the report's format, which must equal [`SCHEMA`].
    pub(crate) schema: String,
    /// Version of the load generator.
    pub(crate) version: String,
    /// The load generator's commit, if `ATOLL_COMMIT` was set at build time.
    pub(crate) commit: Option<String>,
    /// When the measured phase began, as RFC 3339 in UTC.
    pub(crate) began: String,
    /// When the measured phase began, in seconds since the Unix epoch.
    pub(crate) began_unix: f64,
    /// The machine that generated the load.
    pub(crate) machine: Machine,
    /// The run's configuration.
    pub(crate) plan: Plan,
    /// Length of the measured phase, in seconds.
    pub(crate) seconds: f64,
    /// Whether the measurements are valid.
    pub(crate) verdict: Verdict,
    /// The totals of the measured phase.
    pub(crate) total: Sample,
    /// Per-second statistics, including the warm-up.
    pub(crate) intervals: Vec<Interval>,
    /// Commands that were run.
    pub(crate) events: Vec<Event>,
    /// The resource usage of local node processes.
    pub(crate) nodes: Vec<NodeTrace>,
    /// The nodes' own statistics, if the status queries succeeded.
    pub(crate) cluster: Option<Cluster>,
    /// See [`METHOD`].
    #[serde(default)]
    pub(crate) method: u32,
    #[serde(default)]
    pub(crate) objectives: Vec<Objective>,
    /// Whether Ctrl-C has ended the run early.
    #[serde(default)]
    pub(crate) interrupted: bool,
    /// The result of `--verify`.
    pub(crate) verification: Option<Verification>,
    /// Times, each with the number of nodes that were up; `None` if the query failed.
    #[serde(default)]
    pub(crate) nodes_up: Vec<(f64, Option<usize>)>,
    /// In a merged report, the machine of each shard.
    #[serde(default)]
    pub(crate) shards: Vec<Machine>,
}

/// The judgement of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    /// The reasons why the run is invalid; empty if it is valid.
    pub(crate) invalid: Vec<String>,
    /// The objectives and checks that the store has missed.
    #[serde(default)]
    pub(crate) missed: Vec<String>,
    /// Caveats for interpreting the results.
    pub(crate) warnings: Vec<String>,
}

/// A command that was run at a moment of the measured phase.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) command: String,
    /// The scheduled start time.
    pub(crate) due: f64,
    pub(crate) began: f64,
    pub(crate) ended: f64,
    /// `None` if the command was killed by a signal or never started.
    pub(crate) exit_code: Option<i32>,
    /// The beginning of the command's stdout and stderr.
    pub(crate) output: String,
}

/// The resource usage of a node's process over time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeTrace {
    /// The node's name or PID.
    pub(crate) name: String,
    pub(crate) seconds: Vec<NodeSecond>,
}

/// One sample of a node's CPU and memory usage.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeSecond {
    pub(crate) at: f64,
    /// The average number of cores used since the previous sample.
    pub(crate) cores: f64,
    pub(crate) memory_bytes: u64,
}

/// Statistics reported by the nodes. The counters cover the whole run, including the warm-up.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cluster {
    pub(crate) nodes: usize,
    pub(crate) nodes_up: usize,
    pub(crate) versions: Vec<String>,
    /// Gets that the nodes coordinated.
    pub(crate) gets: u64,
    /// Puts that the nodes coordinated.
    pub(crate) puts: u64,
    /// Speculative reads, also called hedges.
    pub(crate) speculative: u64,
    /// Speculative reads that answered first.
    pub(crate) speculative_won: u64,
    /// Stale replicas updated by read repair.
    pub(crate) repaired: u64,
    /// Replicas that missed a put.
    pub(crate) missed: u64,
    /// The round-trip times between datacenters, as reported by the nodes at the end of the run.
    pub(crate) links: Vec<LinkTime>,
    /// Only if a keyspace has local reads. Unlike the other counters, these leave out the warm-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) local_reads: Option<LocalReads>,
}

/// The linearizable gets in keyspaces with local reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LocalReads {
    /// Those that one replica answered alone.
    pub(crate) local_gets: u64,
    /// Those that asked a quorum.
    pub(crate) quorum_gets: u64,
}

/// Round trips from the nodes of one datacenter to those of another, or among its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LinkTime {
    pub(crate) from: String,
    pub(crate) to: String,
    /// The median round-trip time over all connected pairs of nodes, in milliseconds.
    pub(crate) milliseconds: f64,
    /// The number of connected pairs of nodes.
    pub(crate) pairs: usize,
}

/// The content of `sweep.json`: the result of a search for the highest rate that meets the SLOs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sweep {
    pub(crate) schema: String,
    pub(crate) kind: String,
    pub(crate) began: String,
    pub(crate) machine: Machine,
    pub(crate) plan: Plan,
    pub(crate) range: Range,
    pub(crate) objectives: Vec<Objective>,
    /// The steps, in the order in which they ran.
    pub(crate) steps: Vec<SweepStep>,
    /// The highest rate that met every objective.
    pub(crate) knee: Option<u64>,
}

/// The result of one run of a sweep.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SweepStep {
    pub(crate) rate: u64,
    pub(crate) judgement: Judgement,
    /// The missed SLOs, and any reasons why the run was invalid.
    pub(crate) missed: Vec<String>,
    /// What may distort the result without making it invalid.
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
    /// Requests per second that succeeded.
    pub(crate) throughput: f64,
    /// p50, p90, p99, p99.9 and the maximum of the successful requests, in milliseconds.
    pub(crate) milliseconds: [f64; 5],
    /// The same of all requests; `None` where that is a failed one.
    pub(crate) ranked_ms: [Option<f64>; 5],
    pub(crate) errors: u64,
    /// Share of arrivals that were late or dropped.
    pub(crate) late: f64,
    /// The 99.9th percentile of the scheduling error, in milliseconds.
    pub(crate) scheduling: f64,
    /// The directory of this step's report.
    pub(crate) folder: String,
}

impl Cluster {
    /// Such as `96.5% of 12 000`; `None` if there were no gets in keyspaces with local reads.
    pub(crate) fn local_share(&self) -> Option<String> {
        let LocalReads { local_gets, quorum_gets } = self.local_reads?;
        let gets = local_gets + quorum_gets;
        let percent = 100.0 * local_gets as f64 / gets as f64;
        (gets > 0).then(|| format!("{percent:.1}% of {}", grouped(gets)))
    }
}

impl Event {
    /// The output of a command that outlasted the run.
    pub(crate) const KILLED: &str = "still running when the run was over, and killed";
}

impl Report {
    /// The report of `intervals`, whose measured phase began at the Unix time `began`. It has no verdict yet.
    pub(crate) fn new(
        plan: Plan,
        intervals: Vec<Interval>,
        began: Duration,
        machine: Machine,
    ) -> Self {
        let (mut total, mut seconds) = (Sample::default(), 0.0_f64);
        for interval in intervals.iter().filter(|interval| interval.phase == Phase::Measured) {
            total.add(&interval.sample);
            seconds = seconds.max(interval.begin + interval.seconds);
        }
        Self {
            schema: SCHEMA.to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: option_env!("ATOLL_COMMIT").map(str::to_owned),
            began: format_timestamp(UNIX_EPOCH + began, Precision::Millis),
            began_unix: began.as_secs_f64(),
            machine,
            plan,
            seconds,
            verdict: Verdict::default(),
            total,
            intervals,
            events: Vec::new(),
            nodes: Vec::new(),
            cluster: None,
            method: METHOD,
            objectives: Vec::new(),
            interrupted: false,
            verification: None,
            nodes_up: Vec::new(),
            shards: Vec::new(),
        }
    }

    /// Whether the latency of puts leaves out reads of their contexts, as earlier releases did.
    pub(crate) fn understates_puts(&self) -> bool {
        self.method < METHOD && self.total.sum(None).facts.context_reads > 0
    }

    /// The counters of the measured phase. Stale and corrupt reads also count during the warm-up.
    pub(crate) fn facts(&self) -> Facts {
        let mut facts = self.total.sum(None).facts;
        for interval in self.intervals.iter().filter(|interval| interval.phase == Phase::Warmup) {
            let Facts { stale, corrupt, .. } = interval.sample.sum(None).facts;
            facts.add(Facts { stale, corrupt, ..Facts::default() });
        }
        facts
    }

    /// Successful requests per second in the measured phase.
    pub(crate) fn throughput(&self) -> f64 {
        self.total.sum(None).latency.len() as f64 / self.seconds.max(1e-9)
    }

    /// The intervals of the measured phase.
    pub(crate) fn measured(&self) -> impl Iterator<Item = &Interval> {
        self.intervals.iter().filter(|interval| interval.phase == Phase::Measured)
    }
}
