//! Finds the nodes that the cluster has removed without `atoll dev remove`: by `atoll topology remove`, or in the console.
//!
//! Such a node refuses to start. The source is the topology in the data directories, so no node has to run.

use atoll_node::server::config::Config;
use atoll_node::server::node::stored_topology;
use atoll_protocol::ids::Name;

use super::prepare::PlannedNode;

/// Those of `nodes` that are removed in the latest topology that any of them has stored. Blocks on disk.
pub(super) fn removed_among(nodes: &[PlannedNode]) -> Vec<Name> {
    // A node reports an unusable configuration or directory when it starts.
    let stored = |node: &PlannedNode| stored_topology(&Config::load(&node.config).ok()?).ok()?;
    let Some(latest) = nodes.iter().filter_map(stored).max_by_key(|topology| topology.epoch())
    else {
        return Vec::new();
    };
    let is_removed =
        |name: &&Name| latest.node_by_name(name).is_none() && latest.was_removed(name).is_some();
    nodes.iter().map(|node| &node.name).filter(is_removed).cloned().collect()
}
