//! The failure detector's output, as an immutable snapshot.
//!
//! Published on every change. Readers take a snapshot and never block.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::SuspicionState;

/// The nodes that are suspect or down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Suspicions {
    /// Sorted by node.
    pub suspicions: Vec<Suspicion>,
    /// This node's silence report: the peers that it has not heard from recently.
    pub silent: Vec<NodeIndex>,
    /// Nodes that are down or have never been seen in one of their pools. They are asked to join once they are reachable.
    pub absent: Vec<NodeIndex>,
}

/// A node that is suspect or down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// The node.
    pub node: NodeIndex,
    /// Whether it is suspect or down.
    pub state: SuspicionState,
    /// When it entered this state.
    pub since: MonoTime,
    /// Up to eight nodes that report it as silent, possibly including the local one.
    pub observers: Vec<NodeIndex>,
}

impl Suspicions {
    /// The suspicion of `node`; `None` if it is believed to be alive.
    pub fn of(&self, node: NodeIndex) -> Option<&Suspicion> {
        let position = self.suspicions.binary_search_by_key(&node, |suspicion| suspicion.node);
        self.suspicions.get(position.ok()?)
    }
}
