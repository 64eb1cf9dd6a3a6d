//! Messages between nodes.
//!
//! Writes are one-way notices. The coordinator or a relay sends `Apply`, and each replica acknowledges directly to the coordinator with
//! `Applied`. Most other messages are requests with a reply.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{
    Acknowledged, Activity, Call, Condition, Failure, Features, HandoffReply, HandoffRequest,
    HintsCommand, HintsStatus, Introduction, ListenerStatus, MoveReply, MoveRequest, NodeStatus,
    NodeSummary, PurgeReply, PurgeRequest, PutRequest, RangeReply, RangeRequest, RepairCommand,
    RepairReply, RepairRequest, RepairStatus, ScaleReply, ScaleRequest, SerialReply, SerialRequest,
    StorageStatus, TombstonesStatus,
};
use crate::ballot::{BallotReply, BallotRequest};
use crate::directory::Verdict;
use crate::ids::{DcIndex, KeyspaceId, NodeIndex, OperationId};
use crate::keyspace::KeyspaceMap;
use crate::record::RecordVersion;
use crate::serial::Vote;
use crate::time::WallTime;
use crate::trace::TraceContext;

/// What a node asks another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerRequest {
    /// The record of a key, unless what the sender knows covers it.
    Read {
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
        /// What the sender knows already.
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
        /// The datacenter that `LOCAL` means: the one of the node that the client asked.
        local: DcIndex,
    },
    /// The state of the asked node.
    Status,
    /// Keyspaces to merge.
    Keyspaces(KeyspaceMap),
    /// The storage engine of the asked node.
    Storage,
    /// Compare or repair replicas.
    Tree(RepairRequest),
    /// Carry out an operator's command, and tell of the asked node's anti-entropy.
    Repairs(RepairCommand),
    /// Take what the asked node missed.
    Handoff(HandoffRequest),
    /// Carry out an operator's command, and tell of the asked node's hints.
    Hints(HintsCommand),
    /// Agree on what may be forgotten, and forget it.
    Purge(PurgeRequest),
    /// The deletions that the asked node looks after.
    Tombstones,
    /// Who the sender is beyond its name, on every new connection and whenever that changes.
    Introduce(Introduction),
    /// Another process is connected to the sender as the asked node.
    ClaimedTwice {
        /// Where it connected from.
        address: String,
    },
    /// What is not as it should be with the asked node.
    Conditions,
    /// What the asked node does in the background, and what it has counted.
    Activity,
    /// Where the asked node listens beside its QUIC socket.
    Listeners,
    /// Answer at once: the sender measures how long a message takes. A node of a version that does not know it answers, too.
    Probe,
    /// [`Read`](PeerRequest::Read) as a part of a trace. Only for nodes with [`Feature::Traces`](super::Feature::Traces).
    TracedRead {
        /// The span that asks.
        trace: TraceContext,
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
        /// What the sender knows already.
        known: Option<Known>,
    },
    /// [`Forward`](PeerRequest::Forward) as a part of a trace. Only for nodes with
    /// [`Feature::Traces`](super::Feature::Traces).
    TracedForward {
        /// The span that asks.
        trace: TraceContext,
        /// The client's request.
        request: PutRequest,
        /// The datacenter that `LOCAL` means.
        local: DcIndex,
    },
    /// Refuse what is on these lists. Unasked only for nodes with [`Feature::Revocations`](super::Feature::Revocations).
    Revocations {
        /// The lists of the sender, PEM; empty if there are none.
        lists: String,
    },
    /// Vote on the next epoch. Only for nodes with [`Feature::Epochs`](super::Feature::Epochs).
    Ballot(BallotRequest),
    /// The newest topology of the asked node. Only for nodes with [`Feature::Epochs`](super::Feature::Epochs).
    Topology,
    /// About partitions that change their owners. Only for nodes with [`Feature::Moves`](super::Feature::Moves).
    Moves(MoveRequest),
    /// About scaling. Only for nodes with [`Feature::Scaling`](super::Feature::Scaling).
    Scale(ScaleRequest),
    /// The keys of a range. Only for nodes with [`Feature::Scans`](super::Feature::Scans).
    Range(RangeRequest),
    /// [`Repair`](PeerRequest::Repair) with values that live longer than before. Refused by a node whose clock is past `before`. Only for
    /// nodes with [`Feature::Keyspaces`](super::Feature::Keyspaces).
    Extend {
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
        /// When the first of these values would have expired.
        before: WallTime,
    },
    /// Fetch the topology whose epoch this frame names from its sender; answered with [`PeerReply::Noted`] once it is stored. Only
    /// for nodes with [`Feature::Keyspaces`](super::Feature::Keyspaces).
    FetchTopology,
    /// Whether this third node answers the asked one now. This and what follows only for nodes with
    /// [`Feature::Changes`](super::Feature::Changes).
    Reach(NodeIndex),
    /// What the nodes understand that the asked one knows of.
    Features,
    /// Propose this change of a serial key.
    Propose {
        /// The change.
        request: SerialRequest,
        /// The keyspace that its name means to the sender.
        keyspace: KeyspaceId,
        /// How often it has been forwarded.
        hops: u8,
    },
    /// Cache the Lua script in the payload under this SHA-1, or with `None` empty the cache. Only for nodes with
    /// [`Feature::Redis`](super::Feature::Redis).
    Script(Option<[u8; 20]>),
    /// The summary of the asked node. Only for nodes with [`Feature::Console`](super::Feature::Console).
    Summary,
    /// A call of a named method. Needs [`Feature::Extensions`](super::Feature::Extensions).
    Call(Call),
}

/// What a node answers another.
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
    /// The state of the asked node.
    Status(NodeStatus),
    /// The keyspaces of the asked node after merging.
    Keyspaces(KeyspaceMap),
    /// The request failed at the asked node.
    Failed(Failure),
    /// The storage engine of the asked node.
    Storage(StorageStatus),
    /// The answer to [`PeerRequest::Tree`].
    Tree(RepairReply),
    /// The anti-entropy of the asked node.
    Repairs(RepairStatus),
    /// The answer to [`PeerRequest::Handoff`].
    Handoff(HandoffReply),
    /// The hints of the asked node.
    Hints(HintsStatus),
    /// The replica's record is older than the one that the sender knows: joining it would add nothing.
    Older {
        /// Digest of the replica's record.
        digest: u128,
    },
    /// The answer to [`PeerRequest::Purge`].
    Purge(PurgeReply),
    /// The deletions that the asked node looks after.
    Tombstones(TombstonesStatus),
    /// Who the asked node is, and what it makes of the sender's data directory. From here on it counts no acknowledgement of
    /// an earlier directory that is not complete.
    Introduced {
        /// The asked node.
        introduction: Introduction,
        /// What it makes of the sender.
        verdict: Verdict,
    },
    /// Understood; also the answer to [`PeerRequest::Probe`].
    Noted,
    /// What is not as it should be with the asked node; at most [`CONDITIONS_MAX`](super::CONDITIONS_MAX).
    Conditions(Vec<Condition>),
    /// The answer to [`PeerRequest::Activity`].
    Activity(Activity),
    /// The answer to [`PeerRequest::Listeners`].
    Listeners(Vec<ListenerStatus>),
    /// The answer to [`PeerRequest::Revocations`].
    Revocations {
        /// The lists that the asked node goes by now, PEM; empty if there are none.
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
    /// The answer to [`PeerRequest::Features`].
    Features(Vec<(NodeIndex, Features)>),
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
    /// Itself, without its values.
    pub version: RecordVersion,
}

/// What a node tells another, without an answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerNotice {
    /// Apply the record in the payload durably, forward it, and tell `coordinator`.
    Apply {
        /// The coordinator's id of the operation.
        operation: OperationId,
        /// Who is told.
        coordinator: NodeIndex,
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
        /// Neighbours that the receiver forwards to; empty for a direct copy.
        relay_to: Vec<NodeIndex>,
    },
    /// The sender's fate of an `Apply` or a `Hold`.
    Applied {
        /// The coordinator's id of the operation.
        operation: OperationId,
        /// What became of it at the sender.
        outcome: ApplyOutcome,
    },
    /// Once a second to every connected peer.
    Gossip(Gossip),
    /// Keep the record in the payload durably for `owner`, and tell `coordinator`.
    Hold {
        /// The coordinator's id of the operation.
        operation: OperationId,
        /// Who is told.
        coordinator: NodeIndex,
        /// The replica that it is for.
        owner: NodeIndex,
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
    },
    /// The sender does not wait any more for the reply to its request on this link.
    Cancel {
        /// The request's id.
        request: u64,
    },
    /// [`Apply`](PeerNotice::Apply) as a part of a trace. Only for nodes with [`Feature::Traces`](super::Feature::Traces).
    TracedApply {
        /// The span that sends it.
        trace: TraceContext,
        /// The coordinator's id of the operation.
        operation: OperationId,
        /// Who is told.
        coordinator: NodeIndex,
        /// Keyspace.
        keyspace: KeyspaceId,
        /// Key.
        key: Bytes,
        /// Neighbours that the receiver forwards to; empty for a direct copy.
        relay_to: Vec<NodeIndex>,
    },
    /// The answer to an `Apply` of a serial key. With a vote for a promise, the payload is the replica's record, if it has a cell.
    Voted {
        /// The offer.
        operation: OperationId,
        /// The vote.
        vote: Vote,
    },
}

/// What became of a record at one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApplyOutcome {
    /// It is durable.
    Durable,
    /// The replica refused or failed; it does not hold the record.
    Refused,
}

/// Digests of what all nodes should agree on, and the nodes that the sender does not hear.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gossip {
    /// Random number that the sender drew when its process started: another one means that it was restarted.
    pub boot: u64,
    /// Digest of the sender's topology.
    pub topology: u64,
    /// Digest of the sender's keyspaces.
    pub keyspaces: u64,
    /// Nodes that the sender itself has not heard of for too long.
    pub silent: Vec<NodeIndex>,
}

impl PeerNotice {
    /// Whether every node that it names by index exists.
    pub fn names_only(&self, exists: impl Fn(NodeIndex) -> bool) -> bool {
        match self {
            Self::Apply { coordinator, relay_to, .. }
            | Self::TracedApply { coordinator, relay_to, .. } => {
                exists(*coordinator) && relay_to.iter().all(|node| exists(*node))
            }
            Self::Hold { coordinator, owner, .. } => exists(*coordinator) && exists(*owner),
            Self::Gossip(gossip) => gossip.silent.iter().all(|node| exists(*node)),
            Self::Applied { .. } | Self::Cancel { .. } | Self::Voted { .. } => true,
        }
    }
}
