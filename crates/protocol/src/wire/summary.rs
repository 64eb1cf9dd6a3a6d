//! A node's state in a few hundred bytes, for frequent polling. Its size does not depend on the number of nodes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Condition;
use crate::ids::Name;
use crate::time::WallTime;

/// The state of one node. Counters start with its process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSummary {
    /// Version of the binary.
    pub version: String,
    /// A random number that changes at a restart.
    pub boot: u64,
    /// Time since the process started serving.
    pub uptime: Duration,
    /// Bytes in tables, value files and memtables.
    pub data_bytes: u64,
    /// When its certificate expires.
    pub certificate_expiry: Option<WallTime>,
    /// Reads of clients.
    pub reads: RequestCounts,
    /// Writes of clients.
    pub writes: RequestCounts,
    /// Its connections by datacenter, including its own.
    pub links: Vec<DcLinks>,
    /// Its problems.
    pub conditions: Vec<Condition>,
}

/// Requests of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestCounts {
    /// Successful ones, in the buckets of the metric `atoll.coordinator.request.duration`.
    pub by_latency: Vec<u64>,
    /// Failed ones.
    pub failed: u64,
}

/// The connections of a node to one datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DcLinks {
    /// The datacenter.
    pub dc: Name,
    /// The nodes there that it considers up, which may include itself.
    pub reachable: u32,
    /// The mean round-trip time to the others.
    pub rtt: Option<Duration>,
    /// The replication lag.
    pub lag: Option<Duration>,
    /// Bytes sent on the connections that are open now.
    pub sent_bytes: u64,
}
