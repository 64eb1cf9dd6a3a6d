//! The method that reports the sizes of keyspaces.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::KeyspaceId;
use crate::wire::{Effect, Method, Rule};

/// Reports the size of each keyspace that the caller may use, unless it has not been measured yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetKeyspaceSizes {}

/// The estimated size of one copy of a keyspace. It includes deletions and expired values until they are purged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyspaceSize {
    /// The bytes of keys, values and version metadata, before compression.
    pub bytes: u64,
    /// The number of stored keys.
    pub keys: u64,
    /// Whether its quota refuses writes that add data.
    pub is_full: bool,
}

impl KeyspaceSize {
    /// The size of a keyspace that is not full.
    pub fn new(bytes: u64, keys: u64) -> Self {
        Self { bytes, keys, is_full: false }
    }
}

impl Method for GetKeyspaceSizes {
    const NAME: &'static str = "keyspace.sizes";
    const EFFECT: Effect = Effect::Report;
    type Reply = BTreeMap<KeyspaceId, KeyspaceSize>;

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}
