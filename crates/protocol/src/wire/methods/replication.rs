//! The state of replication between datacenters.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::Name;
use crate::wire::{Effect, Method, NodeMethod, NodeReply, Rule};

/// Reports every node's replication to each other datacenter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetReplication {}

/// One node's replication to one remote datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicationLink {
    /// The remote datacenter.
    pub peer_dc: Name,
    /// The age of the oldest write that the remote datacenter may lack.
    pub lag: Duration,
    /// Whether the true lag is unknown until replicas are compared, as after a crash or dropped hints. `lag` can then be far too high.
    pub is_upper_bound: bool,
    /// Hints on disk, one per key and remote replica.
    pub backlog_hints: u64,
    /// Bytes queued in memory.
    pub queued_bytes: u64,
    /// Bytes sent since the node started, after compression.
    pub sent_bytes: u64,
    /// Bytes sent since the node started, before compression.
    pub uncompressed_bytes: u64,
    /// The recent sending rate.
    pub bytes_per_second: u64,
    /// The estimated time until the backlog is sent. `None` with a backlog means that it is not shrinking.
    pub catch_up: Option<Duration>,
    /// The recent change of the backlog, in hints per minute; negative while it shrinks.
    pub backlog_trend: i64,
    /// The datacenter that forwards the writes while the direct link is cut.
    pub detour: Option<Name>,
    /// The nodes of `peer_dc` that this node cannot reach.
    pub unreachable: Vec<Name>,
    /// The unreachable nodes that some live peer still hears.
    pub reachable_elsewhere: Vec<Name>,
    /// The number of nodes of `peer_dc` that it reaches. Present in a large cluster, where the two lists are truncated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reachable_nodes: Option<usize>,
}

impl ReplicationLink {
    /// An idle link to `peer_dc`.
    pub fn new(peer_dc: Name) -> Self {
        Self {
            peer_dc,
            lag: Duration::ZERO,
            is_upper_bound: false,
            backlog_hints: 0,
            queued_bytes: 0,
            sent_bytes: 0,
            uncompressed_bytes: 0,
            bytes_per_second: 0,
            catch_up: None,
            backlog_trend: 0,
            detour: None,
            unreachable: Vec::new(),
            reachable_elsewhere: Vec::new(),
            reachable_nodes: None,
        }
    }
}

impl Method for GetReplication {
    const NAME: &'static str = "replication.status";
    const EFFECT: Effect = Effect::Report;
    type Reply = Vec<NodeReply<Vec<ReplicationLink>>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}

impl NodeMethod for GetReplication {
    type Report = Vec<ReplicationLink>;
}
