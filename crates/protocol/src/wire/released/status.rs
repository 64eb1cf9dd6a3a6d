//! Node status reports and fault injection commands.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, Incarnation, Name};

/// The status of one node, as collected by the coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The node's name.
    pub node: Name,
    /// The node's datacenter.
    pub dc: Name,
    /// The node's rack.
    pub rack: Name,
    /// The node's QUIC address.
    pub address: String,
    /// The share of its datacenter's partitions that the node replicates, in thousandths.
    pub owns_per_mille: u16,
    /// The node's status, or the reason why it is unavailable.
    pub state: NodeState,
}

/// Whether a node responded to a status request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// The node responded with this status.
    Up(NodeStatus),
    /// The node is unreachable.
    Down {
        /// Time since the connection was lost, or `None` if there never was one.
        silent_for: Option<Duration>,
        /// The most recent error.
        reason: String,
    },
}

/// A node's self-reported status. Counters reset when the node restarts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Version of the binary.
    pub version: String,
    /// Process id.
    pub pid: u32,
    /// Time since the process started serving.
    pub uptime: Duration,
    /// Its topology's epoch.
    pub epoch: Epoch,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// The total size of tables, value files and memtables, in bytes.
    pub data_bytes: u64,
    /// The number of SSTables.
    pub tables: u32,
    /// The number of client connections.
    pub clients: u32,
    /// Its connections to other nodes.
    pub peers: Vec<PeerStatus>,
    /// The nodes that it suspects or considers down.
    pub suspicions: Vec<SuspicionStatus>,
    /// Operations in flight that this node coordinates.
    pub operations: u32,
    /// Puts coordinated by this node.
    pub puts: u64,
    /// Gets coordinated by this node.
    pub gets: u64,
    /// Replica writes missed in puts coordinated by this node.
    pub missed: u64,
    /// Stale replicas fixed by read repair in gets coordinated by this node.
    pub repaired: u64,
    /// Writes that this node saw lose to a concurrent write in an `lww` keyspace.
    pub lww_dropped: u64,
    /// Speculative reads in gets coordinated by this node.
    pub speculation: SpeculationStatus,
}

/// Counters of speculative reads, which are sent when a replica is slow to respond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpeculationStatus {
    /// Reads charged to the speculation budget.
    pub sent: u64,
    /// Reads sent in place of unresponsive replicas, which are not charged.
    pub replaced: u64,
    /// The reads in `sent` or `replaced` that completed before an earlier read of the same get.
    pub won: u64,
    /// Reads suppressed because the budget was exhausted.
    pub refused: u64,
}

/// A connection to a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    /// The peer.
    pub node: Name,
    /// Smoothed round-trip time; `None` when not connected.
    pub rtt: Option<Duration>,
    /// How long the peer has been connected or disconnected.
    pub since: Duration,
    /// Network statistics; `None` when not connected.
    pub path: Option<PathStatus>,
}

/// Network statistics of a peer connection, measured at the reporting node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathStatus {
    /// Time since anything was received from the peer.
    pub silent_for: Duration,
    /// Packets sent, summed over both connections while there are two.
    pub sent_packets: u64,
    /// Sent packets that were lost.
    pub lost_packets: u64,
    /// UDP bytes sent, including acknowledgements.
    pub sent_bytes: u64,
    /// UDP bytes received.
    pub received_bytes: u64,
}

/// The failure detector's view of a node that is suspected or down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspicionStatus {
    /// The node that is suspected.
    pub node: Name,
    /// Whether the node is suspected or marked down.
    pub state: SuspicionState,
    /// How long it has been in this state.
    pub since: Duration,
    /// The nodes known to get no response from it, which may include the reporting node.
    pub observers: Vec<Name>,
}

/// The failure detector's state for an unresponsive node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SuspicionState {
    /// At least one node gets no response from it.
    Suspect,
    /// Marked down: several nodes suspect it, none can reach it, and it has not refuted the
    /// suspicion.
    Convicted,
}

/// A fault injection command for the receiving node's network links.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultCommand {
    /// Lists the active faults.
    Show,
    /// Clears all faults set at run time. Delays from `--wan` remain.
    Heal,
    /// Injects a fault on the links to the given nodes.
    Set {
        /// The nodes at the other end.
        nodes: Vec<Name>,
        /// The fault to inject.
        fault: LinkFault,
    },
}

/// A network fault injected on a node's link to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkFault {
    /// Drops all traffic in both directions.
    Block,
    /// Adds this one-way delay to outgoing datagrams.
    Delay(Duration),
    /// Drops this many of every 1,000 outgoing datagrams.
    LossPerMille(u16),
}
