//! `atoll status`: prints the nodes and problems of the cluster (`nodes.rs`), the storage engines (`storage.rs`), or the background
//! workers and counters (`activity.rs`). `large.rs` summarizes each of them for a large cluster.

mod activity;
mod large;
mod nodes;
mod local_reads;
mod replication;
mod storage;

use atoll_admin::documents;
use atoll_admin::status::Status;
use atoll_client::Name;
use clap::{ArgAction, Args};

use super::common::{ConnectArgs, ReportArg};
use super::context::{connect_as_admin_if_possible, connect_for_reports};
use super::exit::Error;
use super::flags::flag;
use super::output::{Console, ReportFormat};
use super::summary::{AllArg, WORST_MAX};

#[cfg(test)]
mod tests;

/// Show every node of the cluster
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Exit with code 8 if a node is down or unhealthy, a partition lacks a LOCAL_QUORUM, or a datacenter lags by more than 30s
    #[arg(long)]
    check: bool,
    /// Do not fail --check for problems with these codes, such as certificate-ended; they are still printed
    #[arg(long, value_name = "CODE", value_delimiter = ',', requires = "check")]
    ignore: Vec<String>,
    /// Show each node's storage engine instead: stored data, background work and stalls
    #[arg(long = "storage", action = ArgAction::SetTrue, conflicts_with_all = ["check", "workers", "counters"], value_parser = flag(Subject::Nodes, Subject::Storage))]
    subject: Subject,
    /// Show background workers and their errors instead: compaction, repair, hints, gossip and others
    #[arg(long, action = ArgAction::SetTrue, conflicts_with_all = ["check", "counters"], value_parser = flag(Subject::Nodes, Subject::Workers))]
    workers: Subject,
    /// Show all counters of each node since it started
    #[arg(long, action = ArgAction::SetTrue, conflicts_with = "check", value_parser = flag(Subject::Nodes, Subject::Counters))]
    counters: Subject,
    #[command(flatten)]
    all: AllArg,
    #[command(flatten)]
    output: ReportArg,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// What is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    /// The nodes and what can be done with them.
    Nodes,
    /// Their storage engines.
    Storage,
    /// Their background workers.
    Workers,
    /// Their counters.
    Counters,
}

/// `atoll status`.
pub(super) async fn status(args: StatusArgs, console: &mut Console) -> Result<(), Error> {
    let client = connect_for_reports(&args.connect).await?;
    if args.subject == Subject::Storage {
        let reports = client.storage().await.map_err(Error::read)?;
        let activity = client.activity().await.map_err(Error::read)?;
        // Older nodes have no such report.
        let indexes = client.index_progress().await.unwrap_or_default();
        client.close().await;
        return match args.output.output {
            ReportFormat::Table if args.all.summarizes(reports.len()) => {
                console.data(large::storage(&reports))
            }
            ReportFormat::Table => {
                console.data(storage::lines(&reports, &activity, &indexes).join("\n"))
            }
            ReportFormat::Json => {
                console.json(&documents::storage::document(&reports, &activity, &indexes))
            }
        };
    }
    if args.workers == Subject::Workers || args.counters == Subject::Counters {
        let reports = client.activity().await.map_err(Error::read)?;
        client.close().await;
        let is_of_workers = args.workers == Subject::Workers;
        let table = if is_of_workers { activity::workers } else { activity::counters };
        return match args.output.output {
            ReportFormat::Table if args.all.summarizes(reports.len()) => {
                let summary = if is_of_workers { large::workers } else { large::counters };
                console.data(summary(&reports))
            }
            ReportFormat::Table => {
                console.data(table(&reports).lines(0).collect::<Vec<_>>().join("\n"))
            }
            ReportFormat::Json => console.json(&activity::document(&reports)),
        };
    }
    let connect_to = async |dc: &Name| {
        let connection = ConnectArgs { dc: Some(dc.clone()), ..args.connect.clone() };
        connect_as_admin_if_possible(&connection).await.ok()
    };
    let status = Box::pin(Status::fetch(&client, connect_to)).await.map_err(Error::read)?;
    client.close().await;
    let is_summary = args.all.summarizes(status.report.nodes.len());
    match args.output.output {
        ReportFormat::Table if is_summary => console.marked(large::nodes(&status))?,
        ReportFormat::Table => console.marked(nodes::lines(&status))?,
        ReportFormat::Json => console.json(&status.document())?,
    }
    let mut problems = status.degraded_except(&args.ignore);
    if is_summary && problems.len() > WORST_MAX {
        let more = problems.split_off(WORST_MAX).len();
        problems.push(format!("and {more} more; --all lists them"));
    }
    if args.check && !problems.is_empty() {
        return Err(Error::Degraded { problems });
    }
    Ok(())
}
