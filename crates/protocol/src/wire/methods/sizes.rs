//! The method that reports the sizes of keyspaces.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::KeyspaceId;
use crate::wire::{Effect, Method, Rule};

/// Reports the size of each keyspace that the caller may use, unless it has not been measured yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetKeyspaceSizes {}

/// The estimated size of one copy of a keyspace. Only live data counts toward its quota.
///
/// Nodes of 0.1.2 include dead records in `bytes` and `keys`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyspaceSize {
    /// The bytes of live keys with their values and version metadata, before compression.
    pub bytes: u64,
    /// The number of live keys.
    pub keys: u64,
    /// Whether its quota refuses writes that add data.
    pub is_full: bool,
    /// The bytes of deleted or expired records that are not purged yet.
    #[serde(default)]
    pub dead_bytes: u64,
    /// The number of deleted or expired keys that are not purged yet.
    #[serde(default)]
    pub dead_keys: u64,
}

impl KeyspaceSize {
    /// The size of a keyspace that is not full and has no dead records.
    pub fn new(bytes: u64, keys: u64) -> Self {
        Self { bytes, keys, is_full: false, dead_bytes: 0, dead_keys: 0 }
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
