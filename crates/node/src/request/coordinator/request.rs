//! The coordinator's request and result types.

use std::time::Duration;

use atoll_protocol::dispatch::Access;
use atoll_protocol::ids::DcIndex;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{CellBody, Record};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::transaction::ReadAt;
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
    /// Whether the quorum is strict, or sloppy so that fallback nodes may acknowledge.
    pub quorum: QuorumKind,
    /// Value or tombstone.
    pub body: CellBody,
    /// The versions that the client has seen, which this write replaces.
    pub context: Context,
    /// The versions that this replica must have seen before it writes.
    pub at_least: Option<Context>,
    /// When the value expires.
    pub expiry: Option<Expiry>,
    /// Whether it also does the work of an earlier get (decision 0119). Its acknowledgement then counts no replicas unless the
    /// put has seen every write of those in this datacenter that have acknowledged it.
    pub is_checked: bool,
    /// When the client stops waiting.
    pub deadline: MonoTime,
    /// The arrival time and trace context.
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
    /// The versions that the result must cover, for session guarantees.
    pub at_least: Option<Context>,
    /// For a touch, the new minimum TTL of the values found.
    pub ttl: Option<Duration>,
    /// When it takes effect if a transaction has locked the key.
    pub read_at: ReadAt,
    /// When the client stops waiting.
    pub deadline: MonoTime,
    /// The arrival time and trace context.
    pub arrival: Arrival,
}

/// The parameters needed to plan a [`Put`], apart from its key.
#[derive(Clone, Copy)]
pub(in crate::request) struct PutParams {
    pub(in crate::request) level: Level,
    pub(in crate::request) local: DcIndex,
    pub(in crate::request) quorum: QuorumKind,
    pub(in crate::request) deadline: MonoTime,
    pub(in crate::request) arrival: Arrival,
}

impl Put {
    pub(super) fn params(&self) -> PutParams {
        let Self { level, local, quorum, deadline, arrival, .. } = *self;
        PutParams { level, local, quorum, deadline, arrival }
    }
}

impl PutParams {
    pub(in crate::request) fn subject<'a>(&self, target: &'a Target) -> Subject<'a> {
        Subject { operation: "put", target, level: self.level, arrival: self.arrival, waited: None }
    }
}

impl Get {
    /// Whether it only reads. A touch also writes.
    pub(super) fn access(&self) -> Access {
        if self.ttl.is_some() { Access::Write } else { Access::Read }
    }

    /// A get without a session or a new TTL.
    pub(crate) fn plain(
        target: Target,
        level: Level,
        local: DcIndex,
        deadline: MonoTime,
        arrival: Arrival,
    ) -> Self {
        Self {
            target,
            level,
            local,
            at_least: None,
            ttl: None,
            read_at: ReadAt::Outcome,
            deadline,
            arrival,
        }
    }

    /// This get, for a client. It need not wait for a transaction that has not been decided.
    pub(crate) fn for_client(self) -> Self {
        Self { read_at: ReadAt::Once, ..self }
    }

    pub(in crate::request) fn subject(&self) -> Subject<'_> {
        let Self { target, level, arrival, .. } = self;
        Subject { operation: "get", target, level: *level, arrival: *arrival, waited: None }
    }
}

/// The result of a get.
#[derive(Clone, Debug)]
pub struct GetAnswer {
    /// The join of the replicas' records.
    pub record: Record,
    /// Replicas that answered.
    pub answered: u16,
    /// The start time of a touch (a get that renews TTLs). Values that had expired by then got no new TTL, and stay hidden even
    /// if the clock steps back.
    pub touched_at: Option<WallTime>,
}
