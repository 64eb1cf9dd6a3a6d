//! Messages about scans. Only for nodes with [`Feature::Scans`](super::Feature::Scans).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::CellMeta;
use crate::ids::{KeyspaceId, Name};
use crate::quorum::Level;
use crate::scan::{KeyFilter, Segment};

/// A page of the keys of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanRequest {
    /// Keyspace.
    pub keyspace: Name,
    /// Which keys.
    pub keys: KeyFilter,
    /// Which part of them.
    pub segment: Segment,
    /// How many replicas must answer.
    pub level: Level,
    /// Where the page before has ended; `None` for the first one.
    pub cursor: Option<Bytes>,
    /// Most items of the page; 0 for the default.
    pub items_max: u32,
    /// What is told of each key.
    pub wanted: Wanted,
    /// Whether other requests go first. The scan of a group is always prompt.
    pub pace: Pace,
}

/// What a scan tells of each key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wanted {
    /// Its values, and the context of having seen them.
    #[default]
    Values,
    /// Only itself, and the size of its values.
    Keys,
}

/// A key with at least one value that can be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanItem {
    /// The key.
    pub key: Bytes,
    /// The context of its values, if they were asked for: pass it to the put that follows.
    pub context: Bytes,
    /// Its values, in order of dots.
    pub cells: Vec<CellMeta>,
    /// Bytes of all its values. More than `cells` have if these were not asked for, or if they do not fit into one answer.
    pub value_bytes: u32,
}

/// What a replica is asked to list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeRequest {
    /// Keyspace.
    pub keyspace: KeyspaceId,
    /// The first stored bytes of the range. They are in the partition that is meant.
    pub start: Bytes,
    /// The stored bytes behind it; beyond the partition nothing is listed.
    pub end: Bytes,
    /// Which keys of the range.
    pub keys: KeyFilter,
    /// What is told of each.
    pub told: Told,
    /// Most keys.
    pub keys_max: u32,
    /// Bytes of keys and records after which the list ends.
    pub bytes_max: u32,
    /// Whether other requests go first.
    pub pace: Pace,
}

/// What a replica tells of a key that it lists, beside the digest of its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Told {
    /// Nothing else.
    Digests,
    /// The bytes of the values that can be read.
    Sizes,
    /// The record.
    Records,
}

/// Whether somebody waits for each page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pace {
    /// It is answered like any request.
    Prompt,
    /// It rests for other requests: a scan of everything takes long anyway.
    Resting,
}

/// A key that a replica lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeEntry {
    /// Its stored bytes.
    pub key: Bytes,
    /// Digest of its record.
    pub digest: u64,
    /// With [`Told::Records`], the length of its record in the payload; `None` if it is too long for that. With [`Told::Sizes`], the
    /// bytes of its values; `None` if it has none.
    pub bytes: Option<u32>,
}

/// What a replica lists of a range. The payload has the records one after the other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeReply {
    /// The keys, in order.
    pub entries: Vec<RangeEntry>,
    /// Where it would go on; `None` if nothing is left.
    pub next: Option<Bytes>,
    /// Stored keys that were looked at.
    pub examined: u64,
}
