//! Messages for serial keyspaces. Paxos prepares and accepts are sent as
//! [`PeerNotice::Apply`](super::PeerNotice::Apply).

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Acknowledged, PutBody};
use crate::ids::Name;
use crate::quorum::Level;
use crate::record::ValueType;
use crate::serial::{Action, Change, Outcome};
use crate::time::WallTime;
use crate::trace::TraceContext;

/// A request to change a key in a serial keyspace, or to [patch](crate::patch) any key. The payload is the value or the patch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SerialRequest {
    /// The keyspace.
    pub keyspace: Name,
    /// The key.
    pub key: Bytes,
    /// The consistency level. In a serial keyspace it is raised to at least `QUORUM`.
    pub level: Level,
    /// The action and its precondition.
    pub change: Change,
    /// The trace context, if the request is traced.
    pub trace: Option<TraceContext>,
}

/// The result of a change that a majority has decided. The payload is the new value of a patch that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SerialReply {
    /// Whether the change was applied, and its result.
    pub outcome: Outcome,
    /// The vote count and the key's context after the change.
    pub acknowledged: Acknowledged,
}

impl PutBody {
    /// Returns the body for a value, using the oldest variant that can represent it. A value that expires at [`WallTime::MAX`]
    /// is permanent, whatever the keyspace's default TTL.
    pub fn value(value_type: ValueType, expires_at: Option<WallTime>) -> Self {
        match value_type {
            ValueType::PLAIN if expires_at != Some(WallTime::MAX) => {
                expires_at.map_or(Self::Value, Self::ValueUntil)
            }
            _ => Self::Typed(value_type, expires_at),
        }
    }

    /// Converts this write to the equivalent serial action.
    pub fn action(self, ttl: Option<Duration>) -> Action {
        match self {
            Self::Value => Action::Put(ttl),
            Self::ValueUntil(at) => Action::PutUntil(at),
            Self::Typed(value_type, until) => Action::PutTyped(value_type, until, ttl),
            Self::Tombstone => Action::Delete,
        }
    }
}
