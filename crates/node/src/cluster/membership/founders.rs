//! Keeps dialling the addresses of removed founders (nodes of the initial topology file), and the original addresses of moved
//! ones.
//!
//! A founder that is reinstalled from its original configuration knows only the topology file, and would found a second cluster.
//! The handshake gives it the current topology while it still waits (`healing/data_dir/founding.rs`), and then refuses its link.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::put::Liveness;
use atoll_protocol::topology::Topology;
use futures_util::future::join;

use super::Membership;
use super::dial::DIAL_DEADLINE;
use crate::cluster::net::{LinkClose, PeerAddress};
use crate::cluster::state::removal_reason;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;

/// The pause between dialling rounds. With the 2 s dial timeout, an attempt starts at least every 3 s, and so falls within the 5
/// s for which a reinstalled founder waits to be contacted.
const PAUSE: Duration = Duration::from_secs(1);

impl Membership {
    pub(super) async fn contact_removed_founders(self) {
        let is_enabled = !seeded_bug(Mutant::RemovedFounderNotContacted);
        let mut aliases = BTreeSet::new();
        loop {
            let topology = self.cluster.view().topology.clone();
            let founders = removed_founders(&topology);
            let is_idle = founders.is_empty() && topology.first_addresses().next().is_none();
            if is_idle || !is_enabled || self.cluster.is_removed() {
                self.cluster.later_epoch(topology.epoch()).await;
                continue;
            }
            if self.is_responsible(&topology) {
                let members = self.members_by_address(&topology);
                let is_vacant = |to: &PeerAddress| {
                    members
                        .get(to.address.as_str())
                        .is_none_or(|there| self.is_vacant(&topology, there, to))
                };
                let removed = founders.into_iter().filter(|node| !self.peers.is_connected(*node));
                let removed: Vec<_> = removed
                    .filter_map(|node| self.last_address_of(node))
                    .filter(is_vacant)
                    .collect();
                let mut moved = self.first_addresses(&topology);
                moved.retain(|to| is_vacant(to) && !aliases.contains(&to.address));
                // Ignore the results for removed founders. Each attempt fails: either nothing answers, or the handshake refuses
                // it.
                let removed = join_all(removed.iter().map(|to| self.connect(to)));
                let moved = join_all(moved.into_iter().map(|to| self.dismiss(to)));
                aliases.extend(join(removed, moved).await.1.into_iter().flatten());
            }
            self.env.sleep(PAUSE).await;
        }
    }

    fn first_addresses(&self, topology: &Topology) -> Vec<PeerAddress> {
        let moved = topology.first_addresses().filter_map(|(node, address)| {
            Some(PeerAddress { address: address.clone(), ..self.last_address_of(*node)? })
        });
        moved.collect()
    }

    fn members_by_address<'a>(&self, topology: &'a Topology) -> VecMap<&'a str, Vec<NodeIndex>> {
        let mut members = VecMap::<_, Vec<_>>::new();
        for member in topology.node_indices() {
            if let Some(address) = topology.address_from(self.cluster.own_dc(), member) {
                members.entry(address).or_default().push(member);
            }
        }
        members
    }

    /// Whether the address of `founder` needs its own dial: none of the `members` that now have this address is this node, is
    /// connected, or has the founder's name (the regular dialling would then reach it).
    fn is_vacant(&self, topology: &Topology, members: &[NodeIndex], founder: &PeerAddress) -> bool {
        !members.iter().any(|&member| {
            member == self.cluster.own()
                || self.peers.is_connected(member)
                || topology
                    .node(member)
                    .is_some_and(|node| node.name == *founder.identity.role.name())
        })
    }

    /// Tells a founder that was reinstalled at its original address that it was removed. If it were sent the topology instead, it
    /// would compete with the moved node. Returns the address if a node with a later epoch answers: it is then an alias of the
    /// new address.
    async fn dismiss(&self, founder: PeerAddress) -> Option<String> {
        let attempt = async {
            let link = self.transport.connect(founder.clone()).await.ok()?;
            let epoch = link.recv().await?.epoch;
            // Claim a removal in epoch 2. A reinstalled founder is at epoch 1 and believes it; any later node ignores it.
            link.close(LinkClose::Denied(removal_reason(founder.identity.role.name(), Epoch(2))));
            (epoch > Epoch(1)).then(|| founder.address.clone())
        };
        self.env.until(self.env.mono().after(DIAL_DEADLINE), attempt).await?
    }

    /// Whether this node dials the founders' old addresses. All voters do. So does the live node with the lowest index in each
    /// datacenter, which gives one on each side of a network partition.
    fn is_responsible(&self, topology: &Topology) -> bool {
        let own = self.cluster.own();
        let mut earlier = topology.nodes_in(self.cluster.own_dc()).take_while(|node| *node < own);
        topology.voters().contains(&own)
            || earlier.all(|node| self.peers.liveness(node) != Liveness::Alive)
    }
}

fn removed_founders(topology: &Topology) -> Vec<NodeIndex> {
    let all = (0..).map(NodeIndex).take(topology.nodes().len());
    let founders = all.take_while(|&node| topology.member(node).added.is_none());
    founders.filter(|&node| !topology.has(node)).collect()
}
