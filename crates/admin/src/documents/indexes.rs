//! The secondary indexes of keyspaces with the progress of their builds, and how well a definition fits the stored values.

use atoll_client::admin::{
    IndexDefinition, IndexDefinitions, IndexScope, KeyspaceId, NodeIndexes, NodeReply,
    RequiredFields,
};
use atoll_client::{Client, Error, Name};
use atoll_protocol::index::{Documents, Index};
use bytes::Bytes;
use schemars::JsonSchema;
use serde::Serialize;

use crate::retry;

/// The values in a sample.
const SAMPLE_VALUES: usize = 100;

/// The pages that are read for a sample. They may be empty, if few keys have the prefix of the index.
const SAMPLE_PAGES_MAX: usize = 20;

/// A secondary index.
#[derive(Debug, Serialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent JSON members")]
#[non_exhaustive]
pub struct IndexReport {
    /// Its keyspace.
    #[schemars(with = "String")]
    pub keyspace: Name,
    /// Its name.
    #[schemars(with = "String")]
    pub name: Name,
    /// Its fields as `PATH:TYPE`, the most significant first.
    pub fields: Vec<String>,
    /// Only keys with this prefix are indexed.
    pub key_prefix: String,
    /// Whether a value needs all fields, and not only the first.
    pub sparse: bool,
    /// Whether it sorts each key group. A query must then name one.
    pub per_group: bool,
    /// Whether all nodes that have answered have built it.
    pub ready: bool,
    /// The fraction that these nodes have built, from 0 to 1.
    pub progress: f64,
    /// The nodes that are still building it.
    #[schemars(with = "Vec<String>")]
    pub building_nodes: Vec<Name>,
    /// The nodes that have not answered.
    #[schemars(with = "Vec<String>")]
    pub silent_nodes: Vec<Name>,
}

/// How many of some stored values have the fields of an index.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct Sample {
    /// The values that were read.
    pub values: usize,
    /// Those that have every field, with its type.
    pub complete: usize,
    /// For each field, the values that have it.
    pub with_field: Vec<usize>,
}

impl IndexReport {
    /// The index `name` of `keyspace`, according to the reports of `nodes`.
    pub fn new(
        keyspace: &Name,
        name: &Name,
        definition: &IndexDefinition,
        nodes: &[NodeReply<NodeIndexes>],
    ) -> Self {
        let (mut building_nodes, mut silent_nodes) = (Vec::new(), Vec::new());
        let (mut built, mut answered) = (0.0, 0_u32);
        for reply in nodes {
            let Ok(report) = &reply.result else {
                silent_nodes.push(reply.node.clone());
                continue;
            };
            // A node that has not seen the definition yet does not list it.
            let own =
                report.indexes.iter().find(|it| it.keyspace == *keyspace && it.index == *name);
            built += own.map_or(0.0, |own| f64::from(own.built) / f64::from(own.partitions.max(1)));
            answered += 1;
            if own.is_none_or(|own| own.built < own.partitions) {
                building_nodes.push(reply.node.clone());
            }
        }
        Self {
            keyspace: keyspace.clone(),
            name: name.clone(),
            fields: definition.fields.iter().map(ToString::to_string).collect(),
            key_prefix: definition.key_prefix.clone(),
            sparse: definition.requires == RequiredFields::All,
            per_group: definition.scope == IndexScope::Group,
            ready: answered > 0 && building_nodes.is_empty(),
            progress: built / f64::from(answered.max(1)),
            building_nodes,
            silent_nodes,
        }
    }
}

/// Reports the indexes of `keyspaces`. The nodes are asked only if there are any.
///
/// # Errors
/// Those of any read.
pub async fn reports(
    client: &Client,
    keyspaces: &[(Name, IndexDefinitions)],
) -> Result<Vec<IndexReport>, Error> {
    if keyspaces.iter().all(|(_, indexes)| indexes.is_empty()) {
        return Ok(Vec::new());
    }
    let nodes = &client.index_progress().await?;
    let reports = keyspaces.iter().flat_map(|(keyspace, indexes)| {
        indexes.iter().map(move |(name, index)| IndexReport::new(keyspace, name, index, nodes))
    });
    Ok(reports.collect())
}

/// Tests the fields of `definition` on the first values of a scan of its keys.
///
/// # Errors
/// Those of a scan.
pub async fn sample(
    client: &Client,
    keyspace: &Name,
    definition: &IndexDefinition,
) -> Result<Sample, Error> {
    let scan = client.keyspace(keyspace.as_str()).scan().prefix(&definition.key_prefix);
    let (mut scan, mut values) = (scan.with_types(), Vec::<Bytes>::new());
    for _ in 0..SAMPLE_PAGES_MAX {
        scan = scan.limit(SAMPLE_VALUES.saturating_sub(values.len()) as u64);
        let page = retry::page(&scan).await?;
        let found = page.items().iter().filter_map(|item| item.versions().values().first());
        values.extend(found.map(|value| value.bytes().clone()));
        let Some(cursor) = page.cursor() else { break };
        scan = scan.after(cursor.clone());
    }
    let count = |fields| {
        let mut required = IndexDefinition::new(fields);
        required.requires = RequiredFields::All;
        let index = Index::new(KeyspaceId(0), keyspace.clone(), required);
        let has_entry =
            |value: &&Bytes| !index.entries(&[], &Documents::of_value(value)).is_empty();
        values.iter().filter(has_entry).count()
    };
    Ok(Sample {
        values: values.len(),
        complete: count(definition.fields.clone()),
        with_field: definition.fields.iter().map(|field| count(vec![field.clone()])).collect(),
    })
}

/// The disk space that `node` has reported for its indexes.
pub fn bytes_of(node: &Name, nodes: &[NodeReply<NodeIndexes>]) -> Option<u64> {
    Some(nodes.iter().find(|reply| reply.node == *node)?.result.as_ref().ok()?.bytes)
}
