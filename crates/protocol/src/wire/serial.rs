//! Messages of serial keyspaces. Prepares and accepts travel as [`PeerNotice::Apply`](super::PeerNotice::Apply).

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

/// A change of a serial key. The payload is its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SerialRequest {
    /// The keyspace.
    pub keyspace: Name,
    /// The key.
    pub key: Bytes,
    /// Raised to at least `QUORUM`.
    pub level: Level,
    /// What to do.
    pub change: Change,
    /// The trace that it is a part of.
    pub trace: Option<TraceContext>,
}

/// The result of a change that a majority has decided.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SerialReply {
    /// What became of it.
    pub outcome: Outcome,
    /// The votes, and the context of the key after it.
    pub acknowledged: Acknowledged,
}

impl PutBody {
    /// A value of any type, in the oldest form that can carry it.
    pub fn value(value_type: ValueType, expires_at: Option<WallTime>) -> Self {
        match value_type {
            ValueType::PLAIN => expires_at.map_or(Self::Value, Self::ValueUntil),
            _ => Self::Typed(value_type, expires_at),
        }
    }

    /// The same write as an action on a serial key.
    pub fn action(self, ttl: Option<Duration>) -> Action {
        match self {
            Self::Value => Action::Put(ttl),
            Self::ValueUntil(at) => Action::PutUntil(at),
            Self::Typed(value_type, until) => Action::PutTyped(value_type, until, ttl),
            Self::Tombstone => Action::Delete,
        }
    }
}
