//! Scan messages.
//!
//! A client sends a [`ScanRequest`] to a coordinator, which sends [`RangeRequest`]s to replicas.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::CellMeta;
use crate::ids::{KeyspaceId, Name};
use crate::quorum::Level;
use crate::scan::{KeyFilter, Segment};

/// A client's request for one page of a scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanRequest {
    /// The keyspace to scan.
    pub keyspace: Name,
    /// The key prefix and range to match.
    pub keys: KeyFilter,
    /// The segment to read in a parallel scan.
    pub segment: Segment,
    /// The consistency level.
    pub level: Level,
    /// The cursor of the previous page, or `None` for the first page.
    pub cursor: Option<Bytes>,
    /// Maximum items in the page, or 0 for the default.
    pub items_max: u32,
    /// Whether to return values or only keys.
    pub wanted: Wanted,
    /// Whether to throttle the scan. A scan within one group is never throttled.
    pub pace: Pace,
}

/// The data that a scan returns for each key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wanted {
    /// The key, its values and their causal context.
    #[default]
    Values,
    /// Only the key and the size of its values.
    Keys,
}

/// A key with at least one live value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanItem {
    /// The key.
    pub key: Bytes,
    /// The causal context for a subsequent put, if values were requested.
    pub context: Bytes,
    /// The metadata of each value, ordered by dot.
    pub cells: Vec<CellMeta>,
    /// The total size of the key's values, in bytes. Exceeds the total in `cells` if values were
    /// not requested or do not fit in one reply.
    pub value_bytes: u32,
}

/// A coordinator's request to list a key range within one partition of a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeRequest {
    /// The keyspace to scan.
    pub keyspace: KeyspaceId,
    /// Start key (inclusive), in the storage encoding. It determines the partition.
    pub start: Bytes,
    /// End key (exclusive), in the storage encoding. The listing also stops at the end of the
    /// partition.
    pub end: Bytes,
    /// The filter applied to keys in the range.
    pub keys: KeyFilter,
    /// The data to return for each key.
    pub told: Told,
    /// Maximum number of keys to return.
    pub keys_max: u32,
    /// The total size of keys and records at which the listing stops, in bytes.
    pub bytes_max: u32,
    /// Whether to throttle the scan.
    pub pace: Pace,
}

/// The data that a replica returns for each key, in addition to the record digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Told {
    /// Only the digest.
    Digests,
    /// The total size of the live values.
    Sizes,
    /// The full record.
    Records,
}

/// Whether a scan is throttled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pace {
    /// Unthrottled: served like any other request.
    Prompt,
    /// Throttled: yields to other requests. Intended for long, full scans.
    Resting,
}

/// One key in a [`RangeReply`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeEntry {
    /// The key, in the storage encoding.
    pub key: Bytes,
    /// Digest of its record.
    pub digest: u64,
    /// A size in bytes. With [`Told::Records`], the length of the record in the payload, or `None`
    /// if it is too large to include. With [`Told::Sizes`], the size of the values, or `None` if
    /// there are none.
    pub bytes: Option<u32>,
}

/// The reply to a [`RangeRequest`]. The payload is the concatenation of the records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeReply {
    /// The keys, in order.
    pub entries: Vec<RangeEntry>,
    /// The key to resume from, or `None` if the range is exhausted.
    pub next: Option<Bytes>,
    /// The number of stored keys examined.
    pub examined: u64,
}
