//! Counts the requests that fail and the leases that are lost while one of three nodes is faulty. `failover.md` has the method.

mod report;
mod columns;
mod lab;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use atoll_client::Lease;
use clap::{Parser, ValueEnum, value_parser};
use futures_util::future::{join_all, try_join_all};
use rig::{Failure, Load, pause, until_signal};
use tokio::time::{Instant, timeout_at};

use columns::SERIAL;
use lab::{Fault, Lab, Tools};
use report::Row;

/// The time that all loads get to connect.
const CONNECT: Duration = Duration::from_secs(10);

/// The time under load before the fault.
const HEALTHY: Duration = Duration::from_secs(3);

/// Requests that start within this time after the fault may fail.
const GRACE: Duration = Duration::from_secs(2);

const LEASES: usize = 12;
const LEASE_TTL: Duration = Duration::from_secs(10);

/// Count failed requests and lost leases while one of three nodes is faulty
#[derive(Parser)]
struct Arguments {
    /// The `atoll` binary
    atoll: PathBuf,
    /// The rows to run [default: all]
    faults: Vec<Fault>,
    /// Requests per second in each column
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..=2_000))]
    rate: u32,
    /// How long each fault lasts
    #[arg(long, default_value_t = 25, value_parser = value_parser!(u64).range(10..=600))]
    seconds: u64,
}

#[tokio::main]
async fn main() -> ExitCode {
    match until_signal(run(&Arguments::parse())).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let Arguments { atoll, faults, .. } = arguments;
    let atoll = atoll.canonicalize().map_err(|error| format!("{}: {error}", atoll.display()))?;
    let faults = if faults.is_empty() { Fault::value_variants() } else { faults };
    let mut notes = Vec::new();
    let mut failed = Vec::new();
    println!("{}", Row::header());
    for &fault in faults {
        let label = fault.label();
        let tools = match Tools::prepare(fault, tempfile::tempdir()?) {
            Ok(tools) => tools,
            Err(error) => {
                notes.push(format!("- {label}: skipped, because {error}"));
                continue;
            }
        };
        match run_row(&atoll, fault, tools, arguments).await {
            Ok(row) => {
                println!("{row}");
                notes.extend(row.errors());
                failed.extend((!row.passes()).then_some(label));
            }
            Err(error) => {
                notes.push(format!("- {label}: not measured: {error}"));
                failed.push(label);
            }
        }
    }
    println!("\n{}", notes.join("\n"));
    if failed.is_empty() {
        Ok(())
    } else {
        Err(format!("failed rows: {}", failed.join(", ")).into())
    }
}

async fn run_row(
    atoll: &Path,
    fault: Fault,
    tools: Tools,
    arguments: &Arguments,
) -> Result<Row, Failure> {
    let lab = Lab::start(atoll, tools).await?;
    let row = measure(&lab, fault, arguments).await;
    lab.stop().await?;
    row
}

async fn measure(lab: &Lab, fault: Fault, arguments: &Arguments) -> Result<Row, Failure> {
    lab.cluster.command(&["keyspace", "create", SERIAL, "--conflict", "serial"]).await?;
    let loads = columns::loads(&lab.cluster, arguments.rate).await?;
    try_join_all(loads.iter().map(Load::populate)).await?;
    let mut leases = Vec::new();
    for number in 0..LEASES {
        // Like `atoll lease run`, a holder has no other traffic from which to learn of the fault.
        let keyspace = lab.cluster.client().await?.keyspace(SERIAL);
        leases.push(keyspace.lease(format!("lease-{number}"), LEASE_TTL).wait(LEASE_TTL).await?);
    }
    let now = UNIX_EPOCH.elapsed()?;
    let start = (now + CONNECT).as_secs();
    let until_fault = Duration::from_secs(start) + HEALTHY - now;
    let faulty = Duration::from_secs(arguments.seconds);
    let end = Instant::now() + until_fault + faulty;
    // `loadgen` assigns a request to the warm-up by its scheduled start, however late it fails.
    let options = format!("--mix get=1,put=1 --rate {} --start-at {start}", arguments.rate);
    let loads = loads.map(|load| load.with(&options).warm_up(HEALTHY + GRACE));
    // `atoll lease run` stops its command when a fifth of the TTL remains.
    let is_lost =
        async |lease: &Lease| timeout_at(end, lease.expiring(LEASE_TTL / 5)).await.is_ok();
    let inject = async {
        pause(until_fault).await;
        lab.inject().await
    };
    let loads = try_join_all(loads.iter().map(|load| load.run(faulty - GRACE)));
    let (injected, cells, lost) = tokio::join!(inject, loads, join_all(leases.iter().map(is_lost)));
    injected?;
    let cells = cells?;
    lab.check_effect().await?;
    Ok(Row {
        fault,
        cells,
        leases: LEASES,
        leases_lost: lost.into_iter().filter(|is_lost| *is_lost).count(),
    })
}
