//! What nodes report about themselves and the cluster, and the rules that nodes and `atoll-admin` apply to it alike.

mod availability;
mod access;
pub mod activity;
mod condition;

use std::time::Duration;

pub use access::{ReplicaAccess, count_unusable};
pub use availability::{Availability, ClusterAvailability, GroupAvailability, IsCut};
pub use condition::ConditionKind;

use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::Topology;
use crate::wire::{HintsWaiting, NodeSummary};

/// The reason that a report gives for a node that has not answered in time, but is not marked down.
pub const NO_REPLY: &str = "no reply before the deadline";

/// The summary of a node, or why there is none.
#[derive(Clone, Debug)]
pub enum SummaryAnswer {
    /// It has answered.
    Summary(Box<NodeSummary>),
    /// It has not answered in time, but is not marked down.
    Silent,
    /// Marked down, with the time since the last contact if it was ever connected.
    Down(Option<Duration>),
}

/// Selects the backlogs in `waiting` that `leaver` must deliver before it is removed.
pub fn due_before_leaving<'a>(
    topology: &Topology,
    leaver: NodeIndex,
    waiting: &'a [HintsWaiting],
) -> Vec<&'a HintsWaiting> {
    let dc = topology.node(leaver).map(|node| node.dc);
    // Hints for removed nodes count too, because they must still be forwarded to the current owners.
    let is_near = |hints: &&HintsWaiting| {
        topology.nodes().iter().any(|node| node.name == hints.target && Some(node.dc) == dc)
    };
    if seeded_bug(Mutant::LeaverForgetsHints) {
        Vec::new()
    } else {
        waiting.iter().filter(is_near).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::topology::{Addresses, TopologyFile};

    use super::*;

    #[test]
    fn a_leaver_waits_for_hints_in_its_own_datacenter_only() {
        let text = include_str!("../../../../topology/two-dcs.toml");
        let topology = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
        let hints_for = |node: &crate::topology::Node| HintsWaiting {
            target: node.name.clone(),
            hints: 1,
            bytes: 100,
            oldest: Duration::ZERO,
        };
        let nodes = topology.nodes();
        let waiting = [hints_for(&nodes[1]), hints_for(&nodes[nodes.len() - 1])];
        assert_eq!(due_before_leaving(&topology, NodeIndex(0), &waiting), [&waiting[0]]);
    }
}
