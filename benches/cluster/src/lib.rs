//! What the cluster benchmarks share: a cluster of real processes, its data, load from `loadgen`, and CPU time.

mod cluster;
mod loadgen;
mod data;
mod processor;

use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

pub use cluster::{DevCluster, NODE_MEMORY, Seat, Wan, one_datacenter};
pub use data::{KEY_PREFIX, fill, key, value};
pub use loadgen::{Load, Report, Running, UNTIL_STOPPED};
pub use processor::{ProcessorTime, median};

/// What went wrong, for a person.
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

/// Lets time pass: this measures what happens meanwhile, and asserts nothing.
pub async fn pause(span: Duration) {
    // bounded poll: every caller counts its rounds, or names a span
    tokio::time::sleep(span).await;
}
