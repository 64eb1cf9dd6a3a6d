//! What benchmarks of whole clusters share: a cluster of real processes, a closed loop of requests, and processor time.
//!
//! It is run by hand, and prints figures for people; nothing here is part of Atoll.

mod asker;
mod closed;
mod cluster;
mod processor;

use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

pub use asker::AtollAsker;
pub use closed::{Asked, Asker, Loop, Run, key, value};
pub use cluster::{DevCluster, NODE_MEMORY, Seat, Wan, one_datacenter};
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
