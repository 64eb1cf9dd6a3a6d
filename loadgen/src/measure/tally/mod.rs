//! Summable statistics: per series, per interval, and for CPU and memory usage.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use atoll_client::Level;
use serde::{Deserialize, Serialize};

use super::histo::Histo;
use crate::workload::mix::Op;

#[cfg(test)]
mod tests;

/// The key by which statistics are grouped: operation, level and client datacenter, written as `get/LOCAL_ONE/eu`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Series {
    pub(crate) op: Op,
    pub(crate) level: Level,
    pub(crate) dc: String,
}

/// The statistics of one series: a combination of operation, consistency level and client datacenter.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// Time from the scheduled start to the reply, for successful requests.
    pub(crate) latency: Histo,
    /// Time from the actual start to the reply, for successful requests.
    pub(crate) service: Histo,
    /// Failures by kind.
    pub(crate) errors: BTreeMap<String, u64>,
    /// The message of the first error.
    pub(crate) first_error: Option<String>,
    /// The remaining counters.
    #[serde(flatten)]
    pub(crate) facts: Facts,
}

/// Counters other than latencies and errors. Kept small, because every request carries a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Facts {
    /// Key and value bytes written.
    pub(crate) bytes_written: u64,
    /// Value bytes read.
    pub(crate) bytes_read: u64,
    /// Gets that found no value.
    pub(crate) missing: u64,
    /// Answers that showed siblings.
    pub(crate) siblings: u64,
    /// Consistency violations: gets that missed an acknowledged put although their quorums overlap.
    pub(crate) stale: u64,
    /// Gets that missed an acknowledged put at consistency levels that allow it.
    pub(crate) behind: u64,
    /// Gets with bytes that were not written for the key.
    pub(crate) corrupt: u64,
    /// Extra gets that fetched the context for a put, because none was cached or the key had siblings.
    pub(crate) context_reads: u64,
}

/// The statistics of all series over a period.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// The statistics of each series, keyed by the text form of [`Series`], such as `get/LOCAL_ONE/eu`.
    pub(crate) series: BTreeMap<String, Tally>,
    /// The scheduling error: the delay from a request's scheduled time to its first poll.
    pub(crate) scheduling: Histo,
    /// The scheduling error of the requests that were not queued. Empty in reports from earlier versions.
    #[serde(default)]
    pub(crate) pacing: Histo,
    /// Requests that started after being queued at the in-flight limit.
    #[serde(default)]
    pub(crate) waited: u64,
    /// The number of requests that were scheduled, including those that were dropped.
    pub(crate) arrivals: u64,
    /// Requests whose start delay exceeded the tolerance.
    pub(crate) late: u64,
    /// Requests that never started, or were abandoned at the end of the run.
    pub(crate) dropped: u64,
    /// Requests that the SDK sent again.
    pub(crate) retries: u64,
}

/// A phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Phase {
    /// Logged, but excluded from the results.
    Warmup,
    /// Included in the results.
    Measured,
}

/// One second of a run, or the final partial second.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Interval {
    /// The index of the second, counted from the start of the warm-up.
    pub(crate) index: u64,
    /// The phase in which its requests were scheduled.
    pub(crate) phase: Phase,
    /// The start of the interval, in seconds since the measured phase began; negative during the warm-up.
    pub(crate) begin: f64,
    /// The duration, in seconds.
    pub(crate) seconds: f64,
    /// The request statistics.
    pub(crate) sample: Sample,
    /// The CPU and memory usage of the generator's processes.
    pub(crate) usage: Usage,
    /// The lowest scheduling priority among the pacer threads of all processes. `None` in a closed loop, and in reports from
    /// earlier versions.
    #[serde(default)]
    pub(crate) pacer: Option<Precedence>,
}

/// A thread's scheduling priority, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Precedence {
    /// The default priority.
    Plain,
    /// A negative nice value, which gives a larger CPU share.
    Raised,
    /// Preempts every thread that is not real-time.
    Realtime,
}

/// The resource usage of one or more processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Usage {
    /// CPU time, in seconds.
    pub(crate) cpu_seconds: f64,
    /// Resident memory, in bytes.
    pub(crate) memory_bytes: u64,
}

impl Tally {
    /// Requests that failed.
    pub(crate) fn failed(&self) -> u64 {
        self.errors.values().sum()
    }

    /// Completed requests, including failures.
    pub(crate) fn total(&self) -> u64 {
        self.latency.len() + self.failed()
    }

    /// Adds all of `other`.
    pub(crate) fn add(&mut self, other: &Self) {
        self.latency.add(&other.latency);
        self.service.add(&other.service);
        for (kind, count) in &other.errors {
            *self.errors.entry(kind.clone()).or_default() += count;
        }
        if self.first_error.is_none() {
            self.first_error.clone_from(&other.first_error);
        }
        self.facts.add(other.facts);
    }
}

impl Facts {
    /// Adds all of `other`.
    pub(crate) fn add(&mut self, other: Self) {
        self.bytes_written += other.bytes_written;
        self.bytes_read += other.bytes_read;
        self.missing += other.missing;
        self.siblings += other.siblings;
        self.stale += other.stale;
        self.behind += other.behind;
        self.corrupt += other.corrupt;
        self.context_reads += other.context_reads;
    }
}

impl Sample {
    /// Adds all of `other`.
    pub(crate) fn add(&mut self, other: &Self) {
        for (series, tally) in &other.series {
            self.series.entry(series.clone()).or_default().add(tally);
        }
        self.scheduling.add(&other.scheduling);
        self.pacing.add(&other.pacing);
        self.waited += other.waited;
        self.arrivals += other.arrivals;
        self.late += other.late;
        self.dropped += other.dropped;
        self.retries += other.retries;
    }

    /// Sums all series, or only those of `op` if given.
    pub(crate) fn sum(&self, op: Option<Op>) -> Tally {
        let mut sum = Tally::default();
        for (text, tally) in &self.series {
            let matches = op.is_none_or(|op| text.split('/').next() == Some(op.name()));
            if matches {
                sum.add(tally);
            }
        }
        sum
    }

    /// The operations that occur, in the order of reports.
    pub(crate) fn ops(&self) -> Vec<Op> {
        let occurs = |op: &Op| {
            self.series
                .iter()
                .any(|(text, tally)| text.split('/').next() == Some(op.name()) && tally.total() > 0)
        };
        Op::ALL.into_iter().filter(occurs).collect()
    }
}

impl Usage {
    /// Adds the usage of other processes over the same period.
    pub(crate) fn add(&mut self, other: Self) {
        self.cpu_seconds += other.cpu_seconds;
        self.memory_bytes += other.memory_bytes;
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.op.name(), self.level, self.dc)
    }
}

impl FromStr for Series {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form = || format!("`{text}` is not operation/LEVEL/dc");
        let mut parts = text.splitn(3, '/');
        let mut next = || parts.next().ok_or_else(form);
        let (op, level, dc) = (next()?, next()?, next()?);
        let op = Op::ALL.into_iter().find(|known| known.name() == op).ok_or_else(form)?;
        let level = level.parse().map_err(|_| form())?;
        Ok(Self { op, level, dc: dc.to_owned() })
    }
}

impl TryFrom<String> for Series {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Series> for String {
    fn from(series: Series) -> Self {
        series.to_string()
    }
}
