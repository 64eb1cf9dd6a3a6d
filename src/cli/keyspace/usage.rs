//! `atoll keyspace usage`: how many keys and bytes keyspaces have.

use atoll_admin::documents::usage::{Group, SAMPLE_GROUPS, Usage, count};
use atoll_protocol::ids::Name;
use clap::Args;

use super::find;
use crate::cli::common::ReachArgs;
use crate::cli::context::connect_as_admin_if_possible;
use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, ReportFormat, size};

/// Count the keys and bytes of keyspaces, and name their largest groups
///
/// Bytes are those of keys and values, of one replica, before compression.
#[derive(Debug, Args)]
pub(super) struct UsageArgs {
    /// Keyspace name [default: all keyspaces]
    name: Option<Name>,
    /// Count every key; otherwise large keyspaces are estimated from 100000 keys or groups
    #[arg(long)]
    exact: bool,
    #[command(flatten)]
    reach: ReachArgs,
}

/// `atoll keyspace usage`.
pub(super) async fn usage(args: UsageArgs, console: &mut Console) -> Result<(), Error> {
    let UsageArgs { name, exact, reach } = args;
    let client = connect_as_admin_if_possible(&reach.connect).await?;
    let keyspaces = match name {
        Some(name) => vec![find(&client, &name).await?.definition.into()],
        None => client.keyspaces().await.map_err(Error::read)?,
    };
    let groups_max = if exact { u64::MAX } else { SAMPLE_GROUPS };
    let mut all = Vec::new();
    for keyspace in keyspaces {
        all.push(count(&client, &keyspace, groups_max).await.map_err(Error::read)?);
    }
    client.close().await;
    if reach.output.output == ReportFormat::Json {
        return console.json(&all);
    }
    console.data(table(&all).render(0))?;
    if all.iter().any(|usage| usage.counted < 1.0) {
        console.talk("~ is estimated from a sample; --exact counts every key");
    }
    Ok(())
}

fn table(all: &[Usage]) -> Columns {
    let mut table =
        Columns::new(&[("KEYSPACE", Align::Left), ("KEYS", Align::Right), ("BYTES", Align::Right)]);
    for Usage { keyspace, amount, counted, largest_groups } in all {
        let about = if *counted < 1.0 { "~" } else { "" };
        table.row([
            keyspace.to_string(),
            format!("{about}{}", amount.keys),
            format!("{about}{}", size(amount.bytes)),
        ]);
        for Group { group, amount } in largest_groups {
            table.row([format!("  group {group}"), amount.keys.to_string(), size(amount.bytes)]);
        }
    }
    table
}
