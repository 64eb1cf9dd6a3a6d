//! `atoll demo`: the two-minute tour, which is also a test; and `atoll demo --scale`, where servers come and go with the traffic
//! (`swing.rs`).
//!
//! Nine real processes in three datacenters in a temporary folder, an emulated ocean between them, and a client in each
//! datacenter. Every step says what it does, does it, and compares the result with what was promised.
//!
//! 1. Start the cluster (`cluster.rs`, by `crate::dev`).
//! 2. Load real data, find all of it in every datacenter (`records.rs`).
//! 3. Measure what each consistency level costs (`latency.rs`).
//! 4. Let two writers collide, see both values, merge them (`siblings.rs`).
//! 5. Kill a datacenter while the others write; bring it back; find every acknowledged write (`outage.rs`).
//! 6. Count on both sides of a partition; read the exact sum everywhere (`counting.rs`).
//! 7. Let two datacenters race for one name while the third dies (`race.rs`).
//! 8. Have nodes join and leave while all datacenters write; find every write (`growth.rs`).
//! 9. Print the summary, stop the cluster, remove the folder.
//!
//! Invariants
//! - Success means that every acknowledged write was found again and every expectation held; anything else is an error.
//! - No process is left, and no folder either unless a step failed: then its logs are worth reading.

use std::io::Write;
use std::path::Path;

use atoll_node::runtime::env::{Env, RealEnv};
use tempfile::TempDir;

use crate::dev::{DevCluster, Interrupts};

mod error;
mod counting;
mod growth;
mod latency;
mod ledger;
mod outage;
mod race;
mod records;
mod siblings;
mod cluster;
mod reporter;
mod swing;
#[cfg(test)]
mod tests;
mod traffic;

pub use error::DemoError;
pub use reporter::{Step, Summary};

use cluster::DemoCluster;
use ledger::Ledger;
use reporter::Reporter;

const DEBUG_BUILD: &str =
    "These times come from a debug build. For real ones, use `cargo run --release -- demo`.";

/// What is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Show {
    /// Three datacenters, and what happens to them.
    Tour,
    /// One datacenter whose traffic grows tenfold and falls again.
    Scaling,
}

/// Runs the demo. Must be called in a tokio runtime.
///
/// # Errors
/// [`DemoError`]; what happened until then, and where the logs are, has been printed.
pub async fn run(show: Show, out: &mut dyn Write) -> Result<Summary, DemoError> {
    let env = RealEnv::create();
    let mut interrupts = Interrupts::listen()?;
    let folder = tempfile::Builder::new().prefix("atoll-demo-").tempdir();
    let folder = folder.map_err(DemoError::Folder)?;
    if cfg!(debug_assertions) {
        writeln!(out, "{DEBUG_BUILD}\n")?;
    }
    let mut reporter = Reporter::new(env.clone(), out);
    let (title, options) = match show {
        Show::Tour => ("Start three datacenters of three nodes", cluster::options(folder.path())),
        Show::Scaling => ("Start three small machines", swing::options(folder.path())?),
    };
    reporter.begin(title)?;
    let cluster = tokio::select! {
        started = cluster::start(&env, options) => started?,
        signal = interrupts.next() => return Err(DemoError::Interrupted { signal }),
    };
    let mut ledger = Ledger::default();
    let shown = async {
        match show {
            Show::Tour => tour(&mut reporter, &env, &cluster, &mut ledger).await,
            Show::Scaling => swing::swing(&mut reporter, &env, &cluster, &mut ledger).await,
        }
    };
    let toured = tokio::select! {
        toured = shown => toured,
        signal = interrupts.next() => Err(DemoError::Interrupted { signal }),
    };
    let stopped = cluster.stop().await;
    let summary = reporter.finish(ledger.count())?;
    match toured {
        Ok(()) => {
            stopped?;
            folder.close().map_err(DemoError::Folder)?;
            let (acked, took) = (summary.acked, summary.took.as_secs_f64());
            writeln!(out, "all {acked} acknowledged writes are there; {took:.0} s")?;
            Ok(summary)
        }
        Err(interrupted @ DemoError::Interrupted { .. }) => Err(interrupted),
        Err(error) => {
            report(out, &error, folder, cluster.layout().root())?;
            Err(error)
        }
    }
}

async fn tour(
    reporter: &mut Reporter<'_>,
    env: &Env,
    cluster: &DevCluster,
    ledger: &mut Ledger,
) -> Result<(), DemoError> {
    let site = DemoCluster::open(reporter, env, cluster).await?;
    let nodes = cluster.topology().nodes().len();
    reporter.done(format!("{nodes} processes with an ocean between them, all connected"))?;
    records::load(reporter, &site, ledger).await?;
    records::verify(reporter, &site, ledger).await?;
    latency::measure(reporter, &site).await?;
    siblings::collide(reporter, &site).await?;
    outage::lose(reporter, &site, ledger).await?;
    outage::refuse(reporter, &site).await?;
    outage::recover(reporter, &site, ledger).await?;
    counting::count(reporter, &site).await?;
    race::race(reporter, &site).await?;
    growth::grow(reporter, &site, ledger).await
}

/// Says loudly what failed, and keeps the folder, which contains that of the `cluster`.
fn report(
    out: &mut dyn Write,
    error: &DemoError,
    folder: TempDir,
    cluster: &Path,
) -> std::io::Result<()> {
    drop(folder.keep());
    writeln!(out, "THE DEMO FAILED: {error}")?;
    writeln!(out, "the nodes' logs and data are kept: {}", cluster.join("nodes").display())?;
    out.flush()
}
