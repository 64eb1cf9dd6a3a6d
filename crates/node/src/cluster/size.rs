//! Behaviour that depends on cluster size: a small cluster handles each event immediately, and a large one batches and paces
//! events.

use std::time::Duration;

use atoll_protocol::topology::Topology;

/// The maximum number of nodes with which a cluster counts as small, and handles each peer event immediately.
pub(crate) const SMALL_NODES_MAX: usize = 16;

/// The longest batching pause: half of the failure detector's check interval.
const PAUSE_MILLIS_MAX: usize = 250;

/// Whether the cluster has more than [`SMALL_NODES_MAX`] members.
pub(crate) fn is_large(topology: &Topology) -> bool {
    topology.node_indices().nth(SMALL_NODES_MAX).is_some()
}

/// How long a cluster of `nodes` nodes batches peer events; zero if it is small. Handling an event visits every node, so
/// handling each one separately would take quadratic time.
pub(crate) fn batching_pause(nodes: usize) -> Duration {
    Duration::from_millis(nodes.saturating_sub(SMALL_NODES_MAX).min(PAUSE_MILLIS_MAX) as u64)
}
