//! The cluster report inside a node, for `GET /v1/status` and the console.

use atoll_admin::report::{ClusterReport, NodeHealth, access_by_index};
use atoll_node::server::node::GatewayHost;
use atoll_protocol::identity::Role;
use atoll_protocol::topology::Topology;

/// Builds a report. `nodes` gets the node's current topology. [Redact](redact) it before a caller sees it.
pub fn build(
    host: &GatewayHost,
    nodes: impl FnOnce(&Topology) -> Vec<NodeHealth>,
) -> ClusterReport {
    let (topology, own) = host.topology();
    let observer =
        topology.node(own).expect("a node keeps its index even after removal").name.clone();
    let (nodes, upgrade) = (nodes(&topology), host.upgrade_status(&topology));
    let access = access_by_index(&topology, &nodes.iter().collect::<Vec<_>>());
    let mut report =
        ClusterReport::new(topology, observer, nodes, |is_cut| host.availability(&access, is_cut));
    report.upgrade = Some(upgrade);
    report.residency = host.residency();
    report
}

/// Removes the names of the keyspaces that `caller` may not see.
pub fn redact(report: &mut ClusterReport, host: &GatewayHost, caller: &Role) {
    for node in &mut report.nodes {
        host.redact_conditions(caller, &mut node.conditions);
    }
    report.retain_keyspaces(|keyspace| host.may_see(caller, keyspace));
}
