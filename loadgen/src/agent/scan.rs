//! Range scans over consecutive keys.
//!
//! Each block of 1 000 consecutive keys shares a 13-byte prefix. In a keyspace grouped by that prefix, a scan reads one or two
//! groups.

use atoll_client::admin::Grouping;
use atoll_client::{Client, Error as ClientError, Item, Keyspace};

use super::execute::RequestState;
use crate::error::Error;
use crate::plan::Check;
use crate::workload::{keys, value};

/// The length of the prefix that the keys of a group share. It covers all but the last three digits of a key.
const GROUP_BYTES: u8 = 13;

/// The number of keys in a group.
const GROUP_KEYS: u64 = 1_000;

/// Refuses a keyspace in which each scan would look at all keys.
pub(super) async fn check_grouping(client: &Client, name: &str) -> Result<(), Error> {
    // An unreachable cluster or a missing keyspace is ignored here, because the requests will report it.
    let keyspaces = client.keyspaces().await.unwrap_or_default();
    let keyspace = keyspaces.iter().find(|keyspace| keyspace.name.as_str() == name);
    match keyspace.map(|keyspace| keyspace.id.grouping()) {
        None | Some(Ok(Grouping::First(..=GROUP_BYTES))) => Ok(()),
        Some(_) => Err(Error::usage(format!(
            "scans need keys in order, and keyspace `{name}` spreads them: run `atoll keyspace create ycsb --group-bytes \
             {GROUP_BYTES}`, and load and run with --keyspace ycsb"
        ))),
    }
}

/// Scans the key range of the request in `state`.
pub(super) async fn scan(
    space: &Keyspace,
    check: Check,
    state: &mut RequestState,
) -> Result<(), ClientError> {
    let request = state.request;
    let (mut first, end) = (request.key, request.key + u64::from(request.length));
    state.facts.missing = 1;
    while first < end {
        let from = keys::text(first);
        let group = from.get(..usize::from(GROUP_BYTES)).unwrap_or(&from);
        let scan = space.scan().prefix(group).from(&from).to(keys::text(end));
        let mut items = scan.level(request.level).items();
        while let Some(item) = items.next().await? {
            state.facts.missing = 0;
            state.facts.bytes_read += item.value_bytes();
            state.facts.siblings |= u64::from(item.versions().values().len() > 1);
            state.facts.corrupt |= u64::from(check == Check::Values && !is_sound(&item));
        }
        first = (first + 1).next_multiple_of(GROUP_KEYS);
    }
    Ok(())
}

/// Whether all values were written for the item's key.
fn is_sound(item: &Item) -> bool {
    let mut values = item.versions().values().iter();
    keys::number(item.key())
        .is_some_and(|key| values.all(|value| value::check(value.bytes(), key).is_some()))
}
