//! Read requests for backups.
//!
//! Only the coordinator needs to support them: its peers receive ordinary scans and gets.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{KeyspaceReport, Pace};
use crate::ids::{KeyspaceId, Name};
use crate::quorum::Level;
use crate::scan::Segment;
use crate::time::WallTime;
use crate::topology::StoredPassword;

/// Maximum keys returned for one [`RecordSelection::Keys`]. At the maximum key length they fill a
/// quarter of a message.
pub const FETCH_KEYS_MAX: usize = 256;

/// The cluster metadata stored in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    /// The name of the cluster.
    pub cluster: Name,
    /// The node's current time.
    pub now: WallTime,
    /// Each datacenter with the number of nodes that can hold replicas.
    pub datacenters: Vec<(Name, u16)>,
    /// The keyspaces in use, each once.
    pub keyspaces: Vec<KeyspaceReport>,
    /// Whether the client lacks permission to see the requested keyspace's grants. The keyspace is
    /// then reported as closed to all clients.
    pub hides_grants: bool,
    /// Password hashes; only in the catalog of all keyspaces.
    pub passwords: Vec<StoredPassword>,
}

/// Reads records with their digests, including those of deleted keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordsRequest {
    /// The keyspace.
    pub keyspace: Name,
    /// Its ID. The request fails if the name now belongs to another keyspace.
    pub id: KeyspaceId,
    /// The consistency level.
    pub level: Level,
    /// The records to read.
    pub selection: RecordSelection,
}

/// Selects records by scan page or by key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordSelection {
    /// One page of a scan, ordered by token and then by key.
    Page {
        /// The token range.
        segment: Segment,
        /// The cursor of the previous page.
        cursor: Option<Bytes>,
        /// Maximum number of records to return.
        items_max: u32,
        /// Whether values are read.
        detail: RecordDetail,
        /// Whether replicas throttle the scan.
        pace: Pace,
    },
    /// The records of the given keys, in order. The reply may be partial, but always includes the
    /// first key.
    Keys {
        /// The keys.
        keys: Vec<Bytes>,
        /// The number of values of the first key to skip, because an earlier reply returned them.
        skip_values: u32,
    },
}

/// How much of each record a page includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordDetail {
    /// Only the key and the digest.
    Digests,
    /// Also the values.
    Values,
}

/// The reply to a [`RecordsRequest`]. The payload is the concatenation of all values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordsReply {
    /// The records.
    pub items: Vec<RecordItem>,
    /// The cursor for the next page, or `None` if the scan is complete.
    pub cursor: Option<Bytes>,
    /// Whether the node has recently served gets or puts.
    pub is_busy: bool,
}

/// One record. Expired values are included, so that equal digests imply equal values regardless of
/// the time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordItem {
    /// The key.
    pub key: Bytes,
    /// The digest of the record that the values are from.
    pub digest: u64,
    /// The length and expiry time of each value, oldest first.
    pub values: Vec<(u32, Option<WallTime>)>,
    /// Whether the record has more values than fit in this reply.
    pub is_truncated: bool,
}
