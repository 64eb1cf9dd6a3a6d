//! `atoll repair status|start|pause|restore|sync|accept-loss`: anti-entropy, which otherwise runs automatically.
//!
//! All but `status` need the profile's admin certificate.

use atoll_admin::documents::repair::document;
use atoll_client::Role;
use atoll_client::admin::{RepairCommand, RepairReport, RepairStatus};
use clap::{Args, Subcommand};

use super::common::{ReachArgs, all_told};
use super::context::connect;
use super::exit::Error;
use super::output::{Align, Columns, Console, NOTHING, ReportFormat, size, span};

mod accept_loss;
mod sync;
#[cfg(test)]
mod tests;

/// Show, start and pause anti-entropy: the comparison of replicas. It runs automatically
#[derive(Debug, Args)]
pub(super) struct RepairArgs {
    #[command(subcommand)]
    command: What,
}

/// What to do with it.
#[derive(Debug, Subcommand)]
enum What {
    /// Show the repair progress of every node
    Status(ReachArgs),
    /// Start a full repair now, resuming repair if it is paused; needs the profile's admin certificate
    Start(ReachArgs),
    /// Start no new comparisons until `start` or a node restart; needs the profile's admin certificate
    Pause(ReachArgs),
    /// Force replicas to accept the values that they reject (condition `replicas-differ`); needs the profile's admin certificate
    ///
    /// First check the keys in the log of the node that reports the condition: a value that was deleted and purged is resurrected
    /// if a replica still has it.
    Restore(ReachArgs),
    /// Wait until other datacenters have the writes of one datacenter; needs the profile's admin certificate
    ///
    /// Copies every write that a majority of the source's replicas had acknowledged to a majority in each target. Exits with 5 at the
    /// timeout, and with 8 if a keyspace of the source has no replicas in any target.
    Sync(sync::SyncArgs),
    /// Give up damaged data that has no other replica (condition `files-damaged`); needs the profile's admin certificate
    ///
    /// The unreadable key ranges become usable again. Keys in them may be missing or have an older value, and deleted keys may return.
    /// This cannot be undone.
    AcceptLoss(accept_loss::AcceptLossArgs),
}

/// `atoll repair …`.
pub(super) async fn repair(args: RepairArgs, console: &mut Console) -> Result<(), Error> {
    let (command, role, reach) = match args.command {
        What::Status(reach) => (RepairCommand::Status, Role::Client, reach),
        What::Start(reach) => (RepairCommand::Start, Role::Admin, reach),
        What::Pause(reach) => (RepairCommand::Pause, Role::Admin, reach),
        What::Restore(reach) => (RepairCommand::Restore, Role::Admin, reach),
        What::Sync(args) => return sync::sync(args, console).await,
        What::AcceptLoss(args) => return accept_loss::accept_loss(args, console).await,
    };
    let client = connect(&reach.connect, role).await?;
    let reports = client.repair(command).await.map_err(Error::read)?;
    client.close().await;
    match reach.output.output {
        ReportFormat::Table => console.data(table(&reports).render(0))?,
        ReportFormat::Json => console.json(&document(&reports))?,
    }
    if command == RepairCommand::Status {
        return Ok(());
    }
    all_told(reports.iter().map(|report| (&report.node, report.told.as_ref().err())))
}

fn table(reports: &[RepairReport]) -> Columns {
    let mut table = Columns::new(&[
        ("NODE", Align::Left),
        ("DC", Align::Left),
        ("STATE", Align::Left),
        ("PENDING", Align::Right),
        ("LAST ROUND", Align::Right),
        ("COMPARED", Align::Right),
        ("DIFFERED", Align::Right),
        ("FETCHED", Align::Right),
        ("SENT", Align::Right),
        ("WIRE", Align::Right),
        ("FAILED", Align::Right),
        ("NOTE", Align::Left),
    ]);
    for report in reports {
        let names = [report.node.to_string(), report.dc.to_string()];
        let facts = match &report.told {
            Ok(status) => [
                if status.paused { "paused" } else { "running" }.to_owned(),
                status.pending.to_string(),
                status.last_round.map_or(NOTHING.to_owned(), |ago| format!("{} ago", span(ago))),
                status.compared.to_string(),
                status.differed.to_string(),
                status.fetched.to_string(),
                status.sent.to_string(),
                size(status.wire_bytes),
                status.failed.to_string(),
                note(status),
            ],
            Err(reason) => {
                let mut facts = [(); 10].map(|()| NOTHING.to_owned());
                if let Some(last) = facts.last_mut() {
                    last.clone_from(reason);
                }
                facts
            }
        };
        table.row(names.into_iter().chain(facts));
    }
    table
}

fn note(status: &RepairStatus) -> String {
    match status.wrong_trees {
        0 => String::new(),
        wrong => format!("{wrong} wrong trees; see its log"),
    }
}
