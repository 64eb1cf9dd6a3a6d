//! The keyspace that receives the rows, and the typed values that it accepts.
//!
//! Invariant: these rules match the node's validation of a typed put.

use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use atoll_protocol::record::{PIECE_BYTES_MIN, ValueType};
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
        let alternative = if requirement == Requirement::DataTypes {
            ", or add --available --data-types"
        } else {
            ""
        };
        Err(format!(
            "is a {0}, and this keyspace cannot hold a {0}; use a serial one: atoll redis create NUMBER KEYSPACE{alternative}",
            value_type.name()
        ))
    }

    /// True if the record size limit does not apply: a collection can exceed it when concurrent writes are merged.
    pub(crate) fn allows_oversized(self, value: &ExpiringValue, limits: &Limits) -> bool {
        self.merges(value.value_type)
            && limits.record_bytes == RECORD_BYTES_MAX_CEILING
            && value.value.len() < PIECE_BYTES_MIN
    }

    /// Whether this type is a collection whose concurrent writes the keyspace merges.
    fn merges(self, value_type: ValueType) -> bool {
        matches!(
            (self.kind(), Requirement::of_type(value_type)),
            (Kind::Available | Kind::DataTypes, Requirement::Fields)
                | (Kind::DataTypes, Requirement::DataTypes)
        )
    }

    fn kind(self) -> Kind {
        let (Self::Keyspace(kind) | Self::RedisDatabase(kind)) = self;
        kind
    }
}
