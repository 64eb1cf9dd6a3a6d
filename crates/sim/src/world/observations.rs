//! What the world remembers between two looks at the failure detectors.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{ClusterVersion, Topology};
use atoll_protocol::wire::SuspicionState;

/// Causes that the world saw, and what the nodes believed.
#[derive(Debug, Default)]
pub(super) struct Observations {
    /// When each node was last dead, stopped or paused.
    pub(super) disturbed: BTreeMap<NodeIndex, MonoTime>,
    /// When there was last trouble between two nodes, the lesser one first.
    pub(super) troubled: BTreeMap<(NodeIndex, NodeIndex), MonoTime>,
    /// Which life of each node was looked at last.
    pub(super) lives: BTreeMap<NodeIndex, Option<u64>>,
    /// Nodes that have run in their present life: one that begins it paused has nothing to misjudge.
    pub(super) ran: BTreeSet<NodeIndex>,
    /// Since when each node has been paused.
    pub(super) paused: BTreeMap<NodeIndex, MonoTime>,
    /// When each node's last long pause ended; gone with its process.
    pub(super) woken: BTreeMap<NodeIndex, MonoTime>,
    /// What each node last believed of each other one.
    pub(super) believed: BTreeMap<NodeIndex, BTreeMap<NodeIndex, SuspicionState>>,
    /// The topology that each node had at the last look.
    pub(super) topologies: BTreeMap<NodeIndex, Arc<Topology>>,
    /// The highest cluster version that a node has had.
    pub(super) version: Option<ClusterVersion>,
}
