//! The ring with the owners of each partition, which the web console draws.

use std::collections::BTreeMap;

use atoll_client::{Client, ClusterView, Error, Invalid, KeyspaceDefinition, Name};
use atoll_protocol::topology::Placement;
use serde::Serialize;

use super::Ring;
use crate::cli::common::on_blocking_thread;

#[derive(Serialize)]
pub(in crate::cli) struct Ownership {
    #[serde(flatten)]
    ring: Ring,
    dcs: Vec<DcOwners>,
}

#[derive(Serialize)]
struct DcOwners {
    dc: Name,
    /// By partition: positions in the ring's nodes.
    owners: Vec<Vec<usize>>,
    moving: Vec<u32>,
}

pub(in crate::cli) async fn ownership(client: &Client, name: Name) -> Result<Ownership, Error> {
    let view = client.cluster().await?;
    let keyspace =
        view.keyspaces.by_name(&name).cloned().ok_or(Invalid::UnknownKeyspace { name })?;
    Ok(on_blocking_thread(move || Ownership {
        ring: Ring::of(&view, &keyspace),
        dcs: owners(&view, &keyspace),
    })
    .await)
}

fn owners(view: &ClusterView, keyspace: &KeyspaceDefinition) -> Vec<DcOwners> {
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
            owners: topology.partitions().iter().map(row).collect(),
            moving: moving.map(|partition| partition.0).collect(),
        })
    };
    keyspace.pairs(topology).filter_map(of_dc).collect()
}
