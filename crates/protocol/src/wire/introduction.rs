//! What a node announces about itself on a new connection.

use serde::{Deserialize, Serialize};

use crate::directory::Presented;
use crate::time::WallTime;
use crate::topology::ClusterVersion;

/// The wire form of the newest cluster version that a release supports. Release 0.1.4 tests the bits one by one, so each version
/// keeps all bits of the earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Features(pub u64);

/// A node's handshake message, which it sends again whenever its state changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// The cluster version that it supports.
    pub features: Features,
    /// Its data directory.
    pub directory: Presented,
    /// Its machine's wall-clock time.
    pub wall: WallTime,
}

impl ClusterVersion {
    /// What a node announces if it supports this version.
    pub const fn features(self) -> Features {
        Features(match self.0 {
            ..=1 => 0,
            2 => 0x1dff_ffff,
            3 => 0x3dff_ffff,
            4 => 0x26_3dff_ffff,
            5 => 0xe6_3dff_ffff,
            6 => 0x3e6_3dff_ffff,
            7 => 0x7e6_3dff_ffff,
            8.. => 0xfe6_3dff_ffff,
        })
    }
}

impl Features {
    /// The features of this release.
    pub const OWN: Self = ClusterVersion::LATEST.features();

    /// Whether these include all of `other`.
    pub const fn includes(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// The newest cluster version that both this release and a node with these features support.
    pub fn cluster_version(self) -> ClusterVersion {
        let mut versions = (1..=ClusterVersion::LATEST.0).map(ClusterVersion);
        versions.rfind(|version| self.includes(version.features())).unwrap_or(ClusterVersion::V1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_has_the_bits_of_the_earlier_ones() {
        for version in (1..=ClusterVersion::LATEST.0).map(ClusterVersion) {
            assert_eq!(version.features().cluster_version(), version);
            assert!(version.features().includes(ClusterVersion(version.0 - 1).features()));
        }
    }

    #[test]
    fn released_nodes_announce_their_versions() {
        for (bits, version) in
            [(0xdff_ffff, 1), (0x1e6_3dff_ffff, 5), (0x3e6_3dff_ffff, 6), (0x7e6_3dff_ffff, 7)]
        {
            assert_eq!(Features(bits).cluster_version(), ClusterVersion(version));
        }
        assert_eq!(Features(u64::MAX).cluster_version(), ClusterVersion::LATEST);
    }
}
