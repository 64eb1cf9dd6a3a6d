//! Creates and drops secondary indexes, and reports their builds. `keyspace.settings` lists their definitions.

use serde::{Deserialize, Serialize};

use crate::ids::Name;
use crate::topology::{IndexDefinition, Right};
use crate::wire::{Effect, Method, NodeMethod, NodeReply, Rule};

/// Defines an index. Each node then builds its part. The result is `false` if the index already existed with this definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateIndex {
    /// The keyspace.
    pub keyspace: Name,
    /// The name of the index.
    pub index: Name,
    /// Its definition.
    pub definition: IndexDefinition,
}

/// Drops an index. The values stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DropIndex {
    /// The keyspace.
    pub keyspace: Name,
    /// The name of the index.
    pub index: Name,
}

/// Reports the indexes of every node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetIndexes {}

/// The indexes of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeIndexes {
    /// The indexes in its topology, without those of keyspaces that the client has no grant for.
    pub indexes: Vec<IndexProgress>,
    /// The disk space of all its indexes, in bytes.
    pub bytes: u64,
}

/// How much of an index a node has built.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IndexProgress {
    /// The keyspace.
    pub keyspace: Name,
    /// The name of the index.
    pub index: Name,
    /// The partitions that the node has built, including those of which it has no replica.
    pub built: u32,
    /// All partitions of the cluster.
    pub partitions: u32,
}

impl CreateIndex {
    /// Defines the index `index` of `keyspace`.
    pub fn new(keyspace: Name, index: Name, definition: IndexDefinition) -> Self {
        Self { keyspace, index, definition }
    }
}

impl DropIndex {
    /// Drops the index `index` of `keyspace`.
    pub fn new(keyspace: Name, index: Name) -> Self {
        Self { keyspace, index }
    }
}

impl NodeIndexes {
    /// The report of a node whose indexes take `bytes`.
    pub fn new(indexes: Vec<IndexProgress>, bytes: u64) -> Self {
        Self { indexes, bytes }
    }
}

impl IndexProgress {
    /// An index of which `built` of `partitions` are built.
    pub fn new(keyspace: Name, index: Name, built: u32, partitions: u32) -> Self {
        Self { keyspace, index, built, partitions }
    }
}

impl Method for CreateIndex {
    const NAME: &'static str = "index.create";
    const EFFECT: Effect = Effect::Command;
    type Reply = bool;

    fn rule(&self) -> Rule<'_> {
        Rule::Grant(&self.keyspace, Right::Administer)
    }
}

impl Method for DropIndex {
    const NAME: &'static str = "index.drop";
    const EFFECT: Effect = Effect::Command;
    type Reply = ();

    fn rule(&self) -> Rule<'_> {
        Rule::Grant(&self.keyspace, Right::Administer)
    }
}

impl Method for GetIndexes {
    const NAME: &'static str = "index.status";
    const EFFECT: Effect = Effect::Report;
    type Reply = Vec<NodeReply<NodeIndexes>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}

impl NodeMethod for GetIndexes {
    type Report = NodeIndexes;
}
