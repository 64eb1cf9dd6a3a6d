//! What a coordinator is asked to do.

use std::time::Duration;

use atoll_protocol::ids::DcIndex;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{CellBody, Record};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::version::Context;
use atoll_protocol::wire::QuorumKind;

use super::Target;
use super::report::Subject;
use crate::store::replica::Expiry;
use crate::telemetry::Arrival;

/// A put or delete of a key that this node replicates.
pub struct Put {
    /// The key.
    pub target: Target,
    /// How many replicas must acknowledge.
    pub level: Level,
    /// The datacenter that `LOCAL` means.
    pub local: DcIndex,
    /// Whether only replicas may acknowledge, or other nodes in their place, too.
    pub quorum: QuorumKind,
    /// Value or tombstone.
    pub body: CellBody,
    /// What the client has seen.
    pub context: Context,
    /// What this replica must have seen at least before it writes.
    pub at_least: Option<Context>,
    /// When the value expires.
    pub expiry: Option<Expiry>,
    /// When the client stops waiting.
    pub deadline: MonoTime,
    /// When it came, and its trace.
    pub arrival: Arrival,
}

/// A get of a key.
#[derive(Clone)]
pub struct Get {
    /// The key.
    pub target: Target,
    /// How many replicas must answer.
    pub level: Level,
    /// The datacenter that `LOCAL` means.
    pub local: DcIndex,
    /// What the answer must have seen at least.
    pub at_least: Option<Context>,
    /// How long the values that are found live from now on at least, if that is to change.
    pub ttl: Option<Duration>,
    /// When the client stops waiting.
    pub deadline: MonoTime,
    /// When it came, and its trace.
    pub arrival: Arrival,
}

/// What a [`Put`] is planned by, beside its key.
#[derive(Clone, Copy)]
pub(super) struct PutParams {
    pub(super) level: Level,
    pub(super) local: DcIndex,
    pub(super) quorum: QuorumKind,
    pub(super) deadline: MonoTime,
    pub(super) arrival: Arrival,
}

impl Put {
    pub(super) fn params(&self) -> PutParams {
        let Self { level, local, quorum, deadline, arrival, .. } = *self;
        PutParams { level, local, quorum, deadline, arrival }
    }
}

impl PutParams {
    pub(super) fn subject<'a>(&self, target: &'a Target) -> Subject<'a> {
        Subject { operation: "put", target, level: self.level, arrival: self.arrival }
    }
}

impl Get {
    pub(super) fn subject(&self) -> Subject<'_> {
        let Self { target, level, arrival, .. } = self;
        Subject { operation: "get", target, level: *level, arrival: *arrival }
    }
}

/// What a get found.
#[derive(Clone, Debug)]
pub struct GetAnswer {
    /// The join of what the replicas hold.
    pub record: Record,
    /// Replicas that answered.
    pub answered: u16,
    /// When a touch began. What had expired then was not extended, and is not shown, even if the clock has gone back since.
    pub touched_at: Option<WallTime>,
}
