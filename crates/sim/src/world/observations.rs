//! State kept between samples of the failure detectors.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{ClusterVersion, Topology};
use atoll_protocol::wire::SuspicionState;

/// The faults that were observed, and the nodes' suspicions.
#[derive(Debug, Default)]
pub(super) struct Observations {
    /// When each node was last dead, stopped or paused.
    pub(super) disturbed: BTreeMap<NodeIndex, MonoTime>,
    /// When the path between two nodes was last impaired. The lower index comes first.
    pub(super) troubled: BTreeMap<(NodeIndex, NodeIndex), MonoTime>,
    /// Each node's start number at the last sample; `None` if it was down.
    pub(super) lives: BTreeMap<NodeIndex, Option<u64>>,
    /// Nodes seen running since their last start. Only their pauses count: a node that starts paused has no stale view of its peers.
    pub(super) ran: BTreeSet<NodeIndex>,
    /// Since when each node has been paused.
    pub(super) paused: BTreeMap<NodeIndex, MonoTime>,
    /// When each node's last long pause ended. Cleared on restart.
    pub(super) woken: BTreeMap<NodeIndex, MonoTime>,
    /// Each node's suspicions at the last sample.
    pub(super) believed: BTreeMap<NodeIndex, BTreeMap<NodeIndex, SuspicionState>>,
    /// Each node's topology at the last sample.
    pub(super) topologies: BTreeMap<NodeIndex, Arc<Topology>>,
    /// When each node was first seen with that topology.
    pub(super) adopted: BTreeMap<NodeIndex, MonoTime>,
    /// The highest cluster version that a node has had.
    pub(super) version: Option<ClusterVersion>,
}
