//! Methods for the cluster version.

use serde::{Deserialize, Serialize};

use crate::ids::Name;
use crate::topology::{ClusterVersion, Topology};
use crate::wire::{Effect, Method, Rule};

/// Reports the cluster version, and the version that each member supports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetUpgrade {}

/// Raises the cluster version to the newest one of the node's release. Earlier releases cannot run in the cluster afterwards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FinalizeUpgrade {}

/// The state of an upgrade, as one node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UpgradeStatus {
    /// The agreed cluster version.
    pub version: ClusterVersion,
    /// The newest version that the answering node supports.
    pub latest: ClusterVersion,
    /// The cluster ID in hexadecimal; `None` before the first finalization.
    pub cluster_id: Option<String>,
    /// Whether the cluster is new, and finalizes itself once all voters run.
    pub is_founding: bool,
    /// Why nodes cannot be rolled back, although the upgrade is not finalized.
    pub rollback_blocker: Option<String>,
    /// All members.
    pub nodes: Vec<NodeUpgrade>,
}

/// One member in an [`UpgradeStatus`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeUpgrade {
    /// Its name.
    pub node: Name,
    /// The newest version that it supports. `None` if it is not connected, because it may have been rolled back since.
    pub supports: Option<ClusterVersion>,
}

impl UpgradeStatus {
    /// The status of `topology`, with the version that each member supports.
    #[doc(hidden)]
    pub fn new(
        topology: &Topology,
        nodes: impl Iterator<Item = (Name, Option<ClusterVersion>)>,
    ) -> Self {
        Self {
            version: topology.cluster_version(),
            latest: ClusterVersion::LATEST,
            cluster_id: topology.cluster_id().map(|id| id.to_string()),
            is_founding: false,
            rollback_blocker: None,
            nodes: nodes.map(|(node, supports)| NodeUpgrade { node, supports }).collect(),
        }
    }

    /// Whether the cluster has the latest version.
    pub fn is_finalized(&self) -> bool {
        self.version >= self.latest
    }

    /// The members that must be upgraded, started or removed before finalization.
    pub fn blockers(&self) -> impl Iterator<Item = &NodeUpgrade> {
        self.nodes.iter().filter(|node| !self.is_finalized() && node.supports < Some(self.latest))
    }
}

impl Method for GetUpgrade {
    const NAME: &'static str = "upgrade.status";
    const EFFECT: Effect = Effect::Report;
    type Reply = UpgradeStatus;

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}

impl Method for FinalizeUpgrade {
    const NAME: &'static str = "upgrade.finalize";
    const EFFECT: Effect = Effect::Command;
    type Reply = UpgradeStatus;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("finalizing an upgrade")
    }
}
