//! The state of local reads: holders, leases and the share of local answers.

use serde::{Deserialize, Serialize};

use crate::ids::Name;
use crate::wire::{Effect, Method, NodeMethod, NodeReply, Rule};

/// Reports every node's part in the keyspaces with local reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetLocalReads {}

/// One node's part in one keyspace with local reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LocalReads {
    /// The keyspace.
    pub keyspace: Name,
    /// The number of partitions whose holder in its datacenter this node is.
    pub partitions: u32,
    /// The nodes from which it has a valid lease. A holder has leases only while it serves gets.
    pub leases_from: Vec<Name>,
    /// The holders that it grants no lease at present, because a request could not reach them, or they are too far away.
    pub left_out: Vec<Name>,
    /// The linearizable gets that it has answered alone since it started.
    pub local_gets: u64,
    /// The linearizable gets for which it has asked a quorum since it started.
    pub quorum_gets: u64,
}

impl LocalReads {
    /// The state of a node that holds no partition of `keyspace`.
    pub fn new(keyspace: Name) -> Self {
        Self {
            keyspace,
            partitions: 0,
            leases_from: Vec::new(),
            left_out: Vec::new(),
            local_gets: 0,
            quorum_gets: 0,
        }
    }
}

impl Method for GetLocalReads {
    const NAME: &'static str = "local_reads.status";
    const EFFECT: Effect = Effect::Report;
    type Reply = Vec<NodeReply<Vec<LocalReads>>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}

impl NodeMethod for GetLocalReads {
    type Report = Vec<LocalReads>;
}
