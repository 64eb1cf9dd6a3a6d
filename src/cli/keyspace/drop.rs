//! `atoll keyspace drop|restore|erase`, and the list of those that were dropped.

use std::time::Duration;

use atoll_client::admin::{Change, KeyspaceEdit, KeyspaceReport};
use atoll_protocol::ids::Name;
use atoll_protocol::units::parse_span;
use clap::Args;

use super::change::{edit_of, send};
use super::{ListArgs, close_and_print, report_json};
use crate::cli::common::{ConnectArgs, ReachArgs};
use crate::cli::confirm::confirmed;
use crate::cli::context::connect_as_admin_if_possible;
use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, ReportFormat, wall_moment};

/// Take a keyspace away from clients; for a week it can be restored
///
/// Asks for its name once more. Its name is free at once. Repeated with another --keep, it changes how long the data stays.
#[derive(Debug, Args)]
pub(super) struct DropArgs {
    /// Keyspace name
    name: Name,
    /// Retention period in which the keyspace can be restored, such as 30d; 0s discards the data immediately
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = parse_span)]
    keep: Duration,
    /// Repeat the keyspace name to skip the confirmation prompt
    #[arg(long, value_name = "NAME")]
    confirm: Option<Name>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Have a dropped keyspace back, with its data
#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// Name of the dropped keyspace
    name: Name,
    /// Restore under a different name, if the original is taken
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<Name>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Delete the data of a dropped keyspace now, permanently
///
/// Asks for its name once more. A keyspace in use that has the same name stays as it is.
#[derive(Debug, Args)]
pub(super) struct EraseArgs {
    /// Name of the dropped keyspace
    name: Name,
    /// Repeat the keyspace name to skip the confirmation prompt
    #[arg(long, value_name = "NAME")]
    confirm: Option<Name>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// `atoll keyspace drop`.
pub(super) async fn drop(args: DropArgs, console: &mut Console) -> Result<(), Error> {
    let DropArgs { name, keep, confirm, reach } = args;
    let client = connect_as_admin_if_possible(&reach.connect).await?;
    confirmed(
        (&name, confirm),
        &format!("dropping `{name}` takes it away from all clients"),
        console,
    )?;
    let dropped = send(&client, Change::DropKeyspace { keyspace: name.clone(), keep }).await?;
    client.close().await;
    match dropped.dropped_until.filter(|_| !keep.is_zero()).map(wall_moment) {
        None => console.talk(format!("keyspace `{name}` is dropped, and its data is given up")),
        Some(until) => console.talk(format!(
            "keyspace `{name}` is dropped; until {until} it can be restored: atoll keyspace restore {name}"
        )),
    }
    match reach.output.output {
        ReportFormat::Json => console.json(&report_json(&dropped)),
        ReportFormat::Table => Ok(()),
    }
}

/// `atoll keyspace erase`.
pub(super) async fn erase(args: EraseArgs, console: &mut Console) -> Result<(), Error> {
    let EraseArgs { name, confirm, connect } = args;
    let client = connect_as_admin_if_possible(&connect).await?;
    confirmed(
        (&name, confirm),
        &format!("once `{name}` is erased, it cannot be restored"),
        console,
    )?;
    send(&client, edit_of(&name, KeyspaceEdit::Erase)).await?;
    client.close().await;
    console.talk(format!("the dropped keyspace `{name}` is erased; the nodes delete its data"));
    Ok(())
}

/// `atoll keyspace restore`.
pub(super) async fn restore(args: RestoreArgs, console: &mut Console) -> Result<(), Error> {
    let RestoreArgs { name, new_name, reach } = args;
    let client = connect_as_admin_if_possible(&reach.connect).await?;
    let edit = KeyspaceEdit::Name(new_name.unwrap_or_else(|| name.clone()));
    let restored = send(&client, edit_of(&name, edit)).await?;
    close_and_print(client, &restored, reach.output.output, console).await
}

/// `atoll keyspace list --dropped`.
pub(super) async fn list(args: &ListArgs, console: &mut Console) -> Result<(), Error> {
    let client = connect_as_admin_if_possible(&args.connect).await?;
    let mut dropped = client.keyspace_reports().await.map_err(Error::read)?;
    client.close().await;
    dropped.retain(|report| report.dropped_until.is_some());
    if args.output.output == ReportFormat::Json {
        return console.json(&dropped.iter().map(report_json).collect::<Vec<_>>());
    }
    let mut table = Columns::new(&[
        ("NAME", Align::Left),
        ("RESTORABLE UNTIL", Align::Left),
        ("ID", Align::Left),
    ]);
    for KeyspaceReport { definition, dropped_until, .. } in &dropped {
        let until = dropped_until.map(wall_moment).unwrap_or_default();
        table.row([definition.name.to_string(), until, format!("{:016x}", definition.id.0)]);
    }
    console.data(table.render(0))
}
