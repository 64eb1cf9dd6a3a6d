//! Counts the partitions that lack replicas, with the function behind the node's metrics.

use std::collections::BTreeMap;

use atoll_client::Level;
use atoll_client::admin::ClusterView;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::report::{ReplicaAccess, count_unusable};
use atoll_protocol::topology::Placement;
use serde::Serialize;

use crate::report::ClusterReport;

/// The nodes and replicas of one datacenter.
#[derive(Serialize)]
pub struct DcReplicas {
    /// Datacenter name.
    pub dc: Name,
    /// Number of nodes.
    pub nodes: usize,
    /// Nodes that are up.
    pub up: usize,
    /// Replication factor of the default keyspace.
    pub replication_factor: u8,
    /// Number of partitions.
    pub partitions: u32,
    /// Partitions where some keyspace has no majority of replicas that both read and write.
    #[serde(rename = "partitions_without_quorum")]
    pub without_quorum: u32,
    /// Partitions where some keyspace has a replica in this datacenter that fails reads or writes.
    #[serde(rename = "partitions_without_all")]
    pub without_all: u32,
    /// The share of partitions that clients here can use at `ALL`, which needs the other datacenters too.
    pub all_share: Option<f64>,
    /// The share of partitions that they can use in serial keyspaces; `None` if there are none.
    pub serial_share: Option<f64>,
    /// Keyspaces with the same replication factor have the same placement.
    #[serde(skip)]
    pub(super) without_quorum_by_factor: BTreeMap<u8, u32>,
}

/// One entry per datacenter that has nodes. A replica counts according to `access`, even if it has not answered.
pub(super) fn count(
    view: &ClusterView,
    report: &ClusterReport,
    is_up: &dyn Fn(NodeIndex) -> bool,
    access: &dyn Fn(NodeIndex) -> ReplicaAccess,
) -> Vec<DcReplicas> {
    let topology = &view.topology;
    let partitions = topology.partitions();
    let pairs = view.keyspaces.pairs(topology);
    let placement = Placement::compute(topology, pairs.iter().copied());
    let default =
        view.keyspaces.iter().find(|keyspace| keyspace.name.as_str() == DEFAULT_KEYSPACE_NAME);
    let dcs = topology.dc_indices().zip(topology.dcs()).map(|(index, dc)| {
        let factors = pairs.iter().filter(|(dc_index, _)| *dc_index == index);
        let tables = BTreeMap::from_iter(
            factors.filter_map(|&(_, factor)| Some((factor, placement.table(index, factor)?))),
        );
        let (without_quorum, without_all) =
            count_unusable(tables.values().copied(), partitions, access);
        let by_factor = tables.into_iter().map(|(factor, table)| {
            (factor, count_unusable(std::iter::once(table), partitions, access).0)
        });
        let all = report
            .availability
            .iter()
            .find(|availability| availability.level == Level::All && availability.dc == dc.name);
        DcReplicas {
            dc: dc.name.clone(),
            nodes: topology.nodes_in(index).count(),
            up: topology.nodes_in(index).filter(|&node| is_up(node)).count(),
            replication_factor: default.map_or(0, |keyspace| keyspace.replicas_in(topology, index)),
            partitions: partitions.count(),
            without_quorum,
            without_all,
            all_share: all.and_then(|all| all.share),
            serial_share: report.serial_availability.get(&dc.name).copied(),
            without_quorum_by_factor: by_factor.filter(|(_, count)| *count > 0).collect(),
        }
    });
    dcs.filter(|dc| dc.nodes > 0).collect()
}
