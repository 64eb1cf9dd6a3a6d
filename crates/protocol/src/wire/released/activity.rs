//! Reports on a node's background workers and counters.
//!
//! These types also define the JSON output of `atoll status --workers`, so their field names are
//! stable.

use serde::{Deserialize, Serialize};

use crate::ids::Name;

/// The background workers and the counters of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    /// One entry for each kind of worker.
    pub workers: Vec<WorkerStatus>,
    /// The node's counters. Any release may add new ones.
    pub counters: Vec<CounterStatus>,
}

impl Activity {
    /// Returns the value of the counter `name`, or `None` if the node does not report it.
    pub fn counter(&self, name: &str) -> Option<u64> {
        self.counters.iter().find(|counter| counter.name == name).map(|counter| counter.value)
    }
}

/// The combined status of all workers of one kind. Some kinds run one worker per peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerStatus {
    /// The kind of worker, such as `repair`. Any release may add new kinds.
    pub name: String,
    /// The number of workers.
    pub count: u32,
    /// Workers currently executing a step.
    pub working: u32,
    /// Workers throttled between steps to leave capacity for requests. The remaining workers are
    /// idle.
    pub resting: u32,
    /// The size of the backlog. The unit depends on the kind of worker.
    pub pending: u64,
    /// Steps since the node started.
    pub steps: u64,
    /// Errors since the node started. Failed steps are retried.
    pub errors: u64,
    /// The most recent error, if any.
    pub last_error: Option<WorkerError>,
}

/// An error of a background worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerError {
    /// The error; at most [`REASON_BYTES_MAX`](super::REASON_BYTES_MAX) bytes.
    pub detail: String,
    /// Time since the error, in milliseconds.
    pub ago_ms: u64,
}

/// A named counter or gauge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterStatus {
    /// A stable name, such as `repair_records_sent`.
    pub name: String,
    /// The unit of `value`.
    pub unit: Unit,
    /// The total since the node started or, for a gauge, the current value.
    pub value: u64,
}

/// The unit of a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Unit {
    /// A number of items or events.
    Count,
    /// Bytes.
    Bytes,
}

/// The activity of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActivityReport {
    /// The node's name.
    pub node: Name,
    /// The node's datacenter.
    pub dc: Name,
    /// The node's activity, or the reason why it is unavailable (at most
    /// [`REASON_BYTES_MAX`](super::REASON_BYTES_MAX) bytes).
    pub told: Result<Activity, String>,
}
