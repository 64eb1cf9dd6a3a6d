//! `atoll top`: the busiest clients, keyspaces and keys.

use atoll_admin::documents::top::{TopDocument, fetch};
use atoll_client::{Client, Role};
use clap::Args;

use super::common::ReachArgs;
use super::context::connect;
use super::exit::Error;
use super::output::{Columns, Console, NOTHING, ReportFormat, columns};
use super::summary::warnings;

#[derive(Debug, Args)]
pub(super) struct TopArgs {
    /// Rows in each table, up to 100
    #[arg(short = 'n', long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=100))]
    limit: u8,
    #[command(flatten)]
    reach: ReachArgs,
}

pub(super) async fn top(args: TopArgs, console: &mut Console) -> Result<(), Error> {
    let client: Client = connect(&args.reach.connect, Role::Admin).await?;
    let document: TopDocument = fetch(&client, args.limit.into()).await.map_err(Error::read)?;
    client.close().await;
    for (nodes, detail) in warnings(&document.problems) {
        let verb = if nodes.contains(',') { "are" } else { "is" };
        console.talk(format!("warning: {nodes} {verb} not included: {detail}"));
    }
    for keyspace in &document.keyspaces {
        if let Some(dcs) = &keyspace.keys_counted_in {
            console.talk(format!(
                "note: keys of `{}` are counted only in {}, because of its residency rule",
                keyspace.name,
                dcs.join(", ")
            ));
        }
    }
    match args.reach.output.output {
        ReportFormat::Json => console.json(&document),
        ReportFormat::Table if document.clients.is_empty() => {
            console.data("no requests in the last 10 seconds")
        }
        ReportFormat::Table => {
            console.data(tables(document).map(|table| table.render(0)).join("\n\n"))
        }
    }
}

fn tables(document: TopDocument) -> [Columns; 3] {
    let rate = |rate: f64| format!("{rate:.1}");
    let mut clients: Columns = columns(
        &["CLIENT"],
        &["READS/S", "WRITES/S", "REFUSED/S", "FAILED/S", "IN FLIGHT", "LIMIT/NODE"],
    );
    for row in document.clients {
        clients.row([
            row.name,
            rate(row.reads_per_second),
            rate(row.writes_per_second),
            rate(row.refused_per_second),
            rate(row.failed_per_second),
            row.in_flight.to_string(),
            row.rate_limit.map_or(NOTHING.to_owned(), |limit| format!("{limit}/s")),
        ]);
    }
    let mut keyspaces: Columns = columns(&["KEYSPACE"], &["READS/S", "WRITES/S"]);
    for row in document.keyspaces {
        keyspaces.row([row.name, rate(row.reads_per_second), rate(row.writes_per_second)]);
    }
    let mut keys: Columns = columns(&["KEYSPACE", "KEY"], &["REQUESTS/S"]);
    for row in document.keys {
        keys.row([row.keyspace, row.key, rate(row.requests_per_second)]);
    }
    [clients, keyspaces, keys]
}
