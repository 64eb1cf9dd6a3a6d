//! The documents of `atoll ring`, computed by the placement code that nodes and clients route with.

use std::collections::BTreeMap;

use atoll_client::admin::ClusterView;
use atoll_client::{Client, Error, Invalid, KeyspaceDefinition, on_blocking_thread};
use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::token::{Partition, Token};
use atoll_protocol::topology::Placement;
use schemars::JsonSchema;
use serde::Serialize;

/// One node's share of a keyspace.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Share {
    /// Datacenter name.
    #[schemars(with = "String")]
    pub dc: Name,
    /// Node name.
    #[schemars(with = "String")]
    pub node: Name,
    /// Rack name.
    #[schemars(with = "String")]
    pub rack: Name,
    /// Weight in hundredths; a standard node has 100.
    pub capacity: u32,
    /// Weight; a standard node has 1.
    pub share: f64,
    /// Partitions that it replicates.
    pub partitions: u32,
    /// Partitions for which it is the first replica in its datacenter.
    pub leads: u32,
}

/// Partition ownership of a keyspace, by node.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Ring {
    /// Keyspace name.
    #[schemars(with = "String")]
    pub keyspace: Name,
    /// Number of partitions.
    pub partitions: u32,
    /// Topology epoch.
    pub epoch: u64,
    /// All nodes.
    pub nodes: Vec<Share>,
}

/// The ring with the owners of each partition.
#[derive(Serialize, JsonSchema)]
pub struct Ownership {
    #[serde(flatten)]
    ring: Ring,
    dcs: Vec<DcOwners>,
}

#[derive(Serialize, JsonSchema)]
struct DcOwners {
    #[schemars(with = "String")]
    dc: Name,
    /// By partition: positions in the ring's nodes.
    owners: Vec<Vec<usize>>,
    moving: Vec<u32>,
}

/// The placement of one key.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Location {
    /// Keyspace name.
    pub keyspace: Name,
    /// The key's token, in hexadecimal.
    pub token: String,
    /// The key's partition.
    pub partition: u32,
    /// Number of partitions.
    pub partitions: u32,
    /// Start of the partition (inclusive).
    pub first_token: String,
    /// End of the partition (inclusive).
    pub last_token: String,
    /// Replicas by datacenter.
    pub dcs: Vec<DcReplicas>,
}

/// The replicas of a partition in one datacenter.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct DcReplicas {
    /// Datacenter name.
    pub dc: Name,
    /// Replicas in preference order.
    pub replicas: Vec<Name>,
    /// Substitutes in a sloppy quorum.
    pub fallbacks: Vec<Name>,
}

impl Ring {
    /// Computes the placement of `keyspace`.
    pub fn of(view: &ClusterView, keyspace: &KeyspaceDefinition) -> Self {
        let topology = &view.topology;
        let placement = Placement::compute(topology, keyspace.pairs(topology));
        // By node index: the partitions that it replicates, and those that it leads.
        let mut counts = vec![(0, 0); topology.nodes().len()];
        for table in keyspace.pairs(topology).filter_map(|(dc, factor)| placement.table(dc, factor))
        {
            for partition in topology.partitions().iter() {
                for (rank, node) in table.row(partition).iter().enumerate() {
                    if let Some((partitions, leads)) = counts.get_mut(usize::from(node.0)) {
                        *partitions += 1;
                        *leads += u32::from(rank == 0);
                    }
                }
            }
        }
        let nodes = topology.node_indices().filter_map(|index| {
            let node = topology.node(index)?;
            let (partitions, leads) = *counts.get(usize::from(index.0))?;
            Some(Share {
                dc: topology.dc(node.dc)?.name.clone(),
                node: node.name.clone(),
                rack: node.rack.clone(),
                capacity: node.capacity,
                share: f64::from(node.capacity) / 100.0,
                partitions,
                leads,
            })
        });
        Self {
            keyspace: keyspace.name.clone(),
            partitions: topology.partitions().count(),
            epoch: topology.epoch().0,
            nodes: nodes.collect(),
        }
    }
}

impl Location {
    /// Locates `key`.
    pub fn of(view: &ClusterView, keyspace: &KeyspaceDefinition, key: &[u8]) -> Option<Self> {
        let topology = &view.topology;
        let placement = Placement::compute(topology, keyspace.pairs(topology));
        let token = Token::of(keyspace.id, key);
        let partition = topology.partitions().partition_of(token);
        let (first, last) = topology.partitions().token_range(partition)?;
        let has_nodes = |dc: &DcIndex| topology.nodes_in(*dc).next().is_some();
        let dcs = topology.dc_indices().filter(has_nodes);
        let dcs = dcs.filter_map(|dc| replicas_in(view, keyspace, &placement, dc, partition));
        Some(Self {
            keyspace: keyspace.name.clone(),
            token: token.to_string(),
            partition: partition.0,
            partitions: topology.partitions().count(),
            first_token: first.to_string(),
            last_token: last.to_string(),
            dcs: dcs.collect(),
        })
    }
}

/// Fetches the topology, and computes the owners in keyspace `name`. Lists those of only the first `limit` partitions.
pub async fn ownership(client: &Client, name: Name, limit: usize) -> Result<Ownership, Error> {
    let view = client.cluster().await?;
    let keyspace =
        view.keyspaces.by_name(&name).cloned().ok_or(Invalid::UnknownKeyspace { name })?;
    Ok(on_blocking_thread(move || Ownership {
        ring: Ring::of(&view, &keyspace),
        dcs: owners(&view, &keyspace, limit),
    })
    .await)
}

fn owners(view: &ClusterView, keyspace: &KeyspaceDefinition, limit: usize) -> Vec<DcOwners> {
    let topology = &view.topology;
    let placement = Placement::compute(topology, keyspace.pairs(topology));
    let positions: BTreeMap<_, usize> = topology.node_indices().zip(0..).collect();
    let of_dc = |(dc, factor)| {
        let table = placement.table(dc, factor)?;
        let row = |partition| {
            table.row(partition).iter().filter_map(|node| positions.get(node).copied()).collect()
        };
        let moving = topology
            .partitions()
            .iter()
            .filter(|partition| !topology.handovers((dc, *partition), factor).is_empty());
        Some(DcOwners {
            dc: topology.dc(dc)?.name.clone(),
            owners: topology.partitions().iter().take(limit).map(row).collect(),
            moving: moving.map(|partition| partition.0).collect(),
        })
    };
    keyspace.pairs(topology).filter_map(of_dc).collect()
}

fn replicas_in(
    view: &ClusterView,
    keyspace: &KeyspaceDefinition,
    placement: &Placement,
    dc: DcIndex,
    partition: Partition,
) -> Option<DcReplicas> {
    let topology = &view.topology;
    let factor = keyspace.replicas_in(topology, dc);
    let primaries = placement.replicas(partition, dc, factor).unwrap_or_default();
    let names = |nodes: &[NodeIndex]| {
        nodes.iter().filter_map(|&node| Some(topology.node(node)?.name.clone())).collect()
    };
    Some(DcReplicas {
        dc: topology.dc(dc)?.name.clone(),
        replicas: names(primaries),
        fallbacks: names(&topology.fallbacks(dc, partition, primaries)),
    })
}
