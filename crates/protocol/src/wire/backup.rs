//! Requests that read a cluster for a backup. Only the node that is asked must know them: its peers see ordinary scans and gets.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{KeyspaceReport, Pace};
use crate::ids::{KeyspaceId, Name};
use crate::quorum::Level;
use crate::scan::Segment;
use crate::time::WallTime;
use crate::topology::StoredPassword;

/// The most keys that one [`RecordSelection::Keys`] returns. With the longest keys, they take a quarter of a message.
pub const FETCH_KEYS_MAX: usize = 256;

/// Everything that a backup stores apart from records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    /// The name of the cluster.
    pub cluster: Name,
    /// The node's clock.
    pub now: WallTime,
    /// Each datacenter with the number of nodes that can hold replicas.
    pub datacenters: Vec<(Name, u16)>,
    /// The keyspaces in use, each once.
    pub keyspaces: Vec<KeyspaceReport>,
    /// The client may not see the grants of the keyspace that it named, which is reported as closed to all clients.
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
    /// Which records.
    pub selection: RecordSelection,
}

/// Which records are read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordSelection {
    /// One page of a scan, ordered by token and then by key.
    Page {
        /// The token range.
        segment: Segment,
        /// The cursor of the previous page.
        cursor: Option<Bytes>,
        /// The most records to return.
        items_max: u32,
        /// Whether values are read.
        detail: RecordDetail,
        /// Whether replicas pause for other requests.
        pace: Pace,
    },
    /// The records of these keys, in order. The reply may end early, but has at least the first one.
    Keys {
        /// The keys.
        keys: Vec<Bytes>,
        /// Values of the first key to leave out, because an earlier reply had them.
        skip_values: u32,
    },
}

/// What a page has of each record.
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
    /// Where a scan continues; `None` at its end.
    pub cursor: Option<Bytes>,
    /// Whether the node has recently served gets or puts.
    pub is_busy: bool,
}

/// One record. Its values include expired ones, so that equal digests mean equal values whatever a clock says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordItem {
    /// The key.
    pub key: Bytes,
    /// The digest of the record that the values are from.
    pub digest: u64,
    /// The length and expiry time of each value, oldest first.
    pub values: Vec<(u32, Option<WallTime>)>,
    /// More values follow, which did not fit into the reply.
    pub is_truncated: bool,
}
