//! The identity of a SWIM member: a node and its generation.
//!
//! In SWIM, down is final. A node therefore rejoins with a higher generation, which overrides all state of lower ones. A process
//! takes its first generation from the wall clock, and skips past any higher one that its peers report, so setting the clock back
//! is harmless.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::WallTime;
use foca::Identity;
use serde::{Deserialize, Serialize};

use crate::mutants::{Mutant, seeded_bug};

/// A node in one of its generations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Member {
    /// The node.
    pub(super) node: NodeIndex,
    /// Increases with every rejoin; 0 for a node that has never been seen.
    pub(super) generation: u64,
}

impl Member {
    /// The first generation of a process that starts now.
    pub(super) fn starting(node: NodeIndex, now: WallTime) -> Self {
        Self { node, generation: now.as_micros().max(1) }
    }

    /// A placeholder for a node that has never been seen.
    pub(super) fn unmet(node: NodeIndex) -> Self {
        Self { node, generation: 0 }
    }

    /// The same node with the next generation.
    pub(super) fn next(&self) -> Option<Self> {
        Some(Self { generation: self.generation.checked_add(1)?, ..*self })
    }
}

impl Identity for Member {
    type Addr = NodeIndex;

    fn renew(&self) -> Option<Self> {
        if seeded_bug(Mutant::DownStays) {
            return None;
        }
        self.next()
    }

    fn addr(&self) -> NodeIndex {
        self.node
    }

    fn win_addr_conflict(&self, other: &Self) -> bool {
        self.generation > other.generation
    }
}
