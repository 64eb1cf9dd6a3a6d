//! The protocol's limits, with their units and derivations.
//!
//! Promise P9: every queue, frame, buffer and sibling set has a cap, and reaching it has a name ([`Limit`]).

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The default timeout of a request for one key: about ten intercontinental round trips.
pub const KEY_TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);

/// The default timeout of a transaction. It leaves time to resolve the locks of a dead node.
pub const TRANSACTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// The default timeout of a scan's page, which may examine many keys.
pub const SCAN_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// The items in a page of a scan or query, if the request names no limit.
pub const PAGE_ITEMS_DEFAULT: u32 = 1_000;

/// Longest user key, in bytes.
pub const KEY_BYTES_MAX: usize = 1_024;

/// Default cap on key plus value, in bytes.
pub const RECORD_BYTES_MAX_DEFAULT: usize = 10 * 1_024;

/// Highest configurable cap on key plus value, in bytes.
pub const RECORD_BYTES_MAX_CEILING: usize = 1_024 * 1_024;

/// The number of siblings at which replies start to carry a warning.
pub const SIBLINGS_WARN: usize = 8;

/// Siblings beyond which a put must carry a context that covers some of them.
pub const SIBLINGS_MAX: usize = 64;

/// The maximum number of incarnations in one record or context. Each unclean stop of a replica that later coordinates the key
/// adds one, and none is ever removed (decision 0081). The limit allows 3,640 unclean stops for each of 9 replicas. At 16 bytes
/// per entry, a context stays within 512 KiB.
pub const VERSION_ENTRIES_MAX: usize = 32_768;

/// Maximum keys per session. At about 100 bytes per key, a session token stays within a megabyte.
pub const SESSION_KEYS_MAX: usize = 10_000;

/// The largest frame payload, in bytes. It holds 64 siblings of 256 KiB, or 16 of 1 MiB. Larger sets of siblings are refused
/// before they reach a frame.
pub const PAYLOAD_BYTES_MAX: usize = 16 * 1_024 * 1_024;

/// Largest frame meta part, in bytes. Topologies and reports that can exceed it travel in the payload.
pub const META_BYTES_MAX: usize = 1_024 * 1_024;

/// Longest name of a cluster, datacenter, rack, node, client or keyspace, in bytes.
pub const NAME_BYTES_MAX: usize = 48;

/// The maximum number of nodes in a cluster. Keeps the tables small.
pub const NODES_MAX: usize = 1_024;

/// Most nodes that a cluster ever had, removed ones included. Indices are 16 bit and are never reused; a removed node takes at most
/// 200 bytes of the topology document, which must fit a payload.
pub const NODE_NUMBERS_MAX: usize = 65_000;

/// Most datacenters in a topology.
pub const DCS_MAX: usize = 32;

/// The highest partition count. At replication factor 3 and 2 bytes per replica, a datacenter's placement table takes 384 KiB.
pub const PARTITIONS_MAX: u32 = 65_536;

/// Highest replication factor per datacenter.
pub const REPLICATION_FACTOR_MAX: u8 = 15;

/// Most keyspaces in a cluster.
pub const KEYSPACES_MAX: usize = 1_024;

/// The maximum number of grants across all keyspaces. Grants are part of the topology, which must fit in one message.
pub const GRANTS_MAX: usize = 4_096;

/// Most gateway passwords in a cluster. At under 100 bytes each, their list fits one message.
pub const PASSWORDS_MAX: usize = 4_096;

/// Most clients with a rate limit. At 64 bytes each, their list fits one message.
pub const RATE_LIMITS_MAX: usize = 4_096;

/// Most passwords of one client name: the old and the new one during a rotation.
pub const PASSWORDS_PER_NAME: usize = 2;

/// The most keys in one transaction.
pub const TRANSACTION_KEYS_MAX: usize = 100;

/// Secondary indexes of one keyspace.
pub const INDEXES_MAX: usize = 256;

/// Fields of one index.
pub const INDEX_FIELDS_MAX: usize = 4;

/// The bytes or digits of a field that an index sorts by, and the longest operand of a query.
pub const INDEX_FIELD_BYTES_MAX: usize = 1_024;

/// The longest entry of an index: a group and all fields, with every byte escaped and three bytes around each, and a key.
pub const INDEX_ENTRY_BYTES_MAX: usize =
    (1 + INDEX_FIELDS_MAX) * (2 * INDEX_FIELD_BYTES_MAX + 3) + KEY_BYTES_MAX;

/// The definitions of all indexes of a cluster as JSON, in bytes. Every topology contains them.
pub const INDEX_DEFINITIONS_BYTES_MAX: usize = 256 * 1_024;

/// Maximum requests in flight per client connection. Their replies take three quarters of the connection's 4,096 outbox slots,
/// leaving the rest for rejections. A node serves this many in about 0.1 s.
pub const CONNECTION_REQUESTS_MAX: usize = 3_072;

/// Maximum value bytes in flight per client connection: 16 values of the largest size.
pub const CONNECTION_REQUEST_BYTES_MAX: usize = 16 * RECORD_BYTES_MAX_CEILING;

const _: () = assert!(RATE_LIMITS_MAX * (NAME_BYTES_MAX + 16) < META_BYTES_MAX);
const _: () = assert!(RECORD_BYTES_MAX_DEFAULT <= RECORD_BYTES_MAX_CEILING);
const _: () = assert!(RECORD_BYTES_MAX_CEILING < PAYLOAD_BYTES_MAX);
const _: () = assert!(PARTITIONS_MAX.is_power_of_two());

/// The bound that was reached; the `what` of every `Overloaded` error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Limit {
    /// Operations that one node coordinates at once.
    OperationsInflight,
    /// Frames waiting to be sent on one connection.
    OutboxFrames,
    /// Writes waiting for one storage stripe.
    StripeQueue,
    /// Memtables waiting to be flushed.
    SealedMemtables,
    /// Requests in flight on one client connection.
    ConnectionRequests,
    /// The rate limit that an operator has set for the client.
    ClientRate,
    /// The client's share of the requests in flight on an overloaded node.
    ClientShare,
    /// The node's memory for reads and their unsent replies.
    ReadMemory,
}

impl std::fmt::Display for Limit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::OperationsInflight => "operations in flight on the coordinator",
            Self::OutboxFrames => "bytes waiting for a network link",
            Self::StripeQueue => "writes waiting for storage",
            Self::SealedMemtables => "memtables waiting to be flushed",
            Self::ConnectionRequests => "requests in flight on one connection",
            Self::ClientRate => "requests for this client's rate limit",
            Self::ClientShare => "requests in flight for this client's share of the node",
            Self::ReadMemory => "reads waiting for memory",
        })
    }
}
