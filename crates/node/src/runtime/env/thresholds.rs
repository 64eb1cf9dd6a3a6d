//! [`Thresholds`]: the sizes at which a node switches to the code for large clusters and large data.
//!
//! A small cluster handles each event immediately, and a large one batches and paces events. Real nodes use the defaults. The
//! simulator lowers them, so that a few nodes and keys reach the same code.

use std::time::Duration;

use atoll_protocol::topology::{ClusterVersion, Topology};

/// The longest batching pause: half of the failure detector's check interval.
const PAUSE_MILLIS_MAX: usize = 250;

/// The sizes and intervals that select between code paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Thresholds {
    /// The maximum number of nodes with which a cluster counts as small. It must be at least two.
    pub small_nodes_max: usize,
    /// The maximum length of a node list that a large cluster gossips to every peer.
    pub listed_nodes_max: usize,
    /// The key index's memory limit for one keyspace.
    pub key_index_bytes_max: usize,
    /// A Paxos round that keeps a value of more than this size is sent and stored without it.
    pub operand_bytes_min: usize,
    /// The minimum duration of a scrub cycle, so that a small store is not read constantly.
    pub scrub_cycle_min: Duration,
    /// The largest value that the reply to a lock includes. The driver reserves memory for larger ones, and reads them afterwards.
    pub inline_value_bytes: u32,
    /// The highest cluster version at which a new cluster starts.
    pub founding_version_max: ClusterVersion,
}

impl Thresholds {
    /// The thresholds of real nodes.
    pub const DEFAULT: Self = Self {
        small_nodes_max: 16,
        // Up to this length, a digest would save no space.
        listed_nodes_max: 8,
        // Enough for about 30,000 short keys.
        key_index_bytes_max: 4 << 20,
        // A smaller value costs less to write than its merge costs each read.
        operand_bytes_min: 4 << 10,
        scrub_cycle_min: Duration::from_mins(10),
        inline_value_bytes: 4 << 10,
        founding_version_max: ClusterVersion::LATEST,
    };

    /// Whether the cluster has more than `small_nodes_max` members.
    pub(crate) fn is_large(self, topology: &Topology) -> bool {
        topology.node_indices().nth(self.small_nodes_max).is_some()
    }

    /// How long a cluster of `nodes` nodes batches peer events; zero if it is small. Handling an event visits every node, so
    /// handling each one separately would take quadratic time.
    pub(crate) fn batching_pause(self, nodes: usize) -> Duration {
        let millis = nodes.saturating_sub(self.small_nodes_max).min(PAUSE_MILLIS_MAX);
        Duration::from_millis(millis as u64)
    }
}
