//! Topology plans: what a set of changes would move, and applying it.
//!
//! 1. The next topology is computed by the same code as on the nodes. `rows.rs` derives the transfers.
//! 2. Each node reports its data size, free space and past transfer rate (`nodes.rs`).
//! 3. `estimate` combines both, assuming that the partitions of a datacenter have equal size.

mod proposal;
mod changes;
mod summary;
mod estimate;
mod nodes;
mod rows;
pub mod syntax;
#[cfg(test)]
mod tests;

use atoll_client::admin::{AlterKeyspace, Change, KeyspaceReport, Topology, TopologyEdit};
use atoll_client::{Client, Error as ClientError, Invalid, on_blocking_thread};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::methods::GetUpgrade;

use crate::{Error, operator};
pub use changes::{ChangeSet, TopologyChanges};
use changes::{named, replication};
pub use estimate::{Plan, PlannedNode};
pub use proposal::Proposal;
pub(crate) use rows::target_factors;

/// Refuses a change of weights that would fill the disk of a node.
pub async fn refuse_full_disks(client: &Client, change: &Change) -> Result<(), Error> {
    let edits = match change {
        Change::Edits(edits) if matches!(edits.as_slice(), [TopologyEdit::Weigh { .. }]) => {
            edits.clone()
        }
        Change::Remove { node, .. } => {
            vec![TopologyEdit::Weigh { node: node.clone(), capacity: 0 }]
        }
        _ => return Ok(()),
    };
    check_space(client, edits).await
}

/// Alters a keyspace atomically, waits until any new replicas are in use, and returns the keyspace.
pub async fn alter_keyspace(
    client: &Client,
    params: &AlterKeyspace,
    progress: &mut impl FnMut(&str),
) -> Result<KeyspaceReport, Error> {
    let AlterKeyspace { name, replication_factor: factors, .. } = params;
    let unknown = || Error::Read(Invalid::UnknownKeyspace { name: name.clone() }.into());
    if factors.is_empty() {
        let report = client.alter_keyspace(params).await.map_err(Error::Change)?;
        report.actions.iter().for_each(|action| progress(&action.detail));
        return report.keyspace.ok_or_else(unknown);
    }
    let keyspaces = client.keyspaces().await.map_err(Error::Read)?;
    let keyspace = named(&keyspaces, name)?;
    check_space(client, vec![replication(keyspace, factors)]).await?;
    let (report, topology) = client.call_with_topology(params).await.map_err(Error::Change)?;
    report.actions.iter().for_each(|action| progress(&action.detail));
    let topology = topology.map_err(Error::Unfinished)?;
    let keyspace =
        report.keyspace.as_ref().map_or(keyspace.as_ref(), |changed| &changed.definition);
    let check = |topology: &_| operator::check_target(keyspace, factors, topology);
    operator::await_factors(client, name, keyspace.id, topology, check, progress).await?;
    let reports = client.keyspace_reports().await.map_err(Error::Unfinished)?;
    let changed = reports.into_iter().find(|report| report.definition.id == keyspace.id);
    changed.filter(|report| report.dropped_until.is_none()).ok_or_else(|| {
        Error::cancelled(format!(
            "another change has dropped keyspace `{name}`; see `atoll keyspace list --dropped`"
        ))
    })
}

/// Checks only disk space. If no plan can be made, the node reports why when it gets the change.
async fn check_space(client: &Client, edits: Vec<TopologyEdit>) -> Result<(), Error> {
    let plan = async { compute(client, client.topology().await?, edits).await };
    plan.await.map_or(Ok(()), |(plan, _)| plan.refuse_full_disks().map_err(Error::Change))
}

/// Returns the plan, and the topology after `edits`.
async fn compute(
    client: &Client,
    topology: Topology,
    edits: Vec<TopologyEdit>,
) -> Result<(Plan, Topology), ClientError> {
    let view = client.cluster().await?;
    let upgrade = client.call(&GetUpgrade::default()).await?;
    let before = if upgrade.version >= ClusterVersion::V3 || upgrade.is_founding {
        topology.clone().planning_for(view.keyspaces.pairs(&topology))
    } else {
        topology.clone()
    };
    let next = on_blocking_thread(move || before.after_proposal(&edits)).await;
    let next = next.map_err(|refusal| Invalid::Message { detail: refusal.to_string() })?;
    let measured = nodes::measure(client).await?;
    Ok(on_blocking_thread(move || (Plan::compute(&topology, &next, &view, &measured), next)).await)
}
