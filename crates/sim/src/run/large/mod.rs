//! Runs of large clusters, which measure the traffic of a node besides checking the invariants.
//!
//! Every second of virtual time costs work for each pair of nodes, so these runs have fixed scripts without idle periods.

mod cluster;
mod scripted;

mod observer;

mod measurement;

pub use cluster::run_large;
pub use measurement::{Growth, Measurement};
pub use scripted::run_scripted;
