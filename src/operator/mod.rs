//! The operator's side of a change of the cluster: it sends the command to a node, and waits until a removal is complete.
//!
//! The node decides everything (`crates/node/src/control/changes`), and finishes a removal even if this program is interrupted. `released.rs` translates
//! commands for a node that does not know them yet; `waiting.rs` tells what is left.

mod released;
mod waiting;

use std::time::Duration;

use atoll_client::{
    Action, Change, ChangeReport, Client, Error as ClientError, Rejection, RejectionReason,
    Removal, Topology,
};
use atoll_protocol::ids::Name;

pub(crate) use waiting::{MoveBacklog, obstacle, wait_until_known};

/// How often progress is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What there is to tell while a change is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Something was done.
    Done(Action),
    /// Something needs attention.
    Warning(String),
    /// Data is moving.
    MoveBacklog(MoveBacklog),
}

/// Why a change was not seen through.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Incomplete {
    /// The command failed.
    #[error(transparent)]
    Failed(ClientError),
    /// The command was carried out, and waiting for its end failed.
    #[error(transparent)]
    Unfinished(ClientError),
}

/// Makes `change`, without waiting for data to move.
pub(crate) async fn send(
    client: &Client,
    change: &Change,
) -> Result<(ChangeReport, Topology), ClientError> {
    match client.change(change.clone()).await {
        Err(error) if error.is_not_understood() => {
            released::send(client, change).await?.ok_or(error)
        }
        answer => answer,
    }
}

/// Makes `change`, and waits until the nodes that it removes are gone; returns what was done, and the topology then.
pub(crate) async fn complete(
    client: &Client,
    change: &Change,
    tell: &mut impl FnMut(Progress),
) -> Result<(Vec<Action>, Topology), Incomplete> {
    let (ChangeReport { actions, mut departing, .. }, mut topology) =
        send(client, change).await.map_err(Incomplete::Failed)?;
    actions.iter().cloned().map(Progress::Done).for_each(&mut *tell);
    let mut told = None;
    while !departing.is_empty() {
        while has_data(&topology, &departing).map_err(Incomplete::Failed)? {
            tell(Progress::MoveBacklog(MoveBacklog::of(client, &topology).await));
            tokio::time::sleep(POLL_INTERVAL).await;
            topology = client.topology().await.map_err(Incomplete::Unfinished)?;
        }
        (ChangeReport { departing, .. }, topology) =
            send(client, change).await.map_err(Incomplete::Unfinished)?;
        if !departing.is_empty() {
            let hints = waiting::undelivered(client, &topology, &departing).await;
            if hints != told
                && let Some(warning) = &hints
            {
                tell(Progress::Warning(warning.clone()));
            }
            told = hints;
            tokio::time::sleep(POLL_INTERVAL).await;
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
pub(crate) fn removal_of(node: &Name) -> Change {
    Change::Remove { node: node.clone(), removal: Removal::Leaving }
}

/// Whether one of the `departing` nodes still holds data.
///
/// # Errors
/// One of them has a share again, so that it would never leave.
fn has_data(topology: &Topology, departing: &[Name]) -> Result<bool, ClientError> {
    let mut members = departing.iter().filter_map(|name| topology.node_by_name(name));
    if let Some((_, node)) = members.clone().find(|(_, node)| node.capacity > 0) {
        let detail = format!(
            "another change has given `{}` a share again, which cancels its removal; repeat this command to remove it anyway",
            node.name
        );
        return Err(ClientError::Rejected(Rejection::new(RejectionReason::Cancelled, detail)));
    }
    Ok(members.any(|(index, _)| topology.holds_data(index)))
}
