//! A node's state in a few hundred bytes, for frequent polling. Its size does not depend on the number of nodes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Condition;
use crate::ids::Name;
use crate::time::WallTime;

/// A summary of one node's state. Counters reset when the node restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSummary {
    /// Version of the binary.
    pub version: String,
    /// A random id that changes on every restart.
    pub boot: u64,
    /// Time since the process started serving.
    pub uptime: Duration,
    /// Bytes in tables, value files and memtables.
    pub data_bytes: u64,
    /// When its certificate expires.
    pub certificate_expiry: Option<WallTime>,
    /// Client read requests.
    pub reads: RequestCounts,
    /// Client write requests.
    pub writes: RequestCounts,
    /// Its connections by datacenter, including its own.
    pub links: Vec<DcLinks>,
    /// Its active health conditions.
    pub conditions: Vec<Condition>,
}

/// Counters for one kind of request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestCounts {
    /// A latency histogram of successful requests, with the buckets of the metric
    /// `atoll.coordinator.request.duration`.
    pub by_latency: Vec<u64>,
    /// The number of failed requests.
    pub failed: u64,
}

/// The connections of a node to one datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DcLinks {
    /// The datacenter.
    pub dc: Name,
    /// The number of nodes in `dc` that the reporting node considers up, which may include itself.
    pub reachable: u32,
    /// The mean round-trip time to those nodes, excluding itself.
    pub rtt: Option<Duration>,
    /// The replication lag.
    pub lag: Option<Duration>,
    /// Bytes sent on the connections that are open now.
    pub sent_bytes: u64,
}
