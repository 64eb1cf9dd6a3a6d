//! The operator's side of a change of the cluster: it sends the command to a node, and waits until a removal is complete.
//!
//! The node decides everything (`crates/node/src/control/changes`), and finishes a removal even if this program is interrupted.
//! `waiting.rs` tells what is left.

mod factors;
mod waiting;

use std::time::Duration;

use atoll_client::Client;
use atoll_client::admin::{Action, Change, ChangeReport, Removal, Topology};
use atoll_protocol::ids::Name;

use crate::Error;
pub use factors::{PendingFactors, pending_factors};
pub(crate) use factors::{await_factors, check_target};
use waiting::wait_until_known;
pub use waiting::{MoveBacklog, wait_until_settled};

/// How often progress is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What there is to tell while a change is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Something was done.
    Done(Action),
    /// Something needs attention.
    Warning(String),
    /// Data is moving.
    MoveBacklog(MoveBacklog),
}

/// Makes `change`, and waits until the nodes that it removes are gone; returns what was done, and the topology then.
pub async fn complete(
    client: &Client,
    change: &Change,
    tell: &mut impl FnMut(Progress),
) -> Result<(Vec<Action>, Topology), Error> {
    let (ChangeReport { actions, mut departing, .. }, mut topology) =
        client.change(change.clone()).await.map_err(Error::Change)?;
    actions.iter().cloned().map(Progress::Done).for_each(&mut *tell);
    let mut told = None;
    while !departing.is_empty() {
        while has_data(&topology, &departing)? {
            tell(Progress::MoveBacklog(MoveBacklog::of(client, &topology).await));
            tokio::time::sleep(POLL_INTERVAL).await;
            refresh(client, &mut topology).await?;
        }
        (ChangeReport { departing, .. }, topology) =
            client.change(change.clone()).await.map_err(Error::Unfinished)?;
        if !departing.is_empty() {
            let hints = waiting::undelivered(client, &topology, &departing).await;
            if hints != told
                && let Some(warning) = &hints
            {
                tell(Progress::Warning(warning.clone()));
            }
            told = hints;
            tokio::time::sleep(POLL_INTERVAL).await;
            // Repeating the change would override one that has cancelled it meanwhile.
            refresh(client, &mut topology).await?;
        }
    }
    let is_removal =
        matches!(change, Change::Remove { .. } | Change::Replace { .. } | Change::RemoveDc { .. });
    if is_removal && let Some(warning) = wait_until_known(client, topology.epoch()).await {
        tell(Progress::Warning(warning));
    }
    Ok((actions, topology))
}

/// The change that has a running `node` hand its data over, and removes it.
pub fn removal_of(node: &Name) -> Change {
    Change::Remove { node: node.clone(), removal: Removal::Leaving }
}

/// Polls the topology. It never goes back: the node that answers may not have the change yet.
async fn refresh(client: &Client, topology: &mut Topology) -> Result<(), Error> {
    let polled = client.topology().await.map_err(Error::Unfinished)?;
    if polled.epoch() >= topology.epoch() {
        *topology = polled;
    }
    Ok(())
}

/// Whether one of the `departing` nodes still holds data.
///
/// # Errors
/// One of them has a share again, so that it would never leave.
fn has_data(topology: &Topology, departing: &[Name]) -> Result<bool, Error> {
    let mut members = departing.iter().filter_map(|name| topology.node_by_name(name));
    if let Some((_, node)) = members.clone().find(|(_, node)| node.capacity > 0) {
        let detail = format!(
            "another change has given `{}` a share again, which cancels its removal; repeat this command to remove it anyway",
            node.name
        );
        return Err(Error::cancelled(detail));
    }
    Ok(members.any(|(index, _)| topology.holds_data(index)))
}
