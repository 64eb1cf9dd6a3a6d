//! The document of `atoll topology show`.

use atoll_client::admin::{Action, Topology};
use atoll_client::{Client, Name};
use atoll_protocol::wire::methods::GetNetwork;
use schemars::JsonSchema;
use serde::Serialize;

use crate::operator::{PendingFactors, pending_factors};

/// The members of the cluster, and the changes in progress.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
pub struct TopologyDocument {
    /// Cluster name.
    #[schemars(with = "String")]
    pub cluster: Name,
    /// Topology epoch.
    pub epoch: u64,
    /// Number of partitions.
    pub partitions: u32,
    /// Voters that must agree on a change.
    pub votes_needed: usize,
    /// Partitions that are changing owners.
    pub moving: usize,
    /// Whether data transfers are paused.
    pub paused: bool,
    /// Epochs whose weights can be restored, latest first.
    pub earlier: Vec<u64>,
    /// All nodes.
    pub nodes: Vec<Member>,
    /// Replication factor changes in progress.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub factor_changes: Vec<PendingFactors>,
    /// What a command has done. Routes leave it empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(skip)]
    pub actions: Vec<Action>,
}

/// A node in the topology.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
pub struct Member {
    /// Node name.
    #[schemars(with = "String")]
    pub node: Name,
    /// Datacenter name.
    #[schemars(with = "String")]
    pub dc: Name,
    /// Rack name.
    #[schemars(with = "String")]
    pub rack: Name,
    /// QUIC address.
    pub address: Option<String>,
    /// The address that nodes of its own datacenter use; absent if it is the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_address: Option<String>,
    /// Weight; a standard node has 1.
    pub capacity: f64,
    data: MemberData,
    /// Whether it votes on topology changes.
    pub voter: bool,
    /// The epoch that added it; null for a founding node.
    pub added: Option<u64>,
}

/// Whether a node stores data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum MemberData {
    /// It only coordinates requests.
    None,
    /// It stores data, or is about to.
    Some,
    /// It was declared permanently lost.
    Lost,
}

impl TopologyDocument {
    /// Describes `topology`, and fetches the local addresses and the keyspace names for its replication factor changes.
    pub async fn fetch(client: &Client, topology: &Topology) -> Self {
        let request = GetNetwork::default();
        let (factor_changes, network) =
            tokio::join!(pending_factors(client, topology), client.call(&request));
        let mut document = Self { factor_changes, ..Self::of(topology) };
        if let Ok(mut network) = network {
            for member in &mut document.nodes {
                member.local_address = network.local_addresses.remove(&member.node);
            }
        }
        document
    }

    /// Describes `topology` without its replication factor changes.
    pub fn of(topology: &Topology) -> Self {
        let member = |index| {
            let node = topology.node(index)?;
            Some(Member {
                node: node.name.clone(),
                dc: topology.dc(node.dc)?.name.clone(),
                rack: node.rack.clone(),
                address: node.address.clone(),
                local_address: topology.local_address(index).map(str::to_owned),
                capacity: f64::from(node.capacity) / 100.0,
                data: if topology.is_lost(index) {
                    MemberData::Lost
                } else if topology.holds_data(index) {
                    MemberData::Some
                } else {
                    MemberData::None
                },
                voter: topology.voters().contains(&index),
                added: topology.member(index).added.map(|epoch| epoch.0),
            })
        };
        Self {
            cluster: topology.cluster().clone(),
            epoch: topology.epoch().0,
            partitions: topology.partitions().count(),
            votes_needed: topology.votes_needed(),
            moving: topology.moves().len(),
            paused: topology.is_paused(),
            earlier: topology.earlier_aims().map(|epoch| epoch.0).collect(),
            nodes: topology.node_indices().filter_map(member).collect(),
            factor_changes: Vec::new(),
            actions: Vec::new(),
        }
    }
}
