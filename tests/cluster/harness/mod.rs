//! The harness of the tests. `atoll_launcher` starts, watches and ends the processes.
//!
//! ```text
//! Folder   topology, certificates, configurations, profile        folder.rs
//!   └ Cluster   one process per node, killed on drop              cluster.rs, node.rs
//!       └ unpack   the data directories of a release               fixture.rs
//! DevCluster    one `atoll dev`                                   dev.rs
//! http     requests to an admin port                              http.rs
//! Collector   takes the telemetry that nodes push                 collector.rs
//! Load     requests that go on while something changes              load.rs
//! Cli      one run of the binary: exit code, stdout, stderr       cli.rs
//! raw      bare quinn, to send what the SDK never sends           raw.rs
//! ```
//!
//! Rules
//! - Nothing waits for time to pass: `until` looks at a condition and has a bound.
//! - Every process ends with the handle that started it, also when the test fails; nodes see their stdin close when the
//!   whole test process is killed.
//! - Clusters take seats (`seats.rs`), so that two cores are never asked for more than they have.

mod cli;
mod cluster;
mod collector;
mod counters;
mod dev;
mod fixture;
mod folder;
mod http;
mod load;
mod node;
pub(crate) mod raw;
mod seats;
mod strace;
mod tls;
mod tools;

use std::time::Duration;

pub(crate) use atoll_launcher::{PATIENCE, Process, Start, free_address, is_running, until};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use rustls_pki_types::UnixTime;

pub(crate) use cli::{Cli, Outcome};
pub(crate) use cluster::{Cluster, connect, connected, replicas_equal, replicas_equal_in};
pub(crate) use collector::Collector;
pub(crate) use counters::counter;
pub(crate) use dev::DevCluster;
pub(crate) use fixture::replaced;
pub(crate) use folder::{CLUSTER, Folder};
pub(crate) use http::{admin_port, http};
pub(crate) use load::Load;
pub(crate) use node::{spawn_node, started};
pub(crate) use seats::Seats;
pub(crate) use strace::Strace;
pub(crate) use tls::tls;
pub(crate) use tools::{HAS_PYTHON_PACKAGE, ROOT, is_available, shell};

/// A name that is one.
pub(crate) fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// The present, for certificates.
pub(crate) fn now() -> WallTime {
    WallTime::from_micros(UnixTime::now().as_secs() * 1_000_000)
}

/// The value below which half of `spans` are, and the one below which 99 of a hundred are.
pub(crate) fn percentiles(spans: &mut [Duration]) -> (Duration, Duration) {
    spans.sort_unstable();
    let at = |percent: usize| spans[(spans.len() * percent / 100).min(spans.len() - 1)];
    (at(50), at(99))
}
