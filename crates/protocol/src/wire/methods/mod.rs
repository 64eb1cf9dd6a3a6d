//! The administrative methods: their names, parameters, results and authorization rules.
//!
//! A member that is added to a released type needs `#[serde(default)]`. In a command it also needs `skip_serializing_if`, so that
//! older nodes accept the calls that do not use it.

mod audit;
mod certificates;
mod damage;
mod indexes;
mod local_reads;
mod network;
mod plan;
mod policy;
mod traffic;
mod replication;
mod residency;
mod sizes;
mod sync;
mod tables;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{ChangeReport, Effect, Features, KeyspaceRequest, Method, NodeMethod, NodeReply, Rule};
use crate::ids::{Epoch, KeyspaceId, Name};
use crate::keyspace::Conflict;
use crate::token::Grouping;
use crate::topology::{KeyspaceSettings, Right};

pub use audit::{AuditFilter, AuditPage, AuditRecord, GetAudit};
pub use certificates::{GatewayCertificate, GetCertificates, NodeCertificates};
pub use damage::AcceptLoss;
pub use indexes::{CreateIndex, DropIndex, GetIndexes, IndexProgress, NodeIndexes};
pub use local_reads::{GetLocalReads, LocalReads};
pub use network::{AddNode, GetNetwork, LimitRate, NetworkLink, NetworkSettings, SetLocalAddress};
pub use plan::CheckEdits;
pub use policy::{ClientPolicy, GetPolicy, SetDefaultAccess, SetRateLimit};
pub use replication::{GetReplication, ReplicationLink};
pub use residency::{GetResidency, RecordsUse, ResidencyReport, ResidencyState};
pub use sizes::{GetKeyspaceSizes, KeyspaceSize};
pub use sync::{PollSync, StartSync, SyncProgress};
pub use tables::GetTablesInUse;
pub use traffic::{GetTraffic, KeyTraffic, RequestCounts, Traffic};
pub use upgrade::{FinalizeUpgrade, GetUpgrade, NodeUpgrade, UpgradeStatus};

/// Reports the build of every node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetBuild {}

/// The build that a node runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Build {
    /// The version, such as `0.1.1`.
    pub version: String,
    /// The git commit, if it was known at build time.
    pub commit: Option<String>,
}

impl Build {
    /// A build of `version` from `commit`.
    pub fn new(version: String, commit: Option<String>) -> Self {
        Self { version, commit }
    }
}

impl Method for GetBuild {
    const NAME: &'static str = "node.build";
    const EFFECT: Effect = Effect::Report;
    type Reply = Vec<NodeReply<Build>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}

impl NodeMethod for GetBuild {
    type Report = Build;
}

/// Reports the digest of a recent topology epoch, from each node that remembers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetEpochDigest {
    /// The epoch.
    pub epoch: Epoch,
}

impl GetEpochDigest {
    /// Asks for the digest of `epoch`.
    pub fn new(epoch: Epoch) -> Self {
        Self { epoch }
    }
}

impl Method for GetEpochDigest {
    const NAME: &'static str = "topology.digest";
    const EFFECT: Effect = Effect::Report;
    type Reply = Vec<NodeReply<Option<u64>>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("reading topology digests")
    }
}

impl NodeMethod for GetEpochDigest {
    type Report = Option<u64>;
}

/// Reports what distinguishes this cluster from another one with the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetClusterIdentity {}

/// The result of [`GetClusterIdentity`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterIdentity {
    /// The random IDs of the data directories that the node knows. A cluster rebuilt under the same name has different ones.
    pub directories: BTreeSet<u64>,
    /// The features that all nodes support.
    pub features: Features,
}

impl Method for GetClusterIdentity {
    const NAME: &'static str = "cluster.identity";
    const EFFECT: Effect = Effect::Report;
    type Reply = ClusterIdentity;

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}

/// The parameters for creating a keyspace of any kind. From cluster version 8, that needs a majority of the voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateKeyspace {
    /// Its name.
    pub name: Name,
    /// Replicas per datacenter; empty for those of `default`. Otherwise the list or the residency rule must name every datacenter
    /// that would get replicas.
    #[serde(default)]
    pub replication_factor: Vec<(Name, u8)>,
    /// How concurrent writes are resolved. Ignored if the keyspace is serial.
    #[serde(default)]
    pub conflict: Conflict,
    /// Whether writes are ordered by consensus.
    #[serde(default)]
    pub serial: bool,
    /// Which keys are stored together.
    #[serde(default)]
    pub grouping: Grouping,
    /// The settings that can be changed later.
    #[serde(default)]
    pub settings: KeyspaceSettings,
}

/// The result of [`CreateKeyspace`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyspaceCreated {
    /// The number of nodes that already have the definition.
    pub known_by: u16,
}

impl CreateKeyspace {
    /// A keyspace with all defaults.
    pub fn new(name: Name) -> Self {
        Self {
            name,
            replication_factor: Vec::new(),
            conflict: Conflict::default(),
            serial: false,
            grouping: Grouping::WholeKey,
            settings: KeyspaceSettings::default(),
        }
    }
}

impl From<KeyspaceRequest> for CreateKeyspace {
    fn from(request: KeyspaceRequest) -> Self {
        let KeyspaceRequest { name, replication_factor, conflict, ttl, record_bytes_max } = request;
        let settings = KeyspaceSettings {
            ttl: ttl.map(Some),
            record_bytes_max,
            ..KeyspaceSettings::default()
        };
        debug_assert!(settings.extended().is_empty(), "a released request needs no new feature");
        Self { replication_factor, conflict, settings, ..Self::new(name) }
    }
}

impl Method for CreateKeyspace {
    const NAME: &'static str = "keyspace.create";
    const EFFECT: Effect = Effect::Command;
    type Reply = KeyspaceCreated;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("creating a keyspace")
    }
}

/// The parameters for changing the settings and replication factors of a keyspace atomically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AlterKeyspace {
    /// Its name.
    pub name: Name,
    /// Replicas per datacenter. Unlisted datacenters are unchanged.
    #[serde(default)]
    pub replication_factor: Vec<(Name, u8)>,
    /// The settings to change.
    #[serde(default)]
    pub settings: KeyspaceSettings,
}

impl AlterKeyspace {
    /// Changes only `settings`.
    pub fn new(name: Name, settings: KeyspaceSettings) -> Self {
        Self { name, replication_factor: Vec::new(), settings }
    }
}

impl Method for AlterKeyspace {
    const NAME: &'static str = "keyspace.alter";
    const EFFECT: Effect = Effect::Command;
    type Reply = ChangeReport;

    fn rule(&self) -> Rule<'_> {
        if !self.replication_factor.is_empty() {
            Rule::Admin("changing replication factors")
        } else if self.settings.residency.is_some() {
            Rule::Admin("changing a residency rule")
        } else if self.settings.quota_bytes.is_some() {
            Rule::Admin("changing a storage quota")
        } else {
            Rule::Grant(&self.name, Right::Administer)
        }
    }
}

/// Reports the settings of the keyspaces in use that the client has a right to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetKeyspaceSettings {}

impl Method for GetKeyspaceSettings {
    const NAME: &'static str = "keyspace.settings";
    const EFFECT: Effect = Effect::Report;
    type Reply = BTreeMap<KeyspaceId, KeyspaceSettings>;

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}
