//! Messages for partition moves and replication factor changes.
//!
//! In the *joint* phase of a move, quorums include both old and new owners. *Sealing* makes an
//! owner reject requests that were planned before that phase.

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, KeyspaceId};
use crate::token::Partition;

/// A request between nodes about moves. Partitions refer to the receiver's datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveRequest {
    /// Asks for the receiver's progress on incoming partitions.
    Progress,
    /// Makes the receiver reject requests planned before the joint phase, for partitions that the sender is taking over. Each is
    /// paired with the epoch in which that phase began.
    Seal(Vec<(Partition, Epoch)>),
    /// Asks for the receiver's progress on replication factor changes.
    KeyspaceProgress,
    /// Makes the receiver reject requests for a keyspace that were planned before the given epoch, in which it became joint.
    SealKeyspace(KeyspaceId, Epoch),
    /// Asks which partitions the receiver has copied for a keyspace's replication factor change.
    KeyspaceCopied(KeyspaceId),
}

/// The reply to a [`MoveRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveReply {
    /// The reply to [`MoveRequest::Progress`].
    Progress(MoveProgress),
    /// The partitions that now reject requests planned before their joint phase, with all earlier writes durable. Retry the
    /// others.
    Sealed(Vec<Partition>),
    /// The reply to [`MoveRequest::KeyspaceProgress`].
    KeyspaceProgress(KeyspaceProgress),
    /// Whether the keyspace now rejects requests planned before its joint phase.
    KeyspaceSealed(bool),
    /// The reply to [`MoveRequest::KeyspaceCopied`].
    KeyspaceCopied(Vec<Partition>),
}

/// A node's progress on incoming partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveProgress {
    /// Partitions whose bulk copy is done. A few records may still be missing.
    pub copied: Vec<Partition>,
    /// Partitions that were fully copied after their old owners began rejecting requests planned before the joint phase. Each is
    /// paired with the epoch in which that phase began.
    pub complete: Vec<(Partition, Epoch)>,
}

/// A node's progress on replication factor changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceProgress {
    /// The number of partitions left to copy for each changing keyspace.
    pub left: Vec<(KeyspaceId, u32)>,
    /// Keyspaces that were fully copied after all their replicas began rejecting requests planned before the joint phase. Each is
    /// paired with the epoch in which that phase began.
    pub complete: Vec<(KeyspaceId, Epoch)>,
}
