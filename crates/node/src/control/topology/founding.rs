//! Decides whether a cluster is new, in which case its first decision also finalizes it.
//!
//! Invariant: a cluster in which an older release has run is finalized only by an operator, so that it can be rolled back.

use std::time::Duration;

use atoll_protocol::change::{Reason, Rejection};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{ClusterVersion, Edit, SectionEdit, Topology};
use atoll_protocol::wire::Invalid;
use atoll_protocol::wire::methods::UpgradeStatus;

use super::tables::keep_only;
use super::{ChangeError, Epochs, Inner};
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};

/// How often a request to a new cluster checks whether all voters have connected.
const VOTERS_POLL: Duration = Duration::from_millis(50);

impl Epochs {
    /// Whether this node and all peers that it has heard of are founding the cluster.
    pub(crate) fn is_founding(&self, topology: &Topology) -> bool {
        let Inner { deps, directory, hellos, .. } = &*self.inner;
        let is_new = |node| hellos.lock().get(&node).is_none_or(|hello| hello.is_founding);
        let mut others = topology.node_indices().filter(|node| *node != deps.cluster.own());
        (directory.is_founding() && others.all(is_new))
            || seeded_bug(Mutant::FirstDecisionFinalizes)
    }

    /// The version of a new cluster: the newest that all known founders support.
    pub(crate) fn founding_version(&self) -> ClusterVersion {
        let Inner { deps: Deps { env, .. }, hellos, .. } = &*self.inner;
        let own = env.features().cluster_version().min(env.thresholds().founding_version_max);
        hellos.lock().values().map(|hello| hello.features.cluster_version()).fold(own, Ord::min)
    }

    /// The edits that finalize a new cluster.
    pub(super) fn founding_edits(&self) -> Vec<Edit> {
        let (version, mut edits) = (self.founding_version(), Vec::new());
        if version >= ClusterVersion::V2 {
            edits.push(SectionEdit::Finalize { version }.to_edit());
        }
        if version >= ClusterVersion::V3 {
            edits.extend(keep_only(self.inner.deps.cluster.view().tables_in_use().clone()));
        }
        edits
    }

    /// Checks that the cluster has `version`, which `operation` needs, or is new and gets it with its first decision.
    pub(crate) fn require_version(
        &self,
        topology: &Topology,
        version: ClusterVersion,
        operation: &str,
    ) -> Result<(), Invalid> {
        let is_new = || !topology.has_known_voters() && self.is_founding(topology);
        match topology.require_version(version, operation) {
            Err(refusal) if !is_new() || self.founding_version() < version => {
                Err(Invalid::Keyspace { detail: refusal.to_string() })
            }
            _ => Ok(()),
        }
    }

    /// The cluster version. If a new cluster gets version 8 with its first decision, that is made first.
    ///
    /// # Errors
    /// The first decision is not possible yet.
    pub(crate) async fn settled_version(
        &self,
        deadline: MonoTime,
    ) -> Result<ClusterVersion, ChangeError> {
        let Deps { env, cluster, .. } = &self.inner.deps;
        // Leave time to report the failure.
        let until = env.mono().after(deadline.since(env.mono()) / 2);
        loop {
            let topology = cluster.view().topology.clone();
            if topology.has_known_voters()
                || !self.is_founding(&topology)
                || self.founding_version() < ClusterVersion::V8
            {
                return Ok(topology.cluster_version());
            }
            // An empty change decides nothing until all voters are known.
            let changed = self.change(Vec::new(), deadline).await?;
            if changed.has_known_voters() {
                return Ok(changed.cluster_version());
            }
            if env.mono() >= until {
                let detail = "the first change of a cluster needs all voters, and some have never connected; start all nodes, then retry";
                return Err(Rejection::new(Reason::Invalid, detail).into());
            }
            env.sleep(VOTERS_POLL).await;
        }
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
        status.latest = self.inner.deps.env.features().cluster_version();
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
