//! Client requests and their replies.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::bulk::{BatchRequest, BatchedPut};
use super::{
    Acknowledged, ActivityReport, Call, Catalog, ConditionsReport, DatabaseReport, Failure,
    FaultCommand, Features, HintsCommand, HintsReport, ListenersReport, NodeReport, RecordsReply,
    RecordsRequest, RedisRequest, RepairCommand, RepairReport, Revocations, ScalingStatus,
    ScanItem, ScanRequest, SerialReply, SerialRequest, StorageReport, TombstonesReport, TypedRead,
};
use crate::change::{Action, Change, Rejection};
use crate::ids::Name;
use crate::keyspace::{Conflict, Keyspace, KeyspaceMap};
use crate::quorum::Level;
use crate::record::ValueType;
use crate::time::WallTime;
use crate::token::Grouping;
use crate::topology::{Edit, KeyspaceEdit, PasswordHash, PasswordReport, Right, Topology};
use crate::version::{Dot, Timestamp};

/// A request from a client to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Read a key.
    Get(GetRequest),
    /// Write or delete a key. The payload is the value.
    Put(PutRequest),
    /// The topology and the keyspaces, for routing.
    Cluster,
    /// The status of every node, collected by the receiver.
    Status,
    /// The state of one key at every replica.
    Explain {
        /// Keyspace.
        keyspace: Name,
        /// Key.
        key: Bytes,
    },
    /// Create a keyspace. Needs an admin certificate.
    CreateKeyspace(KeyspaceRequest),
    /// Change or show the receiver's injected faults. Needs an admin certificate.
    Fault(FaultCommand),
    /// The storage statistics of every node, collected by the receiver.
    Storage,
    /// Run an anti-entropy command on every node, and report their status. All commands except `Status` need an admin.
    Repair(RepairCommand),
    /// Run a hinted handoff command on every node, and report their hints. All commands except `List` need an admin.
    Hints(HintsCommand),
    /// The tombstones awaiting purge, by node.
    Tombstones,
    /// The active health conditions, by node.
    Conditions,
    /// The background workers and counters of every node.
    Activity,
    /// The non-QUIC listeners of every node.
    Listeners,
    /// The cluster version that the receiver supports, and its cluster.
    Features,
    /// A placeholder that keeps the numbers of the later variants.
    RetiredTracedGet,
    /// A placeholder that keeps the numbers of the later variants.
    RetiredTracedPut,
    /// Distribute certificate revocation lists to all nodes, and report the revoked certificates.
    Revocations {
        /// Signed lists to add, as PEM, or empty. Adding needs an admin certificate.
        lists: String,
    },
    /// A placeholder that keeps the numbers of the later variants.
    RetiredTopology,
    /// A placeholder that keeps the numbers of the later variants.
    RetiredChangeTopology,
    /// Replace the topology's voters by force. Needs an admin certificate.
    ReplaceVoters {
        /// Permanently lost nodes.
        lost: Vec<Name>,
    },
    /// A placeholder that keeps the numbers of the later variants.
    RetiredEditTopology,
    /// Apply these edits, if any, and return the topology with the autoscaling state. Edits need an admin certificate.
    EditTopologyWithScaling(Vec<Edit>),
    /// The autoscaling status of the datacenters.
    Scaling,
    /// A page of the keys of a keyspace.
    Scan(ScanRequest),
    /// [`CreateKeyspace`](Self::CreateKeyspace) with grouped keys.
    CreateGroupedKeyspace(KeyspaceRequest, Grouping),
    /// List the keyspaces, including dropped ones, with their grants.
    Keyspaces,
    /// Change a keyspace, or restore a dropped one with [`KeyspaceEdit::Name`]. Needs an admin certificate, or a grant to administer it.
    ChangeKeyspace {
        /// Its name.
        keyspace: Name,
        /// The change to apply.
        edit: KeyspaceEdit,
    },
    /// Drop a keyspace; answered like [`ChangeKeyspace`](Self::ChangeKeyspace). Repeating it changes only the retention period.
    DropKeyspace {
        /// Its name.
        keyspace: Name,
        /// How long it can be restored.
        keep: Duration,
    },
    /// Read a key, and extend its values' TTL to at least this duration; answered like [`Get`](Self::Get). The new expiry is
    /// stored on as many replicas as the consistency level requires.
    Touch(GetRequest, Duration),
    /// Carry out an operator's command.
    Change(Change),
    /// List the gateway passwords. Needs an admin certificate.
    Passwords,
    /// The definitions for a backup, after the node has synchronized them with its peers.
    Catalog {
        /// One keyspace; `None` for all keyspaces and passwords, which needs an admin certificate.
        keyspace: Option<Name>,
        /// A majority of all nodes must answer, or at a local level a majority of the node's datacenter.
        level: Level,
    },
    /// Records for a backup.
    Records(RecordsRequest),
    /// Creates a serial keyspace; the conflict mode of the request is ignored.
    CreateSerialKeyspace(KeyspaceRequest, Grouping),
    /// A conditional write or an addition.
    Serial(SerialRequest),
    /// Redis or memcached operations on one key.
    Redis(RedisRequest),
    /// A read of values with their types.
    Typed(TypedRead),
    /// The Redis databases that the client has a right to.
    Databases,
    /// The contexts that gets of these keys would return.
    Contexts(BatchRequest<Bytes>),
    /// Puts, whose values are the payload.
    Puts(BatchRequest<BatchedPut>),
    /// Accept the token with this hash for one login to the queried node's web console. Needs an admin certificate.
    ConsoleLink(PasswordHash),
    /// A call of a named method.
    Call(Call),
}

/// Read a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetRequest {
    /// Keyspace.
    pub keyspace: Name,
    /// Key.
    pub key: Bytes,
    /// How many replicas must answer.
    pub level: Level,
    /// The session's context for this key, which the result must cover.
    pub at_least: Option<Bytes>,
}

/// Write or delete a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutRequest {
    /// Keyspace.
    pub keyspace: Name,
    /// Key.
    pub key: Bytes,
    /// How many replicas must acknowledge.
    pub level: Level,
    /// The context of the get or put that this write follows; `None` writes blindly.
    pub context: Option<Bytes>,
    /// Value (in the payload) or deletion.
    pub body: PutBody,
    /// Time until the value expires; `None` takes the keyspace's default.
    pub ttl: Option<Duration>,
    /// Whether fallback nodes may acknowledge.
    pub quorum: QuorumKind,
    /// The session's context for this key, which the coordinator's record must cover before it writes. Unlike `context`, it
    /// supersedes no versions.
    pub at_least: Option<Bytes>,
}

/// Which nodes count toward a put's consistency level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuorumKind {
    /// Only the key's replicas.
    #[default]
    Strict,
    /// Also fallbacks: nodes that store the write for an unreachable replica in their datacenter.
    Sloppy,
}

/// What a put writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PutBody {
    /// The frame's payload.
    Value,
    /// A deletion mark.
    Tombstone,
    /// The frame's payload, with an absolute expiry time that overrides `ttl`.
    ValueUntil(WallTime),
    /// The frame's payload with this type, and with this expiry if there is one.
    Typed(ValueType, Option<WallTime>),
}

/// The parameters for creating a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceRequest {
    /// Its name.
    pub name: Name,
    /// Replicas per datacenter; empty for those of `default`. A list that omits one of its datacenters is refused.
    pub replication_factor: Vec<(Name, u8)>,
    /// How concurrent writes are resolved.
    pub conflict: Conflict,
    /// The default TTL; `None` for no expiry.
    pub ttl: Option<Duration>,
    /// The maximum size of key plus value in bytes; `None` for the default of 10 KiB.
    pub record_bytes_max: Option<u32>,
}

/// The current state of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceReport {
    /// Its definition, with the current settings.
    pub definition: Keyspace,
    /// The grants, by client certificate name; `None` if it is open to all clients.
    pub grants: Option<BTreeMap<Name, Right>>,
    /// If it was dropped, the time until which it can be restored.
    pub dropped_until: Option<WallTime>,
}

/// A node's reply to a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The put reached its level.
    Put(Acknowledged),
    /// The result of a get. The payload holds the concatenated values.
    Get {
        /// Context of the answer: pass it to the put that follows.
        context: Bytes,
        /// The visible values, in order of dots; empty if there is none.
        cells: Vec<CellMeta>,
        /// Replicas that answered.
        answered: u16,
    },
    /// Topology and keyspaces.
    Cluster(ClusterView),
    /// One report per node of the topology.
    Status(Vec<NodeReport>),
    /// The state of one key.
    Explain(Explanation),
    /// The keyspace was created.
    KeyspaceCreated {
        /// The number of nodes that already know it, including the replying node.
        known_by: u16,
    },
    /// The node's injected faults, as human-readable lines.
    Faults(Vec<String>),
    /// The request failed.
    Failed(Failure),
    /// One report on storage per node of the topology.
    Storage(Vec<StorageReport>),
    /// The anti-entropy status of every node.
    Repair(Vec<RepairReport>),
    /// The hints of every node.
    Hints(Vec<HintsReport>),
    /// The answer to [`Request::Tombstones`].
    Tombstones(Vec<TombstonesReport>),
    /// The answer to [`Request::Conditions`].
    Conditions(Vec<ConditionsReport>),
    /// The answer to [`Request::Activity`].
    Activity(Vec<ActivityReport>),
    /// The non-QUIC listeners of every node.
    Listeners(Vec<ListenersReport>),
    /// The answer to [`Request::Features`].
    Features(Features),
    /// The answer to [`Request::Revocations`].
    Revocations(Revocations),
    /// The topology once the changes are decided. The payload is its [document](Topology::to_document) after
    /// [`Request::EditTopologyWithScaling`], and that [of nodes alone](Topology::to_document_of_nodes) after [`Request::ReplaceVoters`].
    Topology,
    /// The status of each autoscaled datacenter, based on the nodes that responded.
    Scaling(Vec<ScalingStatus>),
    /// A page of a scan. The payload holds the concatenated values of all items.
    Page {
        /// Keys with a value, in scan order. May be empty even if more pages follow.
        items: Vec<ScanItem>,
        /// The cursor for the next page; `None` after the last.
        cursor: Option<Bytes>,
        /// The number of stored keys examined.
        examined: u64,
    },
    /// The keyspaces visible to the client for [`Request::Keyspaces`], or the changed keyspace for [`Request::ChangeKeyspace`].
    Keyspaces(Vec<KeyspaceReport>),
    /// The answer to [`Request::Change`]. After a change, the payload is the [topology](Topology::to_operator_document).
    Changed(Result<ChangeReport, Rejection>),
    /// The answer to [`Request::Passwords`].
    Passwords(Vec<PasswordReport>),
    /// The answer to [`Request::Catalog`].
    Catalog(Catalog),
    /// The answer to [`Request::Records`].
    Records(RecordsReply),
    /// The answer to [`Request::Serial`].
    Serial(SerialReply),
    /// The answer to [`Request::Redis`].
    Redis,
    /// The answer to [`Request::Databases`].
    Databases(Vec<DatabaseReport>),
    /// The results of [`Request::Contexts`], in order.
    Contexts(Vec<Result<Bytes, Failure>>),
    /// The results of [`Request::Puts`], in order.
    Puts(Vec<Result<Acknowledged, Failure>>),
    /// The answer to [`Request::ConsoleLink`]: how long the token is valid.
    ConsoleLink(Duration),
    /// The result of a call, as JSON.
    Call(String),
}

/// The result of an administrative change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeReport {
    /// The changes and findings of this request; empty if there was nothing to do.
    pub actions: Vec<Action>,
    /// Nodes that are still to be removed. The cluster removes them automatically; repeat the request to poll.
    pub departing: Vec<Name>,
    /// After a keyspace change, its new state.
    pub keyspace: Option<KeyspaceReport>,
}

/// One visible value of a get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CellMeta {
    /// Its length in bytes in the payload.
    pub length: u32,
    /// The write that made it.
    pub dot: Dot,
    /// When it was written.
    pub timestamp: Timestamp,
    /// When it expires.
    pub expires_at: Option<WallTime>,
}

/// The cluster metadata that a client routes by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterView {
    /// The topology.
    pub topology: Topology,
    /// The keyspaces.
    pub keyspaces: KeyspaceMap,
    /// The node that answered.
    pub answered_by: Name,
}

/// The state of one key at every replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// The key's token.
    pub token: u64,
    /// The key's partition.
    pub partition: u32,
    /// One report per replica, in preference order within each datacenter.
    pub replicas: Vec<ReplicaReport>,
    /// Nodes after the replicas in each datacenter, in fallback order.
    pub fallbacks: Vec<Name>,
}

/// The state of one key at one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// The node.
    pub node: Name,
    /// Its datacenter.
    pub dc: Name,
    /// Its rack.
    pub rack: Name,
    /// The key's state on this replica.
    pub state: ReplicaState,
    /// Smoothed round-trip time from the node that was asked; `None` for itself or when not connected.
    pub rtt: Option<Duration>,
    /// Position in the order in which a LOCAL_QUORUM get in the replica's datacenter would ask it; from 0.
    pub local_order: u16,
}

/// The state of a key on one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaState {
    /// A record.
    Present {
        /// Live cells.
        versions: Vec<VersionSummary>,
        /// Digest of the record: equal digests mean equal records.
        digest: u128,
    },
    /// The replica has no record of the key.
    Absent,
    /// The replica is unreachable, or its read failed.
    Unreachable {
        /// The error message.
        reason: String,
    },
}

/// One live cell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionSummary {
    /// The write that made it.
    pub dot: Dot,
    /// When it was written.
    pub timestamp: Timestamp,
    /// Length of the value in bytes; `None` for a tombstone.
    pub length: Option<u32>,
}
