//! `atoll keyspace usage`: how many keys and bytes keyspaces have.
//!
//! It scans keys with the sizes of their values. Hashing spreads keys evenly, so that the beginning of a scan is a sample of the
//! whole keyspace.

use atoll_client::{Client, Grouping, KeyspaceDefinition, Level};
use atoll_protocol::ids::Name;
use bytes::Bytes;
use clap::Args;
use serde::Serialize;

use super::find;
use crate::cli::common::ReachArgs;
use crate::cli::context::connect_as_admin_if_possible;
use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, ReportFormat, brief, size};
use crate::cli::retry;

/// Groups of a sample; without grouping each key is one. The standard error of their count is 1 / √100 000 = 0.3 %.
const SAMPLE_GROUPS: u64 = 100_000;

/// Largest groups that are named.
const GROUPS_SHOWN: usize = 5;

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

/// Keys, and their bytes with those of their values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
struct Amount {
    keys: u64,
    bytes: u64,
}

/// What a keyspace has.
#[derive(Debug, Serialize)]
struct Usage {
    keyspace: Name,
    #[serde(flatten)]
    amount: Amount,
    /// The share that was counted, up to 1; the rest is estimated.
    counted: f64,
    /// Of those that were counted.
    largest_groups: Vec<Group>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Group {
    group: String,
    #[serde(flatten)]
    amount: Amount,
}

/// What was counted so far. The keys of a group come one after the other.
#[derive(Default)]
struct Tally {
    all: Amount,
    groups: u64,
    /// The largest groups that have ended, and behind them the present one.
    largest: Vec<(Bytes, Amount)>,
}

impl Tally {
    fn add(&mut self, group: &[u8], bytes: u64) {
        if self.largest.last().is_none_or(|(present, _)| present != group) {
            self.keep_largest();
            self.groups += 1;
            self.largest.push((Bytes::copy_from_slice(group), Amount::default()));
        }
        let present = self.largest.last_mut().map(|(_, amount)| amount);
        for amount in present.into_iter().chain([&mut self.all]) {
            amount.keys += 1;
            amount.bytes += bytes;
        }
    }

    fn keep_largest(&mut self) {
        self.largest.sort_by_key(|(_, amount)| std::cmp::Reverse(amount.bytes));
        self.largest.truncate(GROUPS_SHOWN);
    }

    /// The whole keyspace, if this is the share `counted` of it.
    #[expect(clippy::cast_possible_truncation, reason = "an estimate, far below 2^64")]
    fn into_usage(mut self, keyspace: Name, counted: f64) -> Usage {
        self.keep_largest();
        let whole = |part: u64| (part as f64 / counted).round() as u64;
        let amount = Amount { keys: whole(self.all.keys), bytes: whole(self.all.bytes) };
        let group = |(group, amount): (Bytes, _)| Group { group: brief(&group), amount };
        Usage {
            keyspace,
            amount,
            counted,
            largest_groups: self.largest.into_iter().map(group).collect(),
        }
    }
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
        all.push(count(&client, &keyspace, groups_max).await?);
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

/// The usage of one keyspace from a tenth of the usual sample, with a standard error of 1 %.
pub(in crate::cli) async fn estimate(
    client: &Client,
    name: &Name,
) -> Result<impl Serialize + use<>, Error> {
    count(client, &find(client, name).await?.definition, SAMPLE_GROUPS / 10).await
}

async fn count(
    client: &Client,
    keyspace: &KeyspaceDefinition,
    groups_max: u64,
) -> Result<Usage, Error> {
    let grouping = keyspace.id.grouping().unwrap_or(Grouping::WholeKey);
    // Not a local level: the keyspace may have no replicas in this datacenter.
    let scan = client.keyspace(keyspace.name.as_str()).scan().level(Level::One);
    let mut scan = scan.keys_only().page_size(u32::MAX);
    let mut tally = Tally::default();
    let counted = loop {
        let page = retry::page(&scan).await.map_err(Error::read)?;
        for item in page.items() {
            let group = grouping.group_of_all(item.key()).unwrap_or(item.key());
            tally.add(group, item.key().len() as u64 + item.value_bytes());
        }
        match page.cursor() {
            None => break 1.0,
            Some(cursor) if tally.groups >= groups_max => break cursor.progress(),
            Some(cursor) => scan = scan.after(cursor.clone()),
        }
    };
    if grouping == Grouping::WholeKey {
        tally.largest.clear();
    }
    Ok(tally.into_usage(keyspace.name.clone(), counted))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_is_scaled_and_its_largest_groups_are_named() {
        let mut tally = Tally::default();
        for (group, keys) in [("a", 2), ("b", 7), ("c", 1), ("d", 3), ("e", 4), ("f", 5), ("g", 8)]
        {
            (0..keys).for_each(|_| tally.add(group.as_bytes(), 10));
        }
        let usage = tally.into_usage(Name::new("mail").unwrap(), 0.25);
        assert_eq!(usage.amount, Amount { keys: 120, bytes: 1_200 });
        let named: Vec<_> =
            usage.largest_groups.iter().map(|of| (of.group.as_str(), of.amount.keys)).collect();
        assert_eq!(named, [("g", 8), ("b", 7), ("f", 5), ("e", 4), ("d", 3)]);
    }
}
