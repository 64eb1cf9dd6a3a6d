//! The cluster as all nodes agree on it: datacenters, nodes, partitions, and the version of that agreement.
//!
//! A topology is persisted before use and published as an immutable snapshot. Every frame carries the sender's epoch.
//!
//! 1. A file is parsed (`file.rs`) and checked (`check.rs`); every node of a new cluster computes epoch 1 from it.
//! 2. Placement tables are derived from the topology and the replication factors in use (`tables.rs`, [`Placement`]).
//! 3. A topology received from a peer or read from disk is validated again (`raw.rs`).
//! 4. Two nodes compare their topologies by epoch and [`Topology::digest`] (`digest.rs`).
//! 5. [`Edit`]s produce the next epoch (`edit`) once the voters have agreed on them ([`ballot`](crate::ballot)). The result is
//!    sent and stored as a document (`document`); clients get the subset that they can decode (`raw.rs`).
//!
//! Invariants, of a checked file and of a decoded topology alike
//! - Names are unique. The index of a datacenter or node is its position, and is never reused, because hints and other per-node
//!   state are keyed by it. Epoch 1 sorts datacenters by name and nodes by (datacenter, name); later epochs append.
//! - In epoch 1 every datacenter has a node and a replica. Its replication factor is at most its nodes, unless it is shrinking
//!   (`intents.rs`).
//! - Links join two different datacenters, lower index first, sorted, each pair once.
//! - A node that was removed keeps its number, in the end as a placeholder (`retired`). Its name may be given to another node.
//!
//! The topology also holds the autoscaling state ([`Scaling`]), which the node that makes scaling decisions needs, and keyspace
//! changes (`keyspaces`), which a stale node must not revert.
//!
//! It records membership only, not liveness.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::collections::sort;
use crate::ids::{DcIndex, Epoch, Name, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::placement::{self, Candidate};
use crate::scale::Scaling;
use crate::token::{Partition, Partitions};

mod weight_history;
mod agreed;
mod check;
mod document;
mod doubts;
mod edit;
mod electorate;
pub(crate) mod digest;
mod factors;
mod fallbacks;
mod file;
mod finalization;
mod intents;
mod keyspaces;
mod member;
mod network;
mod node_edits;
mod numbers;
mod owners;
mod passwords;
mod policy;
mod databases;
pub(crate) mod definitions;
pub(crate) mod problem;
mod raw;
mod residency;
mod retired;
mod scaling;
mod section_edit;
mod settings;
mod size;
mod spread;
mod tables;
#[cfg(test)]
mod tests;
mod values;
mod voters;

use agreed::AgreedTables;
use databases::Databases;
use definitions::Definitions;
use doubts::RecordedDoubts;
use factors::FactorChanges;
use finalization::Finalization;
use intents::Intents;
use keyspaces::KeyspaceChanges;
use member::Membership;
use network::Network;
use owners::Owners;
use passwords::Passwords;
use policy::Policy;
use residency::Residency;
use settings::StoredSettings;
use weight_history::Aims;

pub use agreed::{TableEdit, TableId};
pub use check::Addresses;
pub use databases::{AcrossKeys, Database, DatabaseEdit, DatabaseModes, IfAbsent};
pub use document::{DocumentError, difference};
pub use doubts::Doubts;
pub use edit::{Edit, Refusal};
pub use factors::{Factors, NextFactors};
pub use file::{DcEntry, LinkEntry, NodeEntry, TopologyFile};
pub use finalization::{Ancestry, ClusterId, ClusterVersion};
pub use intents::{InternalEdit, Loss};
pub use keyspaces::{Dropped, KeyspaceEdit, Right};
pub use member::{DirectoryVersion, Member};
pub use network::{Bandwidth, LinkChange, LinkSettings};
pub use owners::{DcPartition, Handover, Move};
pub use passwords::{PasswordEdit, PasswordHash, PasswordId, PasswordReport, StoredPassword};
pub use policy::DefaultAccess;
pub use problem::{Problem, Problems};
pub use raw::TopologyInvalid;
pub(crate) use residency::RESTORING;
pub use residency::{
    Datacenters, ResidencyEdit, RuleChange, check_residency, describe_datacenters,
};
pub use scaling::Provided;
pub use section_edit::SectionEdit;
pub use settings::{
    FieldType, IndexDefinition, IndexDefinitions, IndexField, IndexScope, KeyspaceSettings,
    Pipelines, Reads, RequiredFields,
};
pub use tables::Placement;

/// Highest capacity of a node in hundredths: 1 000.00.
pub const CAPACITY_MAX: u32 = 100_000;

/// One version of the cluster's description.
///
/// The `serde` form contains only the nodes that hold data, which clients need for routing. The complete form is a
/// [document](Topology::to_document).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "raw::RawTopology", into = "raw::RawTopology")]
pub struct Topology {
    cluster: Name,
    epoch: Epoch,
    partitions: Partitions,
    dcs: Vec<Dc>,
    nodes: Vec<Node>,
    links: Vec<Link>,
    /// Boxed to keep the client reply that contains a topology small.
    membership: Box<Membership>,
    owners: Arc<Owners>,
    factors: Arc<FactorChanges>,
    aims: Arc<Aims>,
    scaling: Arc<Scaling>,
    definitions: Arc<Definitions>,
    keyspaces: Arc<KeyspaceChanges>,
    intents: Arc<Intents>,
    lost_majorities: Arc<Vec<Loss>>,
    doubts: Arc<RecordedDoubts>,
    passwords: Arc<Passwords>,
    databases: Arc<Databases>,
    settings: Arc<StoredSettings>,
    network: Arc<Network>,
    policy: Arc<Policy>,
    residency: Arc<Residency>,
    finalization: Option<Box<Finalization>>,
    /// The placement tables that are maintained for replication factors above 3. `None` before cluster version 3.
    agreed: Option<Arc<AgreedTables>>,
}

/// A datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dc {
    /// Its name.
    pub name: Name,
    /// Replicas that the `default` keyspace has here.
    pub replication_factor: u8,
}

/// A node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its name.
    pub name: Name,
    /// Its datacenter.
    pub dc: DcIndex,
    /// Its failure domain.
    pub rack: Name,
    /// `host:port`; absent only in files checked with [`Addresses::Optional`].
    pub address: Option<String>,
    /// Relative capacity in hundredths, at most [`CAPACITY_MAX`]. An ordinary node has 100, one that holds no data 0.
    pub capacity: u32,
}

/// The distance between two datacenters; only WAN emulation uses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Link {
    between: (DcIndex, DcIndex),
    rtt: Duration,
}

impl Topology {
    /// Returns this topology with a different epoch.
    #[must_use]
    pub fn at_epoch(self, epoch: Epoch) -> Self {
        Self { epoch, ..self }
    }

    /// Name of the cluster.
    pub fn cluster(&self) -> &Name {
        &self.cluster
    }

    /// The topology's version; 1 if it was loaded from a file.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The digest of the parent epoch; 0 for the first epoch.
    pub fn parent(&self) -> u64 {
        self.membership.parent
    }

    /// The autoscaling state, which is omitted from the topology sent to clients.
    pub fn scaling(&self) -> &Scaling {
        &self.scaling
    }

    /// Number of partitions.
    pub fn partitions(&self) -> Partitions {
        self.partitions
    }

    /// The datacenters, indexed by [`DcIndex`]. Indices never change.
    pub fn dcs(&self) -> &[Dc] {
        &self.dcs
    }

    /// All nodes, including removed ones, indexed by [`NodeIndex`]. Indices never change.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The datacenter at `index`.
    pub fn dc(&self, index: DcIndex) -> Option<&Dc> {
        self.dcs.get(usize::from(index.0))
    }

    /// Finds a datacenter by name, with a linear search.
    pub fn dc_by_name(&self, name: &Name) -> Option<(DcIndex, &Dc)> {
        (0..).map(DcIndex).zip(&self.dcs).find(|(_, dc)| dc.name == *name)
    }

    /// All datacenter indices.
    pub fn dc_indices(&self) -> impl Iterator<Item = DcIndex> + Clone + use<> {
        (0..u8::try_from(self.dcs.len()).unwrap_or(u8::MAX)).map(DcIndex)
    }

    /// The nodes that belong to the cluster, in index order.
    pub fn node_indices(&self) -> impl Iterator<Item = NodeIndex> + Clone + use<> {
        self.membership.present.clone().into_iter()
    }

    /// The node at `index`, even if it was removed.
    pub fn node(&self, index: NodeIndex) -> Option<&Node> {
        self.nodes.get(usize::from(index.0))
    }

    /// Finds a current member by name, with a linear search.
    pub fn node_by_name(&self, name: &Name) -> Option<(NodeIndex, &Node)> {
        if seeded_bug(Mutant::RemovedDirectoryReturns) {
            return (0..).map(NodeIndex).zip(&self.nodes).find(|(_, node)| node.name == *name);
        }
        self.present().find(|(_, node)| node.name == *name)
    }

    /// The nodes of one datacenter, in index order.
    pub fn nodes_in(&self, dc: DcIndex) -> impl Iterator<Item = NodeIndex> + Clone + use<> {
        let nodes = self.present().filter(|(_, node)| node.dc == dc);
        nodes.map(|(index, _)| index).collect::<Vec<_>>().into_iter()
    }

    /// The nodes that hold or will hold data, in index order.
    pub fn holders(&self) -> impl Iterator<Item = NodeIndex> + Clone + use<> {
        let nodes = self.present().filter(|(index, _)| self.holds_data(*index));
        nodes.map(|(index, _)| index).collect::<Vec<_>>().into_iter()
    }

    /// The nodes of `dc` that hold or will hold data, in index order.
    pub fn holders_in(&self, dc: DcIndex) -> impl Iterator<Item = NodeIndex> + Clone + use<> {
        let nodes = self.present().filter(|(index, node)| node.dc == dc && self.holds_data(*index));
        nodes.map(|(index, _)| index).collect::<Vec<_>>().into_iter()
    }

    /// Emulated round-trip time between two datacenters; zero within one, and where the file has no link.
    pub fn rtt(&self, a: DcIndex, b: DcIndex) -> Duration {
        let pair = (a.min(b), a.max(b));
        let link = self.links.iter().find(|link| link.between == pair);
        link.map_or(Duration::ZERO, |link| link.rtt)
    }

    /// The nodes of `dc` with a nonzero capacity, as input for [`placement::assign`].
    pub fn candidates(&self, dc: DcIndex) -> Vec<Candidate> {
        let nodes = self.present().filter(|(_, node)| node.dc == dc && node.holds_data());
        let candidate = |(index, node): (NodeIndex, &Node)| Candidate {
            node: index,
            rack: node.rack.clone(),
            capacity: node.capacity,
        };
        nodes.map(candidate).collect()
    }

    /// The fallbacks of `partition` in one datacenter: its nodes with data, without `primaries`, in the partition's own order.
    pub fn fallbacks(
        &self,
        dc: DcIndex,
        partition: Partition,
        primaries: &[NodeIndex],
    ) -> Vec<NodeIndex> {
        let named = self.holders_in(dc).filter_map(|index| Some((index, &self.node(index)?.name)));
        placement::fallbacks(partition, primaries, named)
    }

    /// How many racks of one datacenter hold data.
    pub fn rack_count(&self, dc: DcIndex) -> usize {
        let mut racks: Vec<&Name> =
            self.holders_in(dc).filter_map(|index| Some(&self.node(index)?.rack)).collect();
        sort::ascending(&mut racks);
        racks.dedup();
        racks.len()
    }

    /// Warns of settings that are valid but probably unintended: more replicas than racks.
    pub fn warnings(&self) -> Vec<Problem> {
        let mut warnings = Problems::default();
        for (index, dc) in self.dc_indices().zip(&self.dcs) {
            let racks = self.rack_count(index);
            let Dc { name, replication_factor } = dc;
            if usize::from(*replication_factor) > racks {
                let found = format!(
                    "replication factor {replication_factor}, but `{name}` has {racks} rack(s)"
                );
                let fix = "a rack that fails takes several replicas of a partition with it: \
                           spread the nodes over more racks, or lower the replication factor";
                warnings.add(format!("dc `{name}`"), found, fix);
            }
        }
        warnings.problems
    }

    /// A deterministic hash of the whole topology.
    pub fn digest(&self) -> u64 {
        let mut canonical = digest::Canonical::new();
        self.describe(&mut canonical, self.epoch, &self.nodes.iter().collect::<Vec<_>>());
        self.owners.describe(&mut canonical);
        self.factors.describe(&mut canonical);
        self.aims.describe(&mut canonical, self.cluster_version());
        self.describe_scaling(&mut canonical);
        self.describe_keyspaces(&mut canonical);
        self.intents.describe(&mut canonical);
        self.passwords.describe(&mut canonical);
        self.databases.describe(&mut canonical);
        self.settings.describe(&mut canonical);
        self.network.describe(&mut canonical);
        self.policy.describe(&mut canonical);
        if let Some(finalization) = &self.finalization {
            finalization.describe(&mut canonical);
        }
        if let Some(agreed) = &self.agreed {
            agreed.describe(&mut canonical);
        }
        self.describe_lost_majorities(&mut canonical);
        self.describe_doubts(&mut canonical);
        self.residency.describe(&mut canonical);
        self.definitions.describe(&mut canonical);
        if self.epoch > Epoch(1) {
            let Membership { parent, members, voters, .. } = &*self.membership;
            canonical.number(*parent).number(voters.len() as u64);
            for voter in voters {
                canonical.number(u64::from(voter.0));
            }
            for member in members {
                canonical.maybe_number(member.directory.map(|directory| directory.id.0));
                canonical.maybe_number(member.directory.map(|directory| directory.generation));
                canonical.maybe_number(member.added.map(|epoch| epoch.0));
                canonical.maybe_number(member.removed.map(|epoch| epoch.0));
            }
        }
        canonical.finish()
    }

    /// A hash of the datacenters and the nodes that hold data. It matches the digest that releases without epochs compute from
    /// their topology file.
    pub fn founding_digest(&self) -> u64 {
        let mut canonical = digest::Canonical::new();
        let holders = self.holders().filter_map(|index| self.node(index));
        self.describe(&mut canonical, Epoch(1), &holders.collect::<Vec<_>>());
        self.network.describe_local_addresses(&mut canonical);
        self.policy.describe_default_access(&mut canonical);
        canonical.finish()
    }

    fn describe(&self, canonical: &mut digest::Canonical, epoch: Epoch, nodes: &[&Node]) {
        canonical.text(self.cluster.as_str()).number(epoch.0);
        canonical.number(u64::from(self.partitions.count()));
        canonical.number(self.dcs.len() as u64);
        for dc in &self.dcs {
            canonical.text(dc.name.as_str()).number(u64::from(dc.replication_factor));
        }
        canonical.number(nodes.len() as u64);
        for node in nodes {
            canonical.text(node.name.as_str()).number(u64::from(node.dc.0));
            canonical.text(node.rack.as_str()).maybe_text(node.address.as_deref());
            canonical.number(u64::from(node.capacity));
        }
        canonical.number(self.links.len() as u64);
        for Link { between: (a, b), rtt } in &self.links {
            canonical.number(u64::from(a.0)).number(u64::from(b.0));
            canonical.number(u64::try_from(rtt.as_micros()).unwrap_or(u64::MAX));
        }
    }
}
