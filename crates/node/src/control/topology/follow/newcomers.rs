//! Records the data directories of nodes that join together in one epoch. Hundreds of separate Paxos proposals would preempt each
//! other.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Edit, Topology};

use crate::control::topology::{ChangeError, Epochs};

impl Epochs {
    /// The serving nodes that have no data directory in `topology` yet; `None` unless there are several and this node is new too.
    pub(super) fn joining_together(&self, topology: &Topology) -> Option<Vec<NodeIndex>> {
        let deps = &self.inner.deps;
        if !topology.has_known_voters() || !topology.member(deps.cluster.own()).never_came() {
            return None;
        }
        let new = topology.node_indices().filter(|node| topology.member(*node).never_came());
        let serving: Vec<_> =
            new.filter(|node| deps.lives(*node) && self.inner.directory.serves(*node)).collect();
        (serving.len() > 1).then_some(serving)
    }

    /// Proposes the directories of `newcomers`, if this node is the first of them.
    pub(super) async fn name_newcomers(
        &self,
        topology: &Topology,
        newcomers: &[NodeIndex],
        deadline: MonoTime,
    ) -> Result<(), ChangeError> {
        if newcomers.first() != Some(&self.inner.deps.cluster.own()) {
            return Ok(());
        }
        let mut directories = self.inner.directory.directories();
        directories.retain(|(node, _)| newcomers.contains(node));
        // Drop the proposal if the epoch changes, because a node may have recorded a newer directory by then.
        self.change_planned(topology, vec![Edit::Directories(directories)], deadline).await
    }
}
