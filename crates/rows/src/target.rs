//! The keyspace that receives the rows, and the typed values that it accepts.
//!
//! Invariant: these rules match the node's validation of a typed put.

use atoll_protocol::record::ValueType;
use atoll_protocol::types::{Kind, Requirement};

use crate::options::Limits;
use crate::row::ExpiringValue;

/// The destination of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target {
    /// A keyspace without a database number. Collections in a Redis snapshot are rejected.
    Keyspace(Kind),
    /// A Redis database. Collections in a Redis snapshot are loaded.
    RedisDatabase(Kind),
}

impl Target {
    /// Checks that the keyspace can hold this type. The error continues a sentence that starts with the key.
    pub(crate) fn check_type(self, value_type: ValueType) -> Result<(), String> {
        let requirement = Requirement::of_type(value_type);
        if self.kind() == Kind::Serial || requirement == Requirement::Any || self.merges(value_type)
        {
            return Ok(());
        }
        let alternative =
            if requirement == Requirement::Serial { "" } else { ", or add --kind merged" };
        Err(format!(
            "is a {0}, and this keyspace cannot hold a {0}; use a serial one: atoll redis create NUMBER KEYSPACE{alternative}",
            value_type.name()
        ))
    }

    /// True if the record size limit does not apply: a collection can exceed it when concurrent writes are merged.
    pub(crate) fn allows_oversized(self, value: &ExpiringValue, limits: &Limits) -> bool {
        self.merges(value.value_type)
            && self.kind().accepts_merged(value.value.len(), limits.record_bytes)
    }

    /// Whether this type is a collection whose concurrent writes the keyspace merges.
    fn merges(self, value_type: ValueType) -> bool {
        matches!(
            (self.kind(), Requirement::of_type(value_type)),
            (Kind::Siblings | Kind::Merged, Requirement::Fields)
                | (Kind::Merged, Requirement::Merged)
        )
    }

    /// Whether rows with siblings are rejected. A user expects a merged keyspace to merge them, but each put replaces the last.
    pub(crate) fn rejects_siblings(self) -> bool {
        self.kind() == Kind::Merged
    }

    /// Whether only one of a row's siblings would be stored.
    pub(crate) fn drops_siblings(self) -> bool {
        matches!(self.kind(), Kind::Serial | Kind::Lww)
    }

    fn kind(self) -> Kind {
        let (Self::Keyspace(kind) | Self::RedisDatabase(kind)) = self;
        kind
    }
}
