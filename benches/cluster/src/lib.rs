//! What the cluster benchmarks share: a cluster of real processes, its data, load from `loadgen`, and CPU time.

mod cluster;
mod loadgen;
mod data;
mod cpu;

use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

pub use cluster::{DevCluster, NODE_MEMORY, Node, one_datacenter};
pub use cpu::{CpuTime, median};
pub use data::{KEY_PREFIX, fill, key, value};
pub use loadgen::{Load, Report, Running, UNTIL_STOPPED};

/// An error, which is only printed.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Runs `work` until it ends, or until SIGINT or SIGTERM. Then it is dropped, which kills the processes that it has started.
pub async fn until_signal(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        outcome = work => outcome,
        _ = interrupt.recv() => Err("interrupted".into()),
        _ = terminate.recv() => Err("terminated".into()),
    }
}

/// Sleeps. A benchmark measures what happens meanwhile, and asserts nothing about it.
pub async fn pause(duration: Duration) {
    // bounded poll: every caller counts its rounds, or names a duration
    tokio::time::sleep(duration).await;
}
