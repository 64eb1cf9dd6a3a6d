//! A datacenter that scales, as numbers: how many servers it has and how fast it answers, under any traffic.
//!
//! ```text
//! traffic.rs ─▶ servers: load, latency ─signals─▶ protocol::scale ─▶ servers come and go (world.rs)
//!                     ▲                                                │
//!                     └── partitions move ◀── protocol::topology ◀─────┘
//! ```
//!
//! Decisions, placement and the throttle of copying are those of real nodes. A server is a number of requests a second that it can
//! carry out; how long it takes follows from its load.
//!
//! Limits: all keys are equally busy, the disk is no limit, and requests wait in no queue beyond the present second.

#![expect(clippy::cast_precision_loss, reason = "servers, partitions and bytes are far from 2^52")]

mod run;
mod servers;
mod traffic;
mod world;

#[cfg(test)]
mod tests;

pub use run::{Outcome, simulate};
pub use traffic::{Traffic, TrafficError};

use std::time::Duration;

use atoll_protocol::scale::Rules;

/// What is simulated.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Chance: which servers fail, and when.
    pub seed: u64,
    /// Requests a second.
    pub traffic: Traffic,
    /// What servers can do.
    pub server: ServerModel,
    /// Racks, each with one server that stays.
    pub racks: usize,
    /// Bytes of all records, once.
    pub data: u64,
    /// Who decides.
    pub policy: Policy,
    /// What goes wrong.
    pub faults: Faults,
}

/// What one server can do.
#[derive(Clone, Copy, Debug)]
pub struct ServerModel {
    /// Its part of the requests a second of a cluster that can do no more.
    pub requests_max: f64,
    /// 99 of 100 requests take less while it is idle.
    pub p99_idle: Duration,
    /// Bytes a second that it copies with all of its processors.
    pub copy_rate: f64,
    /// From the wish for a server to its start.
    pub starts_after: Duration,
}

/// Who decides how many servers there are.
#[derive(Clone, Copy, Debug)]
pub enum Policy {
    /// [`atoll_protocol::scale`].
    Rules(Rules),
    /// What is usual for stateless services: as many as bring the load to this share, in thousandths, looked at every 15 s, and five
    /// minutes' patience before any leave.
    Ratio(Rules, u64),
    /// The number stays: so many in each rack.
    Fixed(u16),
}

/// What goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Faults {
    /// Nothing.
    None,
    /// Servers die and return, start late or never, or do not say how busy they are.
    Some,
}

impl Default for ServerModel {
    /// Four processors, each with two thirds of what one does for gets at QUORUM where three nodes and their client share two (22 500 a
    /// second), and a gigabit of network.
    fn default() -> Self {
        Self {
            requests_max: 60_000.0,
            p99_idle: Duration::from_millis(4),
            copy_rate: 100e6,
            starts_after: Duration::from_secs(90),
        }
    }
}
