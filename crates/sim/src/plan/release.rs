//! The releases that simulated nodes can run, and when they are upgraded.

use std::fmt::{self, Display, Formatter};

use atoll_protocol::topology::ClusterVersion;
use serde::{Deserialize, Serialize};

use super::Knobs;

/// A release of Atoll, oldest first. A simulated node runs this code, and announces the cluster version of its release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Release {
    /// `4ed2fce9`, which every node refuses. Only drills install it.
    TooOld,
    /// `f64c48b9`, from which a rolling upgrade works.
    Previous,
    /// This build.
    Current,
}

/// A founder that starts with the previous release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OldNode {
    /// The node.
    pub node: u16,
    /// When the current release is installed. It takes effect at the node's next start. `None` means after the faults.
    pub upgrade_ms: Option<u64>,
    /// When the node is rolled back. It keeps its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_ms: Option<u64>,
}

impl Release {
    /// The newest cluster version that this release supports.
    pub(crate) fn cluster_version(self) -> ClusterVersion {
        match self {
            Self::TooOld => ClusterVersion::V6,
            Self::Previous => ClusterVersion::V7,
            Self::Current => ClusterVersion::LATEST,
        }
    }
}

impl Knobs {
    /// The cluster version that the founders reach without an operator.
    pub(crate) fn founding_version(&self) -> ClusterVersion {
        let oldest = if self.old_nodes.is_empty() { Release::Current } else { Release::Previous };
        self.cluster_version.unwrap_or(ClusterVersion::LATEST).min(oldest.cluster_version())
    }

    /// Whether the cluster starts with an upgrade that is not finalized.
    pub(crate) fn is_upgrading(&self) -> bool {
        self.founding_version() < ClusterVersion::LATEST
    }
}

impl Display for Release {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooOld => "4ed2fce9",
            Self::Previous => "f64c48b9",
            Self::Current => "the current release",
        })
    }
}
