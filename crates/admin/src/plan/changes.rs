//! A set of topology changes as an operator specifies it, and its translation into edits.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_client::admin::TopologyEdit;
use atoll_client::{Client, Invalid, KeyspaceDefinition};
use atoll_protocol::ids::{Epoch, Name};
use schemars::JsonSchema;
use serde::Deserialize;

use super::syntax::{Place, parse_addition, parse_factor, parse_share};
use crate::Error;

/// Changes that are applied together, so that data moves once.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChangeSet {
    /// Datacenters to add.
    pub add_dc: Vec<Name>,
    /// Nodes to add, with their addresses.
    pub add: Vec<(Place, String)>,
    /// New weights in hundredths, by node.
    pub weigh: Vec<(Name, u32)>,
    /// Nodes to drain and remove.
    pub remove: Vec<Name>,
    /// New replication factors, by keyspace and datacenter.
    pub factor: Vec<(Name, (Name, u8))>,
    /// The epoch whose weights to restore.
    pub revert: Option<u64>,
}

/// The options of `atoll topology plan`, in the same syntax.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TopologyChanges {
    /// Datacenters to add.
    add_dc: Vec<String>,
    /// Nodes to add, as `DC/RACK/NODE=HOST:PORT`.
    add: Vec<String>,
    /// Weights, as `NODE=WEIGHT`.
    weigh: Vec<String>,
    /// Nodes to drain and remove.
    remove: Vec<String>,
    /// Replication factors, as `KEYSPACE:DC=N`.
    factor: Vec<String>,
    /// The epoch whose weights to restore.
    revert: Option<u64>,
}

impl TopologyChanges {
    /// Parses all values. At least one change is required.
    pub fn parse(&self) -> Result<ChangeSet, Error> {
        let name = |text: &str| Name::new(text).map_err(|error| error.to_string());
        let changes = ChangeSet {
            add_dc: parse_all(&self.add_dc, name)?,
            add: parse_all(&self.add, parse_addition)?,
            weigh: parse_all(&self.weigh, parse_share)?,
            remove: parse_all(&self.remove, name)?,
            factor: parse_all(&self.factor, parse_factor)?,
            revert: self.revert,
        };
        if changes == ChangeSet::default() {
            return Err(Error::Invalid {
                cause: "no change is named".to_owned(),
                fix: "set add, weigh, remove, factor, add_dc or revert".to_owned(),
            });
        }
        Ok(changes)
    }
}

/// The changes that are named, in an order in which each is possible.
pub(super) async fn edits(
    client: &Client,
    changes: &ChangeSet,
) -> Result<Vec<TopologyEdit>, Error> {
    let ChangeSet { add_dc, add, weigh, remove, factor, revert } = changes;
    let mut edits: Vec<TopologyEdit> =
        revert.iter().map(|epoch| TopologyEdit::Revert { to: Epoch(*epoch) }).collect();
    edits.extend(add_dc.iter().map(|dc| TopologyEdit::AddDc { dc: dc.clone() }));
    edits.extend(add.iter().map(|(place, address)| {
        let Place { dc, rack, node } = place.clone();
        TopologyEdit::Add { node, dc, rack, address: address.clone(), capacity: 100 }
    }));
    let weigh = weigh.iter().cloned().chain(remove.iter().map(|node| (node.clone(), 0)));
    edits.extend(weigh.map(|(node, capacity)| TopologyEdit::Weigh { node, capacity }));
    if factor.is_empty() {
        return Ok(edits);
    }
    let mut wanted = BTreeMap::<&Name, Vec<(Name, u8)>>::new();
    for (keyspace, replicas) in factor {
        wanted.entry(keyspace).or_default().push(replicas.clone());
    }
    let keyspaces = client.keyspaces().await.map_err(Error::Read)?;
    for (name, factors) in wanted {
        edits.push(replication(named(&keyspaces, name)?, &factors));
    }
    Ok(edits)
}

/// The keyspace `name`.
pub(super) fn named<'a>(
    keyspaces: &'a [Arc<KeyspaceDefinition>],
    name: &Name,
) -> Result<&'a Arc<KeyspaceDefinition>, Error> {
    let found = keyspaces.iter().find(|keyspace| keyspace.name == *name);
    found.ok_or_else(|| Error::Change(Invalid::UnknownKeyspace { name: name.clone() }.into()))
}

/// Has `keyspace` get `factors`; it keeps its replicas in datacenters that are not named.
pub(super) fn replication(keyspace: &KeyspaceDefinition, factors: &[(Name, u8)]) -> TopologyEdit {
    let mut wanted: BTreeMap<Name, u8> = keyspace.replication_factor.clone();
    wanted.extend(factors.iter().cloned());
    TopologyEdit::Replicate { keyspace: keyspace.id, factors: wanted.into_iter().collect() }
}

fn parse_all<T>(texts: &[String], parse: fn(&str) -> Result<T, String>) -> Result<Vec<T>, Error> {
    texts
        .iter()
        .map(|text| {
            parse(text)
                .map_err(|fix| Error::Invalid { cause: format!("`{text:.100}` is not valid"), fix })
        })
        .collect()
}
