//! The keyspace that a write was prepared for. Requests address keyspaces by name, and a name can pass to another keyspace.

use serde::{Deserialize, Serialize};

use super::{Conflict, Keyspace};
use crate::ids::KeyspaceId;

/// The properties of a keyspace that never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExpectedKeyspace {
    /// Its ID, which also encodes the grouping and whether it is serial.
    pub id: KeyspaceId,
    /// Its conflict mode.
    pub conflict: Conflict,
}

impl ExpectedKeyspace {
    /// Takes the ID and the conflict mode of `keyspace`.
    pub fn of(keyspace: &Keyspace) -> Self {
        Self { id: keyspace.id, conflict: keyspace.conflict }
    }
}
