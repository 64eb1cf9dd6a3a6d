//! `atoll ring`: which partitions each node owns, and where one key lives.
//!
//! Computed here, from the topology and the keyspaces of one node, by the same code that nodes and clients route with.
//!
//! 1. Without a key: per datacenter and node, the partitions that it replicates and those that it leads.
//! 2. With a key: its token, its partition, the replicas of each datacenter in preference order, then the fallbacks.
//!
//! Invariants
//! - The key's replicas are not asked: this is where the key belongs, not what is stored there (`atoll explain`).

use std::ffi::OsString;

use atoll_admin::documents::ring::{Location, Ring};
use atoll_client::{Error as ClientError, Invalid, Name};
use atoll_protocol::limits::KEY_BYTES_MAX;
use clap::Args;

use super::common::{ConnectArgs, KeyspaceArg, ReportArg, key_bytes};
use super::context::connect_for;
use super::exit::Error;
use super::output::{Align, Columns, Console, NOTHING, ReportFormat, brief, columns};
use super::summary::{AllArg, HINT, Rack, WORST_MAX, by_rack};

#[cfg(test)]
mod tests;

/// Show which partitions each node owns, or where one key lives
#[derive(Debug, Args)]
pub(super) struct RingArgs {
    /// The key to locate
    key: Option<OsString>,
    #[command(flatten)]
    keyspace: KeyspaceArg,
    #[command(flatten)]
    all: AllArg,
    #[command(flatten)]
    output: ReportArg,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// `atoll ring`.
pub(super) async fn ring(args: RingArgs, console: &mut Console) -> Result<(), Error> {
    let RingArgs { key, keyspace, all, output, connect: connection } = args;
    let key = key.map(key_bytes);
    key.as_deref().map_or(Ok(()), check_key)?;
    let client = connect_for(&connection, &keyspace.keyspace).await?;
    let view = client.cluster().await.map_err(Error::read)?;
    client.close().await;
    let Some(definition) = view.keyspaces.by_name(&keyspace.keyspace) else {
        let invalid = Invalid::UnknownKeyspace { name: keyspace.keyspace };
        return Err(Error::read(ClientError::Invalid(invalid)));
    };
    let is_summary = output.output == ReportFormat::Table
        && all.summarizes(view.topology.node_indices().count());
    match key {
        None if is_summary => console.data(summary(&Ring::of(&view, definition))),
        None => print_ring(&Ring::of(&view, definition), output.output, console),
        Some(key) => {
            let location = Location::of(&view, definition, &key);
            match location {
                Some(mut location) if is_summary => {
                    location.dcs.iter_mut().for_each(|dc| dc.fallbacks.truncate(WORST_MAX));
                    print_location(&location, &key, output.output, console)?;
                    console.data(HINT)
                }
                Some(location) => print_location(&location, &key, output.output, console),
                None => {
                    Err(Error::usage("the token has no partition", "this is a defect of atoll"))
                }
            }
        }
    }
}

/// Refuses what cannot be a key.
pub(super) fn check_key(key: &[u8]) -> Result<(), Error> {
    let invalid = match key.len() {
        0 => Invalid::EmptyKey,
        got if got > KEY_BYTES_MAX => {
            Invalid::KeyTooLong { got: u32::try_from(got).unwrap_or(u32::MAX) }
        }
        _ => return Ok(()),
    };
    Err(Error::read(ClientError::Invalid(invalid)))
}

fn print_ring(ring: &Ring, output: ReportFormat, console: &mut Console) -> Result<(), Error> {
    if output == ReportFormat::Json {
        return console.json(ring);
    }
    let Ring { keyspace, partitions, epoch, nodes } = ring;
    console.data(format!("keyspace {keyspace}   {partitions} partitions   epoch {epoch}"))?;
    let mut table = Columns::new(&[
        ("DC", Align::Left),
        ("NODE", Align::Left),
        ("RACK", Align::Left),
        ("CAPACITY", Align::Right),
        ("PARTITIONS", Align::Right),
        ("OWNS", Align::Right),
        ("LEADS", Align::Right),
    ]);
    for share in nodes {
        let per_mille = u64::from(share.partitions) * 1_000 / u64::from((*partitions).max(1));
        table.row([
            share.dc.to_string(),
            share.node.to_string(),
            share.rack.to_string(),
            format!("{}.{:02}", share.capacity / 100, share.capacity % 100),
            share.partitions.to_string(),
            format!("{}.{}%", per_mille / 10, per_mille % 10),
            share.leads.to_string(),
        ]);
    }
    console.data(table.render(0))
}

/// A row for each rack. `FEWEST` and `MOST` are partitions per node.
fn summary(Ring { keyspace, partitions, epoch, nodes }: &Ring) -> String {
    let numbers = ["NODES", "CAPACITY", "PARTITIONS", "FEWEST", "MOST", "LEADS"];
    let mut table = columns(&["DC", "RACK"], &numbers);
    for Rack { dc, label, nodes } in by_rack(nodes, |share| (&share.dc, &share.rack)) {
        let owned = || nodes.iter().map(|share| share.partitions);
        table.row([
            dc.to_string(),
            label,
            nodes.len().to_string(),
            format!("{:.2}", nodes.iter().map(|share| share.share).sum::<f64>()),
            owned().sum::<u32>().to_string(),
            owned().min().unwrap_or(0).to_string(),
            owned().max().unwrap_or(0).to_string(),
            nodes.iter().map(|share| share.leads).sum::<u32>().to_string(),
        ]);
    }
    let table = table.render(0);
    format!("keyspace {keyspace}   {partitions} partitions   epoch {epoch}\n{table}\n{HINT}")
}

fn print_location(
    location: &Location,
    key: &[u8],
    output: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    if output == ReportFormat::Json {
        return console.json(location);
    }
    let Location { keyspace, token, partition, partitions, first_token, last_token, dcs } =
        location;
    console.data(format!("key        {}", brief(key)))?;
    console.data(format!("keyspace   {keyspace}"))?;
    console.data(format!("token      {token}"))?;
    console
        .data(format!("partition  {partition} of {partitions}: {first_token} to {last_token}"))?;
    let mut table =
        Columns::new(&[("DC", Align::Left), ("REPLICAS", Align::Left), ("FALLBACKS", Align::Left)]);
    for dc in dcs {
        table.row([dc.dc.to_string(), names(&dc.replicas), names(&dc.fallbacks)]);
    }
    console.data(table.render(0))
}

/// Names with spaces between them.
fn names(names: &[Name]) -> String {
    if names.is_empty() {
        return NOTHING.to_owned();
    }
    names.iter().map(Name::as_str).collect::<Vec<_>>().join(" ")
}
