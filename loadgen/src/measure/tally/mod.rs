//! Summable statistics: per series, per interval, and for CPU and memory usage.

use std::collections::BTreeMap;
use std::fmt;

use atoll_client::Level;
use serde::{Deserialize, Serialize};

use super::histo::Histo;
use crate::workload::mix::Op;

#[cfg(test)]
mod tests;

/// The key by which statistics are grouped: operation, level and client datacenter, written as `get/LOCAL_ONE/eu`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Series {
    pub(crate) op: Op,
    /// `None` for a store without levels.
    pub(crate) level: Option<Level>,
    pub(crate) dc: String,
}

/// The statistics of one series: a combination of operation, consistency level and client datacenter.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// Time from the scheduled start to the reply, for successful requests.
    pub(crate) latency: Histo,
    /// Time from the actual start to the reply, for successful requests.
    pub(crate) service: Histo,
    /// Time from the scheduled start to the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failure_latency: Option<Histo>,
    /// Failures by kind.
    pub(crate) errors: BTreeMap<String, u64>,
    /// The message of the first error.
    pub(crate) first_error: Option<String>,
    /// The remaining counters.
    #[serde(flatten)]
    pub(crate) facts: Facts,
}

/// The failed requests, by what their sender knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Failures {
    /// The store was unreachable or answered with an error, and nothing was written.
    pub(crate) refused: u64,
    /// The deadline passed, and nothing was written.
    pub(crate) timed_out: u64,
    /// A write may or may not have been applied.
    pub(crate) unknown: u64,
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
    /// Requests that the SDK or a load sent again.
    pub(crate) retries: u64,
    /// Requests that found all connections to their `--target` busy.
    #[serde(default)]
    pub(crate) connection_waits: u64,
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

    pub(crate) fn failures(&self) -> Failures {
        let mut failures = Failures::default();
        for (kind, count) in &self.errors {
            match kind.as_str() {
                "Unknown" | "Conflict" | "Internal" => failures.unknown += count,
                "Deadline" => failures.timed_out += count,
                _ => failures.refused += count,
            }
        }
        failures
    }

    /// The latency at `quantile` if failures and `dropped` requests rank as the slowest; `None` if it is one of them.
    pub(crate) fn ranked(&self, quantile: f64, dropped: u64) -> Option<u64> {
        // The factor undoes a rounding error: 0.999 * 1000 must be rank 999.
        let rank = ((self.total() + dropped) as f64 * quantile * (1.0 - 1e-14)).ceil().max(1.0);
        let successes = self.latency.len() as f64;
        (rank <= successes).then(|| self.latency.at((rank - 0.5) / successes))
    }

    /// Completed requests, including failures.
    pub(crate) fn total(&self) -> u64 {
        self.latency.len() + self.failed()
    }

    /// Adds all of `other`.
    pub(crate) fn add(&mut self, other: &Self) {
        self.latency.add(&other.latency);
        self.service.add(&other.service);
        if let Some(failed) = &other.failure_latency {
            self.failure_latency.get_or_insert_default().add(failed);
        }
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
        self.connection_waits += other.connection_waits;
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

    /// The latency of `part` of this sample at `quantile`, as objectives judge it. It gets its share of the dropped requests.
    pub(crate) fn ranked(&self, part: &Tally, quantile: f64) -> Option<u64> {
        let ended: u64 = self.series.values().map(Tally::total).sum();
        part.ranked(quantile, self.dropped.saturating_mul(part.total()).div_ceil(ended.max(1)))
    }

    /// [`ranked`](Self::ranked), in milliseconds.
    pub(crate) fn ranked_ms(&self, part: &Tally, quantile: f64) -> Option<f64> {
        self.ranked(part, quantile).map(|nanos| nanos as f64 / 1e6)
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
        let level = self.level.map_or("-".to_owned(), |level| level.to_string());
        write!(f, "{}/{level}/{}", self.op.name(), self.dc)
    }
}
