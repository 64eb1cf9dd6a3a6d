//! Prints a plan.

use atoll_admin::plan::Plan;

use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, NOTHING, ReportFormat, size};

/// Prints `plan`; `price` is that of a GiB between datacenters.
pub(super) fn print(
    plan: &Plan,
    price: Option<f64>,
    output: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    if output == ReportFormat::Json {
        return console.json(plan);
    }
    for line in plan.summary(price) {
        console.data(line)?;
    }
    let mut table = Columns::new(&[
        ("DC", Align::Left),
        ("NODE", Align::Left),
        ("PARTITIONS", Align::Right),
        ("AFTER", Align::Right),
        ("DATA", Align::Right),
        ("MOST", Align::Right),
        ("AFTER", Align::Right),
        ("DISK FREE", Align::Right),
        ("BUSY", Align::Right),
        ("MOST", Align::Right),
    ]);
    for node in &plan.nodes {
        table.row([
            node.dc.to_string(),
            node.node.to_string(),
            node.partitions.to_string(),
            node.partitions_after.to_string(),
            size(node.bytes),
            size(node.bytes_most),
            size(node.bytes_after),
            node.disk_free.map_or_else(|| NOTHING.to_owned(), size),
            percent(node.busy_percent),
            percent(node.busy_percent_most),
        ]);
    }
    console.data(table.render(0))
}

fn percent(share: Option<u64>) -> String {
    share.map_or_else(|| NOTHING.to_owned(), |share| format!("{share}%"))
}
