//! The messages between the coordinator of a feed and the nodes that hold its keys. They are the payloads of one call.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::history::Continuity;
use super::position::Position;
use crate::ids::KeyspaceId;
use crate::scan::KeyFilter;

/// The name of the call.
pub const METHOD: &str = "feed.replica";

/// The maximum number of keys in a list or a lookup.
pub const KEYS_MAX: usize = 4_096;

/// The keys that a feed follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// Their keyspace.
    pub keyspace: KeyspaceId,
    /// Their range, in the storage encoding.
    pub range: Range<Bytes>,
    /// The filter within that range.
    pub keys: KeyFilter,
}

/// A request to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Lists changed keys, whether or not the node owns them.
    List {
        /// The keys.
        selection: Selection,
        /// Only keys written after this point in the node's write sequence are listed. `None` lists all keys.
        since: Option<Position>,
        /// The maximum number of keys. 0 asks only for the node's current position.
        keys_max: u32,
    },
    /// Looks up the revision (sequence number and digest) of each of these stored keys.
    Revisions {
        /// The position that the node returned with its list of keys. The request fails if the node has restarted or has rebuilt
        /// its data since.
        listed: Position,
        /// The keys.
        keys: Vec<Bytes>,
    },
    /// Reads the records of these stored keys, in order. The reply may stop early, but covers at least one key.
    Records(Vec<Bytes>),
    /// Waits until a selected key has been written after the position `since`, or until the deadline.
    Wait {
        /// The keys whose writes end the wait.
        selection: Selection,
        /// Only writes after this point in the node's write sequence end the wait.
        since: Option<Position>,
        /// A random ID of this wait.
        id: u64,
        /// The consumer's previous wait, which ends now.
        replaces: u64,
    },
    /// Asks whether the node still has the writes up to a position from before its restart.
    Continuity(Position),
    /// Ends the `Wait` with this ID.
    EndWait(u64),
}

/// The reply to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The changed keys.
    List(List),
    /// The revision of each key that exists.
    Revisions(Vec<Option<Revision>>),
    /// The records of at least one key, in request order; `None` if a record is absent or too large.
    Records(Vec<Option<Bytes>>),
    /// The wait has ended.
    Woken,
    /// Whether the node still has the writes below the position.
    Continuity(Continuity),
}

/// Identifies a node's record of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// The sequence number of its last write.
    pub sequence: u64,
    /// Its digest.
    pub digest: u64,
}

/// One node's part of a page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct List {
    /// The point that the node's write sequence had reached before it listed the keys.
    pub position: Position,
    /// The sequence number after which writes were listed. It can be below the requested one if the node has restarted.
    pub since: u64,
    /// The changed keys, in order.
    pub entries: Vec<(Bytes, Revision)>,
    /// Where the list would continue; `None` at the end of the range.
    pub next: Option<Bytes>,
    /// The number of keys of the keyspace that were examined.
    pub examined: u64,
    /// The node's monotonic clock, in nanoseconds.
    pub clock: u64,
    /// The node's `repair.purge_after`.
    pub purge_after: Duration,
    /// The keyspace's `keep_deletions` in the node's topology.
    pub keep_deletions: Duration,
}
