//! Decides whether a cluster is new, in which case its first decision also finalizes it.
//!
//! Invariant: a cluster in which an older release has run is finalized only by an operator, so that it can be rolled back.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::topology::{ClusterVersion, Topology};
use atoll_protocol::wire::Feature;
use atoll_protocol::wire::methods::UpgradeStatus;

use super::{Epochs, Inner};
use crate::mutants::{Mutant, seeded_bug};

impl Epochs {
    /// Whether this node and all peers that it has heard of are founding the cluster.
    pub(crate) fn is_founding(&self, topology: &Topology) -> bool {
        let Inner { deps, directory, hellos, .. } = &*self.inner;
        if seeded_bug(Mutant::FirstDecisionFinalizes) {
            return directory.lacking(Feature::Finalization, &[]).is_empty();
        }
        let is_new = |node| match hellos.lock().get(&node).copied() {
            Some(hello) => hello.is_founding,
            None if directory.is_known(node) => directory.knows(node, Feature::Finalization),
            None => true,
        };
        deps.env.features().has(Feature::Finalization)
            && directory.is_founding()
            && topology.node_indices().filter(|node| *node != deps.cluster.own()).all(is_new)
    }

    /// Whether all voters have sent a hello since this node started. Until then, one of them may not be new.
    pub(super) fn have_voters_greeted(&self, topology: &Topology) -> bool {
        let (own, hellos) = (self.inner.deps.cluster.own(), self.inner.hellos.lock());
        topology.voters().iter().all(|voter| *voter == own || hellos.contains_key(voter))
    }

    /// The cluster version of `topology`, and the version that each member supports.
    pub(crate) fn upgrade_status(&self, topology: &Topology) -> UpgradeStatus {
        let member = |node| Some((topology.node(node)?.name.clone(), self.supported_version(node)));
        let mut status = UpgradeStatus::new(topology, topology.node_indices().filter_map(member));
        status.is_founding = self.is_founding(topology);
        status
    }

    /// The newest cluster version that the running process of `node` supports; `None` if it is not connected.
    pub(crate) fn supported_version(&self, node: NodeIndex) -> Option<ClusterVersion> {
        let deps = &self.inner.deps;
        let features = match node == deps.cluster.own() {
            true => deps.env.features(),
            false => self.inner.hellos.lock().get(&node)?.features,
        };
        deps.lives(node).then_some(features.cluster_version())
    }
}
