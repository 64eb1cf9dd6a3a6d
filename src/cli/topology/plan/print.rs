//! Prints a plan.

use std::cmp::Reverse;

use atoll_admin::plan::{Plan, PlannedNode};

use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, NOTHING, ReportFormat, size};
use crate::cli::summary::{AllArg, WORST_MAX};

/// Prints `plan`; `price` is that of a GiB between datacenters.
pub(super) fn print(
    plan: &Plan,
    price: Option<f64>,
    all: AllArg,
    output: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    if output == ReportFormat::Json {
        return console.json(plan);
    }
    for line in plan.summary(price) {
        console.data(line)?;
    }
    let mut nodes: Vec<_> = plan.nodes.iter().collect();
    if !all.summarizes(nodes.len()) {
        return console.data(table(&nodes).render(0));
    }
    let shift = |node: &PlannedNode| node.partitions.abs_diff(node.partitions_after);
    nodes.retain(|node| shift(node) > 0);
    let (changed, total) = (nodes.len(), plan.nodes.len());
    nodes.sort_by_key(|node| Reverse(shift(node)));
    nodes.truncate(WORST_MAX);
    console.data(table(&nodes).render(0))?;
    console.data(format!(
        "{changed} of {total} nodes change their share, and the largest changes are shown; --all lists every node"
    ))
}

fn table(nodes: &[&PlannedNode]) -> Columns {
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
    for node in nodes {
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
    table
}

fn percent(share: Option<u64>) -> String {
    share.map_or_else(|| NOTHING.to_owned(), |share| format!("{share}%"))
}
