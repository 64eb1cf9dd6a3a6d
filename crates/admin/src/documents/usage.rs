//! The document of `atoll keyspace usage`.
//!
//! Hashing spreads keys evenly, so the start of a scan is a sample of the whole keyspace.

use atoll_client::admin::Grouping;
use atoll_client::{Client, Error, Invalid, KeyspaceDefinition, Level, Name};
use bytes::Bytes;
use schemars::JsonSchema;
use serde::Serialize;

use crate::retry;
use crate::text::brief;

/// Groups of a sample; without grouping each key is one. The standard error of their count is 1 / √100 000 = 0.3 %.
pub const SAMPLE_GROUPS: u64 = 100_000;

/// Largest groups that are named.
const GROUPS_SHOWN: usize = 5;

/// An amount of data in one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Amount {
    /// Number of keys.
    pub keys: u64,
    /// Size of keys and values before compression.
    pub bytes: u64,
}

/// The size of a keyspace.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Usage {
    /// Keyspace name.
    #[schemars(with = "String")]
    pub keyspace: Name,
    /// The totals.
    #[serde(flatten)]
    pub amount: Amount,
    /// The fraction that was counted. Below 1, the totals are estimates.
    pub counted: f64,
    /// The largest of the counted groups.
    pub largest_groups: Vec<Group>,
}

/// The size of a key group.
#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Group {
    /// Group name, possibly truncated.
    pub group: String,
    /// Its size.
    #[serde(flatten)]
    pub amount: Amount,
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

/// The usage of one keyspace from a tenth of the usual sample, with a standard error of 1 %.
pub async fn estimate(client: &Client, name: &Name) -> Result<Usage, Error> {
    let reports = client.keyspace_reports().await?;
    let found = reports
        .iter()
        .find(|report| report.definition.name == *name && report.dropped_until.is_none());
    let keyspace = found.ok_or_else(|| Invalid::UnknownKeyspace { name: name.clone() })?;
    count(client, &keyspace.definition, SAMPLE_GROUPS / 10).await
}

/// Scans `keyspace` until it has seen `groups_max` groups, and extrapolates the rest.
pub async fn count(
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
        let page = retry::page(&scan).await?;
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
        let named: Vec<_> = usage
            .largest_groups
            .iter()
            .map(|largest| (largest.group.as_str(), largest.amount.keys))
            .collect();
        assert_eq!(named, [("g", 8), ("b", 7), ("f", 5), ("e", 4), ("d", 3)]);
    }
}
