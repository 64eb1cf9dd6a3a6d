//! Admits only members of the topology to peer links.

use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::NodeIndex;

use super::{Cluster, removal_reason};

/// The member that `identity` names.
///
/// # Errors
/// The identity belongs to another cluster, is not a known peer, or has another datacenter or rack than in the topology.
pub(crate) fn admit_peer(cluster: &Cluster, identity: &Identity) -> Result<NodeIndex, String> {
    let view = cluster.view();
    if identity.cluster != *view.topology.cluster() {
        return Err(format!(
            "{identity} is of another cluster; this one is {}",
            view.topology.cluster()
        ));
    }
    let Role::Node { dc, rack, node } = &identity.role else {
        return Err(format!("{identity} is not a node"));
    };
    let Some((index, member)) = view.topology.node_by_name(node) else {
        let epoch = view.topology.epoch();
        return Err(match view.topology.was_removed(node) {
            Some(then) => removal_reason(node, then),
            None => format!("node {node} is not in the topology (epoch {epoch})"),
        });
    };
    let member_dc = view.dc_name(member.dc);
    if member_dc != Some(dc) || member.rack != *rack {
        let expected_dc = member_dc.map_or("?", |name| name.as_str());
        return Err(format!(
            "the certificate of node {node} says dc {dc}, rack {rack}; the topology says dc {expected_dc}, rack {}",
            member.rack
        ));
    }
    if index == cluster.own() {
        return Err(format!("{identity} is this node itself"));
    }
    Ok(index)
}
