//! Messages of Redis databases and typed values.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Failure, GetRequest, Invalid, RecordsRequest, ScanRequest};
use crate::ids::Name;
use crate::keyspace::Keyspace;
use crate::quorum::Level;
use crate::record::ValueType;
use crate::topology::{Database, Right};
use crate::wire::ErrorCode;

/// Runs operations on one key. The payload is a list of [`Operation`](crate::redis::Operation)s, and that of the reply has a
/// [`Reply`](crate::types::Reply) for each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedisRequest {
    /// The keyspace.
    pub keyspace: Name,
    /// Its database number.
    pub database: u16,
    /// The key; empty for scripts without one.
    pub key: Bytes,
    /// The greatest right that an operation needs.
    pub right: Right,
    /// The consistency level; `None` selects the database's default.
    pub level: Option<Level>,
}

/// A read whose reply has [tagged](ValueType::tagged) values, with the siblings of a collection merged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TypedRead {
    /// A get.
    Get(GetRequest),
    /// A page of a scan.
    Scan(ScanRequest),
    /// Records for a backup.
    Records(RecordsRequest),
}

/// A database with its keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseReport {
    /// The database's number, and the Redis guarantees that an operator has relaxed for it.
    pub database: Database,
    /// The keyspace as it is now.
    pub keyspace: Keyspace,
}

impl Failure {
    /// Refuses a read that would lose the type of `key`. Released clients understand it.
    pub fn typed_value(key: &[u8], value_type: ValueType) -> Self {
        assert_ne!(value_type, ValueType::PLAIN, "every client reads plain values");
        let held = match value_type {
            ValueType::String(_) => "a string with memcached flags".to_owned(),
            _ => format!("a Redis {}", value_type.name()),
        };
        let detail = format!(
            "key `{}` holds {held}; read it with a Redis client. To export it or back it up, use an `atoll` that is as recent as the nodes",
            key.escape_ascii()
        );
        Self::from(Invalid::Keyspace { detail }).with_code(ErrorCode::TypedValue)
    }

    /// Whether the read can be repeated as a [`TypedRead`].
    pub fn is_typed_value(&self) -> bool {
        self.code() == Some(ErrorCode::TypedValue)
    }
}
