//! Messages between nodes.
//!
//! Writes are one-way notices. The coordinator or a relay sends `Apply`, and each replica acknowledges directly to the coordinator with
//! `Applied`. Most other messages are requests with a reply.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{
    Acknowledged, Activity, Call, Condition, Failure, HandoffReply, HandoffRequest, HintsCommand,
    HintsStatus, Introduction, ListenerStatus, MoveReply, MoveRequest, NodeStatus, NodeSummary,
    PurgeReply, PurgeRequest, PutRequest, RangeReply, RangeRequest, RepairCommand, RepairReply,
    RepairRequest, RepairStatus, ScaleReply, ScaleRequest, SerialReply, SerialRequest,
    StorageStatus, TombstonesStatus,
};
use crate::ballot::{BallotReply, BallotRequest};
use crate::directory::Verdict;
use crate::ids::{DcIndex, KeyspaceId, NodeIndex, OperationId};
use crate::keyspace::KeyspaceMap;
use crate::record::RecordVersion;
use crate::serial::Vote;
use crate::time::WallTime;

/// A request from one node to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerRequest {
    /// Read the record of a key. The reply omits it if the sender's version covers it.
    Read {
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
        /// The version that the sender already has.
        known: Option<Known>,
    },
    /// Join the record in the payload into the receiver's, durably.
    Repair {
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
    },
    /// Coordinate a client's put. The payload is the value.
    Forward {
        /// The client's request.
        request: PutRequest,
        /// The datacenter that `LOCAL` refers to: that of the node which received the client's request.
        local: DcIndex,
    },
    /// The receiver's status.
    Status,
    /// Keyspaces to merge.
    Keyspaces(KeyspaceMap),
    /// The receiver's storage statistics.
    Storage,
    /// Compare or repair replicas.
    Tree(RepairRequest),
    /// Run an operator's command, and report the receiver's anti-entropy status.
    Repairs(RepairCommand),
    /// Offer or deliver writes that the receiver missed.
    Handoff(HandoffRequest),
    /// Run an operator's command, and report the receiver's hints.
    Hints(HintsCommand),
    /// Agree on purge frontiers, and purge tombstones.
    Purge(PurgeRequest),
    /// The purge status of the partitions that the receiver coordinates.
    Tombstones,
    /// The sender's handshake, sent on every new connection and whenever its state changes.
    Introduce(Introduction),
    /// Another process is connected to the sender under the receiver's identity.
    ClaimedTwice {
        /// The remote address of the connection.
        address: String,
    },
    /// The receiver's active health conditions.
    Conditions,
    /// The receiver's background workers and counters.
    Activity,
    /// The receiver's non-QUIC listeners.
    Listeners,
    /// A ping that measures round-trip time.
    Probe,
    /// A placeholder that keeps the numbers of the later variants.
    RetiredTracedRead,
    /// A placeholder that keeps the numbers of the later variants.
    RetiredTracedForward,
    /// Install these certificate revocation lists.
    Revocations {
        /// The lists of the sender, PEM; empty if there are none.
        lists: String,
    },
    /// Vote on the next epoch.
    Ballot(BallotRequest),
    /// The newest topology of the queried node.
    Topology,
    /// A request about partition moves.
    Moves(MoveRequest),
    /// An autoscaling request.
    Scale(ScaleRequest),
    /// The keys of a range.
    Range(RangeRequest),
    /// A [`Repair`](PeerRequest::Repair) that extends TTLs. Rejected if the receiver's clock is past `before`.
    Extend {
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
        /// When the first of these values would have expired.
        before: WallTime,
    },
    /// Asks the receiver to fetch the sender's topology, whose epoch is in the frame header. The reply is [`PeerReply::Noted`],
    /// once it is stored.
    FetchTopology,
    /// Asks whether the receiver can reach this third node.
    Reach(NodeIndex),
    /// A placeholder that keeps the numbers of the later variants.
    RetiredFeatures,
    /// Propose this change of a serial key.
    Propose {
        /// The change.
        request: SerialRequest,
        /// The id to which the sender resolved the keyspace name.
        keyspace: KeyspaceId,
        /// How often it has been forwarded.
        hops: u8,
    },
    /// Cache the Lua script in the payload under this SHA-1, or with `None` empty the cache.
    Script(Option<[u8; 20]>),
    /// The summary of the queried node.
    Summary,
    /// A call of a named method.
    Call(Call),
}

/// A node's reply to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerReply {
    /// The record; it is the payload.
    Record,
    /// The replica has no record of the key.
    Absent,
    /// The replica's record is the one that the sender knows.
    Same,
    /// The receiver holds the repaired record durably.
    Repaired,
    /// The answer to a forwarded put.
    Forwarded(Acknowledged),
    /// The replying node's status.
    Status(NodeStatus),
    /// The keyspaces of the queried node after merging.
    Keyspaces(KeyspaceMap),
    /// The request failed at the queried node.
    Failed(Failure),
    /// The replying node's storage statistics.
    Storage(StorageStatus),
    /// The answer to [`PeerRequest::Tree`].
    Tree(RepairReply),
    /// The replying node's anti-entropy status.
    Repairs(RepairStatus),
    /// The answer to [`PeerRequest::Handoff`].
    Handoff(HandoffReply),
    /// The hint status of the queried node.
    Hints(HintsStatus),
    /// The replica's record is older than the one that the sender knows: joining it would add nothing.
    Older {
        /// Digest of the replica's record.
        digest: u128,
    },
    /// The answer to [`PeerRequest::Purge`].
    Purge(PurgeReply),
    /// The purge status of the partitions that the replying node coordinates.
    Tombstones(TombstonesStatus),
    /// The replying node's handshake, and its verdict on the requester's data directory. From now on it ignores acknowledgements
    /// from an earlier, incomplete directory.
    Introduced {
        /// The replying node's handshake.
        introduction: Introduction,
        /// The verdict on the requester's data directory.
        verdict: Verdict,
    },
    /// An acknowledgement without data; also the answer to [`PeerRequest::Probe`].
    Noted,
    /// The replying node's active health conditions; at most [`CONDITIONS_MAX`](super::CONDITIONS_MAX).
    Conditions(Vec<Condition>),
    /// The answer to [`PeerRequest::Activity`].
    Activity(Activity),
    /// The answer to [`PeerRequest::Listeners`].
    Listeners(Vec<ListenerStatus>),
    /// The answer to [`PeerRequest::Revocations`].
    Revocations {
        /// The lists now in effect on the replying node, as PEM; empty if there are none.
        lists: String,
    },
    /// The answer to [`PeerRequest::Ballot`].
    Ballot(BallotReply),
    /// The answer to [`PeerRequest::Topology`]; the payload is the [document](crate::topology::Topology::to_document).
    Topology,
    /// The answer to [`PeerRequest::Moves`].
    Moves(MoveReply),
    /// The answer to [`PeerRequest::Scale`].
    Scale(ScaleReply),
    /// The answer to [`PeerRequest::Range`]; the payload has the records.
    Range(RangeReply),
    /// The answer to [`PeerRequest::Reach`].
    Reached(bool),
    /// A placeholder that keeps the numbers of the later variants.
    RetiredFeatures,
    /// The answer to [`PeerRequest::Propose`]. The payload is a record if the change returns the cell.
    Decided(SerialReply),
    /// The answer to [`PeerRequest::Summary`].
    Summary(Box<NodeSummary>),
    /// The result of a call, as JSON.
    Call(String),
}

/// The record that the sender of a read knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    /// Its digest.
    pub digest: u128,
    /// The record without its values.
    pub version: RecordVersion,
}

/// A one-way message between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerNotice {
    /// Apply the record in the payload durably, forward it, and tell `coordinator`.
    Apply {
        /// The coordinator's id of the operation.
        operation: OperationId,
        /// The node that receives the acknowledgement.
        coordinator: NodeIndex,
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
        /// The other replicas in its datacenter to which the receiver forwards the record; empty if it is not a relay.
        relay_to: Vec<NodeIndex>,
    },
    /// Reports the outcome of an `Apply` or a `Hold`.
    Applied {
        /// The coordinator's id of the operation.
        operation: OperationId,
        /// The outcome at the sender.
        outcome: ApplyOutcome,
    },
    /// Metadata digests and liveness information, sent to every connected peer once a second.
    Gossip(Gossip),
    /// Keep the record in the payload durably for `owner`, and tell `coordinator`.
    Hold {
        /// The coordinator's id of the operation.
        operation: OperationId,
        /// The node that receives the acknowledgement.
        coordinator: NodeIndex,
        /// The replica that it is for.
        owner: NodeIndex,
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
    },
    /// Cancels a request on this link: the sender no longer waits for the reply.
    Cancel {
        /// The request's id.
        request: u64,
    },
    /// A placeholder that keeps the numbers of the later variants.
    RetiredTracedApply,
    /// A Paxos vote, in answer to an `Apply` of a serial key. In the prepare phase, the payload is the replica's record if that
    /// has a cell.
    Voted {
        /// The id of the `Apply` that this answers.
        operation: OperationId,
        /// The vote.
        vote: Vote,
    },
}

/// The outcome of a write at one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApplyOutcome {
    /// It is durable.
    Durable,
    /// The replica refused or failed; it does not hold the record.
    Refused,
}

/// Digests of the cluster metadata, and the nodes that the sender has not heard from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gossip {
    /// A random id chosen at process start. A change means that the sender has restarted.
    pub boot: u64,
    /// Digest of the sender's topology.
    pub topology: u64,
    /// Digest of the sender's keyspaces.
    pub keyspaces: u64,
    /// Nodes that the sender has not heard from directly for too long.
    pub silent: Vec<NodeIndex>,
}

impl PeerNotice {
    /// Whether every node that it names by index exists.
    pub fn names_only(&self, exists: impl Fn(NodeIndex) -> bool) -> bool {
        match self {
            Self::Apply { coordinator, relay_to, .. } => {
                exists(*coordinator) && relay_to.iter().all(|node| exists(*node))
            }
            Self::Hold { coordinator, owner, .. } => exists(*coordinator) && exists(*owner),
            Self::Gossip(gossip) => gossip.silent.iter().all(|node| exists(*node)),
            Self::Applied { .. }
            | Self::Cancel { .. }
            | Self::Voted { .. }
            | Self::RetiredTracedApply => true,
        }
    }
}
