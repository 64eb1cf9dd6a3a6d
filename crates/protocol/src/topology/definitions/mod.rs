//! Keyspace definitions, and the section with those that the voters have decided, from cluster version 8.
//!
//! One decision adds a definition together with its name, settings, grants and residency rule. No node therefore knows a keyspace
//! without them, and a creation that is refused leaves nothing behind. `keyspace` has the methods of a definition.
//!
//! Invariants
//! - No two decided definitions have the same name or ID.
//! - No edit changes or removes one.
//!
//! Source: `docs/internals/decisions/0103-voters-decide-keyspaces.md`.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::{ClusterVersion, Refusal, Topology};
use crate::codec;
use crate::ids::{KeyspaceId, Name};

/// How concurrent writes to one key are resolved.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Conflict {
    /// All are kept until a later write has seen them.
    #[default]
    Siblings,
    /// The greatest (timestamp, dot) is kept, the others are dropped and counted.
    #[doc(alias = "last writer wins")]
    Lww,
}

/// The definition of one keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyspace {
    /// Part of every token. It follows from the definition (`derive_id`); nodes of commit `3dc9da8` chose it
    /// randomly.
    pub id: KeyspaceId,
    /// Its name.
    pub name: Name,
    /// The creation time, as a hybrid timestamp in microseconds. It orders conflicting definitions; equal ones keep the earliest.
    pub created: u64,
    /// Replicas by datacenter; a datacenter that is missing has none.
    pub replication_factor: BTreeMap<Name, u8>,
    /// How concurrent writes are resolved.
    pub conflict: Conflict,
    /// The default TTL; `None` for no expiry.
    pub ttl: Option<Duration>,
    /// The maximum size of key plus value in bytes.
    pub record_bytes_max: u32,
}

/// The decided definitions, in the order of their names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Definitions(Vec<Arc<Keyspace>>);

impl Definitions {
    pub(super) fn describe(&self, canonical: &mut Canonical) {
        if !self.0.is_empty() {
            canonical.bytes(&codec::encode_payload(self).unwrap_or_default());
        }
    }
}

impl Topology {
    /// The definitions that the voters have decided. A client's topology has none.
    pub(crate) fn definitions(&self) -> &[Arc<Keyspace>] {
        &self.definitions.0
    }

    pub(super) fn define(&mut self, keyspace: Keyspace) -> Result<(), Refusal> {
        self.require_version(ClusterVersion::V8, "deciding a keyspace")?;
        let mut known = self.definitions().iter();
        match known.find(|known| known.name == keyspace.name || known.id == keyspace.id) {
            Some(known) if **known == keyspace => return Ok(()),
            Some(known) => {
                let found = format!("keyspace `{}` exists already", known.name);
                return Err(Refusal::new(found, "use another name"));
            }
            None => {}
        }
        let mut tables = Vec::new();
        for (dc, factor) in &keyspace.replication_factor {
            tables.push((self.dc_by_name(dc).ok_or_else(|| self.unknown_dc(dc))?.0, *factor));
        }
        self.open_tables(tables);
        let index = self.definitions().partition_point(|known| known.name < keyspace.name);
        Arc::make_mut(&mut self.definitions).0.insert(index, Arc::new(keyspace));
        Ok(())
    }
}
