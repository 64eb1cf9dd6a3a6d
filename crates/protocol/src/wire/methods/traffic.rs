//! The method that reports the busiest clients, keyspaces and keys.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::wire::{Effect, Method, NodeMethod, NodeReply, Rule};

/// Reports the recent client requests of every node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetTraffic {}

/// The recent client requests of one node. Long lists have only their busiest entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Traffic {
    /// The period that the counts cover.
    pub period: Duration,
    /// The request counts by client name. An admin appears as `admin/NAME`.
    pub clients: BTreeMap<String, RequestCounts>,
    /// Reads and writes by keyspace.
    pub keyspaces: BTreeMap<String, RequestCounts>,
    /// The most requested keys.
    pub keys: Vec<KeyTraffic>,
}

/// Numbers of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RequestCounts {
    /// Admitted reads.
    pub reads: u64,
    /// Admitted writes.
    pub writes: u64,
    /// Refused for lack of a grant or an admin certificate.
    pub denied: u64,
    /// Refused by the client's rate limit.
    pub rate_limited: u64,
    /// Refused because the client had more than its fair share of the node's requests in flight.
    pub over_share: u64,
    /// Admitted, and then failed.
    pub failed: u64,
    /// In flight now.
    pub in_flight: u64,
}

/// The requests for one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyTraffic {
    /// Its keyspace.
    pub keyspace: String,
    /// The key as printable text.
    pub key: String,
    /// The number of requests for the key, estimated from a sample.
    pub requests: u64,
}

impl RequestCounts {
    /// The number of requests that were not admitted.
    pub fn refused(&self) -> u64 {
        self.denied + self.rate_limited + self.over_share
    }

    /// The total number of requests received.
    pub fn total(&self) -> u64 {
        self.reads + self.writes + self.refused()
    }
}

impl AddAssign for RequestCounts {
    fn add_assign(&mut self, other: Self) {
        self.reads += other.reads;
        self.writes += other.writes;
        self.denied += other.denied;
        self.rate_limited += other.rate_limited;
        self.over_share += other.over_share;
        self.failed += other.failed;
        self.in_flight += other.in_flight;
    }
}

impl Method for GetTraffic {
    const NAME: &'static str = "client.traffic";
    const EFFECT: Effect = Effect::Report;
    type Reply = Vec<NodeReply<Traffic>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("listing the busiest clients and keys")
    }
}

impl NodeMethod for GetTraffic {
    type Report = Traffic;
}
