//! Whether a node refuses, forwards or writes a put of a key that is not serial, and what it must read before it writes.
//!
//! Invariant: a forwarded put is forwarded again only in a later epoch, so it cannot loop.

use crate::ids::Epoch;
use crate::record::CellBody;
use crate::time::WallTime;
use crate::topology::ClusterVersion;
use crate::types::Kind;
use crate::version::Context;
use crate::wire::Failure;

/// The sender of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// A client, or this node itself.
    Client,
    /// A peer that chose this node in the given epoch.
    Peer(Epoch),
}

/// Whether a node is fit to coordinate a put.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Fitness {
    /// It has a complete replica of the key, and no reason to prefer another.
    Fit,
    /// Its disk rejects writes, and another replica is alive.
    DiskFull,
    /// It has no complete replica of the key in the given epoch.
    NoReplica(Epoch),
    /// It is stopping, or its clock or disk is impaired.
    Impaired(Failure),
    /// Another replica checks the contexts of this key of a merged keyspace.
    NotPreferred,
}

/// A put, and the facts about its keyspace that [`decide`] needs. The functions are called only if their result matters.
#[derive(Clone, Copy)]
pub struct PutFacts<'a> {
    /// The value or tombstone.
    pub body: &'a CellBody,
    /// The versions that the put replaces.
    pub context: &'a Context,
    /// Whether the put has session guarantees.
    pub has_session: bool,
    /// How the keyspace treats concurrent writes.
    pub kind: Kind,
    /// The cluster version.
    pub version: ClusterVersion,
    /// Whether the keyspace is that of a Redis database.
    pub is_database: &'a dyn Fn() -> bool,
    /// The latest timestamp that is plausible by this node's clock.
    pub latest: &'a dyn Fn() -> WallTime,
}

/// What the local replica must have seen before it mints a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadFirst {
    /// The versions of the session or, without one, those of the context.
    Versions,
    /// The result of a get at the put's level, and the versions of both session and context.
    Key,
}

/// What a node does with a put.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PutDecision {
    /// Fail it. Nothing was written.
    Refuse(Failure),
    /// Leave it to another replica.
    Forward,
    /// Coordinate it.
    Write {
        /// The read that must precede the write.
        read: Option<ReadFirst>,
        /// Whether it is a deletion that stores its context.
        keeps_context: bool,
    },
}

/// Decides what a node with the given `fitness` does with `put`.
pub fn decide(put: &PutFacts<'_>, origin: Origin, fitness: Fitness) -> PutDecision {
    match (origin, fitness) {
        (_, Fitness::Fit) | (Origin::Peer(_), Fitness::DiskFull | Fitness::NotPreferred) => {}
        (Origin::Peer(_), Fitness::Impaired(failure)) => return PutDecision::Refuse(failure),
        (Origin::Peer(planned), Fitness::NoReplica(epoch)) if epoch <= planned => {
            let detail = "a put was forwarded to a node that does not replicate its key";
            return PutDecision::Refuse(Failure::Internal { detail: detail.to_owned() });
        }
        _ => return PutDecision::Forward,
    }
    let PutFacts { body, context, kind, version, .. } = *put;
    // A future timestamp comes from a wrong clock or a forged context, so the write that it refers to must be seen first.
    let is_ahead = || kind == Kind::Lww && context.timestamp().0 > (put.latest)().as_micros();
    // A plain cell keeps its context only if the replica has the Redis collection that it replaces.
    let may_replace_collection = || {
        let is_plain = !matches!(body, CellBody::Typed(_));
        is_plain && kind.has_siblings() && context.entries().next().is_some() && (put.is_database)()
    };
    let read = if kind == Kind::Merged && !body.is_mergeable() {
        Some(ReadFirst::Key)
    } else {
        (put.has_session || is_ahead() || may_replace_collection()).then_some(ReadFirst::Versions)
    };
    // This applies outside Redis databases too: the keyspace may become one before all replicas have the deletion.
    let keeps_context =
        *body == CellBody::Tombstone && kind.has_siblings() && version >= ClusterVersion::V3;
    PutDecision::Write { read, keeps_context }
}
