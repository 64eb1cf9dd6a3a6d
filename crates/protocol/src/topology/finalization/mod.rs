//! The cluster version and the cluster ID, which finalizing an upgrade records in the topology.
//!
//! The cluster version gates everything new that nodes store or send each other: formats, cursors, tokens, messages, and the rules for
//! editing the topology, merging and purging. It changes only by a vote. Only senders check it: a receiver may learn of it later.
//!
//! Invariants
//! - At [`ClusterVersion::V1`], every edit gives the same topology document as in release 0.1.1.
//! - The version never decreases, and the ID never changes.

#[cfg(test)]
mod tests;

use std::fmt;
use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::{Refusal, Topology};
use crate::codec::{self, CodecError};
use crate::collections::VecMap;
use crate::ids::{Epoch, NodeIndex};

/// The formats and rules that a cluster has agreed to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClusterVersion(pub u32);

/// Distinguishes a cluster from others with the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterId(pub NonZeroU64);

/// What is needed to tell whether two topologies belong to the same cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Ancestry {
    /// The epoch of the topology.
    pub epoch: Epoch,
    /// The cluster ID, and the epoch that assigned it.
    pub id: Option<(ClusterId, Epoch)>,
}

/// The section of the topology document that stores the cluster version and ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Finalization {
    version: ClusterVersion,
    id: ClusterId,
    id_since: Epoch,
    /// The first address of each founder that has changed it.
    first_addresses: VecMap<NodeIndex, String>,
}

impl ClusterVersion {
    /// Everything up to release 0.1.1: the version of a cluster that was never finalized.
    pub const V1: Self = Self(1);
    /// The cluster has an ID, and redistributes its voters across datacenters and racks.
    pub const V2: Self = Self(2);
    /// The topology is compact: it has placement only for agreed replication factors, and placeholders for retired nodes.
    pub const V3: Self = Self(3);
    /// Storage quotas, and the formats and rules for reclaiming space.
    pub const V4: Self = Self(4);
    /// Merged keyspaces, and their records.
    pub const V5: Self = Self(5);
    /// Recovery from several failures: votes go to serving nodes, and compaction continues around damage.
    pub const V6: Self = Self(6);
    /// Partial purge frontiers, which survive the repair of a damaged file; merged keys that mark touches and drop expired contents.
    pub const V7: Self = Self(7);
    /// Release 0.1.5.
    pub const V8: Self = Self(8);
    /// The newest version that this build supports.
    pub const LATEST: Self = Self::V8;
    /// The version that a peer must support at least, whatever the version of the cluster: that of release 0.1.4.
    pub const PEER_MIN: Self = Self::V7;
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl ClusterId {
    /// The ID with this value; `None` for 0.
    pub fn new(value: u64) -> Option<Self> {
        NonZeroU64::new(value).map(Self)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Ancestry {
    /// Whether the two topologies certainly belong to different clusters. Within one cluster, a topology without an ID must be
    /// older than the epoch that assigned the ID.
    pub fn conflicts_with(self, other: Self) -> bool {
        match (self.id, other.id) {
            (Some((ours, _)), Some((theirs, _))) => ours != theirs,
            (Some((_, since)), None) => other.epoch >= since,
            (None, Some((_, since))) => self.epoch >= since,
            (None, None) => false,
        }
    }
}

impl Finalization {
    pub(super) fn describe(&self, canonical: &mut Canonical) {
        canonical.number(self.version.0.into()).number(self.id.0.get()).number(self.id_since.0);
        for (node, address) in &self.first_addresses {
            canonical.number(node.0.into()).text(address);
        }
    }

    pub(super) fn decode(section: &[u8]) -> Result<Self, CodecError> {
        let decoded: Self = codec::decode_payload(section)?;
        check_supported(decoded.version)
            .map_err(|refusal| CodecError::Malformed { detail: refusal.to_string() })?;
        Ok(decoded)
    }
}

impl Topology {
    /// The cluster version. A client's topology always says 1.
    #[doc(hidden)]
    pub fn cluster_version(&self) -> ClusterVersion {
        self.finalization.as_ref().map_or(ClusterVersion::V1, |section| section.version)
    }

    /// The cluster ID; `None` before the first finalization, and in a client's topology.
    #[doc(hidden)]
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.finalization.as_ref().map(|section| section.id)
    }

    /// The epoch and cluster ID, which show whether two topologies belong to the same cluster.
    #[doc(hidden)]
    pub fn ancestry(&self) -> Ancestry {
        let id = self.finalization.as_ref().map(|section| (section.id, section.id_since));
        Ancestry { epoch: self.epoch, id }
    }

    /// Checks that the cluster has reached `version`, which `operation` needs.
    ///
    /// # Errors
    /// The upgrade is not finalized.
    #[doc(hidden)]
    pub fn require_version(&self, version: ClusterVersion, operation: &str) -> Result<(), Refusal> {
        let current = self.cluster_version();
        if current >= version {
            return Ok(());
        }
        Err(Refusal::new(
            format!("{operation} needs cluster version {version}, and the cluster has {current}"),
            "upgrade all nodes, then run `atoll upgrade finalize`",
        ))
    }

    /// The addresses that founders had before they were first moved in a finalized cluster.
    #[doc(hidden)]
    pub fn first_addresses(&self) -> impl Iterator<Item = (&NodeIndex, &String)> {
        self.finalization.iter().flat_map(|section| &section.first_addresses)
    }

    /// Records a founder's original address before it changes to `new`, because the node can still be reinstalled at the address
    /// in its topology file.
    pub(super) fn keep_first_address(&mut self, node: NodeIndex, new: &str) {
        let old = self.node(node).and_then(|node| node.address.clone());
        if let Some(old) = old.filter(|old| old != new && self.member(node).added.is_none())
            && let Some(section) = &mut self.finalization
        {
            section.first_addresses.entry(node).or_insert(old);
        }
    }

    pub(super) fn finalize(&mut self, version: ClusterVersion) -> Result<(), Refusal> {
        if version <= self.cluster_version() {
            return Ok(());
        }
        check_supported(version)?;
        if let Some(section) = &mut self.finalization {
            section.version = version;
        } else {
            let (id, id_since, first_addresses) = (self.derive_id()?, self.epoch, VecMap::new());
            self.finalization =
                Some(Finalization { version, id, id_since, first_addresses }.into());
        }
        if version >= ClusterVersion::V3 && self.agreed.is_none() {
            self.start_agreeing_tables();
        }
        Ok(())
    }

    /// Hashes the random IDs of the voters' data directories. A sole voter that repeats the decision, after its directory was
    /// restored from a copy, therefore assigns the same ID.
    fn derive_id(&self) -> Result<ClusterId, Refusal> {
        let mut hash = Canonical::new();
        for &voter in self.voters() {
            let directory = self.member(voter).directory.ok_or_else(|| {
                Refusal::new("some voters have never connected", "start all nodes, then retry")
            })?;
            hash.number(directory.id.0);
        }
        Ok(ClusterId(NonZeroU64::new(hash.finish()).unwrap_or(NonZeroU64::MIN)))
    }
}

fn check_supported(version: ClusterVersion) -> Result<(), Refusal> {
    if (ClusterVersion::V2..=ClusterVersion::LATEST).contains(&version) {
        return Ok(());
    }
    let found = format!("this release does not support cluster version {version}");
    Err(Refusal::new(found, "upgrade this node"))
}
