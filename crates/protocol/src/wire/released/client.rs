//! Client requests and their replies.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::bulk::{BatchRequest, BatchedPut};
use super::{
    ActivityReport, Call, Catalog, ConditionsReport, DatabaseReport, Failure, FaultCommand,
    Features, HintsCommand, HintsReport, ListenersReport, NodeReport, RecordsReply, RecordsRequest,
    RedisRequest, RepairCommand, RepairReport, Revocations, ScalingStatus, ScanItem, ScanRequest,
    SerialReply, SerialRequest, StorageReport, TombstonesReport, TypedRead,
};
use crate::change::{Action, Change, Rejection};
use crate::ids::Name;
use crate::keyspace::{Conflict, Keyspace, KeyspaceMap};
use crate::quorum::Level;
use crate::record::ValueType;
use crate::time::WallTime;
use crate::token::Grouping;
use crate::topology::{Edit, KeyspaceEdit, PasswordHash, PasswordReport, Right, Topology};
use crate::trace::TraceContext;
use crate::version::{Dot, Timestamp};

/// What a client asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Read a key.
    Get(GetRequest),
    /// Write or delete a key. The payload is the value.
    Put(PutRequest),
    /// The topology and the keyspaces, for routing.
    Cluster,
    /// The state of every node, gathered by the one that is asked.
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
    /// Change or show the emulated faults of the node that is asked. Needs an admin certificate.
    Fault(FaultCommand),
    /// The storage engine of every node, gathered by the one that is asked.
    Storage,
    /// Carry out a command on the anti-entropy of every node, and tell of it. Beyond `Status` it needs an admin.
    Repair(RepairCommand),
    /// Carry out a command on the hints of every node, and tell of them. Beyond `List` it needs an admin.
    Hints(HintsCommand),
    /// The deletions that wait to be purged, by node.
    Tombstones,
    /// What is not as it should be, by node.
    Conditions,
    /// What every node does in the background, and what it has counted.
    Activity,
    /// Where every node listens beside its QUIC socket.
    Listeners,
    /// What the asked node understands beyond the messages of the first release.
    Features,
    /// [`Get`](Request::Get) as a part of a trace. Only for nodes with [`Feature::Traces`](super::Feature::Traces).
    TracedGet(TraceContext, GetRequest),
    /// [`Put`](Request::Put) as a part of a trace. Only for nodes with [`Feature::Traces`](super::Feature::Traces).
    TracedPut(TraceContext, PutRequest),
    /// What is revoked, and have all nodes refuse it.
    Revocations {
        /// More signed lists, PEM. They need an admin certificate; empty if there are none.
        lists: String,
    },
    /// All nodes, as releases read them that never move data.
    Topology,
    /// Change the topology; answered like [`Topology`](Self::Topology). Needs an admin certificate.
    ChangeTopology(Vec<Edit>),
    /// Have other nodes vote on the topology from now on. Needs an admin certificate.
    ReplaceVoters {
        /// Nodes that are gone for good.
        lost: Vec<Name>,
    },
    /// The whole topology once it has these changes, if any; these need an admin certificate.
    EditTopology(Vec<Edit>),
    /// [`EditTopology`](Self::EditTopology), answered with what was agreed about scaling, too.
    EditTopologyWithScaling(Vec<Edit>),
    /// How datacenters scale now.
    Scaling,
    /// A page of the keys of a keyspace. Only for nodes with [`Feature::Scans`](super::Feature::Scans).
    Scan(ScanRequest),
    /// [`CreateKeyspace`](Self::CreateKeyspace) where keys lie in groups. Only for nodes with
    /// [`Feature::Scans`](super::Feature::Scans).
    CreateGroupedKeyspace(KeyspaceRequest, Grouping),
    /// Keyspaces with who may use them, and those that were dropped. This and what follows only for nodes with
    /// [`Feature::Keyspaces`](super::Feature::Keyspaces).
    Keyspaces,
    /// Change a keyspace, or restore a dropped one with [`KeyspaceEdit::Name`]. Needs an admin certificate, or a grant to administer it.
    ChangeKeyspace {
        /// Its name.
        keyspace: Name,
        /// What changes.
        edit: KeyspaceEdit,
    },
    /// Take a keyspace away from clients; answered like [`ChangeKeyspace`](Self::ChangeKeyspace). Repeated, it changes only how long the
    /// data stays.
    DropKeyspace {
        /// Its name.
        keyspace: Name,
        /// How long it can be restored.
        keep: Duration,
    },
    /// Read a key, and let its values live for so long from now on at least; answered like [`Get`](Self::Get). As many replicas as the level
    /// names hold the longer life then.
    Touch(GetRequest, Duration),
    /// Carry out an operator's command. Only for nodes with [`Feature::Changes`](super::Feature::Changes).
    Change(Change),
    /// List the gateway passwords. Needs an admin certificate, and [`Feature::Passwords`](super::Feature::Passwords).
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
    /// The contexts that gets of these keys would return. Needs [`Feature::Bulk`](super::Feature::Bulk).
    Contexts(BatchRequest<Bytes>),
    /// Puts, whose values are the payload. Needs [`Feature::Bulk`](super::Feature::Bulk).
    Puts(BatchRequest<BatchedPut>),
    /// Accept the token with this hash for one login to the asked node's web console. Needs an admin certificate, and
    /// [`Feature::Console`](super::Feature::Console).
    ConsoleLink(PasswordHash),
    /// A call of a named method. Needs [`Feature::Extensions`](super::Feature::Extensions).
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
    /// The context that the answer must have seen at least: what the client's session saw of this key.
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
    /// Who may acknowledge.
    pub quorum: QuorumKind,
    /// The context that the coordinator must have seen at least before it writes: what the client's session saw of this
    /// key. It supersedes nothing.
    pub at_least: Option<Bytes>,
}

/// Who may acknowledge a put.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuorumKind {
    /// Replicas of the key alone.
    #[default]
    Strict,
    /// Other nodes of a replica's datacenter as well, which keep the write for a replica that is away.
    Sloppy,
}

/// What a put writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PutBody {
    /// The frame's payload.
    Value,
    /// A deletion mark.
    Tombstone,
    /// The frame's payload, which expires at this moment whatever `ttl` says. Only for nodes with
    /// [`Feature::Keyspaces`](super::Feature::Keyspaces).
    ValueUntil(WallTime),
    /// The frame's payload with this type, and with this expiry if there is one. Only for nodes with
    /// [`Feature::Redis`](super::Feature::Redis).
    Typed(ValueType, Option<WallTime>),
}

/// The parameters for creating a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceRequest {
    /// Its name.
    pub name: Name,
    /// Replicas per datacenter; datacenters not named take the topology's default.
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

/// What a client is answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The put reached its level.
    Put(Acknowledged),
    /// What was read. The payload holds the values one after the other.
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
    /// The keyspace stands; the number of nodes that already know it.
    KeyspaceCreated {
        /// Nodes that know it, the asked one included.
        known_by: u16,
    },
    /// The node's emulated faults, as lines for people.
    Faults(Vec<String>),
    /// The request failed.
    Failed(Failure),
    /// One report on storage per node of the topology.
    Storage(Vec<StorageReport>),
    /// The anti-entropy of every node.
    Repair(Vec<RepairReport>),
    /// The hints of every node.
    Hints(Vec<HintsReport>),
    /// The answer to [`Request::Tombstones`].
    Tombstones(Vec<TombstonesReport>),
    /// The answer to [`Request::Conditions`].
    Conditions(Vec<ConditionsReport>),
    /// The answer to [`Request::Activity`].
    Activity(Vec<ActivityReport>),
    /// Where every node listens beside its QUIC socket.
    Listeners(Vec<ListenersReport>),
    /// The answer to [`Request::Features`].
    Features(Features),
    /// The answer to [`Request::Revocations`].
    Revocations(Revocations),
    /// The topology once the changes are decided. The payload is its [document](Topology::to_document) after
    /// [`Request::EditTopologyWithScaling`], that [without scaling](Topology::to_client_document) after [`Request::EditTopology`], and
    /// that [of nodes alone](Topology::to_document_of_nodes) after [`Request::Topology`] and the other changes.
    Topology,
    /// How each datacenter scales that does, as far as its nodes answer.
    Scaling(Vec<ScalingStatus>),
    /// A page of a scan. The payload has the values of all items one after the other.
    Page {
        /// Keys with a value, in the order of the scan. There may be none although the scan goes on.
        items: Vec<ScanItem>,
        /// Where it goes on; `None` at its end.
        cursor: Option<Bytes>,
        /// Stored keys that were looked at.
        examined: u64,
    },
    /// Those that the client may see after [`Request::Keyspaces`], the changed one after [`Request::ChangeKeyspace`].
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

/// A put that reached its level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledged {
    /// Context that covers the write: pass it to the put that follows.
    pub context: Bytes,
    /// Different values of the key as its coordinator knows them, this write included; above 1 there are siblings.
    pub siblings: u16,
    /// Replicas that hold the write durably.
    pub acked: u16,
    /// Fallbacks that hold it durably for replicas that do not; 0 unless the put was sloppy.
    pub held: u16,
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
    /// What it holds.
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
    /// Nothing.
    Absent,
    /// The replica is unreachable, or its read failed.
    Unreachable {
        /// Why.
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
