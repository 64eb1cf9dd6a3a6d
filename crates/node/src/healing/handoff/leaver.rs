//! A node leaves the cluster only when it has delivered its hints: as a fallback of a sloppy put, it may keep one of two copies.
//!
//! Only hints for its own datacenter count: a fallback never stands in for a remote replica, and dropping a hint without a record
//! loses no data. A node can therefore leave while another datacenter is down.

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::{HintsCommand, HintsWaiting, PeerReply, PeerRequest};

use super::Handoff;
use crate::cluster::net::variant;
use crate::mutants::{Mutant, seeded_bug};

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

impl Handoff {
    /// The hints that wait at `holder`, which may be this node.
    ///
    /// # Errors
    /// A description of the failure, such as no reply within `timeout`.
    pub async fn waiting_at(
        &self,
        holder: NodeIndex,
        timeout: Duration,
    ) -> Result<Vec<HintsWaiting>, String> {
        if holder == self.inner.cluster.own() {
            return Ok(self.status().waiting);
        }
        let deadline = self.inner.env.mono().after(timeout);
        let read = variant!(PeerReply::Hints(status) => status.waiting);
        let request = PeerRequest::Hints(HintsCommand::List);
        self.inner.peers.invoke(holder, &request, deadline).read(read).await
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::topology::{Addresses, TopologyFile};

    use super::*;

    #[test]
    fn a_leaver_waits_for_hints_in_its_own_datacenter_only() {
        let text = include_str!("../../../../../topology/two-dcs.toml");
        let topology = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
        let hints_for = |node: &atoll_protocol::topology::Node| HintsWaiting {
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
