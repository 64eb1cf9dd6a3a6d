//! Health conditions: the problems and notices that a node reports.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::Name;

/// Maximum conditions reported per node.
pub const CONDITIONS_MAX: usize = 64;

/// A problem or notice reported by a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// A machine-readable code, such as `disk-full`. Any release may add new codes.
    pub code: String,
    /// Whether the condition degrades the node or cluster.
    pub severity: Severity,
    /// A human-readable cause and fix; at most [`REASON_BYTES_MAX`](super::REASON_BYTES_MAX) bytes.
    pub detail: String,
    /// How long the condition has been active.
    pub since: Duration,
}

/// The severity of a [`Condition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Informational. Service is not affected.
    Notice,
    /// Service is impaired or data is at risk. `atoll status --check` fails.
    Degraded,
}

/// The conditions of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionsReport {
    /// The node's name.
    pub node: Name,
    /// The node's datacenter.
    pub dc: Name,
    /// The node's list of conditions, or the reason why it is unavailable (at most
    /// [`REASON_BYTES_MAX`](super::REASON_BYTES_MAX) bytes).
    pub told: Result<Vec<Condition>, String>,
}
