//! Redis databases: the numbers under which the Redis and memcached gateways serve keyspaces.
//!
//! Invariants
//! - A keyspace has at most one number.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::{Edit, InternalEdit, Refusal, Topology};
use crate::codec;
use crate::collections::VecMap;
use crate::ids::KeyspaceId;
use crate::quorum::Level;

/// Whether `MSET`, `RENAME` and `MULTI` may name several keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AcrossKeys {
    /// Commands with several keys are refused.
    #[default]
    Refuse,
    /// Allowed, and atomic for each key but not across keys.
    Each,
}

/// Whether `SET NX` and its relatives work in a database that is not serial.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IfAbsent {
    /// Commands that depend on whether a key exists are refused.
    #[default]
    Refuse,
    /// Allowed; only the caller's datacenter is checked, so two callers can both win.
    Local,
}

/// The Redis guarantees that an operator has relaxed. The default relaxes none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseModes {
    /// Whether one command or transaction may write several keys.
    pub across_keys: AcrossKeys,
    /// Whether commands such as `SET NX` are allowed although the database is not serial.
    pub if_absent: IfAbsent,
    /// The consistency level of reads, if it differs from that of writes.
    pub read_level: Option<Level>,
}

/// A Redis database: a keyspace that Redis and memcached clients address by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Database {
    /// The number that clients pass to `SELECT`.
    pub number: u16,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The Redis guarantees that an operator has relaxed for this database.
    pub modes: DatabaseModes,
}

/// A change of the databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DatabaseEdit {
    /// Assigns an unused database number to a keyspace, or changes the options of its existing database.
    Set(Database),
    /// Frees a number. The keyspace and its data stay.
    Remove(u16),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Databases(VecMap<u16, Database>);

impl AcrossKeys {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        if self == Self::Each { "each" } else { "refuse" }
    }
}

impl IfAbsent {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        if self == Self::Local { "local" } else { "refuse" }
    }
}

impl Edit {
    /// Whether the edit changes the Redis databases.
    pub fn changes_databases(&self) -> bool {
        matches!(self, Self::Internal(InternalEdit::Database(_)))
    }
}

impl Databases {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the databases to a digest. A topology without any keeps the digest that earlier releases compute.
    pub(super) fn describe(&self, canonical: &mut Canonical) {
        if !self.is_empty() {
            canonical.bytes(&codec::encode_payload(self).unwrap_or_default());
        }
    }
}

impl Topology {
    /// The databases, by number. A dropped keyspace is left out, and gets its number back if that is still free when it is restored.
    pub fn databases(&self) -> impl Iterator<Item = Database> {
        self.databases.0.values().copied().filter(|database| self.is_in_use(database.keyspace))
    }

    /// The database with this number.
    pub fn database(&self, number: u16) -> Option<Database> {
        self.databases.0.get(&number).copied().filter(|database| self.is_in_use(database.keyspace))
    }

    pub(super) fn change_databases(&mut self, edit: DatabaseEdit) -> Result<(), Refusal> {
        match edit {
            DatabaseEdit::Remove(number) => {
                Arc::make_mut(&mut self.databases).0.remove(&number);
            }
            DatabaseEdit::Set(new) => {
                let clashes =
                    |old: &Database| (old.number == new.number) != (old.keyspace == new.keyspace);
                if let Some(Database { number, .. }) = self.databases().find(clashes) {
                    let holder = if number == new.number { "another" } else { "this" };
                    return Err(Refusal::new(
                        format!("{holder} keyspace is already database {number}"),
                        format!(
                            "free that number first, which keeps the data: atoll redis remove {number}"
                        ),
                    ));
                }
                Arc::make_mut(&mut self.databases).0.insert(new.number, new);
                debug_assert!(
                    self.databases().filter(|database| database.keyspace == new.keyspace).count()
                        <= 1,
                    "one number for a keyspace"
                );
            }
        }
        Ok(())
    }
}
