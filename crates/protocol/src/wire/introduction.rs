//! The handshake between nodes, and feature negotiation.
//!
//! A node announces its [`Features`] on every new connection, and is sent only messages that it supports. A node that refuses the
//! introduction has no features.

use serde::{Deserialize, Serialize};

use crate::directory::Presented;
use crate::time::WallTime;
use crate::topology::{ClusterVersion, KeyspaceSettings, Part, SectionEdit, Topology};

/// A protocol capability that older releases may lack. Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Feature {
    /// `Introduce`, `ClaimedTwice`, and conditions in the status.
    Introductions = 0,
    /// Messages with the context of a trace.
    Traces = 1,
    /// Lists of revoked certificates.
    Revocations = 2,
    /// Topology changes: votes on the next epoch, and topology documents.
    Epochs = 3,
    /// Partition moves: topologies with recorded owners, and the related messages.
    Moves = 4,
    /// Autoscaling, and topologies with its state.
    Scaling = 5,
    /// Copying between the replicas of a new datacenter: queries for the partitions that a replica has already copied.
    CopiesNearby = 6,
    /// Keyspaces with grouped keys, and scans.
    Scans = 7,
    /// Topologies with changed keyspace settings, grants and dropped keyspaces; TTL extension.
    Keyspaces = 8,
    /// Votes on edits that contain [`Edit::Scatter`](crate::topology::Edit::Scatter).
    Scatter = 9,
    /// Operator commands that the nodes finish on their own: pending removals in the topology, internal edits, and asking a peer
    /// whether it reaches a third node.
    Changes = 10,
    /// Topologies with gateway passwords.
    Passwords = 11,
    /// Serial keyspaces.
    Serial = 12,
    /// Redis databases, their operations, and records with typed cells.
    Redis = 13,
    /// Bulk transfers between nodes, and batched requests from clients.
    Bulk = 14,
    /// Node summaries and login links for the web console.
    Console = 15,
    /// Message extensions, administrative calls, and topology documents with sections.
    Extensions = 16,
    /// Flow-controlled replication between datacenters, and topologies with link settings and local addresses.
    Wan = 17,
    /// Health in gossip, and the handover of a stopping node.
    Health = 18,
    /// Bulk transfers that send values without decompressing them.
    PackedPieces = 19,
    /// All Redis commands on one key, and records whose expiry changes independently of their value.
    RedisExpiry = 20,
    /// The setting that decides whether a Redis database runs pipelined commands in order or concurrently.
    Pipelines = 21,
    /// Publish and subscribe.
    PubSub = 22,
    /// Backfill puts, version floors, and the cluster identity for backups.
    Recovery = 23,
    /// Topologies with a default access and rate limits; compact session tokens; console logins across nodes.
    Policy = 24,
    /// Change feeds, and the retention of deletions for them.
    Feeds = 26,
    /// Reads of several keys in one message, and comparisons by stored digest.
    ReadBatches = 27,
    /// Cluster version 2, and the [`Hello`](super::Hello) that opens a peer link.
    Finalization = 28,
    /// Cluster version 3, and the messages that keep large clusters cheap, such as topology differences.
    LargeClusters = 29,
    /// Checks of feed cursors against a node's restart history to detect rollbacks, and the cancellation of long polls.
    FeedHistory = 33,
    /// Published messages that are sent again until each recipient confirms them.
    PubSubResend = 34,
    /// Cluster version 4, keyspace sizes, storage quotas, and anti-entropy that sends only deletions to a full replica.
    Quotas = 37,
    /// Cluster version 5, merged keyspaces, and native edits.
    DataTypes = 38,
    /// The node keeps the last record of a key from each sender, so that the sender can send just the difference from it.
    SenderBases = 39,
    /// One notice may acknowledge several writes.
    GroupedAcks = 40,
    /// Cluster version 6, and the calls and extensions that came with it.
    Version6 = 41,
    /// Cluster version 7, and the calls and extensions that came with it.
    Version7 = 42,
}

/// A set of [features](Feature).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Features(pub u64);

/// A node's handshake message, which it sends again whenever its state changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// The features that it supports.
    pub features: Features,
    /// Its data directory.
    pub directory: Presented,
    /// Its machine's wall-clock time.
    pub wall: WallTime,
}

impl Feature {
    /// The features that every node needs before `settings` are stored, not counting the TTL and the record size limit.
    pub fn required_by(settings: &KeyspaceSettings) -> impl Iterator<Item = Self> + use<> {
        // Exhaustive, so that a new setting does not compile without its feature.
        let KeyspaceSettings {
            ttl: _,
            record_bytes_max: _,
            comment,
            pipelines,
            version_floor,
            keep_deletions,
            quota_bytes,
            data_types,
            residency,
            keep_deletions_lowered: _,
            unknown: _,
        } = settings;
        [
            comment.is_some().then_some(Self::Extensions),
            pipelines.is_some().then_some(Self::Pipelines),
            version_floor.is_some().then_some(Self::Recovery),
            keep_deletions.is_some().then_some(Self::Feeds),
            quota_bytes.is_some().then_some(Self::Quotas),
            data_types.is_some().then_some(Self::DataTypes),
            residency.is_some().then_some(Self::Version7),
        ]
        .into_iter()
        .flatten()
    }

    /// The feature that every node needs before `edit` is proposed.
    pub fn required_by_edit(edit: &SectionEdit) -> Self {
        match edit {
            SectionEdit::Link(_) | SectionEdit::LocalAddress { .. } => Self::Wan,
            SectionEdit::DefaultAccess { .. } | SectionEdit::RateLimit { .. } => Self::Policy,
            SectionEdit::Finalize { version: ClusterVersion::V2 } => Self::Finalization,
            SectionEdit::Finalize { version: ClusterVersion::V3 } | SectionEdit::Tables(_) => {
                Self::LargeClusters
            }
            SectionEdit::Finalize { version: ClusterVersion::V4 } => Self::Quotas,
            SectionEdit::Finalize { version: ClusterVersion::V5 } => Self::DataTypes,
            SectionEdit::Finalize { version: ClusterVersion::V6 }
            | SectionEdit::LostMajority(_) => Self::Version6,
            SectionEdit::Finalize { .. } | SectionEdit::Residency(_) => Self::Version7,
        }
    }
}

impl ClusterVersion {
    /// The features that every member has: those of the first build with this version. The handshake refuses older peers.
    pub const fn features(self) -> Features {
        Features(match self.0 {
            ..=1 => 0,
            2 => 0x1dff_ffff,
            3 => 0x3dff_ffff,
            4 => 0x26_3dff_ffff,
            5 => 0xe6_3dff_ffff,
            6 => 0x3e6_3dff_ffff,
            7.. => 0x7e6_3dff_ffff,
        })
    }
}

impl Features {
    /// The empty set, as supported by a node of commit `3dc9da8`.
    pub const NONE: Self = Self(0);

    /// The features of the first release that could join a running cluster. Every added node supports at least these.
    pub const ADDED: Self = Self::NONE
        .with(Feature::Introductions)
        .with(Feature::Traces)
        .with(Feature::Revocations)
        .with(Feature::Epochs);

    /// The features of this release.
    pub const OWN: Self = Self::ADDED
        .with(Feature::Moves)
        .with(Feature::Scaling)
        .with(Feature::CopiesNearby)
        .with(Feature::Scans)
        .with(Feature::Keyspaces)
        .with(Feature::Scatter)
        .with(Feature::Changes)
        .with(Feature::Passwords)
        .with(Feature::Serial)
        .with(Feature::Redis)
        .with(Feature::Bulk)
        .with(Feature::Console)
        .with(Feature::Extensions)
        .with(Feature::Wan)
        .with(Feature::Health)
        .with(Feature::PackedPieces)
        .with(Feature::RedisExpiry)
        .with(Feature::Pipelines)
        .with(Feature::PubSub)
        .with(Feature::PubSubResend)
        .with(Feature::Recovery)
        .with(Feature::Policy)
        .with(Feature::Feeds)
        .with(Feature::FeedHistory)
        .with(Feature::ReadBatches)
        .with(Feature::SenderBases)
        .with(Feature::GroupedAcks)
        .with(Feature::Finalization)
        .with(Feature::Quotas)
        .with(Feature::DataTypes)
        .with(Feature::Version6)
        .with(Feature::Version7)
        .with(Feature::LargeClusters);

    /// Returns the set with `feature` added.
    #[must_use]
    pub const fn with(self, feature: Feature) -> Self {
        Self(self.0 | 1 << feature as u8)
    }

    /// Whether the set contains `feature`.
    pub const fn has(self, feature: Feature) -> bool {
        self.0 >> feature as u8 & 1 == 1
    }

    /// The intersection of both sets.
    #[must_use]
    pub const fn common(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The union of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether this set includes all of `other`.
    pub const fn includes(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// The newest cluster version that a node with these features supports.
    pub const fn cluster_version(self) -> ClusterVersion {
        if self.has(Feature::Version7) {
            ClusterVersion::V7
        } else if self.has(Feature::Version6) {
            ClusterVersion::V6
        } else if self.has(Feature::DataTypes) {
            ClusterVersion::V5
        } else if self.has(Feature::Quotas) {
            ClusterVersion::V4
        } else if self.has(Feature::LargeClusters) {
            ClusterVersion::V3
        } else if self.has(Feature::Finalization) {
            ClusterVersion::V2
        } else {
            ClusterVersion::V1
        }
    }

    /// The features that a node needs to read `topology`.
    pub fn required_by(topology: &Topology) -> Self {
        let of_version: Self = (ClusterVersion::V2.0..=topology.cluster_version().0)
            .map(|number| SectionEdit::Finalize { version: ClusterVersion(number) })
            .fold(Self::NONE, |all, edit| all.with(Feature::required_by_edit(&edit)));
        topology.parts().fold(of_version, |all, part| match part {
            Part::Owners => all.with(Feature::Moves),
            Part::Scaling => all.with(Feature::Scaling),
            Part::Keyspaces => all.with(Feature::Keyspaces),
            Part::Intents => all.with(Feature::Changes),
            Part::Passwords => all.with(Feature::Passwords),
            Part::Databases => all.with(Feature::Redis),
            Part::Settings(settings) => Feature::required_by(settings).fold(all, Self::with),
            Part::Network => all.with(Feature::Wan),
            Part::Policy => all.with(Feature::Policy),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_implies_the_features_of_its_first_build() {
        for version in (1..=ClusterVersion::LATEST.0).map(ClusterVersion) {
            assert_eq!(version.features().cluster_version(), version);
            assert!(Features::OWN.includes(version.features()));
            assert!(version.features().includes(ClusterVersion(version.0 - 1).features()));
        }
        assert!(!ClusterVersion::V3.features().has(Feature::FeedHistory));
        assert!(!ClusterVersion::V5.features().has(Feature::GroupedAcks));
    }

    #[test]
    fn a_set_has_what_was_put_in() {
        assert_eq!(Features::OWN, Features(0x7e6_3dff_ffff));
        assert!(Features::OWN.has(Feature::Introductions));
        assert!(!Features::NONE.has(Feature::Introductions));
        assert!(!Features(0b1).has(Feature::Traces), "a node that only knows introductions");
        // A newer release has additional features.
        assert_eq!(Features(u64::MAX).common(Features::OWN), Features::OWN);
        assert_eq!(Features(0x200_0000).common(Features::OWN), Features::NONE);
    }
}
