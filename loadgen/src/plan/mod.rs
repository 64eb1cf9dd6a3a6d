//! The plan is the validated configuration of a run. It is sent to every process and stored in the report.
//!
//! Invariants
//! - A plan is run only after passing [`Plan::check`], which reports all problems at once.
//! - The processes of a run differ only in their index.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::arrivals::Spacing;
use crate::endpoint::{Endpoint, Protocol, TlsFiles};
use crate::measure::Series;
use crate::traffic::Traffic;
use crate::units;
use crate::workload::key_format::KeyFormat;
use crate::workload::keys::Distribution;
use crate::workload::levels::Levels;
use crate::workload::mix::{Mix, Op};
use crate::workload::value::Lengths;

mod check;
mod describe;
mod shard;

pub(crate) use shard::Shard;

#[cfg(test)]
pub(crate) mod tests;

/// The request timeout if neither an option nor the profile sets one. Matches the SDK's default.
const DEADLINE: Duration = Duration::from_secs(1);

/// The bounds of the default limit on requests in flight. The upper one takes a few GB.
const INFLIGHT_DEFAULT: (u64, u64) = (1_000, 1_000_000);

/// 2020-01-01T00:00:00Z as Unix time.
pub(crate) const RUN_EPOCH: Duration = Duration::from_secs(1_577_836_800);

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
        /// Arrivals per second, of all processes together. With changing traffic, their mean.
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
    /// The measured phase must last at least 10 s.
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
    #[serde(default)]
    pub(crate) key_format: KeyFormat,
    /// The TTL of every write.
    pub(crate) ttl_millis: Option<u64>,
    /// The number of keys in an `mget` or `mput`.
    #[serde(default)]
    pub(crate) batch: usize,
    /// Whether all writes are read back after the run.
    #[serde(default)]
    pub(crate) verify: bool,
    /// An upper bound for the inserts of one process in the earlier steps of a sweep.
    #[serde(default)]
    pub(crate) earlier_inserts: u64,
}

/// The cluster and keyspace under test.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Target {
    pub(crate) profile: PathBuf,
    pub(crate) keyspace: String,
    /// The datacenters that have a client in every process, by name. With `endpoints`, their hosts and ports.
    pub(crate) dcs: Vec<String>,
    /// The request timeout in seconds. Defaults to the profile's.
    pub(crate) deadline_seconds: Option<f64>,
    /// The source of replies. Absent in reports from earlier versions, which always used a cluster.
    #[serde(default)]
    pub(crate) answers: Answers,
    /// The servers that are driven instead of the profile's cluster.
    #[serde(default)]
    pub(crate) endpoints: Vec<Endpoint>,
    /// The most connections of a process to each endpoint.
    #[serde(default)]
    pub(crate) connections: u64,
    #[serde(default)]
    pub(crate) tls: TlsFiles,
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
    /// The number of processes on each machine.
    pub(crate) processes: u64,
    pub(crate) workload: Workload,
    pub(crate) target: Target,
    /// The seed of all random choices.
    pub(crate) seed: u64,
    /// The start time in seconds since 2020, which distinguishes this run's values from those of other runs.
    pub(crate) run: u32,
    pub(crate) traffic: Option<Traffic>,
    /// This machine's part of the run.
    pub(crate) shard: Option<Shard>,
    /// When the warm-up begins, in Unix seconds.
    pub(crate) start_at: Option<u64>,
}

impl Workload {
    pub(crate) fn ttl(&self) -> Option<Duration> {
        self.ttl_millis.map(Duration::from_millis)
    }

    fn has_batches(&self) -> bool {
        self.mix.has(Op::Mget) || self.mix.has(Op::Mput)
    }
}

impl Target {
    pub(crate) fn deadline(&self) -> Duration {
        let given =
            self.deadline_seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        given.unwrap_or(DEADLINE)
    }

    /// `None` for Atoll's own protocol.
    pub(crate) fn protocol(&self) -> Option<Protocol> {
        self.endpoints.first().map(Endpoint::protocol)
    }

    pub(crate) fn has_levels(&self) -> bool {
        self.protocol() != Some(Protocol::Redis)
    }
}

impl Plan {
    /// The number of processes on all machines.
    pub(crate) fn agents(&self) -> u64 {
        self.processes.saturating_mul(self.shard.map_or(1, |shard| shard.count))
    }

    /// The index of this machine's `process` among those of all machines.
    pub(crate) fn agent(&self, process: u64) -> u64 {
        self.shard.map_or(process, |shard| process * shard.count + shard.number - 1)
    }

    /// Sets the limit on requests in flight. By default, no stall of the store reaches it: a put and its context read can each
    /// take the whole deadline.
    pub(crate) fn limit_inflight(&mut self, given: Option<u64>) {
        let peak = match self.pace {
            Pace::Open { rate, .. } => self.traffic.as_ref().map_or(rate, Traffic::peak),
            Pace::Closed { .. } => 0.0,
        };
        let stalled = units::floor(peak * self.target.deadline().as_secs_f64() * 2.0);
        let (least, most) = INFLIGHT_DEFAULT;
        self.inflight_max = given.unwrap_or(stalled.clamp(least, most).max(self.agents()));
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
            Extent::Ops(ops) => Some(crate::workload::keys::share(ops, (agent, self.agents()))),
        }
    }

    /// The share of `total` that process `agent` has, at least one.
    pub(crate) fn share(&self, total: u64, agent: u64) -> u64 {
        crate::workload::keys::share(total, (agent, self.agents())).max(1)
    }

    /// All combinations of operation, level and client datacenter in this run.
    pub(crate) fn series(&self) -> Vec<Series> {
        let mut series = Vec::new();
        for op in Op::ALL.into_iter().filter(|op| self.workload.mix.has(*op)) {
            for level in self.workload.levels.of(op) {
                for dc in &self.target.dcs {
                    series.push(Series {
                        op,
                        level: self.target.has_levels().then_some(level),
                        dc: dc.clone(),
                    });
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
