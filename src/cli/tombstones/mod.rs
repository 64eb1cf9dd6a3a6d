//! `atoll tombstones`: which deletions and expired values wait to be purged, and for which node.
//!
//! They are purged automatically; the command only shows what delays that.

use atoll_admin::documents::tombstones::document;
use atoll_client::Role;
use atoll_client::admin::{PurgeObstacle, TombstonesReport, TombstonesStatus};
use clap::Args;

use super::common::ReachArgs;
use super::context::connect;
use super::exit::Error;
use super::output::{Align, Columns, Console, NOTHING, ReportFormat, size, span};

#[cfg(test)]
mod tests;

/// Show which deletions and expired values wait to be purged, and for which node. They are purged automatically
#[derive(Debug, Args)]
pub(super) struct TombstonesArgs {
    #[command(flatten)]
    reach: ReachArgs,
}

/// `atoll tombstones`.
pub(super) async fn tombstones(args: TombstonesArgs, console: &mut Console) -> Result<(), Error> {
    let client = connect(&args.reach.connect, Role::Client).await?;
    let reports = client.tombstones().await.map_err(Error::read)?;
    client.close().await;
    match args.reach.output.output {
        ReportFormat::Table => console.data(table(&reports).render(0)),
        ReportFormat::Json => console.json(&document(&reports)),
    }
}

/// A line for each node and obstacle, and one for each node whose deletions wait for nothing.
fn table(reports: &[TombstonesReport]) -> Columns {
    let mut table = Columns::new(&[
        ("NODE", Align::Left),
        ("DC", Align::Left),
        ("WAITING", Align::Right),
        ("BYTES", Align::Right),
        ("OLDEST", Align::Right),
        ("PURGED", Align::Right),
        ("BLOCKED BY", Align::Left),
        ("KEYS", Align::Right),
        ("FOR", Align::Right),
        ("NOTE", Align::Left),
    ]);
    for report in reports {
        let names = [report.node.to_string(), report.dc.to_string()];
        let mut row = |counts: [String; 4], blocked: [String; 3], note: &str| {
            let cells = names.iter().cloned().chain(counts).chain(blocked);
            table.row(cells.chain([note.to_owned()]));
        };
        let nothing = || NOTHING.to_owned();
        match &report.told {
            Err(reason) => row([(); 4].map(|()| nothing()), [(); 3].map(|()| nothing()), reason),
            Ok(status) if status.obstacles.is_empty() => {
                row(counts(status), [(); 3].map(|()| nothing()), "");
            }
            Ok(status) => {
                for obstacle in &status.obstacles {
                    row(counts(status), cells(obstacle), &obstacle.reason);
                }
            }
        }
    }
    table
}

fn counts(status: &TombstonesStatus) -> [String; 4] {
    [
        status.waiting.to_string(),
        size(status.bytes),
        status.oldest.map_or(NOTHING.to_owned(), span),
        status.purged.to_string(),
    ]
}

fn cells(obstacle: &PurgeObstacle) -> [String; 3] {
    [obstacle.node.to_string(), obstacle.keys.to_string(), span(obstacle.since)]
}
