//! Decides whether a cluster is new, in which case its first decision also finalizes it.
//!
//! Invariant: a cluster in which an older release has run is finalized only by an operator, so that it can be rolled back.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::topology::{ClusterVersion, Edit, SectionEdit, Topology};
use atoll_protocol::wire::methods::UpgradeStatus;
use atoll_protocol::wire::{Feature, Features};

use super::tables::keep_only;
use super::{Epochs, Inner};
use crate::cluster::features::{Party, Support};
use crate::mutants::{Mutant, seeded_bug};

impl Epochs {
    /// Whether this node and all peers that it has heard of are founding the cluster.
    pub(crate) fn is_founding(&self, topology: &Topology) -> bool {
        let Inner { deps, directory, hellos, .. } = &*self.inner;
        if seeded_bug(Mutant::FirstDecisionFinalizes) {
            return deps.cluster.features.require(Feature::Finalization, &[]).is_ok();
        }
        let is_new = |node| match hellos.lock().get(&node).copied() {
            Some(hello) => hello.is_founding,
            None => deps.peers.supports(Party::Node(node), Feature::Finalization) != Support::No,
        };
        deps.env.features().has(Feature::Finalization)
            && directory.is_founding()
            && topology.node_indices().filter(|node| *node != deps.cluster.own()).all(is_new)
    }

    /// The edits that finalize a new cluster, at the newest version that all known founders support.
    pub(super) fn founding_edits(&self) -> Vec<Edit> {
        let Inner { deps, hellos, .. } = &*self.inner;
        let mut features: Vec<_> = hellos.lock().values().map(|hello| hello.features).collect();
        features.extend(deps.cluster.features.known().into_iter().map(|(_, features)| features));
        let common = features.into_iter().fold(deps.env.features(), Features::common);
        let version = common.cluster_version().max(ClusterVersion::V2);
        let mut edits = vec![SectionEdit::Finalize { version }.to_edit()];
        if version >= ClusterVersion::V3 {
            edits.extend(keep_only(deps.cluster.view().tables_in_use().clone()));
        }
        edits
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
        let deps = &self.inner.deps;
        status.latest = deps.env.features().cluster_version().max(ClusterVersion::V2);
        status.rollback_blocker = (deps.cluster.view().prevents_rollback() && !status.is_finalized())
            .then(|| "a change that had blocked the cluster has made the topology too large for older releases".to_owned());
        status
    }

    /// The newest cluster version that the running process of `node` supports; `None` if it is not connected.
    pub(crate) fn supported_version(&self, node: NodeIndex) -> Option<ClusterVersion> {
        let deps = &self.inner.deps;
        let features = if node == deps.cluster.own() {
            deps.env.features()
        } else {
            self.inner.hellos.lock().get(&node)?.features
        };
        deps.lives(node).then_some(features.cluster_version())
    }
}
