//! Keeps contacting the addresses of removed founders.
//!
//! A founder that is reinstalled from its original configuration knows only the topology file, and would found a second cluster.
//! The handshake gives it the current topology while it still waits (`healing/data_dir/founding.rs`), and then refuses its link.

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Liveness;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::Feature;
use futures_util::future::join_all;

use super::Membership;
use crate::mutants::{Mutant, seeded_bug};

/// The pause between rounds. With a dial deadline of 2 s, an attempt starts within 3 s of a founder's wait of 5 s.
const PAUSE: Duration = Duration::from_secs(1);

impl Membership {
    pub(super) async fn contact_removed_founders(self) {
        let is_enabled = self.env.features().has(Feature::Finalization)
            && !seeded_bug(Mutant::RemovedFounderNotContacted);
        loop {
            let topology = self.cluster.view().topology.clone();
            let mut founders = removed_founders(&topology);
            if founders.is_empty() || !is_enabled || self.cluster.is_removed() {
                self.cluster.later_epoch(topology.epoch()).await;
                continue;
            }
            founders.retain(|&founder| {
                !self.peers.is_connected(founder) && self.is_responsible(&topology)
            });
            let addresses = founders.into_iter().filter_map(|node| self.last_address_of(node));
            // Every attempt fails: either nothing answers, or the handshake refuses the founder.
            join_all(addresses.map(async |address| self.connect(&address).await)).await;
            self.env.sleep(PAUSE).await;
        }
    }

    /// Whether this node contacts them. The voters do, and the first node of each datacenter on each side of a partition.
    fn is_responsible(&self, topology: &Topology) -> bool {
        let own = self.cluster.own();
        let mut earlier = topology.nodes_in(self.cluster.own_dc()).take_while(|node| *node < own);
        topology.voters().contains(&own)
            || earlier.all(|node| self.peers.liveness(node) != Liveness::Alive)
    }
}

/// The removed founders whose addresses no member uses.
fn removed_founders(topology: &Topology) -> Vec<NodeIndex> {
    let address = |node| topology.node(node).map(|node| &node.address);
    let all = (0..).map(NodeIndex).take(topology.nodes().len());
    all.filter(|&node| !topology.has(node) && topology.member(node).added.is_none())
        .filter(|&node| topology.node_indices().all(|member| address(member) != address(node)))
        .collect()
}
