//! Messages that coordinate tombstone purging (`protocol::purge`), and its status reports.
//!
//! Keys use the storage encoding and are validated by the receiver.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, KeyspaceId, Name};
use crate::purge::PurgeFrontier;
use crate::time::WallTime;
use crate::token::Partition;

/// Maximum partitions per request.
pub const PURGE_PARTITIONS_MAX: usize = 64;

/// Maximum obstacles reported per node.
pub const OBSTACLES_MAX: usize = 64;

/// A request from the purge coordinator of some partitions to their owners.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PurgeRequest {
    /// Asks for the last write counter that the receiver has issued in each partition.
    Cut {
        /// The partitions; at most [`PURGE_PARTITIONS_MAX`].
        partitions: Vec<Partition>,
    },
    /// Stores new purge frontiers durably. Sent once repair has given all owners every write that the replies to `Cut` covered.
    Adopt {
        /// The id of the receiver's reply to `Cut`: the snapshot of its write position that the frontiers are based on.
        cut: u64,
        /// The keyspaces that the frontiers apply to.
        keyspaces: Vec<KeyspaceId>,
        /// The frontier of each partition.
        frontiers: Vec<(Partition, PurgeFrontier)>,
    },
    /// Purges the dead versions of these keys. Sent once all owners have stored this frontier or a
    /// later one.
    Sweep {
        /// The frontier.
        frontier: PurgeFrontier,
        /// Stored keys; at most [`RECORDS_MAX`](super::RECORDS_MAX).
        keys: Vec<Bytes>,
    },
}

/// The reply to a [`PurgeRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PurgeReply {
    /// The owner's current write position.
    Cut(Cut),
    /// The frontiers are stored.
    Adopted,
    /// The sweep is complete.
    Swept {
        /// Records deleted.
        purged: u32,
    },
    /// The request was rejected for the given reason and had no effect.
    Refused(String),
}

/// A snapshot of an owner's write position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The id of this snapshot. It becomes invalid if the node restarts or loses records.
    pub id: u64,
    /// The incarnation under which the owner issues write counters.
    pub incarnation: Incarnation,
    /// The last counter issued in each partition, in request order. All these writes are durable.
    pub minted: Vec<u64>,
    /// The owner's wall-clock time.
    pub wall: WallTime,
    /// Digest of the keyspaces that it knows.
    pub keyspaces: u64,
}

/// The purge status of the partitions that a node coordinates. One owner of each partition
/// coordinates its purging.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TombstonesStatus {
    /// The minimum time between a key's deletion or expiry and its purge.
    pub purge_after: Duration,
    /// Keys with only tombstones and expired values, as of the last count.
    pub waiting: u64,
    /// The size of their records, in bytes.
    pub bytes: u64,
    /// Time since the oldest of them was deleted or expired.
    pub oldest: Option<Duration>,
    /// Keys purged since the node started.
    pub purged: u64,
    /// The problems that block purging; at most [`OBSTACLES_MAX`].
    pub obstacles: Vec<PurgeObstacle>,
}

/// A problem that blocks purging.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeObstacle {
    /// The node that blocks the purge.
    pub node: Name,
    /// A human-readable reason.
    pub reason: String,
    /// The number of blocked keys.
    pub keys: u64,
    /// How long the purge has been blocked.
    pub since: Duration,
}

/// The tombstone report of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TombstonesReport {
    /// The node's name.
    pub node: Name,
    /// The node's datacenter.
    pub dc: Name,
    /// The node's purge status, or the reason why it is unavailable (at most
    /// [`REASON_BYTES_MAX`](super::REASON_BYTES_MAX) bytes).
    pub told: Result<TombstonesStatus, String>,
}
