//! The releases that simulated nodes can run, and when they are upgraded.

use std::fmt::{self, Display, Formatter};

use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::Features;
use serde::{Deserialize, Serialize};

use super::Knobs;

/// A release of Atoll, oldest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Release {
    /// `3dc9da8`: no feature negotiation, and a fixed topology.
    #[serde(rename = "3dc9da8")]
    First,
    /// `4bece52`: topology changes, scans and keyspace changes.
    #[serde(rename = "4bece52")]
    Second,
    /// `e788ebc1`: operator commands, serial keyspaces, Redis and bulk transfer.
    #[serde(rename = "e788ebc1")]
    Third,
    /// `6669a9dd`: extensions, calls and topology sections.
    #[serde(rename = "6669a9dd")]
    Fourth,
    /// `ade2e992`: flow control between datacenters, and health in gossip.
    #[serde(rename = "ade2e992")]
    Fifth,
    /// `40105c18`: publish and subscribe, change feeds, access policies and read batches.
    #[serde(rename = "40105c18")]
    Sixth,
    /// `297eb6ba`: the handshake, and cluster version 2.
    #[serde(rename = "297eb6ba")]
    Seventh,
    /// `c1c2ad13`: cluster version 3.
    #[serde(rename = "c1c2ad13")]
    Eighth,
    /// `7df8fc9c`: cluster version 4.
    #[serde(rename = "7df8fc9c")]
    Ninth,
    /// `d5bae545`: cluster version 5.
    #[serde(rename = "d5bae545")]
    Tenth,
    /// `4ed2fce9`: cluster version 6.
    #[serde(rename = "4ed2fce9")]
    Eleventh,
    /// This build.
    #[serde(rename = "current")]
    Current,
}

/// A founder that starts with an older release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OldNode {
    /// The node.
    pub node: u16,
    /// Its initial release.
    pub release: Release,
    /// When the current release is installed. It takes effect at the node's next start. `None` means after the faults.
    pub upgrade_ms: Option<u64>,
    /// When the node is rolled back to its initial release, or to `40105c18` if that is newer. The node keeps its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_ms: Option<u64>,
}

impl Release {
    /// All releases before the current one.
    pub(crate) const OLDER: [Self; 11] = [
        Self::First,
        Self::Second,
        Self::Third,
        Self::Fourth,
        Self::Fifth,
        Self::Sixth,
        Self::Seventh,
        Self::Eighth,
        Self::Ninth,
        Self::Tenth,
        Self::Eleventh,
    ];

    /// The features that nodes of this release announce.
    pub(crate) fn features(self) -> Features {
        match self {
            Self::First => Features::NONE,
            Self::Second => Features(0x3ff),
            Self::Third => Features(0xffff),
            Self::Fourth => Features(0x1_ffff),
            Self::Fifth => Features(0x7_ffff),
            Self::Sixth => Features(0xdff_ffff),
            Self::Seventh => Features(0x1dff_ffff),
            Self::Eighth => Features(0x6_3dff_ffff),
            Self::Ninth => Features(0x26_3dff_ffff),
            Self::Tenth => Features(0x1e6_3dff_ffff),
            Self::Eleventh => Features(0x3e6_3dff_ffff),
            Self::Current => Features::OWN,
        }
    }

    /// The newest cluster version that this release supports.
    pub(crate) fn cluster_version(self) -> ClusterVersion {
        self.features().cluster_version()
    }
}

impl Knobs {
    /// The cluster version that the founders reach without an operator.
    pub(crate) fn founding_version(&self) -> ClusterVersion {
        self.old_nodes
            .iter()
            .map(|old| old.release)
            .fold(Release::Current, Release::min)
            .cluster_version()
    }

    /// Whether every node starts with `release` or a later one.
    pub(crate) fn all_run_at_least(&self, release: Release) -> bool {
        self.old_nodes.iter().all(|old| old.release >= release)
    }
}

impl OldNode {
    /// `node` runs `release` until its first start at or after `upgrade_ms`.
    pub fn new(node: u16, release: Release, upgrade_ms: Option<u64>) -> Self {
        Self { node, release, upgrade_ms, rollback_ms: None }
    }
}

impl Display for Release {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::First => "3dc9da8",
            Self::Second => "4bece52",
            Self::Third => "e788ebc1",
            Self::Fourth => "6669a9dd",
            Self::Fifth => "ade2e992",
            Self::Sixth => "40105c18",
            Self::Seventh => "297eb6ba",
            Self::Eighth => "c1c2ad13",
            Self::Ninth => "7df8fc9c",
            Self::Tenth => "d5bae545",
            Self::Eleventh => "4ed2fce9",
            Self::Current => "the current release",
        })
    }
}
