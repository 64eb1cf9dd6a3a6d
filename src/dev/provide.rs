//! The provider of a local cluster: its supervisor starts and ends the servers that scaling wants.
//!
//! The node for request 7 in datacenter `eu` is called `eu-s7`, so that a request that is repeated never gets a second one. What an
//! earlier call has begun and not finished, the next one finishes.

use std::path::Path;

use atoll_node::control::autoscale::{Machine, Order, Orders, ProviderAnswer, WantedMachine};
use atoll_node::runtime::env::RealEnv;
use atoll_protocol::ids::Name;
use atoll_protocol::topology::NodeEntry;

use super::grow::{forget, make};
use super::layout::Layout;
use super::life::Verb;
use super::prepare::remembered;
use super::{DevError, control};

/// Has the nodes of the cluster in `dir` be as `orders` say; the answer is what there is.
///
/// # Errors
/// [`DevError::NotRunning`] if no cluster runs in `dir`; [`DevError`] if a node's files cannot be made.
pub async fn provide(dir: &Path, orders: &Orders) -> Result<ProviderAnswer, DevError> {
    let (layout, env) = (Layout::at(dir), RealEnv::create());
    for order in &orders.servers {
        let node = node_of(&orders.dc, order.request);
        let entry = entry_of(&layout, &node)?;
        match (order, entry) {
            // One that has run before and was killed or stopped stays as it is.
            (Order { wanted: WantedMachine::Runs, rack: Some(rack), .. }, _)
                if Name::new(&node).is_ok_and(|node| !layout.node_log(&node).exists()) =>
            {
                let (id, dc, rack) = (node.clone(), orders.dc.to_string(), rack.to_string());
                make(
                    dir,
                    NodeEntry { id, dc, rack, address: None, local_address: None, capacity: None },
                )?;
                control::steer(&env, &layout, Verb::Start, &node).await?;
            }
            (Order { wanted: WantedMachine::Ends, .. }, Some(_)) => {
                control::steer(&env, &layout, Verb::Stop, &node).await?;
                if let Ok(node) = Name::new(&node) {
                    forget(dir, &node)?;
                }
            }
            _ => {}
        }
    }
    let file = remembered(&layout.topology())?;
    let nodes =
        file.into_iter().flat_map(|file| file.node).filter(|node| node.dc == orders.dc.as_str());
    let machine = |node: NodeEntry| {
        let request = node.id.strip_prefix(&node_of(&orders.dc, ""))?.parse().ok()?;
        let (node, address) = (Name::new(&node.id).ok()?, node.address?);
        Some(Machine { request, node, address, is_ending: false })
    };
    Ok(ProviderAnswer { servers: nodes.filter_map(machine).collect() })
}

/// The name of the node for a request.
fn node_of(dc: &Name, request: impl std::fmt::Display) -> String {
    format!("{dc}-s{request}")
}

fn entry_of(layout: &Layout, node: &str) -> Result<Option<NodeEntry>, DevError> {
    let file = remembered(&layout.topology())?;
    Ok(file.and_then(|file| file.node.into_iter().find(|entry| entry.id == node)))
}
