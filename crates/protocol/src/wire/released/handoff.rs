//! Hinted handoff: delivery of missed writes to a replica, and the related admin commands.
//!
//! Keys use the storage encoding and are validated by the receiver.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::Name;

/// A request from a node that holds hints to their target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HandoffRequest {
    /// Asks which of these records the receiver lacks. Those are then reserved for delivery by the
    /// sender.
    Offer {
        /// Stored keys; at most [`RECORDS_MAX`](super::RECORDS_MAX).
        keys: Vec<Bytes>,
        /// [Digest](crate::merkle::record_digest) of each record, in the order of the keys.
        digests: Vec<u64>,
    },
    /// Durably merges the missed records in the payload into the receiver's.
    Deliver {
        /// Stored keys; at most [`RECORDS_MAX`](super::RECORDS_MAX).
        keys: Vec<Bytes>,
        /// Length of each record, in the order of the keys.
        lengths: Vec<u32>,
    },
}

/// The reply to a [`HandoffRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HandoffReply {
    /// The reply to an offer. Records in neither list are already stored durably, exactly as
    /// offered.
    Wanted {
        /// Indices of the offered records to deliver, ascending.
        lacks: Vec<u16>,
        /// Indices of the offered records that another node is delivering. Offer them again later.
        coming: Vec<u16>,
        /// How long the sender should pause before sending more.
        rest: Duration,
    },
    /// All delivered records are durable. The sender may delete their hints.
    Held {
        /// How long the sender should pause before sending more.
        rest: Duration,
    },
    /// Other senders are using all of the target's handoff capacity. Retry later.
    Busy,
}

/// An admin command for hinted handoff.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HintsCommand {
    /// Reports the pending hints.
    List,
    /// Retries delivery of pending hints immediately.
    Replay,
    /// Discards hints, leaving the missed writes to anti-entropy repair.
    Drop {
        /// The node whose hints to discard, or `None` for all targets.
        target: Option<Name>,
    },
}

/// A node's hinted handoff status. Counters reset when the node restarts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HintsStatus {
    /// Pending hints by target. Targets without hints are omitted.
    pub waiting: Vec<HintsWaiting>,
    /// The size limit for one target's hints, in bytes.
    pub bytes_max: u64,
    /// Hints written.
    pub written: u64,
    /// Hints whose record has reached the target.
    pub delivered: u64,
    /// Obsolete hints: the target no longer replicates the key, or the record is gone.
    pub superseded: u64,
    /// Hints that expired. Anti-entropy repairs their partitions instead.
    pub expired: u64,
    /// Hints that were unreadable or dropped by an operator. Anti-entropy repairs their partitions
    /// instead.
    pub dropped: u64,
    /// Hints not stored because of the size limit or a disk error. Anti-entropy repairs their
    /// partitions instead.
    pub overflowed: u64,
}

/// The pending hints for one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HintsWaiting {
    /// The node that missed the writes.
    pub target: Name,
    /// The number of hinted keys.
    pub hints: u64,
    /// Their size on disk in bytes, before compression.
    pub bytes: u64,
    /// The age of the oldest hint.
    pub oldest: Duration,
}

/// The hints of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HintsReport {
    /// The node's name.
    pub node: Name,
    /// The node's datacenter.
    pub dc: Name,
    /// The node's handoff status, or the reason why it is unavailable (at most
    /// [`REASON_BYTES_MAX`](super::REASON_BYTES_MAX) bytes).
    pub told: Result<HintsStatus, String>,
}
