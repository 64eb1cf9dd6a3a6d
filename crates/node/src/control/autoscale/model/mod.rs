//! A numerical model of an autoscaling datacenter, which predicts server count and latency for a traffic profile.
//!
//! ```text
//! traffic.rs ─▶ servers: load, latency ─signals─▶ protocol::scale ─▶ servers come and go (world.rs)
//!                     ▲                                                │
//!                     └── partitions move ◀── protocol::topology ◀─────┘
//! ```
//!
//! Scaling decisions, placement and copy throttling use the production code. A server is modelled by its maximum request rate,
//! and its latency is a function of its load.
//!
//! Simplifications: load is uniform over keys, and no backlog carries over to the next second. Only tests have another
//! bottleneck than the CPU.

#![expect(clippy::cast_precision_loss, reason = "servers, partitions and bytes are far from 2^52")]

mod run;
mod servers;
mod traffic;
mod world;

#[cfg(test)]
mod tests;

pub use run::{Outcome, simulate, time_to_halve};
pub use traffic::{Traffic, TrafficError};

use std::time::Duration;

use atoll_protocol::scale::Rules;

/// The input of a simulation.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The random seed, which determines which servers fail and when.
    pub seed: u64,
    /// The request rate over time.
    pub traffic: Traffic,
    /// The performance of each server.
    pub server: ServerModel,
    /// The number of racks. Each has one permanent server.
    pub racks: usize,
    /// The size of the data in bytes, before replication.
    pub data: u64,
    /// The scaling policy.
    pub policy: Policy,
    /// The faults to inject.
    pub faults: Faults,
}

/// The performance of one server.
#[derive(Clone, Copy, Debug)]
pub struct ServerModel {
    /// Requests per second and server in a saturated cluster.
    pub requests_max: f64,
    /// The p99 latency of an idle server.
    pub p99_idle: Duration,
    /// Bytes copied per second when all CPUs are copying.
    pub copy_rate: f64,
    /// The delay between requesting a server and its start.
    pub starts_after: Duration,
}

/// How the number of servers is chosen.
#[derive(Clone, Copy, Debug)]
pub enum Policy {
    /// Atoll's own autoscaling rules, from [`atoll_protocol::scale`].
    Rules(Rules),
    /// The usual rule for stateless services: track this target load, in thousandths. It is evaluated every 15 s, and waits five
    /// minutes before scaling in.
    Ratio(Rules, u64),
    /// A fixed number of servers per rack.
    Fixed(u16),
}

/// The faults to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Faults {
    /// No faults.
    None,
    /// Servers crash and recover, start late or never, or fail to report their load.
    Some,
}

impl Default for ServerModel {
    /// A server with four CPUs and a gigabit network. Each CPU serves 15,000 requests per second. That is two thirds of the
    /// 22,500 QUORUM gets per CPU that were measured with three nodes and their client on two CPUs.
    fn default() -> Self {
        Self {
            requests_max: 60_000.0,
            p99_idle: Duration::from_millis(4),
            copy_rate: 100e6,
            starts_after: Duration::from_secs(90),
        }
    }
}
