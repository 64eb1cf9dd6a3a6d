//! Changes of replication factors that are in progress, as `topology show`, `status` and `keyspace list` show them.

use std::collections::BTreeMap;

use atoll_client::{Client, Topology};
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::topology::NextFactors;
use schemars::JsonSchema;
use serde::Serialize;

use super::POLL_INTERVAL;
use super::waiting::{obstacle, wait_until_known};
use crate::Error;

/// A replication factor change in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PendingFactors {
    /// Keyspace name, or its id if it was dropped.
    pub keyspace: String,
    /// Replicas by datacenter once the change is complete.
    #[schemars(with = "BTreeMap<String, u8>")]
    pub replication_factor: BTreeMap<Name, u8>,
    /// A description of the current stage.
    pub stage: &'static str,
}

impl PendingFactors {
    /// The line for people.
    pub fn line(&self) -> String {
        let factors: Vec<String> =
            self.replication_factor.iter().map(|(dc, factor)| format!("{dc}={factor}")).collect();
        format!(
            "keyspace `{}` is changing its replicas to {}: {}",
            self.keyspace,
            factors.join(","),
            self.stage
        )
    }
}

/// The changes in progress in `topology`.
pub async fn pending_factors(client: &Client, topology: &Topology) -> Vec<PendingFactors> {
    if topology.factor_changes().next().is_none() {
        return Vec::new();
    }
    // Without names, ids are shown.
    let keyspaces = client.keyspaces().await.unwrap_or_default();
    let pending = topology.factor_changes().map(|(id, next)| {
        let name = keyspaces
            .iter()
            .find(|keyspace| keyspace.id == id)
            .map(|keyspace| keyspace.name.to_string());
        let factors = next
            .factors
            .iter()
            .filter_map(|(dc, factor)| Some((topology.dc(*dc)?.name.clone(), *factor)));
        PendingFactors {
            keyspace: name.unwrap_or_else(|| format!("{:016x}", id.0)),
            replication_factor: factors.collect(),
            stage: match topology.is_paused() && next.joint.is_none() {
                true => "paused until `atoll topology resume`",
                false => stage(next),
            },
        }
    });
    pending.collect()
}

/// Waits until the new replicas of keyspace `name` count toward quorums, and reports each stage.
pub async fn await_factors(
    client: &Client,
    name: &Name,
    id: KeyspaceId,
    mut topology: Topology,
    report: &mut impl FnMut(&str),
) -> Result<(), Error> {
    let mut reported = String::new();
    while let Some(next) = topology.next_factors(id) {
        let obstacle = obstacle(client, &topology).await.map(|obstacle| format!("; {obstacle}"));
        let line = format!("`{name}`: {}{}", stage(next), obstacle.unwrap_or_default());
        if reported != line {
            report(&line);
            reported = line;
        }
        tokio::time::sleep(POLL_INTERVAL / 2).await;
        topology = client.topology().await.map_err(Error::Unfinished)?;
    }
    if let Some(warning) = wait_until_known(client, topology.epoch()).await {
        report(&warning);
    }
    Ok(())
}

/// How far a change is.
fn stage(next: &NextFactors) -> &'static str {
    match next.joint {
        None => "its new replicas copy the data",
        Some(_) => "for some seconds, its old and its new replicas count",
    }
}
