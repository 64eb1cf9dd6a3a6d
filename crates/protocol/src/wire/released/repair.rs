//! Anti-entropy repair: Merkle tree comparison and record exchange between replicas, and the
//! related admin commands.
//!
//! Every exchange is a request and a bounded reply, such as one page of digests or one frame of
//! records. Keys use the storage encoding and are validated by the receiver.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, KeyspaceId, Name};
use crate::merkle::{Holding, Leaf, PlacementGroup};
use crate::purge::PurgeFrontier;
use crate::token::{Partition, Token};
use crate::version::Dot;

/// Maximum partitions per request: 4 KiB of root hashes.
pub const ROOTS_MAX: usize = 512;

/// Maximum keys per request that fetches or carries records.
pub const RECORDS_MAX: usize = 256;

/// A page of keys and digests (`RepairReply::Holdings`) ends once its keys total this many bytes.
pub const HOLDINGS_BYTES_MAX: usize = 128 * 1_024;

/// The total record size at which a message ends, in bytes. A single record may exceed it.
pub const RECORDS_BYTES_MAX: usize = 512 * 1_024;

/// A repair request between replicas. A placement group selects the keyspaces that share replica
/// sets, and has one Merkle tree per partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairRequest {
    /// Fetches the root hashes of these partitions.
    Roots {
        /// The placement group.
        sets: PlacementGroup,
        /// The partitions; at most [`ROOTS_MAX`].
        partitions: Vec<Partition>,
    },
    /// Fetches the leaf hashes of one tree, and reserves the partition for repair with the sender
    /// until `Done` or an idle timeout.
    Leaves {
        /// The placement group.
        sets: PlacementGroup,
        /// The partition.
        partition: Partition,
    },
    /// Lists the keys and record digests under some leaves, in key order.
    Holdings {
        /// The placement group.
        sets: PlacementGroup,
        /// The partition.
        partition: Partition,
        /// The leaves, ascending.
        leaves: Vec<Leaf>,
        /// Start key (exclusive): the last key of the previous page.
        after: Option<Bytes>,
    },
    /// Fetches all keys and records under leaves that are empty on the sender, in key order.
    Everything {
        /// The placement group.
        sets: PlacementGroup,
        /// The partition.
        partition: Partition,
        /// The leaves, ascending.
        leaves: Vec<Leaf>,
        /// Start key (exclusive): the last key of the previous page.
        after: Option<Bytes>,
    },
    /// Fetches the records of these keys, as many as fit in one reply.
    Fetch {
        /// Stored keys; at most [`RECORDS_MAX`].
        keys: Vec<Bytes>,
    },
    /// Durably merges the records in the payload into the receiver's.
    Store {
        /// Stored keys; at most [`RECORDS_MAX`].
        keys: Vec<Bytes>,
        /// Length of each record, in the order of the keys.
        lengths: Vec<u32>,
    },
    /// Ends the repair of a partition and releases its reservation.
    Done {
        /// The partition.
        partition: Partition,
    },
    /// Exchanges purge frontiers for partitions that are identical or were just repaired, so that
    /// each replica has seen the other's writes.
    Frontiers {
        /// The placement group.
        sets: PlacementGroup,
        /// The partitions; at most [`ROOTS_MAX`].
        partitions: Vec<Partition>,
        /// The sender's frontiers.
        frontiers: Vec<KnownFrontier>,
        /// The receiver's stamp from before the comparison: an opaque number that becomes invalid if it loses records.
        incarnation: Incarnation,
    },
    /// Asks the receiver to purge these versions too, as far as they are deleted or expired.
    Forget {
        /// Versions that the sender has purged but the receiver still holds; at most
        /// [`RECORDS_MAX`] keys.
        purged: Vec<Purged>,
    },
    /// Starts a comparison, and asks for a stamp with which the sender can later confirm that the receiver lost no records during
    /// it.  
    Open {
        /// The placement group.
        sets: PlacementGroup,
        /// The partitions; at most [`ROOTS_MAX`].
        partitions: Vec<Partition>,
    },
    /// Asks for which of these partitions `stamp` is still valid, meaning that the receiver's trees
    /// still cover the same data.
    Confirm {
        /// The partitions; at most [`ROOTS_MAX`].
        partitions: Vec<Partition>,
        /// The stamp of [`RepairReply::Opened`].
        stamp: Incarnation,
    },
    /// Like [`Store`](Self::Store), but the receiver's purge frontiers do not apply. Sent only on an operator's command.
    Restore {
        /// Stored keys; at most [`RECORDS_MAX`].
        keys: Vec<Bytes>,
        /// Length of each record, in the order of the keys.
        lengths: Vec<u32>,
    },
    /// Fetches the number of keys in each leaf.
    KeyCounts {
        /// The placement group.
        sets: PlacementGroup,
        /// The partitions; at most [`ROOTS_MAX`].
        partitions: Vec<Partition>,
    },
    /// Fetches the next records in some token ranges. Oversized records are skipped.
    Piece {
        /// The placement group.
        sets: PlacementGroup,
        /// The token ranges, ascending. Both ends are inclusive.
        ranges: Vec<(Token, Token)>,
        /// The stored key at which the piece starts.
        start: Bytes,
        /// The size at which the piece ends, in bytes. The receiver may use a lower limit.
        bytes_max: u32,
    },
}

/// The reply to a [`RepairRequest`].
///
/// A *stamp* is an opaque number that only its issuer can check. It becomes invalid for a partition when the issuer loses or drops
/// records there, or when a keyspace changes its placement group. Releases up to `4bece52` use their incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairReply {
    /// The requested root hashes.
    Roots {
        /// The roots, in the order of the request.
        roots: Vec<u64>,
        /// The digest of these partitions' purge frontiers.
        frontiers: u64,
        /// The receiver's stamp: an opaque number that becomes invalid if it loses records.
        incarnation: Incarnation,
    },
    /// The hashes of all leaves.
    Leaves {
        /// The hashes, in leaf order.
        leaves: Vec<u64>,
        /// The receiver's stamp: an opaque number that becomes invalid if it loses records.
        incarnation: Incarnation,
    },
    /// A page of keys and digests.
    Holdings {
        /// Keys above `after`, in order.
        holdings: Vec<Holding>,
        /// Whether more pages follow.
        more: bool,
    },
    /// A page of keys, whose records are the payload.
    Everything {
        /// Keys above `after`, in order.
        keys: Vec<Bytes>,
        /// Length of each record.
        lengths: Vec<u32>,
        /// Whether more pages follow.
        more: bool,
    },
    /// The records for a prefix of the requested keys, in the payload.
    Records {
        /// Length of each record; 0 where there is none.
        lengths: Vec<u32>,
    },
    /// The records are stored durably.
    Stored {
        /// The versions among them that the receiver has already purged.
        purged: Vec<Purged>,
    },
    /// An acknowledgement without data.
    Done,
    /// The receiver is repairing this partition with another node. Retry later.
    Busy,
    /// The receiver's frontiers before it merged the sender's.
    Frontiers(Vec<KnownFrontier>),
    /// The reply to [`RepairRequest::Open`].
    Opened {
        /// The receiver's stamp, taken before the rest of this answer: an opaque number that becomes invalid if it loses records.
        stamp: Incarnation,
        /// The keyspaces in the placement group at the receiver, ascending.
        keyspaces: Vec<KeyspaceId>,
        /// Its purge frontiers of these trees.
        frontiers: Vec<KnownFrontier>,
    },
    /// The reply to `Confirm`: the partitions in which the receiver has lost no records since it issued the stamp.
    Confirmed(Vec<Partition>),
    /// The key count of every leaf, in partition order.
    KeyCounts(Vec<u32>),
    /// The payload is a [piece](super::encode_piece).
    Piece {
        /// The start key of the next piece, or `None` after the last.
        next: Option<Bytes>,
    },
}

/// The purge frontier of one keyspace in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownFrontier {
    /// The partition.
    pub partition: Partition,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The frontier.
    pub frontier: PurgeFrontier,
}

/// The purged versions of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purged {
    /// The stored key.
    pub key: Bytes,
    /// The dots of the purged writes.
    pub dots: Vec<Dot>,
}

/// An admin command for anti-entropy repair on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairCommand {
    /// Reports the repair status.
    Status,
    /// Resumes repair and starts a full comparison immediately.
    Start,
    /// Suspends new comparisons until `Start` or a node restart.
    Pause,
    /// Forces replicas to accept live values that they reject as already purged (condition
    /// `replicas-differ`). Releases up to `4bece52` do not support it.
    Restore,
}

/// A node's anti-entropy status. Counters cover the comparisons that it has initiated since it
/// started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatus {
    /// Whether repair is paused.
    pub paused: bool,
    /// The period in which every partition is compared once with every other replica.
    pub cycle: Duration,
    /// Comparisons due ahead of schedule, after a reconnect, a start or missed writes.
    pub pending: u64,
    /// Time since the start of the last complete round with the peer that is furthest behind.
    /// `None` before the first round.
    pub last_round: Option<Duration>,
    /// Partitions compared.
    pub compared: u64,
    /// Of these, partitions that differed.
    pub differed: u64,
    /// Records fetched.
    pub fetched: u64,
    /// Records sent.
    pub sent: u64,
    /// Bytes on the wire in both directions, records included.
    pub wire_bytes: u64,
    /// Comparisons that failed.
    pub failed: u64,
    /// Merkle trees that a rebuild found to be inconsistent with the stored data.
    pub wrong_trees: u64,
}

/// The repair report of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairReport {
    /// The node's name.
    pub node: Name,
    /// The node's datacenter.
    pub dc: Name,
    /// The node's repair status, or the reason why it is unavailable (at most
    /// [`REASON_BYTES_MAX`](super::REASON_BYTES_MAX) bytes).
    pub told: Result<RepairStatus, String>,
}
